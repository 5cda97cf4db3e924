/**
 * Reads a container's log with the options of `kubectl logs`: tail, since, timestamps, a byte limit, and following
 * across rotations until the container exits.
 */
import { type FileHandle, open, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { type Clock, errorCodeOf } from '@flotilla/base';
import { type LogEntry, type LogStream, parseEntry } from './cri-log.ts';
import { closedLogFiles, watchDirectory } from './log-files.ts';

export interface LogRequest {
  readonly follow: boolean;
  /** Lines from the end; undefined for all. */
  readonly tailLines: number | undefined;
  /** Milliseconds since the epoch. */
  readonly sinceMs: number | undefined;
  readonly timestamps: boolean;
  readonly limitBytes: number | undefined;
  /** Undefined for both. */
  readonly stream?: LogStream | undefined;
}

export interface LogSource {
  readonly path: string;
  /** True while the container may still write. */
  running(): boolean | Promise<boolean>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const blockBytes = 64 * 1024;
const newline = 0x0a;
/** Without notifications from the file system, the file is checked this often. */
const pollMs = 500;

export async function* readLog(source: LogSource, request: LogRequest): AsyncGenerator<Buffer> {
  let remainingBytes = request.limitBytes ?? Infinity;
  const render = createRenderer(request);
  for await (const lines of batches(source, request)) {
    const chunk = Buffer.concat(lines.flatMap((line) => render(parseEntry(line))));
    if (chunk.length === 0) continue;
    yield chunk.subarray(0, Math.min(chunk.length, remainingBytes));
    remainingBytes -= chunk.length;
    if (remainingBytes <= 0) return;
  }
}

/** As in Kubernetes, a line that is stored as several entries gets only the timestamp of the first. */
function createRenderer({ sinceMs, timestamps, stream }: LogRequest): (entry: LogEntry | undefined) => Buffer[] {
  let isNewLine = true;
  return (entry) => {
    if (!entry || entry.timeMs < (sinceMs ?? -Infinity)) return [];
    if (stream !== undefined && entry.stream !== stream) return [];
    const parts = timestamps && isNewLine ? [Buffer.from(`${entry.time} `), entry.text] : [entry.text];
    if (entry.full) parts.push(Buffer.from('\n'));
    isNewLine = entry.full;
    return parts;
  };
}

/** The log's lines without newlines, a batch for each read. */
async function* batches(source: LogSource, { follow, tailLines }: LogRequest): AsyncGenerator<Buffer[]> {
  const { path, signal } = source;
  const changes = follow ? watchFile(source) : undefined;
  const { newer, ...start } = await openAtTail(await openFiles(path), tailLines);
  let { file, position } = start;
  try {
    let rest = Buffer.alloc(0);
    while (!signal.aborted) {
      // Checked before the read, so that all output of an exited container is in this read or an earlier one.
      const mayGrow = follow && (await source.running());
      // A rotated file no longer grows: what this read does not find is in the next file.
      const isClosed = newer.length > 0 || (follow && (await isReplaced(path, file)));
      const block = file ? await readBlock(file, position) : Buffer.alloc(0);
      if (block.length > 0) {
        position += block.length;
        const { lines, remainder } = splitLines(Buffer.concat([rest, block]));
        rest = Buffer.from(remainder);
        yield lines;
        continue;
      }
      if (isClosed) {
        const next = newer.shift() ?? (await openNext(path, file));
        await file?.close();
        file = next;
        position = 0;
        continue;
      }
      if (!mayGrow) return;
      await changes?.next();
    }
  } finally {
    changes?.close();
    await closeAll([...newer, ...(file ? [file] : [])]);
  }
}

async function readBlock(file: FileHandle, position: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(blockBytes), 0, blockBytes, position);
  return buffer.subarray(0, bytesRead);
}

function splitLines(bytes: Buffer): { readonly lines: Buffer[]; readonly remainder: Buffer } {
  const lines: Buffer[] = [];
  let start = 0;
  for (let end = bytes.indexOf(newline); end !== -1; end = bytes.indexOf(newline, start)) {
    lines.push(bytes.subarray(start, end));
    start = end + 1;
  }
  return { lines, remainder: bytes.subarray(start) };
}

interface Start {
  /** Undefined when the log has no file yet. */
  readonly file: FileHandle | undefined;
  readonly position: number;
  /** The files after it. */
  readonly newer: FileHandle[];
}

/** Finds the start of the last `count` lines, or of all lines. */
async function openAtTail(files: readonly FileHandle[], count: number | undefined): Promise<Start> {
  let wanted = count ?? Infinity;
  for (let index = files.length - 1; index >= 0 && count !== undefined; index--) {
    const file = files[index] as FileHandle;
    const { position, lines } = await tailOf(file, wanted);
    wanted -= lines;
    if (position === 0 && wanted > 0) continue;
    await closeAll(files.slice(0, index));
    return { file, position, newer: files.slice(index + 1) };
  }
  const [file, ...newer] = files;
  return { file, position: 0, newer };
}

/** Finds the start of the last `count` lines of a file, and counts those lines. */
async function tailOf(file: FileHandle, count: number): Promise<{ readonly position: number; readonly lines: number }> {
  const { size } = await file.stat();
  let lines = 0;
  for (let end = size; end > 0;) {
    const start = Math.max(0, end - blockBytes);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(end - start), 0, end - start, start);
    for (let i = bytesRead - 1; i >= 0; i--) {
      if (buffer[i] !== newline) continue;
      if (lines === count) return { position: start + i + 1, lines };
      lines++;
    }
    end = start;
  }
  return { position: 0, lines };
}

