/** A kubelet's API client, with the certificates that the kubelet requests and rotates itself. */
import { join } from 'node:path';
import { type ApiClient, type ApiClientOptions, createRenewableClient } from '@flotilla/api-client';
import { clientMetrics } from '@flotilla/api-client/monitoring';
import type { GrpcAccess } from '@flotilla/api-client/renewal';
import type { Metrics } from '@flotilla/base/metrics';
import type { Logger } from '@flotilla/base';
import {
  type KubeletOptions,
  type KubeletTls,
  clientCertificate,
  joinCluster,
  keptCertificate,
  servingCertificate,
} from '@flotilla/kubelet';
import type { KubeletFlags } from './kubelet.ts';
import { withCertificateRenewal, requiredKubeconfig, transportNamed } from '../api-client.ts';

interface NodeInput {
  readonly nodeName: string;
  /** PEM: the authorities that sign the cluster's certificates. */
  readonly authorities: string;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

export interface NodeClient {
  readonly client: ApiClient;
  /** Returns the API server and the credential that the client uses now. */
  readonly access: () => GrpcAccess;
  /** The certificate that the kubelet's server starts with. Undefined: the one that the flags name. */
  readonly keptServing: Pick<KubeletTls, 'cert' | 'key'> | undefined;
  readonly ownCertificates: NonNullable<KubeletOptions['ownCertificates']>;
}

/**
 * On a node that is new to the cluster, waits until its certificate is issued.
 * @throws OperatingError `INVALID_OPTIONS`, `INVALID_KUBECONFIG`
 */
export async function openNodeClient(flags: KubeletFlags, input: NodeInput): Promise<NodeClient> {
  const kubeconfig = requiredKubeconfig(flags.kubeconfig);
  const bootstrapKubeconfig = flags['bootstrap-kubeconfig'];
  const { nodeName, authorities, logger } = input;
  const transport = transportNamed(flags['api-transport']);
  const place = { nodeName, directory: flags['cert-dir'] ?? join(flags['root-dir'], 'pki') };
  const certificate = clientCertificate(place);
  const credential = await joinCluster({ kubeconfig, bootstrapKubeconfig, transport, certificate, logger });
  const good = { authorities, nowMs: Date.now() };
  const renewsClient = flags['rotate-certificates'] || bootstrapKubeconfig !== undefined;
  const kept = renewsClient ? keptCertificate(certificate, good) : undefined;
  let tls = credential.tls && { ...credential.tls, ...(kept && { cert: kept.certificate, key: kept.key }) };
  const { client, renew: renewClient } = createRenewableClient({
    ...credential,
    tls,
    transport,
    grpcEngine: 'builtin',
    fieldManager: 'kubelet',
    onCall: clientMetrics(input.metrics, credential.server),
  });
  const renew: typeof renewClient = (pair) => {
    tls &&= { ...tls, ...pair };
    renewClient(pair);
  };
  const serving = servingCertificate(place, [nodeName, ...flags['node-ip'].split(',')]);
  const servesOwn = flags['rotate-server-certificates'];
  // Without a certificate from the flags, the issuer may be a CA that only the API server knows.
  const issuers = flags['tls-cert-file'] === undefined ? undefined : authorities;
  const keptServing = servesOwn ? keptCertificate(serving, { ...good, authorities: issuers }) : undefined;
  return {
    // Whoever wrote the kubeconfig can replace a certificate that has expired, which the kubelet can't rotate.
    client: withCertificateRenewal(kubeconfig, credential, { client, renew }),
    access: () => accessTo({ ...credential, tls }),
    keptServing: keptServing && { cert: keptServing.certificate, key: keptServing.key },
    ownCertificates: {
      client: renewsClient
        ? { certificate, kept, onRenewed: (pair) => renew({ cert: pair.certificate, key: pair.key }) }
        : undefined,
      serving: servesOwn ? { certificate: serving, kept: keptServing } : undefined,
    },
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
