/**
 * The credential with which a kubelet calls the API server. A new machine has only a bootstrap credential, such as a
 * token. The kubelet uses that to request its own certificate, and keeps the certificate in its kubeconfig.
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
  /** Written by the kubelet when it joins. */
  readonly kubeconfig: string;
  /** Undefined: the kubeconfig must be there. */
  readonly bootstrapKubeconfig: string | undefined;
  readonly transport: ApiClientOptions['transport'];
  /** The certificate to ask for. */
  readonly certificate: NodeCertificate;
  readonly logger: Logger;
}

/** Waits until the certificate is approved. @throws OperatingError `INVALID_KUBECONFIG` */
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
    // Only the end of the process ends this wait.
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

/** Returns the credential of an earlier start, unless it has expired or can't be read. */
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
