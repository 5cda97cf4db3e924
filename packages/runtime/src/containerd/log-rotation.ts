/**
 * Bounds the logs of containers, which containerd writes and never shortens: a file that has reached its limit is
 * renamed, containerd begins a new one, and the oldest goes. A container that writes much is looked at more often, so
 * that a file is seldom much larger than it may be.
 */
import { renameSync, rmSync, statSync } from 'node:fs';
import { type Clock, type Logger, messageOf, sleep } from '@flotilla/base';
import { closedLogFiles, closedLogPath, type OutputLimits } from '@flotilla/cri';

const calmPauseMs = 1_000;
const busyPauseMs = 50;

export interface LogRotationOptions {
  readonly limits: OutputLimits;
  /** Ids of the containers that run. */
  running(): readonly string[];
  /** Path of a container's log. */
  logPathOf(containerId: string): Promise<string>;
  /** Makes containerd begin a new file at the log's path. */
  reopen(containerId: string): Promise<unknown>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export async function rotateLogs(options: LogRotationOptions, signal: AbortSignal): Promise<void> {
  const { limits, running, logPathOf, clock, logger } = options;
  const logs = new Map<string, { readonly path: string; size: number }>();
  while (!signal.aborted) {
    const ids = new Set(running());
    for (const id of logs.keys()) if (!ids.has(id)) logs.delete(id);
    let isBusy = false;
    for (const id of ids) {
      try {
        const log = logs.get(id) ?? { path: await logPathOf(id), size: 0 };
        logs.set(id, log);
        const size = statSync(log.path, { throwIfNoEntry: false })?.size ?? 0;
        isBusy ||= size - log.size > limits.logMaxBytes / 100;
        log.size = size;
        if (size >= limits.logMaxBytes) await closeLog(options, { id, path: log.path });
      } catch (error) {
        if (!signal.aborted) logger.warn('a log could not be shortened', { container: id, reason: messageOf(error) });
      }
    }
    await sleep(clock, isBusy ? busyPauseMs : calmPauseMs, signal);
  }
}

interface FullLog {
  readonly id: string;
  readonly path: string;
}

async function closeLog({ limits, reopen, clock }: LogRotationOptions, { id, path }: FullLog): Promise<void> {
  const closed = closedLogPath(path, clock.wallMs());
  renameSync(path, closed);
  try {
    await reopen(id);
  } catch (error) {
    // containerd still writes to the old file.
    renameSync(closed, path);
    throw error;
  }
  for (const old of closedLogFiles(path).slice(0, 1 - limits.logMaxFiles)) rmSync(old, { force: true });
}
