/**
 * Names, lists, removes and watches the files of a container's log: the current `0.log`, and rotated files such as
 * `0.log.20261120-230822.123`, which are named after the time of rotation. The names sort by age even if the clock was
 * set back.
 */
import { existsSync, readdirSync, rmSync, watch } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

export interface LogLimits {
  /** The size in bytes at which a log file is rotated. */
  readonly logMaxBytes: number;
  /** Maximum number of log files for a container, the current one included. */
  readonly logMaxFiles: number;
}

/** The default limits for log rotation, the same as in Kubernetes' kubelet: 5 files of 10 MiB. */
export const defaultLogLimits: LogLimits = { logMaxBytes: 10 << 20, logMaxFiles: 5 };

/** Returns the paths of a log's rotated files, oldest first. */
export function closedLogFiles(logPath: string): string[] {
  const directory = dirname(logPath);
  if (!existsSync(directory)) return [];
  const prefix = `${basename(logPath)}.`;
  const names = readdirSync(directory).filter((name) => name.startsWith(prefix));
  return names.sort().map((name) => join(directory, name));
}

/**
 * Returns the path to which the current log file should be renamed when it is rotated. The name sorts after the newest
 * rotated file.
 */
export function closedLogPath(logPath: string, wallMs: number): string {
  const newest = closedLogFiles(logPath).at(-1);
  const [, year, month, day, hour, minute, second] =
    /\.(\d{4})(\d\d)(\d\d)-(\d\d)(\d\d)([\d.]{6})$/.exec(newest ?? '') ?? [];
  // The name may not match the pattern, because Kubernetes' kubelet names rotated files differently, e.g.
  // `0.log.20261120-230822.gz`.
  const newestMs = second === undefined ? 0 : Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  const time = new Date(Math.max(wallMs, newestMs + 1)).toISOString();
  return `${logPath}.${time.replaceAll(/[-:Z]/g, '').replace('T', '-')}`;
}

export function removeLog(logPath: string): void {
  for (const path of [logPath, ...closedLogFiles(logPath)]) rmSync(path, { force: true });
}

/** A watch on a directory. The system may be out of inotify watches, so the caller must also poll. */
export interface DirectoryWatch {
  /** False if the operating system could not create the watch, so that no changes are reported. */
  readonly works: boolean;
  close(): void;
}

const noWatch: DirectoryWatch = { works: false, close: () => undefined };

export function watchDirectory(directory: string, changed: (file: string | null) => void): DirectoryWatch {
  try {
    const watcher = watch(directory, { persistent: false }, (_event, file) => changed(file));
    // The watcher emits an error if the directory is removed before the watcher is closed.
    watcher.on('error', () => watcher.close());
    return { works: true, close: () => watcher.close() };
  } catch (error) {
    // System errors are expected here: the limit of watches is reached (ENOSPC, EMFILE), or the directory has been
    // removed.
    if (errorCodeOf(error) === undefined) throw error;
    return noWatch;
  }
}
