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
   * Returns the encoding of an object version, and calls `encode` only if it is not kept.
   * @param form a key that identifies everything other than the object version that affects the encoding
   */
  get(version: Version, form: string, encode: () => Buffer): Buffer {
    const known = this.#byForm.get(form)?.get(version);
    if (known) return known;
    const encoded = encode();
    const bytes = this.#bytes + encoded.length + entryBytes;
    if (bytes > this.#maxBytes) return encoded;
    const encodings = this.#byForm.get(form) ?? new WeakMap<Version, Buffer>();
    this.#byForm.set(form, encodings.set(version, withOwnMemory(encoded)));
    this.#timer ??= this.#clock.after(encodingsKeptMs, () => this.#drop(), { unref: true });
    this.#bytes = bytes;
    this.#holding.set(bytes);
    return encoded;
  }

  #drop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#byForm = new Map();
    this.#bytes = 0;
    this.#holding.set(0);
  }
}

/** Copies a slice of a larger allocation, because the slice would keep all of that alive. */
function withOwnMemory(bytes: Buffer): Buffer {
  if (bytes.length === bytes.buffer.byteLength) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
