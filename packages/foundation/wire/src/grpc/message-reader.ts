/**
 * Reassembles length-prefixed gRPC messages from body chunks with arbitrary boundaries. The buffer grows with the bytes
 * actually received, not with the length that the prefix declares. It grows by a constant factor, so that few bytes are
 * copied more than once.
 */
import { RpcError, StatusCode } from '../rpc/status.ts';
import { type DecompressOptions, decompress } from './compression.ts';
import { FieldTruncator } from './field-truncator.ts';

const prefixBytes = 5;
const firstBufferBytes = 16 * 1024;
/**
 * The factor by which the message buffer grows, up to the declared message length. A large factor leaves fewer
 * discarded buffers for the garbage collector.
 */
const growthFactor = 8;

export interface MessageReaderOptions extends DecompressOptions {
  /** If set, fields of an uncompressed message that are longer than this many bytes are truncated. */
  readonly maxFieldBytes?: number | undefined;
  /** Called with each complete message and its size on the wire. */
  readonly deliver: (message: Buffer, bodyBytes: number) => void;
}

export class MessageReader {
  readonly #options: MessageReaderOptions;
  readonly #prefix = Buffer.alloc(prefixBytes);
  #prefixFilled = 0;
  /** The length of the current message, or undefined until its prefix has been fully read. */
  #length: number | undefined;
  #message: Buffer = Buffer.alloc(0);
  #filled = 0;
  /** Receives the current message's bytes instead of `#message` when its fields need to be truncated. */
  #truncator: FieldTruncator | undefined;

  constructor(options: MessageReaderOptions) {
    this.#options = options;
  }

  /** True if a message has been partly received. */
  get within(): boolean {
    return this.#prefixFilled > 0;
  }

  /**
   * Reads a chunk of the body, and delivers each message that the chunk completes.
   * @throws RpcError if a message is too large or cannot be decompressed. The reader is unusable afterwards.
   */
  read(bytes: Buffer, start: number, end: number): void {
    let at = start;
    while (at < end) {
      if (this.#length === undefined) {
        at = this.#readPrefix(bytes, at, end);
      } else {
        at = this.#fill(bytes, at, end, this.#length);
      }
      if (this.#length !== undefined && this.#filled === this.#length) this.#deliver(this.#length);
    }
  }

  #readPrefix(bytes: Buffer, start: number, end: number): number {
    const copied = bytes.copy(this.#prefix, this.#prefixFilled, start, end);
    this.#prefixFilled += copied;
    if (this.#prefixFilled < prefixBytes) return end;
    this.#length = messageLength(this.#prefix, 0, this.#options.maxBytes);
    this.#filled = 0;
    const { maxFieldBytes } = this.#options;
    const isCut = maxFieldBytes !== undefined && this.#length > maxFieldBytes && !isCompressed(this.#prefix, 0);
    this.#truncator = isCut ? new FieldTruncator(maxFieldBytes) : undefined;
    return start + copied;
  }

  #fill(bytes: Buffer, start: number, end: number, length: number): number {
    // If the chunk contains the whole message, use a view of it instead of copying.
    if (this.#filled === 0 && end - start >= length && !this.#truncator) {
      this.#message = bytes.subarray(start, start + length);
      this.#filled = length;
      return start + length;
    }
    const wanted = Math.min(end - start, length - this.#filled);
    if (this.#truncator) {
      this.#truncator.add(bytes.subarray(start, start + wanted));
    } else {
      this.#ensureCapacity(this.#filled + wanted, length);
      bytes.copy(this.#message, this.#filled, start, start + wanted);
    }
    this.#filled += wanted;
    return start + wanted;
  }

  #ensureCapacity(size: number, most: number): void {
    if (this.#filled > 0 && this.#message.length >= size) return;
    const larger = Buffer.allocUnsafeSlow(
      Math.min(most, Math.max(size, firstBufferBytes, growthFactor * this.#filled)),
    );
    this.#message.copy(larger, 0, 0, this.#filled);
    this.#message = larger;
  }

  #deliver(length: number): void {
    const raw = this.#truncator?.finish() ?? (length === 0 ? Buffer.alloc(0) : this.#message.subarray(0, length));
    const message = isCompressed(this.#prefix, 0) ? decompress(raw, this.#options) : raw;
    this.#length = undefined;
    this.#prefixFilled = 0;
    this.#filled = 0;
    this.#message = Buffer.alloc(0);
    this.#options.deliver(message, prefixBytes + length);
  }
}

/**
 * A fast path that returns the message if `bytes[start, end)` is exactly one uncompressed message within the size
 * limit. Otherwise it returns undefined, and the caller must use a `MessageReader`.
 */
export function wholeMessage(bytes: Buffer, start: number, end: number, maxBytes: number): Buffer | undefined {
  if (end - start < prefixBytes || bytes[start] !== 0) return undefined;
  const length = end - start - prefixBytes;
  if (length > maxBytes || bytes.readUInt32BE(start + 1) !== length) return undefined;
  return bytes.subarray(start + prefixBytes, end);
}

function messageLength(prefix: Buffer, at: number, maxBytes: number): number {
  const flag = prefix[at] ?? 0;
  if (flag > 1) throw new RpcError(StatusCode.INTERNAL, `grpc: received unexpected payload format ${flag}`);
  const length = prefix.readUInt32BE(at + 1);
  if (length > maxBytes) {
    const text = `grpc: received message larger than max (${length} vs. ${maxBytes})`;
    throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text);
  }
  return length;
}

function isCompressed(prefix: Buffer, at: number): boolean {
  return prefix[at] === 1;
}
