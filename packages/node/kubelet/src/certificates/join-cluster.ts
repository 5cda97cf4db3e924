/**
 * Obtains the credential with which a kubelet calls the API server. A new machine has only a bootstrap credential, such
 * as a token. The kubelet uses the bootstrap credential to request a client certificate, and writes a kubeconfig that
 * refers to the certificate.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import {
  type ApiClientOptions,
  createApiClient,
  buildKubeconfig,
  loadKubeconfig,
  type KubeconfigOptions,
} from '@flotilla/api-client';
import { OperatingError, errorMessageOf, systemClock, systemRandomness, type Logger } from '@flotilla/base';
import { writeJson } from '@flotilla/linux';
import type { NodeCertificate } from './node-certificate.ts';
import { getCertificate } from './renewal.ts';

export interface JoinOptions {
  /** The path of the kubelet's kubeconfig. The kubelet writes this file when it joins the cluster. */
  readonly kubeconfig: string;
  /** The path of the kubeconfig with the bootstrap credential. If it is undefined, `kubeconfig` must already exist. */
  readonly bootstrapKubeconfig: string | undefined;
  readonly transport: ApiClientOptions['transport'];
  /** The client certificate to request. */
  readonly certificate: NodeCertificate;
  readonly logger: Logger;
}

/**
 * Returns the kubelet's kubeconfig. If there is no usable one yet, it requests a client certificate with the bootstrap
 * credential, and waits until the certificate is issued.
 * @throws OperatingError `INVALID_KUBECONFIG` if a kubeconfig is invalid
 */
export async function joinCluster(options: JoinOptions): Promise<KubeconfigOptions> {
  const { kubeconfig, bootstrapKubeconfig, transport, certificate, logger } = options;
  if (bootstrapKubeconfig === undefined) return loadKubeconfig(kubeconfig);
  const known = await goodCredential(kubeconfig, logger);
  if (known) return known;
  const { server, tls, token } = await loadKubeconfig(bootstrapKubeconfig);
  if (!tls) throw new OperatingError('INVALID_KUBECONFIG', `kubeconfig ${bootstrapKubeconfig}: it has no CA`);
  const client = createApiClient({ server, tls, token, transport, grpcEngine: 'builtin', fieldManager: 'kubelet' });
  const asking = { client, certificate, logger, clock: systemClock, randomness: systemRandomness };
  try {
    // The signal is never aborted, so this call waits until the certificate is issued or the process exits.
    await getCertificate({ ...asking, onRenewed: () => undefined }, new AbortController().signal);
  } finally {
    client.close();
  }
  const content = buildKubeconfig({
    clusterName: 'default',
    server,
    authority: String(tls.ca),
    tlsServerName: tls.serverName,
    user: certificate.subject.commonName ?? '',
    credential: { 'client-certificate': certificate.file, 'client-key': certificate.file },
  });
  writeJson(kubeconfig, content);
  return loadKubeconfig(kubeconfig);
}

/**
 * Returns the kubeconfig that an earlier run has written. Returns undefined if it is missing or unreadable, or if its
 * certificate has expired.
 */
async function goodCredential(kubeconfig: string, logger: Logger): Promise<KubeconfigOptions | undefined> {
  if (!existsSync(kubeconfig)) return undefined;
  try {
    const known = await loadKubeconfig(kubeconfig);
    const { cert } = known.tls ?? {};
    if (cert === undefined || Date.parse(new X509Certificate(cert).validTo) > Date.now()) return known;
    logger.warn('the client certificate has expired; bootstrapping again', { kubeconfig });
  } catch (error) {
    logger.warn('the kubeconfig is unusable; bootstrapping again', { kubeconfig, reason: errorMessageOf(error) });
  }
  return undefined;
}
