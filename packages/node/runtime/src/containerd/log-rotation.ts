/**
 * Rotates container logs, which containerd writes but never truncates: a file at its size limit is renamed, containerd
 * reopens the log, and the oldest file is deleted. Busy logs are checked more often, so a file seldom exceeds the limit
 * by much.
 */
import { renameSync, rmSync, statSync } from 'node:fs';
import { type Clock, type Logger, type NextRound, errorMessageOf, repeat } from '@flotilla/base';
import { closedLogFiles, closedLogPath, type LogLimits } from '@flotilla/cri';

const idleRelistMs = 1_000;
const busyPauseMs = 50;

export interface LogRotationOptions {
  readonly limits: LogLimits;
  /** Returns the IDs of the running containers. */
  running(): readonly string[];
  /** Returns the path of a container's log file. */
  logPathOf(containerId: string): Promise<string>;
  /** Makes containerd reopen the log file. */
  reopen(containerId: string): Promise<unknown>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export async function rotateLogs(options: LogRotationOptions, signal: AbortSignal): Promise<void> {
  const { limits, running, logPathOf, clock, logger } = options;
  const logs = new Map<string, { readonly path: string; size: number }>();
  const round = async (): Promise<NextRound> => {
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
        if (!signal.aborted)
          logger.warn('failed to rotate a container log', { container: id, reason: errorMessageOf(error) });
      }
    }
    return { delayMs: isBusy ? busyPauseMs : idleRelistMs };
  };
  await repeat(round, { clock, signal, periodMs: idleRelistMs });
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
    // Undo the rename, because containerd has not reopened the log and still writes to the old file.
    renameSync(closed, path);
    throw error;
  }
  for (const old of closedLogFiles(path).slice(0, 1 - limits.logMaxFiles)) rmSync(old, { force: true });
}
