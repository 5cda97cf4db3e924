/**
 * Connects the API server to kubelets over HTTPS, with the API server's client certificate and the configured dialer
 * for the cluster network.
 */
import type { IncomingMessage } from 'node:http';
import { type Agent, request as httpsRequest } from 'node:https';
import { type Node, type Pod, badRequest, internalError, notFound, serviceUnavailable } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import type { ClusterDial } from '../egress/dial.ts';
import type { Outside } from '../egress/outside.ts';
import { type AgentTls, secureAgent } from '../egress/secure-agent.ts';
import { sendRequest } from '../egress/send-request.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext } from '../registry/request.ts';

export interface KubeletTls {
  /** The client certificate that the API server presents to kubelets, in PEM format. `key` is its private key. */
  readonly cert: string | undefined;
  readonly key: string | undefined;
  /**
   * The CA bundle that verifies the kubelets' serving certificates, in PEM format. Without it they are not verified, as
   * in Kubernetes.
   */
  readonly ca: string | undefined;
}

export interface KubeletAccess {
  readonly agent: Agent;
  /**
   * Returns the host and port of a node's kubelet.
   * @throws ApiError NotFound if the Node does not exist, or InternalError if it has not reported a usable address.
   */
  addressOf(nodeName: string, context: RequestContext): Promise<KubeletAddress>;
  /** Sends a GET request to a kubelet. Rejects with ApiError ServiceUnavailable if the kubelet is unreachable. */
  get(address: KubeletAddress, request: KubeletRequest): Promise<IncomingMessage>;
  /** Opens an idle connection to the kubelet, so that the next request needs no handshake. */
  prepare(address: KubeletAddress): void;
  close(): void;
}

export interface KubeletRequest {
  readonly path: string;
  readonly signal: AbortSignal;
  /** True if the client asked to skip verification of the kubelet's certificate (`insecureSkipTLSVerifyBackend`). */
  readonly skipsVerification: boolean;
}

export interface KubeletAddress {
  readonly host: string;
  readonly port: number;
}

export interface KubeletAccessOptions {
  readonly tls: AgentTls;
  readonly dial: ClusterDial;
  readonly outside: Outside;
  /** The node address types that are used to reach kubelets, in order of preference. */
  readonly addressTypes?: readonly string[] | undefined;
}

export const defaultAddressTypes = ['InternalIP', 'Hostname', 'InternalDNS', 'ExternalIP'];
const defaultKubeletPort = 10_250;

export function createKubeletAccess(
  registry: Registry,
  { tls, dial, outside, addressTypes = defaultAddressTypes }: KubeletAccessOptions,
): KubeletAccess {
  // Disable TLS session caching, because kubelets do not resume sessions and offering one costs more than a
  // millisecond.
  const agent = secureAgent(
    { ...tls, rejectUnauthorized: tls.ca !== undefined, maxCachedSessions: 0 },
    { dial, outside },
  );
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
      // Read the Node from the cache first, and fall back to a consistent read because the cache may not have a new
      // node yet.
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

/**
 * Returns the name of the container that a request addresses, which defaults to the pod's only container.
 * @throws ApiError BadRequest, with Kubernetes' message, if the name is unknown or if it is missing and the pod has
 *   several containers.
 */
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
