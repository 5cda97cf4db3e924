/**
 * Answers the probes of `flotilla status`. A probe needs no credential: it is routed and dialed like any request, and
 * its result says no more than the status 404, 502, 503 or 504 of that request would.
 */
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { type IngressProbeResult, ingressProbeHeader } from '@flotilla/api';
import { timeoutSignal, withAnySignal } from '@flotilla/base';
import type { ProxyTarget } from './pod-connections.ts';

type Route = (() => readonly ProxyTarget[]) | 'blocked' | undefined;

const connectTimeoutMs = 3_000;
const answerTimeoutMs = 3_000;

export async function answerProbe(headers: IncomingHttpHeaders, response: ServerResponse, route: Route): Promise<void> {
  const clientLeft = new AbortController();
  response.on('close', () => clientLeft.abort());
  const result = headers[ingressProbeHeader] === 'ping' ? 'pong' : await tryRoute(route, clientLeft.signal);
  response.writeHead(204, { [ingressProbeHeader]: result, 'cache-control': 'no-store' }).end();
}

async function tryRoute(route: Route, clientLeft: AbortSignal): Promise<IngressProbeResult> {
  if (typeof route !== 'function') return route ?? 'no-route';
  const targets = route();
  let result: IngressProbeResult = targets.length === 0 ? 'no-endpoints' : 'unreachable';
  for (const { host, port, dial } of targets) {
    if (clientLeft.aborted) break;
    const [dialed] = await Promise.allSettled([
      withAnySignal([clientLeft, timeoutSignal(connectTimeoutMs)], (signal) => dial({ host, port }, { signal })),
    ]);
    if (dialed.status === 'rejected') continue;
    if (await withAnySignal([clientLeft, timeoutSignal(answerTimeoutMs)], (signal) => reacts(dialed.value, signal)))
      return 'connected';
    result = 'hung';
  }
  return result;
}

/**
 * The kernel accepts connections even for a process that hangs, so this sends a request that names no resource. Any
 * reaction counts, because a backend that expects TLS or HTTP/2 may just close the connection.
 */
function reacts(socket: Duplex, signal: AbortSignal): Promise<boolean> {
  return new Promise<boolean>((resolve) => {
    if (signal.aborted) resolve(false);
    signal.addEventListener('abort', () => resolve(false));
    for (const event of ['data', 'end', 'error']) socket.on(event, () => resolve(true));
    socket.write('OPTIONS * HTTP/1.1\r\nHost: localhost\r\nUser-Agent: flotilla-status\r\nConnection: close\r\n\r\n');
  }).finally(() => socket.destroy());
}
