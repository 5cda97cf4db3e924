/**
 * Keeps the protobuf of the objects that lists and the starts of watches have just sent, because such reads come in
 * crowds: the replicas of a program start together, and informers list again together after an outage.
 *
 * Nothing is added once the cache is full, so a collection that doesn't fit still finds its first objects here. All
 * entries are dropped together, a fixed time after the first was added, or as soon as clients need the memory.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { ClientMemory, Holding } from '../request/client-memory.ts';
import type { Version } from './version.ts';

export const encodingsKeptMs = 10_000;
/** The share of the clients' budget that the encodings may take. */
const budgetShare = 1 / 10;
/** The memory of an entry apart from its bytes. */
const entryBytes = 256;

export class RecentEncodings {
  readonly #clock: Clock;
  readonly #maxBytes: number;
  readonly #holding: Holding;
  #byForm = new Map<string, WeakMap<Version, Buffer>>();
  #bytes = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, memory: ClientMemory) {
    this.#clock = clock;
    this.#maxBytes = memory.maxBytes * budgetShare;
    this.#holding = memory.openSpare(() => this.#drop());
  }

  /**
   * Returns the encodings of some object versions in one buffer, and calls `encode` only for those that are not kept.
   * The same versions in the same order need no new buffer, which saves V8 a full collection for every few lists.
   * @param form a key that identifies everything other than the object version that affects the encoding
   */
  join(versions: readonly Version[], form: string, encode: (version: Version) => Buffer): Buffer {
    const kept = this.#byForm.get(form) ?? new WeakMap<Version, Buffer>();
    const parts = versions.map((version) => kept.get(version) ?? encode(version));
    const joined = joinParts(parts);
    const bytes = this.#bytes + joined.length + versions.length * entryBytes;
    if (bytes > this.#maxBytes || versions.every((version) => kept.has(version))) return joined;
    const own = withOwnMemory(joined);
    let end = 0;
    for (const [index, version] of versions.entries())
      kept.set(version, own.subarray(end, (end += parts[index]?.length ?? 0)));
    this.#byForm.set(form, kept);
    this.#timer ??= this.#clock.after(encodingsKeptMs, () => this.#drop(), { unref: true });
    this.#bytes = bytes;
    this.#holding.set(bytes);
    return own;
  }

  #drop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#byForm = new Map();
    this.#bytes = 0;
    this.#holding.set(0);
  }
}

/** Concatenates buffers. If they lie next to each other in memory, the result shares that memory. */
function joinParts(parts: readonly Buffer[]): Buffer {
  const [first = Buffer.alloc(0)] = parts;
  const { buffer, byteOffset: start } = first;
  let end = start;
  for (const part of parts) {
    if (part.byteOffset !== end || part.buffer !== buffer) return Buffer.concat(parts);
    end += part.length;
  }
  return Buffer.from(buffer, start, end - start);
}

/** Copies a slice of a larger allocation, because the slice would keep all of that alive. */
function withOwnMemory(bytes: Buffer): Buffer {
  if (bytes.length === bytes.buffer.byteLength) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
