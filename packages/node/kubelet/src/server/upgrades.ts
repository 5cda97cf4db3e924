/**
 * Serves the requests that upgrade to a stream: `/exec` and `/attach` for a container, and `/portForward` for a pod.
 * The client chooses WebSocket or SPDY, and negotiates a subprotocol.
 *
 * `/exec/NAMESPACE/POD/CONTAINER/as/USER` runs the command as another user. The API server's `pods/exec` never forwards
 * to that path, because it would let a tenant bypass `runAsNonRoot`. A client needs `create` permission on
 * `nodes/proxy` to use it.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer, createWebSocketStream } from 'ws';
import { errorMessageOf, type Clock, type Logger } from '@flotilla/base';
import { type ConnectedProgram, type RuntimeService, type StreamingService } from '@flotilla/cri';
import { spdySession, type SpdySession } from '@flotilla/wire/spdy';
import { answerPings } from '@flotilla/wire';
import { podNameLabel, podNamespaceLabel } from '../pod/pod-identity.ts';
import { startedContainers, type PodTarget } from './containers.ts';
import { HttpProblem } from './http-problem.ts';
import { beginAttach } from './streaming/begin-attach.ts';
import { runHooks } from '../docker/hooks.ts';
import { joinProgram, wantedStreams, type CommandChannels, type WantedStreams } from './streaming/command-channels.ts';
import { forwardOverChannels, forwardOverSpdy, isPort, type DialPort } from './streaming/port-forward.ts';
import { spdyChannels, spdyCommandProtocols } from './streaming/spdy-channels.ts';
import { commandProtocols, websocketChannels } from './streaming/websocket-channels.ts';

export interface StreamingOptions {
  readonly runtime: RuntimeService;
  readonly streaming: StreamingService;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * An HTTP upgrade request with its connection. `head` holds the bytes of the new protocol that have already arrived.
 */
export interface Upgrade {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
  readonly head: Buffer;
}

const forwardProtocol = 'portforward.k8s.io';
const tunnelProtocol = `SPDY/3.1+${forwardProtocol}`;
const messageMaxBytes = 16 << 20;

/**
 * Serves an exec, attach or port-forward request. Resolves when the connection has ended.
 * @throws HttpProblem if the request is rejected, which happens before any response is sent
 */
export async function answerUpgrade(options: StreamingOptions, upgrade: Upgrade): Promise<void> {
  const url = new URL(upgrade.request.url ?? '/', 'https://kubelet');
  const [action, namespace = '', pod = '', container = '', ...more] = url.pathname
    .slice(1)
    .split('/')
    .map(decodeURIComponent);
  const user = action === 'exec' && more.length === 2 && more[0] === 'as' ? more[1] : undefined;
  if ((more.length === 0 || user !== undefined) && (action === 'exec' || action === 'attach')) {
    const [found] = await startedContainers(options.runtime, { namespace, pod, container });
    if (found?.state !== 'CONTAINER_RUNNING') throw new HttpProblem(404, `container not found ("${container}")`);
    const wanted = wantedStreams(url.searchParams);
    const rights = user !== undefined && url.searchParams.get('fileRights') === 'true' && { has_file_rights: true };
    const begin = ({ stdin }: CommandChannels): Promise<ConnectedProgram> =>
      action === 'attach'
        ? beginAttach(options, found.id, stdin)
        : runHooks.beginExec(options.streaming, {
            container_id: found.id,
            stdin: wanted.stdin,
            cmd: url.searchParams.getAll('command'),
            tty: wanted.tty,
            user,
            ...rights,
          });
    const channels = await commandChannels(options, upgrade, wanted);
    if (channels) await joinProgram(channels, begin(channels), options.clock);
    return;
  }
  if (action !== 'portForward' || container !== '') throw new HttpProblem(404, '404 page not found');
  await forwardPorts(upgrade, url.searchParams, await dialOf(options, { namespace, pod }), options.clock);
}

async function commandChannels(
  { clock }: StreamingOptions,
  upgrade: Upgrade,
  wanted: WantedStreams,
): Promise<CommandChannels | undefined> {
  if (asksForSpdy(upgrade)) return spdyChannels(acceptSpdy(upgrade, spdyCommandProtocols), wanted, clock);
  return websocketChannels(await acceptWebSocket(upgrade, commandProtocols), wanted);
}

