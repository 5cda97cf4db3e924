/**
 * Stores the keys of a watch cache in the store's order, so that the keys of one namespace are adjacent. The keys are
 * split into blocks, because inserting into one long array would move half of all keys on average.
 *
 * Invariant: there is at least one block, and a block may be empty only if it is the only block.
 */

const blockMax = 512;

/**
 * Finds by binary search the first position below `count` for which `isBelow` is false. Returns `count` if there is
 * none.
 */
function lowerBound(count: number, isBelow: (position: number) => boolean): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBelow(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

interface Place {
  readonly index: number;
  readonly block: string[];
  readonly position: number;
}

export class SortedKeys {
  readonly #blocks: string[][] = [[]];

  /** Inserts a key. The key must not be present already. */
  add(key: string): void {
    const { index, block, position } = this.#placeOf(key);
    block.splice(position, 0, key);
    if (block.length > blockMax) this.#blocks.splice(index + 1, 0, block.splice(blockMax / 2));
  }

  delete(key: string): void {
    const { index, block, position } = this.#placeOf(key);
    if (block[position] === key) block.splice(position, 1);
    if (block.length === 0 && this.#blocks.length > 1) this.#blocks.splice(index, 1);
  }

  /**
   * Yields the keys that begin with `prefix`, in order, as one array for each block. No key may be added or deleted
   * during the iteration.
   */
  *below(prefix: string): Generator<readonly string[], void> {
    const [first, last] = [this.#placeOf(prefix), this.#placeOf(`${prefix}\u{10ffff}`)];
    for (let index = first.index; index <= last.index; index++) {
      const block = this.#blocks[index] ?? [];
      const [start, end] = [
        index === first.index ? first.position : 0,
        index === last.index ? last.position : block.length,
      ];
      yield end - start === block.length ? block : block.slice(start, end);
    }
  }

  /**
   * Returns the location of the first key that is not less than `key`, or the end of the last block if there is none.
   */
  #placeOf(key: string): Place {
    const blocks = this.#blocks;
    const index = lowerBound(blocks.length - 1, (at) => (blocks[at]?.at(-1) ?? '') < key);
    const block = blocks[index] ?? [];
    return { index, block, position: lowerBound(block.length, (at) => (block[at] ?? '') < key) };
  }
}
