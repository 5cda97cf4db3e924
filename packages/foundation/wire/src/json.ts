/**
 * Converts etcd's messages to and from the JSON format of etcd's gRPC gateway. Field names are as in the .proto files,
 * although camelCase is also accepted on input. 64-bit integers are strings, bytes are base64, and enums are written by
 * name. Zero values are omitted and unknown fields are ignored.
 */
import { isRecord } from '@flotilla/base';
import { type Field, type Message, methodTypes } from './descriptor.ts';
import { fromId, fromUnsignedId } from './integers.ts';
import { JsonTranscoder } from './json-transcoder.ts';

/** Thrown for JSON that does not match the message type. */
export class JsonMismatch extends Error {
  override readonly name = 'JsonMismatch';
}

export interface JsonCodec {
  /**
   * Converts parsed JSON to a request message that can be passed to the protobuf encoder.
   * @throws JsonMismatch if the JSON does not match the request type
   */
  requestOf(value: unknown): object;
  /** Returns a converter for one encoded response of the given size. */
  transcoder(length: number): JsonTranscoder;
}

/** Returns the JSON codec for the method with the given gRPC path. */
export function jsonCodec(path: string): JsonCodec {
  const { request, response } = methodTypes(path);
  return {
    requestOf: (value) => fromJson(request, value, ''),
    transcoder: (length) => new JsonTranscoder(response, length),
  };
}

function fromJson(type: Message, value: unknown, place: string): object {
  if (!isRecord(value)) {
    throw new JsonMismatch(`proto: syntax error: unexpected token ${short(value)}, expected an object${at(place)}`);
  }
  const message: Record<string, unknown> = {};
  for (const [name, content] of Object.entries(value)) {
    const field = type.byName.get(name);
    if (!field || content === null) continue;
    const within = place === '' ? field.name : `${place}.${field.name}`;
    if (!field.isRepeated) message[field.name] = valueFromJson(field, content, within);
    else if (Array.isArray(content)) {
      message[field.name] = content.map((item: unknown) => valueFromJson(field, item, within));
    } else throw mismatch(field, content, within);
  }
  return message;
}

function valueFromJson(field: Field, value: unknown, place: string): unknown {
  const message = field.message();
  if (message) return fromJson(message, value, place);
  const found = field.values ? enumFromJson(field.values, value) : scalarFromJson(field.type, value);
  if (found === undefined) throw mismatch(field, value, place);
  return found;
}

function enumFromJson(values: ReadonlyMap<string, number>, value: unknown): number | undefined {
  if (typeof value === 'string') return values.get(value);
  return Number.isInteger(value) ? Number(value) : undefined;
}

function scalarFromJson(type: string, value: unknown): unknown {
  switch (type) {
    case 'bytes':
      return typeof value === 'string' ? bytesFromBase64(value) : undefined;
    case 'string':
      // The round trip through a Buffer replaces a lone surrogate with U+FFFD, as Go does.
      return typeof value === 'string' ? Buffer.from(value).toString() : undefined;
    case 'bool':
      return typeof value === 'boolean' ? value : undefined;
    case 'int64': {
      const integer = integerFromJson(value);
      return integer !== undefined && BigInt.asIntN(64, integer) === integer ? fromId(integer) : undefined;
    }
    case 'uint64': {
      const integer = integerFromJson(value);
      return integer !== undefined && BigInt.asUintN(64, integer) === integer ? fromUnsignedId(integer) : undefined;
    }
    default: {
      const integer = integerFromJson(value);
      return integer !== undefined && BigInt.asIntN(53, integer) === integer ? Number(integer) : undefined;
    }
  }
}

/**
 * Parses an integer that is given as a safe number, a `bigint` or a string of digits. Returns undefined for anything
 * else.
 */
function integerFromJson(value: unknown): bigint | undefined {
  if (typeof value === 'bigint') return value;
  if (typeof value === 'number') return Number.isSafeInteger(value) ? BigInt(value) : undefined;
  return typeof value === 'string' && /^-?\d{1,20}$/.test(value) ? BigInt(value) : undefined;
}

/** Decodes standard or URL-safe base64, with or without padding. Returns undefined if the text is not valid base64. */
function bytesFromBase64(text: string): Uint8Array | undefined {
  return /^[A-Za-z0-9+/_-]*={0,2}$/.test(text) && text.replace(/=+$/, '').length % 4 !== 1
    ? Buffer.from(text, 'base64')
    : undefined;
}

function mismatch(field: Field, value: unknown, place: string): JsonMismatch {
  return new JsonMismatch(`proto: invalid value for ${field.type} field ${field.name}: ${short(value)}${at(place)}`);
}

function at(place: string): string {
  return place === '' ? '' : ` (${place})`;
}

function short(value: unknown): string {
  const text =
    JSON.stringify(value, (_, part: unknown) => (typeof part === 'bigint' ? String(part) : part)) ?? 'undefined';
  return text.length > 60 ? `${text.slice(0, 60)}…` : text;
}
