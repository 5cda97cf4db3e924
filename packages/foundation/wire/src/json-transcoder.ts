/**
 * Converts an encoded protobuf message to the JSON of etcd's gateway, piece by piece, so that a large response never
 * exists as a whole. It expects what encoders write: the items of a repeated field are adjacent, and none is packed.
 */
import { assert } from '@flotilla/base';
import type { Field, Message } from './descriptor.ts';

/** A message that has begun. */
interface Open {
  readonly type: Message;
  /** The offset in the whole input at which the message ends. */
  readonly end: number;
  /** The last field that was written. */
  last: Field | undefined;
}

const lengthDelimited = 2;

export class JsonTranscoder {
  readonly #open: Open[];
  /** The input that has not been converted yet begins at `#at`. `#offset` is where `#bytes` begins in the whole input. */
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #offset = 0;
  #text = '{';

  /** @param length the size of the encoded message */
  constructor(type: Message, length: number) {
    this.#open = [{ type, end: length, last: undefined }];
  }

  /** Takes the next bytes of the message, which may end anywhere, and returns the next part of the JSON text. */
  write(piece: Uint8Array): string {
    const rest = this.#bytes.subarray(this.#at);
    this.#offset += this.#at;
    this.#at = 0;
    this.#bytes =
      rest.length > 0 ? Buffer.concat([rest, piece]) : Buffer.from(piece.buffer, piece.byteOffset, piece.length);
    for (let message = this.#open.at(-1); message; message = this.#open.at(-1)) {
      const start = this.#at;
      if (this.#offset + start === message.end) {
        this.#text += message.last?.isRepeated === true ? ']}' : '}';
        this.#open.pop();
      } else if (!this.#convertField(message)) {
        this.#at = start;
        break;
      }
    }
    const text = this.#text;
    this.#text = '';
    return text;
  }

  /** Converts a scalar field, or the start of a message field. Returns false if its bytes have not all arrived. */
  #convertField(message: Open): boolean {
    const tag = this.#varint();
    const number = tag === undefined ? undefined : this.#varint();
    if (number === undefined) return false;
    const field = message.type.fields.find((each) => each.number === Number(tag) >>> 3);
    assert(field !== undefined, 'a response has only known fields');
    const type = field.message();
    const end = this.#at + Number(number);
    if (type) {
      this.#add(message, field, '{');
      this.#open.push({ type, end: this.#offset + end, last: undefined });
      return true;
    }
    const hasContent = (Number(tag) & 7) === lengthDelimited;
    if (hasContent && end > this.#bytes.length) return false;
    if (Number(number) !== 0 || field.hasPresence || field.isRepeated) {
      this.#add(message, field, hasContent ? this.#content(field, end) : numberToJson(field, number));
    }
    if (hasContent) this.#at = end;
    return true;
  }

  #content({ type }: Field, end: number): string {
    if (type === 'bytes') return `"${this.#bytes.toString('base64', this.#at, end)}"`;
    return JSON.stringify(this.#bytes.toString('utf8', this.#at, end));
  }

  #add(message: Open, field: Field, value: string): void {
    const { last } = message;
    message.last = field;
    if (last === field) this.#text += `,${value}`;
    else
      this.#text += `${last ? (last.isRepeated ? '],' : ',') : ''}"${field.name}":${field.isRepeated ? '[' : ''}${value}`;
  }

  /** Reads a varint, as a bigint only if it is long. Returns undefined if the input ends inside it. */
  #varint(): number | bigint | undefined {
    const bytes = this.#bytes;
    const start = this.#at;
    while (this.#at < bytes.length && (bytes[this.#at] as number) >= 128) this.#at++;
    if (this.#at === bytes.length) return undefined;
    const last = this.#at++;
    if (last - start < 7) {
      let value = 0;
      for (let at = last; at >= start; at--) value = value * 128 + ((bytes[at] as number) & 127);
      return value;
    }
    let value = 0n;
    for (let at = last; at >= start; at--) value = (value << 7n) | BigInt((bytes[at] as number) & 127);
    return value;
  }
}

function numberToJson({ type, values }: Field, number: number | bigint): string {
  if (type === 'bool') return String(Number(number) !== 0);
  if (type === 'uint64') return `"${number}"`;
  const signed = typeof number === 'bigint' ? BigInt.asIntN(64, number) : number;
  if (type === 'int64') return `"${signed}"`;
  for (const [name, value] of values ?? []) if (value === Number(signed)) return `"${name}"`;
  return String(signed);
}
