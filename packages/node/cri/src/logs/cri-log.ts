/**
 * Parses the CRI log format: `<RFC 3339 time> <stdout|stderr> <F|P> <text>\n`. `P` marks a partial line, and `F` the
 * end of a line. The text is not decoded, because programs may write arbitrary bytes.
 */

export type LogStream = 'stdout' | 'stderr';

export interface LogEntry {
  /** The entry's timestamp, in milliseconds since the epoch. */
  readonly timeMs: number;
  /** The entry's timestamp, exactly as written in the log file. */
  readonly time: string;
  readonly stream: LogStream;
  /** True for a full line, false for a partial one. */
  readonly full: boolean;
  readonly text: Buffer;
}

const blank = 0x20;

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
