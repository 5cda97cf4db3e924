/** Test helpers that open a log on in-memory files, and build entries whose data shows their index and term. */
import { type Clock, type Logger, type LogFields, silentLogger, systemClock } from '@flotilla/base';
import { type DataDirectory, type Files, openDataDirectory } from '@flotilla/store-server';
import type { Entry } from '@flotilla/raft';

export const identity = { clusterId: 0xc1n, memberId: 0xa1n };

export interface LogHarness extends DataDirectory<undefined> {
  readonly warnings: readonly string[];
}

export async function openLog(
  files: Files,
  options: { segmentBytes?: number; clock?: Clock } = {},
): Promise<LogHarness> {
  const warnings: string[] = [];
  const logger: Logger = {
    ...silentLogger,
    warn: (message: string, _fields?: LogFields) => void warnings.push(message),
  };
  const opened = await openDataDirectory<undefined>({
    files,
    directory: '/data',
    identity,
    clock: systemClock,
    logger,
    openState: () => Promise.resolve(undefined),
    onFailure: (error) => {
      throw error;
    },
    ...options,
  });
  return { ...opened, warnings };
}

/** Returns the entries [first, end) of `term`. The data of each is `INDEX@TERM`, followed by `padding` dots. */
export function buildEntries(term: number, first: number, end: number, padding = 0): Entry[] {
  return Array.from({ length: end - first }, (_, i) => ({
    term,
    index: first + i,
    type: 'normal' as const,
    data: Buffer.from(`${first + i}@${term}${'.'.repeat(padding)}`),
  }));
}

/** Returns the content of a log, in a form that can be compared. */
export function comparableLogContent({ recovered }: Pick<LogHarness, 'recovered'>): unknown {
  return {
    hardState: recovered.hardState,
    base: recovered.base,
    entries: recovered.entries.map(({ index, term, data }) => `${index}:${term}:${Buffer.from(data).toString()}`),
  };
}

/** Returns the numbers from `start` up to, but not including, `end`. */
export function range(start: number, end: number, step = 1): number[] {
  return Array.from({ length: Math.max(0, Math.ceil((end - start) / step)) }, (_, i) => start + i * step);
}

export function flip(bytes: Uint8Array, bit: number): Uint8Array {
  const flipped = Uint8Array.from(bytes);
  flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
  return flipped;
}

/**
 * Returns the offset at which a segment's records end and its zero-filled tail begins, by walking the record headers.
 */
export function recordsEnd(segment: Uint8Array = new Uint8Array()): number {
  const view = new DataView(segment.buffer, segment.byteOffset, segment.byteLength);
  let at = 12_288;
  // The kind byte at offset 16 is never 0 in a record, so a 0 there marks the end.
  while (at + 48 <= segment.length && view.getUint8(at + 16) !== 0) at += (48 + view.getUint32(at + 8, true) + 7) & ~7;
  return Math.min(at, segment.length);
}
