/**
 * A running load generator. It sends HTTP requests from outside the cluster to the LoadBalancer Service `web`, each on
 * a new connection.
 */
import { get } from 'node:http';
import { errorMessageOf, timeoutSignal } from '@flotilla/base';
import type { Hosts } from '../../support/hosts/hosts.ts';
import { webPort } from './web-workload.ts';

export interface HttpLoad {
  /** The requests that failed or timed out. `atMs` is the value of `performance.now()` when the request started. */
  readonly failures: readonly { readonly address: string; readonly atMs: number; readonly reason: string }[];
  requests(): number;
  /** Stops sending requests. Resolves when all pending requests have finished. */
  stop(): Promise<void>;
}

interface LoadOptions {
  readonly addresses: readonly string[];
  /** Milliseconds between two requests to the same address. Default: 100. */
  readonly intervalMs?: number;
  /** Milliseconds after which a request counts as failed. Default: 1,000. */
  readonly timeoutMs?: number;
}

/** Starts sending one HTTP request to each address every `intervalMs`, and records the failures. */
export function startHttpLoad(
  { sockets }: Hosts,
  { addresses, intervalMs = 100, timeoutMs = 1_000 }: LoadOptions,
): HttpLoad {
  const failures: HttpLoad['failures'][number][] = [];
  const pending = new Set<Promise<unknown>>();
  let requests = 0;
  const ask = async (host: string): Promise<void> => {
    const signal = timeoutSignal(timeoutMs);
    const socket = await sockets.dial({ host, port: webPort }, { signal });
    await new Promise((resolve, reject) => {
      get({ createConnection: () => socket, signal }, (response) =>
        response.resume().on('end', resolve).on('error', reject),
      ).on('error', reject);
    });
  };
  const timer = setInterval(() => {
    const atMs = performance.now();
    for (const address of addresses) {
      const request = ask(address).catch((error: unknown) =>
        failures.push({ address, atMs, reason: errorMessageOf(error) }),
      );
      pending.add(request);
      void request.then(() => pending.delete(request));
      requests++;
    }
  }, intervalMs);
  return {
    failures,
    requests: () => requests,
    async stop() {
      clearInterval(timer);
      await Promise.all(pending);
    },
  };
}
