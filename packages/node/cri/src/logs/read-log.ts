/**
 * Reads a container's log with the options of `kubectl logs`: tail, since, timestamps, a byte limit, and following
 * across rotations until the container exits. If rotation deletes lines before a follower has read them, a notice line
 * is inserted in their place.
 */
import { basename, dirname } from 'node:path';
import type { Clock } from '@flotilla/base';
import { type LogEntry, type LogStream, parseEntry } from './cri-log.ts';
import { type Gap, LogCursor, type LogPart } from './log-cursor.ts';
import { watchDirectory } from './log-files.ts';

export interface LogRequest {
  readonly follow: boolean;
  /** The number of lines to return from the end of the log. Undefined means the whole log. */
  readonly tailLines: number | undefined;
  /** Entries older than this time, in milliseconds since the epoch, are skipped. */
  readonly sinceMs: number | undefined;
  readonly timestamps: boolean;
  readonly limitBytes: number | undefined;
  /** The stream to return. Undefined means both stdout and stderr. */
  readonly stream?: LogStream | undefined;
}

export interface LogSource {
  readonly path: string;
  /** A finished log whose entries come before those of `path`. */
  readonly earlierPath?: string | undefined;
  /** Returns true while the container is running, and so may still write to the log. */
  running(): boolean | Promise<boolean>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The interval at which a followed log is polled if no filesystem notification arrives. */
const pollMs = 500;
const lineBreak = Buffer.from('\n');

const gapNotices: Readonly<Record<Gap, string>> = {
  certain: '[flotilla] Lines are missing here: the log was rotated faster than it was read.',
  possible: '[flotilla] Lines may be missing here: the log was rotated faster than it was read.',
};

export async function* readLog(source: LogSource, request: LogRequest): AsyncGenerator<Buffer> {
  let remainingBytes = request.limitBytes ?? Infinity;
  const render = createRenderer(request);
  for await (const part of readParts(source, request)) {
    const chunk = Buffer.concat(render(part));
    if (chunk.length === 0) continue;
    yield chunk.subarray(0, Math.min(chunk.length, remainingBytes));
    remainingBytes -= chunk.length;
    if (remainingBytes <= 0) return;
  }
}

/**
 * Returns a function that converts log entries to the output for the client. As in Kubernetes, a line that is stored as
 * several entries gets only the timestamp of the first entry. The notice about missing lines is a separate line with
 * the timestamp of the next entry, so that timestamps stay in order.
 */
function createRenderer({ sinceMs, timestamps, stream }: LogRequest): (part: LogPart) => Buffer[] {
  let isNewLine = true;
  let gap: Gap | undefined;
  const format = ({ time, text, full }: LogEntry): Buffer[] => {
    const pieces = timestamps && isNewLine ? [Buffer.from(`${withNineDigits(time)} `), text] : [text];
    if (full) pieces.push(lineBreak);
    isNewLine = full;
    return pieces;
  };
  const formatNotice = (next: LogEntry, notice: string): Buffer[] => {
    const lineEnd = isNewLine ? [] : [lineBreak];
    isNewLine = true;
    return [...lineEnd, ...format({ ...next, text: Buffer.from(notice), full: true })];
  };
  const renderLine = (line: Buffer): Buffer[] => {
    const entry = parseEntry(line);
    if (!entry) return [];
    const notice = gap && gapNotices[gap];
    gap = undefined;
    if (entry.timeMs < (sinceMs ?? -Infinity)) return [];
    const isWanted = stream === undefined || entry.stream === stream;
    if (notice) return [...formatNotice(entry, notice), ...(isWanted ? format(entry) : [])];
    return isWanted ? format(entry) : [];
  };
  return (part) => {
    if ('lines' in part) return part.lines.flatMap(renderLine);
    gap = part.gap;
    return [];
  };
}

/**
 * Pads the fractional seconds of a timestamp to nine digits. containerd omits trailing zeros, but Kubernetes' kubelet
 * prints them so that timestamps sort as text.
 */
function withNineDigits(time: string): string {
  return time.replace(
    /^(.{19})\.?(\d*)/,
    (_, seconds: string, digits: string) => `${seconds}.${digits.padEnd(9, '0')}`,
  );
}

async function* readParts(source: LogSource, { follow, tailLines }: LogRequest): AsyncGenerator<LogPart> {
  const cursor = new LogCursor(source.path, source.earlierPath);
  let changes: Changes | undefined;
  try {
    if (tailLines !== undefined) await cursor.seekToTail(tailLines);
    // A slow client suspends this generator. Meanwhile, the file watcher keeps opening new log files before rotation
    // can delete them.
    if (follow) changes = watchLog(source, () => cursor.openNewFiles());
    let mayGrow = follow;
    // A container may write more after the tail has been found.
    let remaining = follow ? Infinity : (tailLines ?? Infinity);
    while (!source.signal.aborted && remaining > 0) {
      if (follow) cursor.openNewFiles();
      const part = await cursor.read();
      if (part) {
        yield 'lines' in part && part.lines.length > remaining ? { lines: part.lines.slice(0, remaining) } : part;
        if ('lines' in part) remaining -= part.lines.length;
        continue;
      }
      if (!mayGrow) return;
      // After the container has exited, the loop reads to the end of the log once more, to get the lines written just
      // before the exit.
      mayGrow = await source.running();
      if (mayGrow) await changes?.next();
    }
  } finally {
    changes?.close();
    cursor.close();
  }
}

interface Changes {
  /** Resolves on the next change, after a timeout, or when the signal is aborted. Rejects if `onRotation` has thrown. */
  next(): Promise<void>;
  close(): void;
}

function watchLog({ path, clock, signal }: LogSource, onRotation: () => void): Changes {
  let changed = false;
  let failure: { readonly error: unknown } | undefined;
  let wake: (() => void) | undefined;
  const notice = (): void => {
    changed = true;
    wake?.();
  };
  const name = basename(path);
  const watcher = watchDirectory(dirname(path), (file) => {
    const isRotation = file === null || file.startsWith(`${name}.`);
    try {
      if (isRotation) onRotation();
    } catch (error) {
      failure = { error };
    }
    if (isRotation || file === name) notice();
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
      if (failure) throw failure.error;
    },
    close() {
      watcher.close();
      signal.removeEventListener('abort', notice);
    },
  };
}
