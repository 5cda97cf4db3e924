/**
 * A slab allocator that stores byte strings outside the JavaScript heap and identifies them by numeric handles. A
 * million strings need only a few thousand chunks and no object each, so they add almost no work for the garbage
 * collector.
 *
 * Lengths are rounded up to size classes: steps of 16 bytes up to 1 KiB, then eight classes per doubling. A chunk holds
 * slots of one class, and a string longer than `maxSlotBytes` gets a dedicated chunk. A chunk without used slots is
 * released.
 *
 * Invariants: a chunk is in its class's `open` list if and only if it has a free slot. The freed slots of a chunk form
 * a linked list, with the link in the first two bytes of each slot.
 */
import { assert } from '@flotilla/base';
import { lastingBytes } from '../encoding/bytes.ts';

const minChunkBytes = 64 * 1024;
/** The size of the largest chunk with slots. A string longer than `lastingBytes` therefore has a chunk to itself. */
const maxChunkBytes = 2 * lastingBytes;
/**
 * The largest slot size, in bytes. Values up to this size reuse freed slots, so V8's garbage collector sees no new
 * allocations.
 */
const maxSlotBytes = maxChunkBytes;
const slotsPerHandle = 65_536;
const noSlot = 0xffff;

/** Identifies a byte string in the slabs. It is an integer below 2^32 that encodes the chunk and the slot. */
export type Handle = number;

class Chunk {
  readonly bytes: Uint8Array;
  /** A view of the chunk's memory as doubles. Slots are aligned for it, because they start at multiples of 16 bytes. */
  readonly doubles: Float64Array;
  readonly slotBytes: number;
  readonly slotCount: number;
  usedSlots = 0;
  /** The first slot in the linked list of freed slots, or `noSlot`. */
  freeSlot = noSlot;
  /** The first slot that has never been used. All later slots are unused too. */
  freshSlot = 0;
  /** The chunk's position in its size class's `open` list, or -1 if the chunk is full. */
  openAt = -1;
  /** True if the chunk's only slot must not be reused, because a response may still refer to it. */
  isLent = false;

  constructor(slotBytes: number, slotCount: number) {
    const buffer = new ArrayBuffer(slotBytes * slotCount);
    this.bytes = new Uint8Array(buffer);
    this.doubles = new Float64Array(buffer);
    this.slotBytes = slotBytes;
    this.slotCount = slotCount;
  }
}

export class Slabs {
  readonly #chunks: (Chunk | undefined)[] = [];
  readonly #freeChunkIndexes: number[] = [];
  /** For each slot size, the indexes of the chunks that have a free slot. */
  readonly #open = new Map<number, number[]>();
  #reservedBytes = 0;

  /** The total size of all allocated chunks, in bytes. */
  get reservedBytes(): number {
    return this.#reservedBytes;
  }

  allocate(length: number): Handle {
    const slotBytes = slotBytesFor(length);
    if (slotBytes > maxSlotBytes) {
      const index = this.#addChunk(slotBytes, 1);
      return index * slotsPerHandle + takeSlot(this.#chunk(index));
    }
    let open = this.#open.get(slotBytes);
    if (!open) this.#open.set(slotBytes, (open = []));
    if (open.length === 0) {
      const chunkBytes = Math.min(maxChunkBytes, Math.max(minChunkBytes, slotBytes * 256));
      const index = this.#addChunk(slotBytes, Math.floor(chunkBytes / slotBytes));
      this.#chunk(index).openAt = 0;
      open.push(index);
    }
    const index = open[open.length - 1] as number;
    const chunk = this.#chunk(index);
    const slot = takeSlot(chunk);
    if (chunk.usedSlots === chunk.slotCount) {
      chunk.openAt = -1;
      open.pop();
    }
    return index * slotsPerHandle + slot;
  }

  free(handle: Handle): void {
    const index = Math.floor(handle / slotsPerHandle);
    const chunk = this.#chunk(index);
    const slot = handle % slotsPerHandle;
    chunk.usedSlots--;
    if (chunk.slotBytes > maxSlotBytes || chunk.isLent) return this.#dropChunk(index);

    const at = slot * chunk.slotBytes;
    chunk.bytes[at] = chunk.freeSlot >>> 8;
    chunk.bytes[at + 1] = chunk.freeSlot;
    chunk.freeSlot = slot;
    const open = this.#open.get(chunk.slotBytes) as number[];
    if (chunk.openAt < 0) {
      chunk.openAt = open.length;
      open.push(index);
    }
    // An empty chunk is released, unless it is the only chunk of its size class with a free slot. Otherwise repeatedly
    // allocating and freeing one string would create a new chunk each time.
    if (chunk.usedSlots === 0 && open.length > 1) {
      const last = open.pop() as number;
      if (last !== index) {
        open[chunk.openAt] = last;
        this.#chunk(last).openAt = chunk.openAt;
      }
      this.#dropChunk(index);
    }
  }

  /** Keeps the bytes of a string longer than `lastingBytes` unchanged, even after its handle is freed. */
  lend(handle: Handle): void {
    const chunk = this.#chunk(Math.floor(handle / slotsPerHandle));
    assert(chunk.slotCount === 1, 'a slot that shares its chunk is lent');
    chunk.isLent = true;
  }

  /** Returns the buffer that contains a handle's bytes. They start at {@link offsetOf}. */
  bytesOf(handle: Handle): Uint8Array {
    return this.#chunk(Math.floor(handle / slotsPerHandle)).bytes;
  }

  offsetOf(handle: Handle): number {
    return (handle % slotsPerHandle) * this.#chunk(Math.floor(handle / slotsPerHandle)).slotBytes;
  }

  /**
   * Returns the buffer that contains a handle's bytes, viewed as doubles. They start at index `offsetOf(handle) / 8`.
   */
  doublesOf(handle: Handle): Float64Array {
    return this.#chunk(Math.floor(handle / slotsPerHandle)).doubles;
  }

  /** Returns the size of a handle's slot, in bytes. */
  capacityOf(handle: Handle): number {
    return this.#chunk(Math.floor(handle / slotsPerHandle)).slotBytes;
  }

  #chunk(index: number): Chunk {
    const chunk = this.#chunks[index];
    assert(chunk !== undefined, 'a slab handle points to no chunk');
    return chunk;
  }

  #addChunk(slotBytes: number, slotCount: number): number {
    const index = this.#freeChunkIndexes.pop() ?? this.#chunks.length;
    assert(index < slotsPerHandle, 'more slab chunks than a handle can name');
    const chunk = new Chunk(slotBytes, slotCount);
    this.#chunks[index] = chunk;
    this.#reservedBytes += chunk.bytes.length;
    return index;
  }

  #dropChunk(index: number): void {
    this.#reservedBytes -= this.#chunk(index).bytes.length;
    this.#chunks[index] = undefined;
    this.#freeChunkIndexes.push(index);
  }
}

function takeSlot(chunk: Chunk): number {
  chunk.usedSlots++;
  if (chunk.freeSlot === noSlot) return chunk.freshSlot++;
  const slot = chunk.freeSlot;
  const at = slot * chunk.slotBytes;
  chunk.freeSlot = ((chunk.bytes[at] as number) << 8) | (chunk.bytes[at + 1] as number);
  return slot;
}

/** Rounds a length up to its size class. Above 1 KiB, the slot is at most one eighth larger than the length. */
function slotBytesFor(length: number): number {
  if (length <= 1024) return Math.max(16, Math.ceil(length / 16) * 16);
  const step = 2 ** (Math.floor(Math.log2(length - 1)) - 3);
  return Math.ceil(length / step) * step;
}
