/**
 * Binds a member's ports, which is the first step of its startup. Peer and metrics requests are served once the member
 * runs. Client requests are served once it has caught up; a client that connects earlier waits until then.
 */
import type { RequestListener } from 'node:http';
import type { Server } from 'node:net';
import { resolve } from 'node:path';
import { urlToAddress, urlToListenAddress, parseUnixSocketUrl, withPort } from './cluster/urls.ts';
import type { ClientRequests } from './http/client-requests.ts';
import { type PortMux, type PortMuxOptions, openPortMux } from './http/port-mux.ts';
import type { ListenPlace } from './http/listening.ts';
import type { StoreSettings } from './config/options.ts';
import type { Servers } from './servers.ts';
import type { MemberTls } from './tls/member-tls.ts';
import type { ServerTls } from './tls/server-tls.ts';

export interface Ports {
  /** The member's URLs for clients: the advertised URLs, with the ports that were really bound. */
  readonly clientUrls: readonly string[];
  /**
   * Starts serving the peer and metrics ports.
   * @param onRequest handles the HTTP/1.1 requests on those ports
   */
  serve(onRequest: RequestListener): void;
  /**
   * Starts serving the client ports.
   * @param requests handles the HTTP/1.1 requests on those ports
   */
  serveClients(requests: ClientRequests): void;
  /** Closes the client ports, after giving in-flight calls up to `graceMs` to finish. */
  closeToClients(graceMs: number): Promise<void>;
  close(): Promise<void>;
}

interface Behind {
  readonly servers: Servers;
  readonly tls: MemberTls;
  /**
   * Servers that already listen on the peer URLs, in the order of those URLs. Their listening sockets are taken over
   * before `openPorts` returns.
   */
  readonly peerListeners?: readonly Server[] | undefined;
}

/**
 * Binds all peer, client and metrics ports of a member.
 * @throws OperatingError `LISTEN_FAILED` if a port is in use. No port stays bound in that case.
 */
export async function openPorts(settings: StoreSettings, { servers, tls, peerListeners = [] }: Behind): Promise<Ports> {
  const { client, peer } = servers;
  const { listenClientUrls, listenClientHttpUrls, listenPeerUrls, listenMetricsUrls } = settings;
  const [clients, clientsHttp, peers, metrics]: [PortMux[], PortMux[], PortMux[], PortMux[]] = [[], [], [], []];
  const all = (): readonly PortMux[] => [...peers, ...clients, ...clientsHttp, ...metrics];
  let others: RequestListener | undefined;
  let ofClients: ClientRequests | undefined;
  const onRequest: RequestListener = (request, response) => others?.(request, response);
  const http: ClientRequests = {
    onRequest: (request, response) => ofClients?.onRequest(request, response),
    onUpgrade: (...upgrade) => ofClients?.onUpgrade(...upgrade) ?? false,
  };
  const close = async (): Promise<void> => {
    await Promise.all(all().map((front) => front.close(0)));
    await Promise.all([peer, client].map((server) => server.close(0)));
  };
  try {
    for (const [i, listen] of listensOf(listenPeerUrls, tls.peers).entries()) {
      const listener = peerListeners[i];
      peers.push(await openPortMux({ ...listen, flag: 'listen-peer-urls', listener, grpc: peer, onRequest }));
    }
    for (const listen of listensOf(listenClientUrls, tls.clients)) {
      const flag = 'listen-client-urls';
      clients.push(
        await openPortMux({ ...listen, flag, grpc: client, ...(listenClientHttpUrls.length === 0 && http) }),
      );
    }
    for (const listen of listensOf(listenClientHttpUrls, tls.clients)) {
      clientsHttp.push(await openPortMux({ ...listen, flag: 'listen-client-http-urls', ...http }));
    }
    for (const listen of listensOf(listenMetricsUrls, tls.clients)) {
      metrics.push(await openPortMux({ ...listen, flag: 'listen-metrics-urls', onRequest }));
    }
  } catch (error) {
    await close();
    throw error;
  }
  return {
    clientUrls: boundUrls(settings.advertiseClientUrls, clients),
    serve(given) {
      others = given;
      for (const front of [...peers, ...metrics]) front.serve();
    },
    serveClients(given) {
      ofClients = given;
      for (const front of [...clients, ...clientsHttp]) front.serve();
    },
    async closeToClients(graceMs) {
      await Promise.all([...clients, ...clientsHttp].map((front) => front.close(graceMs)));
    },
    close,
  };
}

type Listen = Pick<PortMuxOptions, 'place' | 'tls' | 'clearTextToo'>;

/**
 * Returns the distinct addresses to listen on, with their TLS settings. An address that is listed with both http and
 * https serves both, as in etcd.
 */
function listensOf(urls: readonly string[], tls: ServerTls | undefined): readonly Listen[] {
  const listens = new Map<string, { place: ListenPlace; secure: boolean; clear: boolean }>();
  for (const [i, url] of urls.entries()) {
    const { key, place, isTls } = placeOf(url, i);
    const { secure, clear } = listens.get(key) ?? { secure: false, clear: false };
    listens.set(key, { place, secure: secure || isTls, clear: clear || !isTls });
  }
  return [...listens.values()].map(({ place, secure, clear }) => ({
    place,
    tls: secure ? tls : undefined,
    clearTextToo: clear,
  }));
}

function placeOf(
  url: string,
  i: number,
): { readonly key: string; readonly place: ListenPlace; readonly isTls: boolean } {
  const socket = parseUnixSocketUrl(url);
  if (socket) return { key: resolve(socket.path), place: { path: socket.path }, isTls: socket.tls };
  const { host, port, tls } = urlToListenAddress(url);
  // URLs with port 0 get distinct keys, because each one binds a different port.
  return { key: port === 0 ? `${i}` : `${host}:${port}`, place: { host, port }, isTls: tls };
}

/** Returns the URLs with port 0 replaced by the port that was actually bound. */
function boundUrls(urls: readonly string[], fronts: readonly PortMux[]): readonly string[] {
  return urls.map((url, i) => {
    const front = fronts[i] ?? fronts[0];
    if (parseUnixSocketUrl(url) || front?.port === undefined) return url;
    return urlToAddress(url).port === 0 ? withPort(url, front.port) : url;
  });
}
