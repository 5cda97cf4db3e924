/**
 * The CRI log format: `<RFC 3339 time> <stdout|stderr> <F|P> <text>\n`. `P` marks a partial line, `F` the end of a
 * line. Text stays bytes: programs may write anything.
 */

export type LogStream = 'stdout' | 'stderr';

export interface LogEntry {
  /** Milliseconds since the epoch. */
  readonly timeMs: number;
  /** As written. */
  readonly time: string;
  readonly stream: LogStream;
  /** True for a full line, false for a partial one. */
  readonly full: boolean;
  readonly text: Buffer;
}

const newline = 0x0a;
const blank = 0x20;

/** Maximum bytes of text in one entry: 16 KiB, as in containerd. */
const pieceMaxBytes = 16 * 1024;

/**
 * Formats the complete lines of `raw`, the partial entries of an overlong last line, and the rest too if `ended` is
 * set. `consumedBytes` reports how much of `raw` the entries cover.
 */
export function formatEntries(
  raw: Buffer,
  { stream, time, ended }: { readonly stream: LogStream; readonly time: string; readonly ended: boolean },
): { readonly entries: Buffer; readonly consumedBytes: number } {
  const partPrefix = Buffer.from(`${time} ${stream} P `);
  const lineEnd = Buffer.from('\n');
  const parts: Buffer[] = [];
  let position = 0;
  while (position < raw.length) {
    const linesEnd = endOfLines(raw, position);
    if (linesEnd > position) {
      parts.push(withPrefix(raw.subarray(position, linesEnd), `${time} ${stream} F `));
      position = linesEnd;
      continue;
    }
    const piece = raw.subarray(position, position + pieceMaxBytes);
    if (piece.length < pieceMaxBytes && !ended) break;
    parts.push(partPrefix, piece, lineEnd);
    position += piece.length;
  }
  return { entries: Buffer.concat(parts), consumedBytes: position };
}

/** Returns the offset after the last newline of the lines from `start` on that each fit into one piece. */
function endOfLines(raw: Buffer, start: number): number {
  let position = start;
  for (;;) {
    const end = raw.indexOf(newline, position);
    if (end === -1 || end - position > pieceMaxBytes) return position;
    position = end + 1;
  }
}

/**
 * Puts the prefix before each line. It works on one single-byte string, because a program may write 100,000 lines at
 * once.
 */
function withPrefix(lines: Buffer, prefix: string): Buffer {
  const text = lines.toString('latin1', 0, lines.length - 1);
  return Buffer.from(`${prefix}${text.replaceAll('\n', `\n${prefix}`)}\n`, 'latin1');
}

/** The overhead of an entry in bytes: time, stream, tag and spaces. */
export const entryOverheadBytes = '2026-11-20T23:08:22.123000000Z stdout F '.length;

/** Parses one entry, given without its newline. Returns undefined if it is malformed. */
export function parseEntry(line: Buffer): LogEntry | undefined {
  const afterTime = line.indexOf(blank);
  const afterStream = line.indexOf(blank, afterTime + 1);
  const afterTag = line.indexOf(blank, afterStream + 1);
  if (afterTime <= 0 || afterStream <= 0 || afterTag <= 0) return undefined;
  const time = line.toString('latin1', 0, afterTime);
  const stream = line.toString('latin1', afterTime + 1, afterStream);
  const tag = line.toString('latin1', afterStream + 1, afterTag);
  const timeMs = Date.parse(time);
  if (Number.isNaN(timeMs) || (stream !== 'stdout' && stream !== 'stderr')) return undefined;
  return { timeMs, time, stream, full: tag === 'F', text: line.subarray(afterTag + 1) };
}

/** RFC 3339 with the nine digits that log readers expect. */
export function logTime(wallMs: number): string {
  return `${new Date(wallMs).toISOString().slice(0, -1)}000000Z`;
}
