/**
 * Writes the audit log file, with one line for each event. Events are buffered and written in batches in the
 * background. A file that grows too large is rotated (renamed with a timestamp), and old files are removed.
 */
import { createReadStream, createWriteStream } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, extname, join } from 'node:path';
import process from 'node:process';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { type Clock, type Logger, OperatingError, type Timer, errorMessageOf } from '@flotilla/base';

export interface AuditLogOptions {
  /** The path of the log file. `-` means standard output, which is not rotated. */
  readonly path: string;
  /** The size at which the file is rotated. 0 disables rotation. */
  readonly maxSizeBytes: number;
  /** The age after which rotated files are removed. 0 means no age limit. */
  readonly maxAgeMs: number;
  /** The number of rotated files to keep. 0 keeps all files. */
  readonly maxBackups: number;
  /** Whether rotated files are compressed. */
  readonly compress: boolean;
}

export interface AuditLog {
  write(line: string): void;
  /** Writes the buffered events and closes the file. */
  close(): Promise<void>;
}

const gatherMs = 100;
/**
 * Maximum size of the buffered events. Further events are dropped to limit memory use, and the API server logs how many
 * were dropped.
 */
const waitingMaxBytes = 64 * 1024 * 1024;
const timeInName = /\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}/u;

/**
 * Checks that the audit log file can be opened for writing, so that the API server does not start without its
 * configured audit log.
 * @throws OperatingError `INVALID_OPTIONS` if the file cannot be opened.
 */
export async function checkAuditLog({ path }: AuditLogOptions): Promise<void> {
  try {
    if (path !== '-') await (await openFile(path)).handle.close();
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `cannot write the audit log: ${errorMessageOf(error)}`, {
      cause: error,
    });
  }
}

export function openAuditLog(options: AuditLogOptions, { clock, logger }: { clock: Clock; logger: Logger }): AuditLog {
  let waiting: string[] = [];
  let waitingBytes = 0;
  let lost = 0;
  let timer: Timer | undefined;
  let writing: Promise<void> = Promise.resolve();
  let file: { readonly handle: FileHandle; size: number } | undefined;

  const flush = (): Promise<void> => {
    timer?.cancel();
    timer = undefined;
    writing = writing.then(writeWaiting).catch((error: unknown) => {
      logger.error('failed to write the audit log', { error: errorMessageOf(error) });
    });
    return writing;
  };

  const writeWaiting = async (): Promise<void> => {
    if (waiting.length === 0) return;
    const bytes = Buffer.from(waiting.join(''));
    waiting = [];
    waitingBytes = 0;
    if (lost > 0) logger.error('audit buffer is full; events were dropped', { lost });
    lost = 0;
    if (options.path === '-') {
      process.stdout.write(bytes);
      return;
    }
    const { maxSizeBytes } = options;
    file ??= await openFile(options.path);
    if (maxSizeBytes > 0 && file.size > 0 && file.size + bytes.length > maxSizeBytes) {
      await file.handle.close();
      file = undefined;
      await setAside(options, clock.wallMs());
      file = await openFile(options.path);
    }
    await file.handle.appendFile(bytes);
    file.size += bytes.length;
  };

  return {
    write(line) {
      if (waitingBytes + line.length > waitingMaxBytes) {
        lost++;
        return;
      }
      waiting.push(line);
      waitingBytes += line.length;
      timer ??= clock.after(gatherMs, () => void flush());
    },
    async close() {
      await flush();
      await file?.handle.close();
      file = undefined;
    },
  };
}

async function openFile(path: string): Promise<{ handle: FileHandle; size: number }> {
  await mkdir(dirname(path), { recursive: true });
  const handle = await open(path, 'a', 0o600);
  return { handle, size: (await handle.stat()).size };
}

/**
 * Rotates the log file and removes old rotated files. For example, `audit.log` is renamed to
 * `audit-2026-01-31T12-00-00.000.log`.
 */
async function setAside(options: AuditLogOptions, nowMs: number): Promise<void> {
  const { path, maxAgeMs, maxBackups, compress } = options;
  const ending = extname(path);
  const stem = `${basename(path, ending)}-`;
  const aside = join(
    dirname(path),
    `${stem}${new Date(nowMs).toISOString().replaceAll(':', '-').replace('Z', '')}${ending}`,
  );
  await rename(path, aside);
  if (compress) {
    await pipeline(createReadStream(aside), createGzip(), createWriteStream(`${aside}.gz`, { mode: 0o600 }));
    await rm(aside);
  }
  // Match the whole file name, because the directory may contain other files with the same prefix, such as
  // `audit-policy.yaml`.
  const isAside = (name: string): boolean =>
    [ending, `${ending}.gz`].some((end) => name.replace(timeInName, '') === stem + end) && timeInName.test(name);
  const names = (await readdir(dirname(path))).filter(isAside).toSorted();
  const surplus = maxBackups > 0 ? names.slice(0, Math.max(0, names.length - maxBackups)) : [];
  for (const name of names) {
    const file = join(dirname(path), name);
    const isOld = maxAgeMs > 0 && (await stat(file)).mtimeMs < nowMs - maxAgeMs;
    if (isOld || surplus.includes(name)) await rm(file);
  }
}
