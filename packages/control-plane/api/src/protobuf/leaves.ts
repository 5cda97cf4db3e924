/**
 * Protobuf readers and writers for leaf values, such as strings, numbers, times and quantities. Some types that are a
 * single value in JSON are small messages in protobuf.
 */
import { durationMs, errorMessageOf as textOf, isJsonNumber } from '@flotilla/base';
import { parseJson } from '../schema/parse-json.ts';
import type { ScalarType } from '../schema/schema.ts';
import { goJson } from './go-json.ts';
import { WireFormatError, type WireReader, wireTypes } from './wire-reader.ts';
import type { WireWriter } from './wire-writer.ts';

/**
 * The type of a leaf value. `strings` is a protobuf message whose only field (number 1) is a repeated string. In JSON
 * it is a plain list.
 */
export type LeafType = ScalarType | 'strings';

export interface Leaf {
  readonly wireType: number;
  /** Reads a value at the reader's position and returns its JSON form. */
  read(reader: WireReader): unknown;
  /** Writes a JSON value. An absent value is written as Go's zero value. */
  write(writer: WireWriter, value: unknown): void;
}

const { varint, fixed64, bytes } = wireTypes;

function writeNumber(writer: WireWriter, value: unknown): void {
  writer.varint(isJsonNumber(value) ? value : 0);
}

/**
 * Reads a value, such as a timestamp, that has its own JSON form but is a protobuf message. `fields` maps each field
 * number to the function that reads the field. Other fields are skipped.
 */
function smallMessage(reader: WireReader, fields: Readonly<Record<number, () => void>>): void {
  const end = reader.end();
  for (let number = reader.next(end); number !== 0; number = reader.next(end))
    (fields[number] ?? (() => reader.skip()))();
}

/**
 * Reads a timestamp as an RFC 3339 string. Returns null for an empty message, which is how Go encodes the zero time.
 */
function readTime(reader: WireReader, { fractionDigits }: { readonly fractionDigits: 0 | 6 }): string | null {
  let seconds: number | undefined;
  let nanos = 0;
  smallMessage(reader, { 1: () => (seconds = reader.varint()), 2: () => (nanos = reader.varint()) });
  if (seconds === undefined) return null;
  const date = new Date(seconds * 1_000);
  if (Number.isNaN(date.getTime())) throw new WireFormatError(`timestamp out of range: ${seconds} seconds`);
  const whole = date.toISOString().slice(0, 19);
  if (fractionDigits === 0) return `${whole}Z`;
  return `${whole}.${String(nanos).padStart(9, '0').slice(0, fractionDigits)}Z`;
}

function writeTime(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    if (typeof value !== 'string') return;
    const fraction = /\.(\d{1,6})/.exec(value)?.[1] ?? '';
    writer.varint(Number(fraction.padEnd(9, '0')));
    writer.tag(2, varint);
    writer.varint(Math.floor(Date.parse(value) / 1_000));
    writer.tag(1, varint);
  });
}

/**
 * Reads a duration. Protobuf stores nanoseconds, and JSON uses a string such as `1m30s`. The result is always in
 * seconds, such as `90s`.
 */
function readDuration(reader: WireReader): string {
  let nanos = 0;
  smallMessage(reader, { 1: () => (nanos = reader.varint()) });
  return `${nanos / 1e9}s`;
}

function writeDuration(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    writer.varint(Math.round((durationMs(String(value)) ?? 0) * 1e6));
    writer.tag(1, varint);
  });
}

function readIntOrString(reader: WireReader): number | string {
  let isText = false;
  let number = 0;
  let text = '';
  smallMessage(reader, {
    1: () => (isText = reader.varint() === 1),
    2: () => (number = reader.varint()),
    3: () => (text = reader.text()),
  });
  return isText ? text : number;
}

function writeIntOrString(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    writer.text(typeof value === 'string' ? value : '');
    writer.tag(3, bytes);
    writeNumber(writer, value);
    writer.tag(2, varint);
    writer.varint(typeof value === 'string' ? 1 : 0);
    writer.tag(1, varint);
  });
}

function readQuantity(reader: WireReader): string {
  let text = '0';
  smallMessage(reader, { 1: () => (text = reader.text()) });
  return text;
}

function writeQuantity(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    writer.text(typeof value === 'string' ? value : '0');
    writer.tag(1, bytes);
  });
}

function readJson(reader: WireReader): unknown {
  let text = 'null';
  smallMessage(reader, { 1: () => (text = reader.text()) });
  try {
    return parseJson(text);
  } catch (error) {
    throw new WireFormatError(`invalid embedded JSON: ${textOf(error)}`, { cause: error });
  }
}

function writeJson(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    if (value === undefined || value === null) return;
    writer.text(goJson(value));
    writer.tag(1, bytes);
  });
}

function readTexts(reader: WireReader): string[] {
  const texts: string[] = [];
  smallMessage(reader, { 1: () => texts.push(reader.text()) });
  return texts;
}

function writeTexts(writer: WireWriter, value: unknown): void {
  writer.embedded(() => {
    for (const text of Array.isArray(value) ? value.toReversed() : []) {
      writer.text(String(text));
      writer.tag(1, bytes);
    }
  });
}

export const leaves: Readonly<Record<LeafType, Leaf>> = {
  string: {
    wireType: bytes,
    read: (reader) => reader.text(),
    write: (writer, value) => writer.text(typeof value === 'string' ? value : ''),
  },
  bytes: {
    wireType: bytes,
    read: (reader) => reader.text('base64'),
    write: (writer, value) => writer.text(typeof value === 'string' ? value : '', 'base64'),
  },
  boolean: {
    wireType: varint,
    read: (reader) => reader.varint() !== 0,
    write: (writer, value) => writer.varint(value === true ? 1 : 0),
  },
  int32: { wireType: varint, read: (reader) => reader.varint(), write: writeNumber },
  int64: { wireType: varint, read: (reader) => reader.int64(), write: writeNumber },
  double: {
    wireType: fixed64,
    read: (reader) => reader.double(),
    write: (writer, value) => writer.double(isJsonNumber(value) ? Number(value) : 0),
  },
  quantity: { wireType: bytes, read: readQuantity, write: writeQuantity },
  intOrString: { wireType: bytes, read: readIntOrString, write: writeIntOrString },
  time: { wireType: bytes, read: (reader) => readTime(reader, { fractionDigits: 0 }), write: writeTime },
  microTime: { wireType: bytes, read: (reader) => readTime(reader, { fractionDigits: 6 }), write: writeTime },
  duration: { wireType: bytes, read: readDuration, write: writeDuration },
  raw: { wireType: bytes, read: readJson, write: writeJson },
  strings: { wireType: bytes, read: readTexts, write: writeTexts },
};
