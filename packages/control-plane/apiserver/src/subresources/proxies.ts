/**
 * The `nodes/proxy`, `pods/proxy` and `services/proxy` subresources, which forward a request over the cluster network
 * to the named node, pod or Service. The name may include a scheme and a port: `https:web:8443`, `web:http`.
 */
import { Agent } from 'node:http';
import { type Duplex, Readable } from 'node:stream';
import {
  type EndpointSlice,
  type Namespace,
  type Pod,
  type Service,
  type Target,
  badRequest,
  endpointSlices,
  enforcedLevel,
  heldAddresses,
  isReason,
  namespaces,
  pods,
  serviceUnavailable,
  services,
} from '@flotilla/api';
import { shortIpv6 } from '@flotilla/base';
import type { ClusterDial } from '../egress/dial.ts';
import type { ProxiedAddress } from '../egress/proxied-address.ts';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { decodePart } from '../http/resource-path.ts';
import { isTakenOver } from '../http/upgrade.ts';
import { parseVersion } from '../cache/version.ts';
import { everything } from '../registry/read-options.ts';
import type { Registry } from '../registry/registry.ts';
import { type Connection, admittedConnection } from './admitted-connection.ts';
import type { SubresourceHandler, SubresourceHandlers } from './dispatch.ts';
import { forwardRequest } from './forward.ts';
import type { KubeletAccess } from './kubelet-access.ts';
import { rewriteLinks } from './proxied-links.ts';

export interface Proxies {
  readonly handlers: SubresourceHandlers;
  close(): void;
}

interface Place {
  readonly host: string;
  readonly port: number;
}

interface Endpoint extends Place {
  readonly podName: string | undefined;
}

/**
 * Forwards a request that has passed admission.
 * @param path the path to request from the backend, including the query string
 */
type Proxy = (target: Target, path: string, exchange: Exchange) => Promise<StreamAnswer>;

export interface ProxyOptions {
  readonly kubelets: KubeletAccess;
  readonly dial: ClusterDial;
  readonly proxiedAddress: ProxiedAddress;
}

export function createProxies(registry: Registry, { kubelets, dial, proxiedAddress }: ProxyOptions): Proxies {
  const agent = clusterAgent(dial);

  const proxy =
    (placeOf: (target: Target, port: string, exchange: Exchange) => Promise<Place>): Proxy =>
    async (target, path, exchange) => {
      const { scheme, name, port } = partsOf(target.name);
      const found = await placeOf({ ...target, name }, port, exchange);
      const place = { host: await proxiedAddress(found.host), port: found.port };
      const socket = scheme === 'https' ? { socket: await dial(place), rejectUnauthorized: false } : { agent };
      const headers = { host: `${place.host}:${place.port}` };
      const answer = await forwardRequest(exchange, { scheme, ...place, ...socket, path, headers });
      return rewriteLinks(answer, { prefix: splitAtProxy(exchange.url).prefix, host: headers.host });
    };

  const pod = proxy(async (target, port, exchange) => {
    const { spec, status } = (await registry.get(target, '', '', exchange)) as Pod;
    // The status of a finished pod still shows its IP address, which may have been reassigned to another pod, so that
    // address is not used.
    const [host = ''] = heldAddresses({ status });
    if (host === '') throw badRequest(`address not allowed: pod ${target.name} has no address`);
    const ports = spec.containers.flatMap((container) => container.ports ?? []);
    const named = ports.find(({ name }) => name === port)?.containerPort;
    return { host, port: port === '' ? (ports[0]?.containerPort ?? 80) : (named ?? Number(port)) };
  });

  const service = proxy(async (target, port, exchange) => {
    const { spec } = (await registry.get({ ...target, kind: services }, '', '', exchange)) as Service;
    const ports = spec.ports ?? [];
    const chosen = port === '' ? ports[0] : ports.find((one) => one.name === port || String(one.port) === port);
    const absence = serviceUnavailable(`no endpoints available for service ${JSON.stringify(target.name)}`);
    if (!chosen) throw absence;
    const selector = `kubernetes.io/service-name=${target.name}`;
    const { versions } = await registry.list(
      { ...target, kind: endpointSlices, name: '' },
      { ...everything, resourceVersion: '0', labelSelector: selector },
      exchange,
    );
    const places = versions.flatMap((version) =>
      readyPlaces(parseVersion(version) as EndpointSlice, chosen.name ?? ''),
    );
    const place = places[Math.floor(Math.random() * places.length)];
    if (!place) throw absence;
    if (await mayProxyTo(place, target.namespace, exchange)) return place;
    throw badRequest(`address not allowed: the endpoint ${place.host} is not a running pod of this namespace`);
  });

  /**
   * Returns true if a request may be proxied to the endpoint. An endpoint can outlive its pod or be written by hand, so
   * in a namespace that enforces a Pod Security level, the endpoint's address must belong to a pod in that namespace.
   */
  const mayProxyTo = async ({ host, podName }: Endpoint, namespace: string, exchange: Exchange): Promise<boolean> => {
    const owner = await registry.get({ kind: namespaces, namespace: '', name: namespace }, '', '0', exchange);
    if (enforcedLevel(owner as Namespace) === undefined) return true;
    if (podName === undefined) return false;
    try {
      const backend = await registry.get({ kind: pods, namespace, name: podName }, '', '', exchange);
      return heldAddresses(backend as Pod).includes(shortIpv6(host));
    } catch (error) {
      if (isReason(error, 'NotFound')) return false;
      throw error;
    }
  };

  const node: Proxy = async (target, path, exchange) => {
    const { name, port } = partsOf(target.name);
    const address = await kubelets.addressOf(name, exchange);
    const host = await proxiedAddress(address.host);
    if (port === '' || Number(port) === address.port) {
      // A kubelet that is addressed by host name is reached at the resolved IP address, but its TLS certificate is
      // verified against the host name.
      const servername = host === address.host ? {} : { servername: address.host };
      return forwardRequest(exchange, {
        scheme: 'https',
        ...address,
        host,
        ...servername,
        agent: kubelets.agent,
        path,
      });
    }
    return forwardRequest(exchange, { scheme: 'http', host, port: Number(port), agent, path });
  };
  return {
    handlers: {
      'nodes/proxy': admitted(registry, 'NodeProxyOptions', node),
      'pods/proxy': admitted(registry, 'PodProxyOptions', pod),
      'services/proxy': admitted(registry, 'ServiceProxyOptions', service),
    },
    close: () => agent.destroy(),
  };
}

