/** Finds out which API servers are ready, by `/readyz`. It needs no credential. */
import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { TLSSocket } from 'node:tls';
import { type StateDirectory, apiServerName, certificateFiles, splitHostPort } from '@flotilla/cluster';
import { generationIn, newestGeneration, rememberGeneration } from '../trust/generation.ts';

/** Servers are `host:port`. */
export interface ApiProbe {
  /** False also for a server of another cluster or an older generation, and for one without a quorum. */
  readonly isReady: (server: string) => Promise<boolean>;
  /** False if the cluster was restored, and the server has not shown that it belongs to the newest generation. */
  readonly isCurrent: (server: string) => boolean;
  /** The first to answer that it is ready; undefined if none does. */
  firstReady(servers: readonly string[]): Promise<string | undefined>;
  close(): void;
}

export function openApiProbe(state: StateDirectory, timeoutMs: number): ApiProbe {
  const ca = readFileSync(certificateFiles(state.pki, 'ca').certificate);
  // A resumed TLS session has no certificate to read the generation from.
  const agent = new Agent({ keepAlive: true, ca, servername: apiServerName, maxCachedSessions: 0 });
  const generations = new Map<string, number>();
  let newest = newestGeneration(state);
  const isCurrent = (server: string): boolean => (generations.get(server) ?? 0) >= newest;
  const accept = (server: string, generation: number): boolean => {
    generations.set(server, generation);
    if (generation > newest) rememberGeneration(state, (newest = generation));
    return isCurrent(server);
  };
  const isReady = (server: string): Promise<boolean> =>
    new Promise((resolve) => {
      const options = { ...splitHostPort(server), agent, path: '/readyz', headers: { host: apiServerName } };
      const request = get(options, (response) => {
        const { socket, statusCode } = response.resume();
        const names = socket instanceof TLSSocket ? socket.getPeerCertificate().subjectaltname : undefined;
        resolve(statusCode === 200 && accept(server, generationIn(names)));
      });
      // `setImmediate` lets a response through that arrived while this process was stalled.
      const timer = setTimeout(() => setImmediate(() => request.destroy()), timeoutMs);
      request.on('error', () => resolve(false)).on('close', () => clearTimeout(timer));
    });
  return {
    isReady,
    isCurrent,
    firstReady: (servers) =>
      new Promise((resolve) => {
        const probes = servers.map(async (server) => ((await isReady(server)) ? resolve(server) : undefined));
        void Promise.all(probes).then(() => resolve(undefined));
      }),
    close: () => agent.destroy(),
  };
}
