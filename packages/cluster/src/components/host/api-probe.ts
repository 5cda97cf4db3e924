/** Finds out which API servers are ready, by `/readyz`. It needs no credential. */
import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { splitHostPort } from '../../state/api-servers.ts';

/** Servers are `host:port`. */
export interface ApiProbe {
  /** False also for a server of another cluster, and for one without a quorum. */
  readonly isReady: (server: string) => Promise<boolean>;
  /** The first to answer that it is ready; undefined if none does. */
  firstReady(servers: readonly string[]): Promise<string | undefined>;
  close(): void;
}

/** A name that every API server's certificate has, whatever its address. */
export const apiServerName = 'kubernetes.default.svc';

export function openApiProbe(authorityFile: string, timeoutMs: number): ApiProbe {
  const agent = new Agent({ keepAlive: true, ca: readFileSync(authorityFile), servername: apiServerName });
  const isReady = (server: string): Promise<boolean> =>
    new Promise((resolve) => {
      const options = { ...splitHostPort(server), agent, path: '/readyz', headers: { host: apiServerName } };
      const request = get(options, (response) => resolve(response.resume().statusCode === 200));
      // `setImmediate` lets a response through that arrived while this process was stalled.
      const timer = setTimeout(() => setImmediate(() => request.destroy()), timeoutMs);
      request.on('error', () => resolve(false)).on('close', () => clearTimeout(timer));
    });
  return {
    isReady,
    firstReady: (servers) =>
      new Promise((resolve) => {
        const probes = servers.map(async (server) => ((await isReady(server)) ? resolve(server) : undefined));
        void Promise.all(probes).then(() => resolve(undefined));
      }),
    close: () => agent.destroy(),
  };
}