/**
 * Wraps a proxy in a handler that runs admission first. Admission sees the object name without scheme and port, and the
 * path with its escapes decoded, so that a client cannot bypass an admission rule by spelling them differently.
 */
function admitted(registry: Registry, kind: Connection<object>['kind'], proxy: Proxy): SubresourceHandler {
  return {
    connect(target, exchange) {
      const { url, method, request } = exchange;
      const { prefix, rest } = splitAtProxy(url);
      // A browser resolves a page's relative links correctly only if the URL has a slash after `proxy`.
      const lacksSlash = rest === '' && (method === 'GET' || method === 'HEAD') && !isTakenOver(request);
      const written = rest || '/';
      const asked = decodePart(written);
      if (asked === '') throw badRequest('the path has an invalid escape');
      const escaped = (path: string): string =>
        path === asked ? written : `/${path.replace(/^\//u, '').split('/').map(encodeURIComponent).join('/')}`;
      return admittedConnection(registry, exchange, {
        target: { ...target, name: partsOf(target.name).name },
        subresource: 'proxy',
        kind,
        options: { path: asked },
        open: ({ path = '' }) =>
          lacksSlash
            ? Promise.resolve({
                code: 301,
                headers: { location: `${prefix}/${url.search}` },
                chunks: Readable.from([]),
              })
            : proxy(target, escaped(path) + url.search, exchange),
      });
    },
  };
}

function clusterAgent(dial: ClusterDial): Agent {
  const agent = new Agent({ keepAlive: true });
  agent.createConnection = (options, connected) => {
    dial({ host: options.host ?? '', port: Number(options.port) }).then(
      (socket) => connected?.(null, socket),
      (error: Error) => connected?.(error, undefined as unknown as Duplex),
    );
    return undefined;
  };
  return agent;
}

/**
 * Splits a proxy target of the form `name`, `name:port` or `scheme:name:port` into its parts. The default scheme is
 * http.
 */
function partsOf(name: string): { readonly scheme: 'http' | 'https'; readonly name: string; readonly port: string } {
  const [first = '', second, third] = name.split(':');
  if (third !== undefined) return { scheme: first === 'https' ? 'https' : 'http', name: second ?? '', port: third };
  return { scheme: 'http', name: first, port: second ?? '' };
}

/** Splits a URL's path after `/proxy`, and leaves its escapes as the client sent them. */
function splitAtProxy({ pathname }: URL): { readonly prefix: string; readonly rest: string } {
  const [prefix = pathname] = /^\/api\/v1\/(?:namespaces\/[^/]+\/)?[^/]+\/[^/]+\/proxy(?=\/|$)/.exec(pathname) ?? [];
  return { prefix, rest: pathname.slice(prefix.length) };
}

function readyPlaces({ endpoints, ports }: EndpointSlice, portName: string): readonly Endpoint[] {
  const port = ports.find(({ name = '' }) => name === portName)?.port;
  if (port === undefined) return [];
  return endpoints
    .filter(({ conditions }) => conditions?.ready !== false)
    .flatMap(({ addresses, targetRef }) => addresses.map((host) => ({ host, port, podName: targetRef?.name })));
}
