/** A growable byte buffer. It reserves spare capacity, so that appending does not copy the contents every time. */
export class Extent {
  #buffer: Buffer;
  #length: number;

  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    this.#buffer = Buffer.from(bytes);
    this.#length = bytes.length;
  }

  /** A view of the contents, which is valid until the next write. */
  get bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.#length);
  }

  write(position: number, bytes: Uint8Array): void {
    const end = position + bytes.length;
    if (end > this.#buffer.length) {
      const buffer = Buffer.alloc(Math.max(4096, 2 * end));
      this.#buffer.copy(buffer, 0, 0, this.#length);
      this.#buffer = buffer;
    }
    if (position > this.#length) this.#buffer.fill(0, this.#length, position);
    this.#buffer.set(bytes, position);
    this.#length = Math.max(this.#length, end);
  }

  truncate(size: number): void {
    if (size > this.#length) this.write(size, new Uint8Array(0));
    this.#length = size;
  }
}
