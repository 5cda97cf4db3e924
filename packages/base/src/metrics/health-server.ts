/** Serves a component's /healthz, /livez, /readyz and /metrics over plain HTTP. */
import { once } from 'node:events';
import { type ServerResponse, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Registry } from 'prom-client';
import { limitConnections } from '../net/limit-connections.ts';

export interface HealthServer {
  readonly port: number;
  close(): Promise<void>;
}

export interface HealthServerOptions {
  /** `host:port`; port 0 picks a free port. */
  readonly address: string;
  readonly metrics: Registry;
  /** Builds the metrics of `/metrics/resources`; called for each scrape. */
  readonly resourceMetrics?: () => Registry;
  /** Returns one line per failed readiness check; empty when ready. */
  readonly problems: () => readonly string[];
}

export async function startHealthServer(options: HealthServerOptions): Promise<HealthServer> {
  const { address, metrics, resourceMetrics, problems } = options;
  const colon = address.lastIndexOf(':');
  const host = address.slice(0, colon).replace(/^\[|\]$/gu, '');
  const server = createServer((request, response) => {
    const [pathname] = (request.url ?? '/').split('?', 1);
    if (pathname === '/healthz' || pathname === '/livez') return answer(response, 200, 'ok');
    if (pathname === '/readyz') return answerReady(response, problems());
    if (pathname === '/metrics') return answerMetrics(response, metrics);
    if (pathname === '/metrics/resources' && resourceMetrics) return answerMetrics(response, resourceMetrics());
    answer(response, 404, 'not found');
  });
  limitConnections(server, { name: 'health' });
  server.listen(Number(address.slice(colon + 1)), host);
  await once(server, 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    async close() {
      server.close();
      server.closeAllConnections();
      await once(server, 'close');
    },
  };
}

function answer(response: ServerResponse, code: number, text: string, type = 'text/plain; charset=utf-8'): void {
  response.writeHead(code, { 'content-type': type }).end(text);
}

function answerMetrics(response: ServerResponse, metrics: Registry): void {
  metrics.metrics().then(
    (text) => answer(response, 200, text, metrics.contentType),
    (error: unknown) => answer(response, 500, String(error)),
  );
}

function answerReady(response: ServerResponse, problems: readonly string[]): void {
  if (problems.length === 0) return answer(response, 200, 'ok');
  answer(response, 500, `${problems.map((line) => `[-]${line}\n`).join('')}readyz check failed\n`);
}
