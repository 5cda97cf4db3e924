/**
 * Reads a stream into memory, up to a limit. The bytes are copied into one buffer as they arrive. A list of chunks would
 * not be bounded by the limit: a chunk of one byte costs an object, and may keep a whole read of its socket alive.
 */
import { OperatingError } from '../errors.ts';

const noBytes = Buffer.alloc(0);

/** Joins chunks. It holds the first chunk as it is, and from the second on at most twice the bytes that were added. */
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

  /** Returns all bytes that were added, and starts again empty. */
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
 * Reads the stream to its end. As soon as it exceeds the limit, it is read no further, which destroys a `Readable`.
 * @param tooLarge creates the error to throw then. Default: OperatingError `INPUT_TOO_LARGE`.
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

/** Reads the stream to its end, and returns its last `maxBytes` as text. It suits the error output of a program. */
export async function readTail(chunks: AsyncIterable<Buffer>, maxBytes = 64 * 1024): Promise<string> {
  let tail = noBytes;
  for await (const chunk of chunks) tail = Buffer.concat([tail, chunk]).subarray(-maxBytes);
  return tail.toString();
}
