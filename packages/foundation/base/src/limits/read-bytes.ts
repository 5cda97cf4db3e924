/**
 * Reads a stream into memory, up to a size limit. The bytes are copied into one buffer as they arrive. Keeping a list
 * of chunks would not bound memory, because even a one-byte chunk needs an object and can retain the whole socket read
 * buffer that it was sliced from.
 */
import { OperatingError } from '../errors.ts';

const noBytes = Buffer.alloc(0);

/**
 * Concatenates chunks into one buffer. The first chunk is kept without copying. After that, the buffer is at most twice
 * as large as the data in it.
 */
export class ByteCollector {
  #buffer: Buffer = noBytes;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(chunk: Buffer): void {
    const size = this.#size + chunk.length;
    if (this.#size === 0) {
      this.#buffer = chunk;
    } else {
      if (size > this.#buffer.length) this.#grow(Math.max(size, 2 * this.#size));
      chunk.copy(this.#buffer, this.#size);
    }
    this.#size = size;
  }

  /** Returns all bytes that were added, and resets the collector to empty. */
  take(): Buffer {
    const bytes = this.#size === this.#buffer.length ? this.#buffer : this.#buffer.subarray(0, this.#size);
    this.#buffer = noBytes;
    this.#size = 0;
    return bytes;
  }

  #grow(capacity: number): void {
    const larger = Buffer.allocUnsafe(capacity);
    this.#buffer.copy(larger, 0, 0, this.#size);
    this.#buffer = larger;
  }
}

/**
 * Reads a whole stream into a buffer. If the stream exceeds `maxBytes`, it stops reading (which destroys a `Readable`)
 * and throws.
 * @param tooLarge creates the error that is thrown when the limit is exceeded. Default: OperatingError
 *   `INPUT_TOO_LARGE`.
 */
export async function readBytes(
  chunks: AsyncIterable<Buffer>,
  maxBytes: number,
  tooLarge = (): Error =>
    new OperatingError('INPUT_TOO_LARGE', `the response is too large: the limit is ${maxBytes} bytes`),
): Promise<Buffer> {
  const collector = new ByteCollector();
  for await (const chunk of chunks) {
    if (collector.size + chunk.length > maxBytes) throw tooLarge();
    collector.add(chunk);
  }
  return collector.take();
}

/**
 * Reads a whole stream and returns its last `maxBytes` bytes as text. It is useful for capturing a program's stderr.
 */
export async function readTail(chunks: AsyncIterable<Buffer>, maxBytes = 64 * 1024): Promise<string> {
  let tail = noBytes;
  for await (const chunk of chunks) tail = Buffer.concat([tail, chunk]).subarray(-maxBytes);
  return tail.toString();
}
