/**
 * A few rising numbers that all processes of an API server share. A number that one process has raised is visible to the
 * others when `raise` returns, even if they are stopped or busy, which a message could not promise.
 *
 * Node has no shared memory between processes, so the numbers are in an unlinked file that the workers inherit. Each
 * process writes only its own row, and a mark is the maximum of its column.
 */
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { findTemporaryDirectory } from '@flotilla/base';

/** The largest value of `--processes`. */
export const processesMax = 64;
const columns = 4;
const fileBytes = processesMax * columns * Float64Array.BYTES_PER_ELEMENT;

export interface Marks {
  raise(column: number, value: number): void;
  /** Returns the highest value that any process has given a mark since this process began to share it. */
  read(column: number): number;
}

/** The marks of one process. They stay in its memory until `share` is called. */
export class SharedMarks implements Marks {
  readonly #own = new Float64Array(columns);
  readonly #highest = new Float64Array(columns);
  readonly #seen = new Float64Array(processesMax * columns);
  readonly #fresh = new Float64Array(processesMax * columns);
  readonly #seenBytes = Buffer.from(this.#seen.buffer);
  readonly #freshBytes = Buffer.from(this.#fresh.buffer);
  #file: { readonly descriptor: number; readonly row: number } | undefined;

  /** Creates the file on the first call, with this process in row 0, and returns its descriptor. */
  create(): number {
    if (this.#file) return this.#file.descriptor;
    const path = join(findTemporaryDirectory(), `flotilla-apiserver-${randomUUID()}`);
    const descriptor = openSync(path, 'wx+', 0o600);
    try {
      unlinkSync(path);
      writeSync(descriptor, Buffer.alloc(fileBytes));
    } catch (error) {
      closeSync(descriptor);
      throw error;
    }
    this.share({ descriptor, row: 0 });
    return descriptor;
  }

  share(file: { readonly descriptor: number; readonly row: number }): void {
    this.#file = file;
    readSync(file.descriptor, this.#seenBytes, 0, fileBytes, 0);
  }

  raise(column: number, value: number): void {
    if (value <= (this.#own[column] ?? 0)) return;
    this.#own[column] = value;
    this.#note(column, value);
    if (!this.#file) return;
    const { descriptor, row } = this.#file;
    writeSync(descriptor, this.#own, 0, this.#own.byteLength, row * this.#own.byteLength);
  }

  read(column: number): number {
    if (this.#file && this.#reload(this.#file.descriptor)) {
      const before = this.#seen.slice();
      // A read can overlap a write and see half of a number, so it counts only when the next read confirms it.
      do this.#seen.set(this.#fresh);
      while (this.#reload(this.#file.descriptor));
      for (const [index, value] of this.#seen.entries())
        if (value !== before[index]) this.#note(index % columns, value);
    }
    return this.#highest[column] ?? 0;
  }

  close(): void {
    if (this.#file) closeSync(this.#file.descriptor);
    this.#file = undefined;
  }

  /** Reads the file, and returns true if it has changed. */
  #reload(descriptor: number): boolean {
    readSync(descriptor, this.#freshBytes, 0, fileBytes, 0);
    return !this.#freshBytes.equals(this.#seenBytes);
  }

  #note(column: number, value: number): void {
    this.#highest[column] = Math.max(this.#highest[column] ?? 0, value);
  }
}
