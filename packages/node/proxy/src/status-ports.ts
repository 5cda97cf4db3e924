/**
 * Answers on kube-proxy's two loopback ports, where node agents ask whether the proxy works and which dataplane it uses.
 * Neither answer is secret, so there is no authentication.
 */
import { once } from 'node:events';
import { type Server, createServer } from 'node:http';
import { type Clock, type Logger, errorMessageOf, limitConnections } from '@flotilla/base';

export interface ProxyStatus {
  readonly mode: 'nftables' | 'userspace';
  /** The wall clock time of the last successful sync. Undefined before the first one. */
  readonly syncedAtMs: number | undefined;
  readonly hasSyncFailed: boolean;
}

export interface StatusPortsOptions {
  readonly ports: { readonly health: number; readonly mode: number };
  status(): ProxyStatus;
  readonly clock: Clock;
  readonly logger: Logger;
}

export const kubeProxyPorts = { health: 10_256, mode: 10_249 } as const;

interface Answer {
  readonly code: number;
  readonly type: string;
  readonly text: string;
}

function healthAnswer({ syncedAtMs, hasSyncFailed }: ProxyStatus, nowMs: number): Answer {
  const healthy = syncedAtMs !== undefined && !hasSyncFailed;
  const body = { lastUpdated: new Date(syncedAtMs ?? 0), currentTime: new Date(nowMs), healthy };
  return { code: healthy ? 200 : 503, type: 'application/json', text: JSON.stringify(body) };
}

/** Starts both servers, and returns a function that closes them. A port that another program holds is only logged. */
export async function serveStatusPorts(options: StatusPortsOptions): Promise<() => Promise<void>> {
  const { ports, status, clock, logger } = options;
  const serve = async (port: number, paths: readonly string[], answer: () => Answer): Promise<Server> => {
    const server = createServer(({ url = '' }, response) => {
      const { code, type, text } = paths.includes(url.replace(/\?.*/, ''))
        ? answer()
        : { code: 404, type: 'text/plain', text: '404 page not found' };
      response.writeHead(code, { 'content-type': type }).end(text);
    });
    limitConnections(server, { name: 'proxy status', logger });
    await once(server.listen(port, '127.0.0.1'), 'listening').catch((error: unknown) =>
      logger.warn("failed to serve the proxy's status", { port, reason: errorMessageOf(error) }),
    );
    return server;
  };
  const servers = [
    await serve(ports.health, ['/healthz', '/livez'], () => healthAnswer(status(), clock.wallMs())),
    await serve(ports.mode, ['/proxyMode'], () => ({ code: 200, type: 'text/plain', text: status().mode })),
  ];
  return async () => {
    for (const server of servers) server.closeAllConnections();
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  };
}
