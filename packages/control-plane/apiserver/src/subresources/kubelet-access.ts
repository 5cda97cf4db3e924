/** Connects the API server to kubelets: over HTTPS, with its own client certificate, in any network. */
import type { IncomingMessage } from 'node:http';
import { type Agent, request as httpsRequest } from 'node:https';
import { type Node, type Pod, badRequest, internalError, notFound, serviceUnavailable } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import type { ClusterDial } from '../egress/dial.ts';
import { type AgentTls, secureAgent } from '../egress/secure-agent.ts';
import { sendRequest } from '../egress/send-request.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext } from '../registry/request.ts';

export interface KubeletTls {
  /** PEM: the API server's client certificate and key for kubelets. */
  readonly cert: string | undefined;
  readonly key: string | undefined;
  /** PEM: the CA bundle that verifies the kubelets' serving certificates. Without one they are not verified, as in Kubernetes. */
  readonly ca: string | undefined;
}

export interface KubeletAccess {
  readonly agent: Agent;
  /** The address of a node's kubelet. @throws ApiError NotFound, or InternalError when the node has not reported an address. */
  addressOf(nodeName: string, context: RequestContext): Promise<KubeletAddress>;
  /** Rejects with ApiError ServiceUnavailable if the kubelet is unreachable. */
  get(address: KubeletAddress, request: KubeletRequest): Promise<IncomingMessage>;
  /** Opens an idle connection to the kubelet, so that the next request needs no handshake. */
  prepare(address: KubeletAddress): void;
  close(): void;
}

export interface KubeletRequest {
  readonly path: string;
  readonly signal: AbortSignal;
  /** Whether the client accepts a kubelet whose certificate can't be verified. */
  readonly skipsVerification: boolean;
}

export interface KubeletAddress {
  readonly host: string;
  readonly port: number;
}

export interface KubeletAccessOptions {
  readonly tls: AgentTls;
  readonly dial: ClusterDial;
  /** The types of a node's addresses, in the order of preference. */
  readonly addressTypes?: readonly string[] | undefined;
}

export const defaultAddressTypes = ['InternalIP', 'Hostname', 'InternalDNS', 'ExternalIP'];
const defaultKubeletPort = 10_250;

export function createKubeletAccess(
  registry: Registry,
  { tls, dial, addressTypes = defaultAddressTypes }: KubeletAccessOptions,
): KubeletAccess {
  // Kubelets do not resume TLS sessions, and offering one costs more than a millisecond.
  const agent = secureAgent({ ...tls, rejectUnauthorized: tls.ca !== undefined, maxCachedSessions: 0 }, dial);
  let isClosed = false;
  return {
    agent,
    async addressOf(name, context) {
      const kind = registry.kinds.current.byResource({ group: '', version: 'v1', resource: 'nodes' });
      if (!kind) throw notFound({ group: '', resource: 'nodes' }, name);
      const addressAt = async (resourceVersion: string): Promise<KubeletAddress> =>
        listeningAt(
          (await registry.get({ kind, namespace: '', name }, '', resourceVersion, context)) as Node,
          addressTypes,
        );
      // Served from the cache, which may lack a new node.
      return addressAt('0').catch(() => addressAt(''));
    },
    async get({ host, port }, { path, signal, skipsVerification }) {
      const options = { agent, host, port, path, signal, rejectUnauthorized: !skipsVerification };
      try {
        const { response, connection } = await sendRequest(() => httpsRequest(options));
        connection?.destroy();
        return response;
      } catch (error) {
        throw serviceUnavailable(`the kubelet at ${host}:${port} is unreachable: ${errorMessageOf(error)}`);
      }
    },
    prepare({ host, port }) {
      if (isClosed) return;
      const request = httpsRequest({ agent, host, port, path: '/healthz' }, (response) => response.resume());
      // Errors are ignored here. The next request will report them.
      request
        .on('error', () => request.destroy())
        .on('timeout', () => request.destroy())
        .end();
    },
    close() {
      isClosed = true;
      agent.destroy();
    },
  };
}

function listeningAt({ metadata, status }: Node, preferred: readonly string[]): KubeletAddress {
  const addresses = status?.addresses ?? [];
  const address = preferred.flatMap((type) => addresses.find((known) => known.type === type) ?? [])[0];
  if (!address) throw internalError(`no preferred addresses found; known addresses: [] of node ${metadata.name}`);
  return { host: address.address, port: status?.daemonEndpoints?.kubeletEndpoint?.Port ?? defaultKubeletPort };
}

/** The container that a request names. @throws ApiError BadRequest, in Kubernetes' words, when the choice is not clear. */
export function resolveContainerName({ metadata, spec }: Pod, asked: string): string {
  const names = (list: readonly { readonly name: string }[] | undefined): string[] =>
    (list ?? []).map(({ name }) => name);
  const containers = names(spec.containers);
  const inits = names(spec.initContainers);
  if (asked !== '') {
    if ([...containers, ...inits, ...names(spec.ephemeralContainers)].includes(asked)) return asked;
    throw badRequest(`container ${asked} is not valid for pod ${metadata.name}`);
  }
  const [only, ...others] = containers;
  if (only !== undefined && others.length === 0) return only;
  const choice = `a container name must be specified for pod ${metadata.name}, choose one of: [${containers.join(' ')}]`;
  throw badRequest(inits.length === 0 ? choice : `${choice} or one of the init containers: [${inits.join(' ')}]`);
}