async function forwardPorts(upgrade: Upgrade, query: URLSearchParams, dial: DialPort, clock: Clock): Promise<void> {
  if (asksForSpdy(upgrade)) return forwardOverSpdy(acceptSpdy(upgrade, [forwardProtocol]), dial, clock);
  const ports = wantedPorts(query);
  if (headerWords(upgrade.request.headers['sec-websocket-protocol']).includes(tunnelProtocol))
    return forwardOverSpdy(spdySession(createWebSocketStream(await acceptTunnel(upgrade))), dial, clock);
  forwardOverChannels(await acceptWebSocket(upgrade, commandProtocols), ports, dial);
}

async function dialOf({ runtime, streaming }: StreamingOptions, { namespace, pod }: PodTarget): Promise<DialPort> {
  const selector = { [podNamespaceLabel]: namespace, [podNameLabel]: pod };
  const { items } = await runtime.listPodSandbox({ filter: { state: 'SANDBOX_READY', label_selector: selector } });
  const [sandbox] = items;
  if (!sandbox) throw new HttpProblem(404, 'pod does not exist');
  return (port) => streaming.dialPod({ pod_sandbox_id: sandbox.id, port });
}

function asksForSpdy({ request }: Upgrade): boolean {
  return request.headers.upgrade?.toLowerCase() === 'spdy/3.1';
}

/**
 * Completes the upgrade to SPDY with the first of `protocols` that the client offers.
 * @throws HttpProblem if the client offers none of them
 */
function acceptSpdy({ request, socket, head }: Upgrade, protocols: readonly string[]): SpdySession {
  const offered = headerWords(request.headers['x-stream-protocol-version']);
  const chosen = protocols.find((protocol) => offered.includes(protocol));
  if (chosen === undefined) {
    throw new HttpProblem(
      403,
      `unable to upgrade: none of the protocols ${offered.join(', ')} is served, only ${protocols.join(', ')}`,
    );
  }
  const answer = ['HTTP/1.1 101 Switching Protocols', 'Connection: Upgrade', 'Upgrade: SPDY/3.1'];
  socket.write(`${[...answer, `X-Stream-Protocol-Version: ${chosen}`].join('\r\n')}\r\n\r\n`);
  if (head.length > 0) socket.unshift(head);
  return spdySession(socket);
}

/**
 * Accepts a WebSocket that tunnels SPDY. The subprotocol is negotiated by hand, because the `ws` library rejects the
 * slash in its name.
 */
function acceptTunnel(upgrade: Upgrade): Promise<WebSocket> {
  delete upgrade.request.headers['sec-websocket-protocol'];
  return acceptWebSocket(upgrade, [], [`Sec-WebSocket-Protocol: ${tunnelProtocol}`]);
}

function acceptWebSocket(
  { request, socket, head }: Upgrade,
  protocols: readonly string[],
  moreHeaders: readonly string[] = [],
): Promise<WebSocket> {
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: messageMaxBytes,
    handleProtocols: (offered) => protocols.find((protocol) => offered.has(protocol)) ?? false,
  });
  server.on('headers', (headers) => headers.push(...moreHeaders));
  return new Promise((resolve) => {
    server.handleUpgrade(request, socket, head, (accepted) =>
      resolve(answerPings(accepted).on('error', () => accepted.terminate())),
    );
  });
}

/** Splits a comma-separated header, which may have been sent several times, into its individual values. */
function headerWords(field: string | readonly string[] | undefined): readonly string[] {
  return [field ?? []].flat().flatMap((text) => text.split(',').map((word) => word.trim()));
}

/** Refuses an upgrade with a plain HTTP answer, and closes the connection. */
export function refuseUpgrade(socket: Duplex, error: unknown): void {
  const status = error instanceof HttpProblem ? error.status : 500;
  const text = errorMessageOf(error);
  const fields = ['Connection: close', 'Content-Type: text/plain', `Content-Length: ${Buffer.byteLength(text)}`];
  socket.end(`${[`HTTP/1.1 ${status} Refused`, ...fields].join('\r\n')}\r\n\r\n${text}`);
}

/**
 * The maximum number of ports that one WebSocket can forward. One byte identifies the channel, and each port uses two
 * channels.
 */
const portsMax = 128;

/**
 * Returns the ports in the `port` query parameters.
 * @throws HttpProblem 400 if a port is invalid or there are too many
 */
function wantedPorts(query: URLSearchParams): readonly number[] {
  const ports = query.getAll('port').flatMap((list) => list.split(',').map(Number));
  if (ports.length <= portsMax && ports.every(isPort)) return ports;
  throw new HttpProblem(400, `"port" takes at most ${portsMax} numbers from 1 to 65535`);
}
