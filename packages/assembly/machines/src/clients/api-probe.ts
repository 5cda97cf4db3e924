/** Probes API servers with `/readyz` to find out which of them are ready. The probes need no credentials. */
import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { createConnection } from 'node:net';
import { TLSSocket } from 'node:tls';
import { type StateDirectory, apiServerName, certificateFiles } from '@flotilla/cluster';
import { splitHostPort } from '@flotilla/api-client/daemon';
import { createAdaptiveTimeout, deferToEventLoop } from '@flotilla/base';
import { generationIn, newestGeneration, rememberGeneration } from '../trust/generation.ts';

/** Checks the readiness of API servers, which are given as `host:port`. */
export interface ApiProbe {
  /**
   * Resolves to true if the API server is ready. Resolves to false also if the server has no quorum, belongs to another
   * cluster, or belongs to an older generation (from before a restore).
   */
  readonly isReady: (server: string) => Promise<boolean>;
  /**
   * Returns false if the cluster has been restored, and no probe has yet confirmed that the server belongs to the
   * restored cluster (the newest generation).
   */
  readonly isCurrent: (server: string) => boolean;
  /** Probes all servers concurrently. Resolves to the first server that reports ready, or to undefined if none does. */
  firstReady(servers: readonly string[]): Promise<string | undefined>;
  close(): void;
}

export interface ProbeLimits {
  /** The timeout for a server's response to a probe, in milliseconds. It grows while most responses are slow. */
  readonly answerMs: number;
  /**
   * The timeout, in milliseconds, for an extra TCP connection to a server that has not responded yet. The kernel
   * accepts connections even if the server is slow, so this check distinguishes a dead machine from a slow one.
   * Default: no extra connection is tried.
   */
  readonly connectMs?: number;
}

/**
 * How long a probe waits for a response before it also tests the machine with a TCP connection. Most probes finish
 * sooner, and so need no extra connection.
 */
const silentAfterMs = 250;

export function openApiProbe(state: StateDirectory, { answerMs, connectMs }: ProbeLimits): ApiProbe {
  const ca = readFileSync(certificateFiles(state.pki, 'ca').certificate);
  // TLS session resumption is disabled, because a resumed session does not provide the server's certificate. The probe
  // needs the certificate to read the server's generation, a number that increases with each restore of the cluster.
  const agent = new Agent({ keepAlive: true, ca, servername: apiServerName, maxCachedSessions: 0 });
  const generations = new Map<string, number>();
  const answerLimit = createAdaptiveTimeout(answerMs);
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
      const sentMs = performance.now();
      const request = get(options, (response) => {
        answerLimit.note(performance.now() - sentMs);
        const { socket, statusCode } = response.resume();
        const names = socket instanceof TLSSocket ? socket.getPeerCertificate().subjectaltname : undefined;
        resolve(statusCode === 200 && accept(server, generationIn(names)));
      });
      const ended = new AbortController();
      const giveUp = (): void => void request.destroy();
      // The timeout is deferred, so that a response that arrived while this process was stalled is processed first.
      const timers = [setTimeout(() => deferToEventLoop(giveUp), answerLimit.timeoutMs())];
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
    const timer = setTimeout(() => deferToEventLoop(() => end(false)), timeoutMs);
    socket.once('connect', () => end(true)).on('error', () => end(false));
  });
}
