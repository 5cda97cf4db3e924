/**
 * Truncates the `bytes` fields of a protobuf message while it is being received, so that the excess is never held in
 * memory. It works only for messages without nested messages, because those have the same wire type and would be
 * truncated too.
 */
import { ByteCollector } from '@flotilla/base';
import { RpcError, StatusCode } from '../rpc/status.ts';

const varintMaxBytes = 10;
const WireType = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const;

export class FieldTruncator {
  readonly #maxFieldBytes: number;
  readonly #kept = new ByteCollector();
  /** The meaning of the varint that is currently being read. `#varint` holds the bytes of it that were read so far. */
  #expected: 'tag' | 'value' | 'length' = 'tag';
  #varint: number[] = [];
  /**
   * The number of bytes of the current field that remain to be kept. `#dropBytes` is the number to discard after those.
   */
  #keepBytes = 0;
  #dropBytes = 0;

  constructor(maxFieldBytes: number) {
    this.#maxFieldBytes = maxFieldBytes;
  }

  /**
   * Processes the next chunk of the message.
   * @throws RpcError if the bytes are not valid protobuf
   */
  add(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      const kept = Math.min(this.#keepBytes, bytes.length - at);
      const dropped = Math.min(this.#dropBytes, bytes.length - at - kept);
      if (kept > 0) this.#kept.add(bytes.subarray(at, at + kept));
      this.#keepBytes -= kept;
      this.#dropBytes -= dropped;
      at += kept + dropped;
      if (at < bytes.length) this.#addToVarint(bytes.readUInt8(at++));
    }
  }

  /**
   * Returns the message with its fields truncated.
   * @throws RpcError if the message ended in the middle of a field
   */
  finish(): Buffer {
    if (this.#expected !== 'tag' || this.#varint.length + this.#keepBytes + this.#dropBytes > 0) throw malformed();
    return this.#kept.take();
  }

  #addToVarint(byte: number): void {
    const varint = this.#varint;
    if (varint.push(byte) > varintMaxBytes) throw malformed();
    if (byte >= 0x80) return;
    this.#varint = [];
    const expected = this.#expected;
    this.#expected = 'tag';
    if (expected === 'length') return this.#beginBytes(varint.reduceRight((sum, part) => sum * 128 + (part & 0x7f), 0));
    this.#kept.add(Buffer.from(varint));
    if (expected === 'tag') this.#beginField((varint[0] ?? 0) & 7);
  }

  #beginField(wireType: number): void {
    if (wireType === WireType.varint) this.#expected = 'value';
    else if (wireType === WireType.bytes) this.#expected = 'length';
    else if (wireType === WireType.fixed64) this.#keepBytes = 8;
    else if (wireType === WireType.fixed32) this.#keepBytes = 4;
    else throw malformed();
  }

  #beginBytes(length: number): void {
    this.#keepBytes = Math.min(length, this.#maxFieldBytes);
    this.#dropBytes = length - this.#keepBytes;
    const varint: number[] = [];
    let rest = this.#keepBytes;
    for (; rest >= 0x80; rest >>>= 7) varint.push((rest & 0x7f) | 0x80);
    this.#kept.add(Buffer.from([...varint, rest]));
  }
}

function malformed(): RpcError {
  return new RpcError(StatusCode.INTERNAL, 'grpc: failed to unmarshal the received message');
}
