/**
 * Opens a kubelet's API client, and sets up the client and serving certificates that the kubelet requests and rotates
 * itself.
 */
import { join } from 'node:path';
import { type ApiClient, type ApiClientOptions, createRenewableClient } from '@flotilla/api-client';
import { clientMetrics } from '@flotilla/api-client/monitoring';
import type { GrpcAccess } from '@flotilla/api-client/renewal';
import type { Metrics } from '@flotilla/base/metrics';
import type { Logger } from '@flotilla/base';
import { type KubeletOptions } from '../kubelet.ts';
import { type KubeletTls } from '../server/kubelet-server.ts';
import { clientCertificate, keptCertificate, servingCertificate } from '../certificates/node-certificate.ts';
import { joinCluster } from '../certificates/join-cluster.ts';
import type { KubeletFlags } from './daemon.ts';
import { callObserver, requiredKubeconfig, transportNamed, withCertificateRenewal } from '@flotilla/api-client/daemon';

interface NodeInput {
  readonly nodeName: string;
  /** The CA certificates that sign the cluster's certificates, in PEM format. */
  readonly authorities: string;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

export interface NodeClient {
  readonly client: ApiClient;
  /** Returns the API server address and the credential that the client currently uses. */
  readonly access: () => GrpcAccess;
  /** Returns the certificates of a node that has the given addresses. */
  readonly certificatesFor: (addresses: readonly string[]) => NodeCertificates;
}

interface NodeCertificates {
  /**
   * A serving certificate saved by an earlier run, which the kubelet's server starts with. If undefined, the server
   * uses the certificate from the flags.
   */
  readonly keptServing: Pick<KubeletTls, 'cert' | 'key'> | undefined;
  readonly ownCertificates: NonNullable<KubeletOptions['ownCertificates']>;
}

/**
 * Opens the kubelet's API client. On a node that is new to the cluster, first waits until the client certificate has
 * been issued.
 * @throws OperatingError `INVALID_OPTIONS` or `INVALID_KUBECONFIG` if the flags or the kubeconfig are invalid
 */
export async function openNodeClient(flags: KubeletFlags, input: NodeInput): Promise<NodeClient> {
  const kubeconfig = requiredKubeconfig(flags.kubeconfig);
  const bootstrapKubeconfig = flags['bootstrap-kubeconfig'];
  const { nodeName, authorities, logger } = input;
  const transport = transportNamed(flags['api-transport']);
  const place = { nodeName, directory: flags['cert-dir'] ?? join(flags['root-dir'], 'pki') };
  const certificate = clientCertificate(place);
  const credential = await joinCluster({ kubeconfig, bootstrapKubeconfig, transport, certificate, logger });
  const renewsClient = flags['rotate-certificates'] || bootstrapKubeconfig !== undefined;
  const kept = renewsClient ? keptCertificate(certificate, { authorities, nowMs: Date.now() }) : undefined;
  let tls = credential.tls && { ...credential.tls, ...(kept && { cert: kept.certificate, key: kept.key }) };
  const { client, renew: renewClient } = createRenewableClient({
    ...credential,
    tls,
    transport,
    grpcEngine: 'builtin',
    fieldManager: 'kubelet',
    onCall: callObserver('kubelet', clientMetrics(input.metrics, credential.server)),
  });
  const renew: typeof renewClient = (pair) => {
    tls &&= { ...tls, ...pair };
    renewClient(pair);
  };
  const certificatesFor = (addresses: readonly string[]): NodeCertificates => {
    const serving = servingCertificate(place, [nodeName, ...addresses]);
    const servesOwn = flags['rotate-server-certificates'];
    // Check the saved serving certificate's issuer only if `--tls-cert-file` is set. Without that flag, the certificate
    // may come from a CA that only the API server trusts.
    const issuers = flags['tls-cert-file'] === undefined ? undefined : authorities;
    const keptServing = servesOwn ? keptCertificate(serving, { nowMs: Date.now(), authorities: issuers }) : undefined;
    return {
      keptServing: keptServing && { cert: keptServing.certificate, key: keptServing.key },
      ownCertificates: {
        client: renewsClient
          ? { certificate, kept, onRenewed: (pair) => renew({ cert: pair.certificate, key: pair.key }) }
          : undefined,
        serving: servesOwn ? { certificate: serving, kept: keptServing } : undefined,
      },
    };
  };
  return {
    // Also watch the kubeconfig: the kubelet cannot rotate an expired certificate, but the program that wrote the
    // kubeconfig can replace it.
    client: withCertificateRenewal(kubeconfig, credential, { client, renew }),
    access: () => accessTo({ ...credential, tls }),
    certificatesFor,
  };
}

function accessTo({ server, tls, token }: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>): GrpcAccess {
  const { host, protocol } = new URL(server);
  const bearer = typeof token === 'function' ? token() : token;
  return {
    target: host,
    tls:
      protocol === 'https:' && tls
        ? {
            ca: tls.ca,
            ...(tls.cert && tls.key && { cert: tls.cert, key: tls.key }),
            ...(tls.serverName && { serverName: tls.serverName }),
          }
        : undefined,
    metadata: bearer === undefined ? undefined : { authorization: `Bearer ${bearer}` },
  };
}