/**
 * All files of the log, oldest first. The current one is opened before the others are listed, because it may be rotated
 * meanwhile.
 */
async function openFiles(path: string): Promise<FileHandle[]> {
  const growing = await openIfThere(path);
  const files: FileHandle[] = [];
  for (const closed of closedLogFiles(path)) {
    const file = await openIfThere(closed);
    if (!file) continue;
    if (growing && (await isSame(file, growing))) await file.close();
    else files.push(file);
  }
  return growing ? [...files, growing] : files;
}

/** The file after `current`, or the oldest if `current` has been removed. */
async function openNext(path: string, current: FileHandle | undefined): Promise<FileHandle | undefined> {
  const files = await openFiles(path);
  let next = 0;
  for (const [index, file] of files.entries()) if (current && (await isSame(file, current))) next = index + 1;
  await closeAll(files.filter((_file, index) => index !== next));
  return files[next];
}

async function isSame(one: FileHandle, other: FileHandle): Promise<boolean> {
  return (await one.stat()).ino === (await other.stat()).ino;
}

/** Another file has the path now. */
async function isReplaced(path: string, current: FileHandle | undefined): Promise<boolean> {
  try {
    const { ino } = await stat(path);
    return current === undefined || (await current.stat()).ino !== ino;
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error;
    return false;
  }
}

async function closeAll(files: readonly FileHandle[]): Promise<void> {
  await Promise.all(files.map((file) => file.close()));
}

async function openIfThere(path: string): Promise<FileHandle | undefined> {
  try {
    return await open(path, 'r');
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

interface Changes {
  /** Resolves on the next change, after a timeout, or when the signal is aborted. */
  next(): Promise<void>;
  close(): void;
}

function watchFile({ path, clock, signal }: LogSource): Changes {
  let changed = false;
  let wake: (() => void) | undefined;
  const notice = (): void => {
    changed = true;
    wake?.();
  };
  const name = basename(path);
  const watcher = watchDirectory(dirname(path), (file) => {
    if (file === null || file === name) notice();
  });
  signal.addEventListener('abort', notice, { once: true });
  return {
    async next() {
      if (!changed && !signal.aborted) {
        await new Promise<void>((resolve) => {
          const timer = clock.after(pollMs, resolve);
          wake = () => {
            timer.cancel();
            resolve();
          };
        });
      }
      changed = false;
    },
    close() {
      watcher.close();
      signal.removeEventListener('abort', notice);
    },
  };
}
