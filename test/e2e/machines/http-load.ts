/** Requests from outside the cluster to the LoadBalancer of `web`, each on a new connection. */
import { get } from 'node:http';
import { errorMessageOf, timeoutSignal } from '@flotilla/base';
import type { Hosts } from '../../hosts/hosts.ts';
import { webPort } from './web-workload.ts';

export interface HttpLoad {
  /** The requests that had no answer in time. `atMs` is when they began, by `performance.now()`. */
  readonly failures: readonly { readonly address: string; readonly atMs: number; readonly reason: string }[];
  requests(): number;
  /** Resolves when the last request has ended. */
  stop(): Promise<void>;
}

interface LoadOptions {
  readonly addresses: readonly string[];
  /** Default: 100. */
  readonly intervalMs?: number;
  /** Default: 1,000. */
  readonly timeoutMs?: number;
}

/** Sends a request to each address at each interval. */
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
