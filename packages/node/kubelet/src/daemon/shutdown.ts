/**
 * Serves the kubelet's shutdown socket, over which a client asks the kubelet to stop all its pods and follows the
 * progress. The client is `pod-shutdown.ts` in `@flotilla/cluster`.
 */
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Clock, type Logger, errorMessageOf, repeat } from '@flotilla/base';
import type { PodStopper, RunningPod } from '../shutdown/stop-pods.ts';
import { listenPrivately } from '@flotilla/linux';

/**
 * A request from a client to the kubelet. `stop` starts a shutdown. `kill` does not; it makes the current or next
 * shutdown kill the pods without waiting.
 */
export type ShutdownRequest = { readonly type: 'stop'; readonly marksNotReady: boolean } | { readonly type: 'kill' };

/**
 * A status message from the kubelet. During a shutdown it sends `waiting` repeatedly, followed by either `done` or
 * `failed`.
 */
export type ShutdownStatus =
  | { readonly type: 'waiting'; readonly pods: readonly RunningPod[] }
  | { readonly type: 'done'; readonly killed: readonly string[] }
  | { readonly type: 'failed'; readonly message: string };

export const shutdownSocketIn = (nodeDirectory: string): string => join(nodeDirectory, 'shutdown.sock');

export interface ShutdownServer {
  /** Stops all pods as if a client had requested it, and resolves when they have stopped. Idempotent. */
  stopPods(): Promise<void>;
  close(): void;
}

export interface ShutdownServerOptions {
  /** The kubelet's root directory. */
  readonly directory: string;
  readonly stopper: PodStopper;
  readonly clock: Clock;
  readonly logger: Logger;
}

const statusPeriodMs = 500;

export async function serveShutdown(options: ShutdownServerOptions): Promise<ShutdownServer> {
  const { directory, stopper, clock, logger } = options;
  const clients = new Set<Socket>();
  const kill = new AbortController();
  let isClosed = false;
  let stopping: Promise<void> | undefined;
  /** The most recent status line, which is sent to each client that connects later. */
  let lastLine = '';

  const publish = (status: ShutdownStatus): void => {
    lastLine = `${JSON.stringify(status)}\n`;
    // Skip progress updates for a client whose write buffer is full, but always send the final result.
    for (const client of clients) if (status.type !== 'waiting' || !client.writableNeedDrain) client.write(lastLine);
  };

  async function publishProgress(signal: AbortSignal): Promise<void> {
    const warning = { logger, message: 'failed to list the running pods' };
    const round = async (): Promise<void> => {
      const pods = (await stopper.runningPods()).map(({ name, graceSeconds }) => ({ name, graceSeconds }));
      if (!signal.aborted) publish({ type: 'waiting', pods });
    };
    await repeat(round, { clock, signal, periodMs: statusPeriodMs, initialDelayMs: statusPeriodMs, warning });
  }

  async function stop(marksNotReady: boolean): Promise<void> {
    logger.info('stopping all pods');
    const done = new AbortController();
    void publishProgress(done.signal);
    try {
      const killed = await stopper.stopPods({ kill: kill.signal, marksNotReady });
      logger.info('all pods have stopped', { killed: killed.join() });
      publish({ type: 'done', killed });
    } catch (error) {
      logger.warn('failed to stop the pods', { reason: errorMessageOf(error) });
      publish({ type: 'failed', message: errorMessageOf(error) });
    }
    done.abort();
  }

  const receive = (line: string): void => {
    const request = JSON.parse(line) as ShutdownRequest;
    if (request.type === 'kill') kill.abort();
    else stopping ??= stop(request.marksNotReady);
  };

  const stopListening = await listenPrivately(shutdownSocketIn(directory), (client) => {
    clients.add(client);
    client.on('close', () => clients.delete(client));
    // The shutdown continues even if the client that requested it disconnects.
    client.on('error', () => client.destroy());
    createInterface({ input: client })
      .on('line', receive)
      .on('error', () => client.destroy());
    client.write(lastLine);
  });

  return {
    stopPods: () => (stopping ??= stop(false)),
    close() {
      if (!isClosed) stopListening();
      isClosed = true;
      for (const client of clients) client.destroySoon();
    },
  };
}
