/** Finds out which API servers are ready, by `/readyz`. It needs no credential. */
import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { createConnection } from 'node:net';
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

export interface ProbeLimits {
  /** The time that a server gets to answer. */
  readonly answerMs: number;
  /**
   * The time that a silent server's machine gets to accept a TCP connection. A kernel does that however slow the server is, so this
   * tells a dead machine from a slow one. Default: it is not tried.
   */
  readonly connectMs?: number;
}

/** Most probes are answered sooner, and then need no further connection. */
const silentAfterMs = 250;

export function openApiProbe(state: StateDirectory, { answerMs, connectMs }: ProbeLimits): ApiProbe {
  const ca = readFileSync(certificateFiles(state.pki, 'ca').certificate);
  // A resumed TLS session has no certificate to read the generation from.
  const agent = new Agent({ keepAlive: true, ca, servername: apiServerName, maxCachedSessions: 0 });
  const generations = new Map<string, number>();
  let isClosed = false;
  let newest = newestGeneration(state);
  const isCurrent = (server: string): boolean => (generations.get(server) ?? 0) >= newest;
  const accept = (server: string, generation: number): boolean => {
    generations.set(server, generation);
    if (generation > newest) rememberGeneration(state, (newest = generation));
    return isCurrent(server);
  };
  const isReady = (server: string): Promise<boolean> =>
    new Promise((resolve) => {
      if (isClosed) return resolve(false);
      const options = { ...splitHostPort(server), agent, path: '/readyz', headers: { host: apiServerName } };
      const request = get(options, (response) => {
        const { socket, statusCode } = response.resume();
        const names = socket instanceof TLSSocket ? socket.getPeerCertificate().subjectaltname : undefined;
        resolve(statusCode === 200 && accept(server, generationIn(names)));
      });
      const ended = new AbortController();
      const giveUp = (): void => void request.destroy();
      // `setImmediate` lets a response through that arrived while this process was stalled.
      const timers = [setTimeout(() => setImmediate(giveUp), answerMs)];
      if (connectMs !== undefined) {
        const checkMachine = () =>
          void acceptsConnection(server, connectMs, ended.signal).then(
            (isUp) => isUp || ended.signal.aborted || giveUp(),
          );
        timers.push(setTimeout(checkMachine, silentAfterMs));
      }
      request
        .on('error', () => resolve(false))
        .on('close', () => {
          timers.forEach(clearTimeout);
          ended.abort();
        });
    });
  return {
    isReady,
    isCurrent,
    firstReady: (servers) =>
      new Promise((resolve) => {
        const probes = servers.map(async (server) => ((await isReady(server)) ? resolve(server) : undefined));
        void Promise.all(probes).then(() => resolve(undefined));
      }),
    close() {
      isClosed = true;
      agent.destroy();
    },
  };
}

function acceptsConnection(server: string, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ ...splitHostPort(server), signal });
    const end = (isAccepted: boolean): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(isAccepted);
    };
    const timer = setTimeout(() => setImmediate(() => end(false)), timeoutMs);
    socket.once('connect', () => end(true)).on('error', () => end(false));
  });
}
