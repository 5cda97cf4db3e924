/**
 * Answers the probes of `flotilla status`. A probe needs no credential: it is routed and dialed like any request, and
 * its result says no more than the status 404, 502 or 503 of that request would.
 */
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import { type IngressProbeResult, ingressProbeHeader } from '@flotilla/api';
import { timeoutSignal, withAnySignal } from '@flotilla/base';
import type { ProxyTarget } from './pod-connections.ts';

type Route = (() => readonly ProxyTarget[]) | 'blocked' | undefined;

const connectTimeoutMs = 3_000;

export async function answerProbe(headers: IncomingHttpHeaders, response: ServerResponse, route: Route): Promise<void> {
  const clientLeft = new AbortController();
  response.on('close', () => clientLeft.abort());
  const result = headers[ingressProbeHeader] === 'ping' ? 'pong' : await tryRoute(route, clientLeft.signal);
  response.writeHead(204, { [ingressProbeHeader]: result, 'cache-control': 'no-store' }).end();
}

async function tryRoute(route: Route, clientLeft: AbortSignal): Promise<IngressProbeResult> {
  if (typeof route !== 'function') return route ?? 'no-route';
  const targets = route();
  for (const { host, port, dial } of targets) {
    if (clientLeft.aborted) break;
    const [dialed] = await Promise.allSettled([
      withAnySignal([clientLeft, timeoutSignal(connectTimeoutMs)], (signal) => dial({ host, port }, { signal })),
    ]);
    if (dialed.status === 'rejected') continue;
    dialed.value.destroy();
    return 'connected';
  }
  return targets.length === 0 ? 'no-endpoints' : 'unreachable';
}
