/**
 * Protobuf readers and writers for leaf values, such as strings, numbers, times and quantities. Some types that are a
 * single value in JSON are small messages in protobuf.
 */
import { durationMs, errorMessageOf as textOf } from '@flotilla/base';
import { parseJson } from '../schema/parse-json.ts';
import type { ScalarType } from '../schema/schema.ts';
import { goJson } from './go-json.ts';
import { type JsonScanner, starts } from './json-scanner.ts';
import { WireFormatError, type WireReader, wireTypes } from './wire-reader.ts';
import type { WireWriter } from './wire-writer.ts';

/**
 * The type of a leaf value. `strings` is a protobuf message whose only field (number 1) is a repeated string. In JSON
 * it is a plain list. `fieldSet` is the embedded JSON of managed fields, which nobody compares byte by byte.
 */
export type LeafType = ScalarType | 'strings' | 'fieldSet';

export interface Leaf {
  readonly wireType: number;
  /** Reads a value at the reader's position and returns its JSON form. */
  read(reader: WireReader): unknown;
  /** Consumes the next JSON value, and writes it. Null is written as Go's zero value. */
  readonly write: (writer: WireWriter, json: JsonScanner) => void;
}

const { varint, fixed64, bytes } = wireTypes;

function writeNumber(writer: WireWriter, json: JsonScanner): void {
  const value = json.value();
  writer.varint(typeof value === 'bigint' || Number.isInteger(value) ? (value as number | bigint) : 0);
}

function writeNumberField(writer: WireWriter, number: number, value: number | bigint): void {
  writer.tag(number, varint);
  writer.varint(value);
}

/** Returns the writer of a leaf that is a message, given the writer of its fields. Null gives an empty message. */
function embedded(writeFields: Leaf['write']): Leaf['write'] {
  return (writer, json) => {
    const start = writer.open();
    if (json.peek() === starts.null) json.skip();
    else writeFields(writer, json);
    writer.close(start);
  };
}

function writeTextField(writer: WireWriter, json: JsonScanner, number = 1): void {
  writer.tag(number, bytes);
  json.copyString(writer);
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

function writeTime(writer: WireWriter, json: JsonScanner): void {
  const text = String(json.value());
  writeNumberField(writer, 1, Math.floor(Date.parse(text) / 1_000) || 0);
  const fraction = /\.(\d{1,6})/.exec(text)?.[1];
  if (fraction !== undefined) writeNumberField(writer, 2, Number(fraction.padEnd(9, '0')));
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

function writeDuration(writer: WireWriter, json: JsonScanner): void {
  writeNumberField(writer, 1, Math.round((durationMs(String(json.value())) ?? 0) * 1e6));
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

function writeIntOrString(writer: WireWriter, json: JsonScanner): void {
  if (json.peek() === starts.string) {
    writeNumberField(writer, 1, 1);
    writeTextField(writer, json, 3);
  } else {
    writer.tag(2, varint);
    writeNumber(writer, json);
  }
}

function readQuantity(reader: WireReader): string {
  let text = '0';
  smallMessage(reader, { 1: () => (text = reader.text()) });
  return text;
}

function writeQuantity(writer: WireWriter, json: JsonScanner): void {
  if (json.peek() === starts.string) return writeTextField(writer, json);
  writer.tag(1, bytes);
  json.copyJson(writer);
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

function writeJson(writer: WireWriter, json: JsonScanner): void {
  writer.tag(1, bytes);
  writer.text(goJson(json.value()));
}

function writeFieldSet(writer: WireWriter, json: JsonScanner): void {
  writer.tag(1, bytes);
  json.copyJson(writer);
}

function readTexts(reader: WireReader): string[] {
  const texts: string[] = [];
  smallMessage(reader, { 1: () => texts.push(reader.text()) });
  return texts;
}

function writeTexts(writer: WireWriter, json: JsonScanner): void {
  if (json.enter(starts.array)) while (json.hasMore()) writeTextField(writer, json);
}

function writeBytes(writer: WireWriter, json: JsonScanner): void {
  const value = json.value();
  writer.text(typeof value === 'string' ? value : '', 'base64');
}

function writeBoolean(writer: WireWriter, json: JsonScanner): void {
  writer.varint(json.peek() === starts.true ? 1 : 0);
  json.skip();
}

export const leaves: Readonly<Record<LeafType, Leaf>> = {
  string: { wireType: bytes, read: (reader) => reader.text(), write: (writer, json) => json.copyString(writer) },
  bytes: { wireType: bytes, read: (reader) => reader.text('base64'), write: writeBytes },
  boolean: { wireType: varint, read: (reader) => reader.varint() !== 0, write: writeBoolean },
  int32: { wireType: varint, read: (reader) => reader.varint(), write: writeNumber },
  int64: { wireType: varint, read: (reader) => reader.int64(), write: writeNumber },
  double: {
    wireType: fixed64,
    read: (reader) => reader.double(),
    write: (writer, json) => writer.double(Number(json.value())),
  },
  quantity: { wireType: bytes, read: readQuantity, write: embedded(writeQuantity) },
  intOrString: { wireType: bytes, read: readIntOrString, write: embedded(writeIntOrString) },
  time: { wireType: bytes, read: (reader) => readTime(reader, { fractionDigits: 0 }), write: embedded(writeTime) },
  microTime: { wireType: bytes, read: (reader) => readTime(reader, { fractionDigits: 6 }), write: embedded(writeTime) },
  duration: { wireType: bytes, read: readDuration, write: embedded(writeDuration) },
  raw: { wireType: bytes, read: readJson, write: embedded(writeJson) },
  fieldSet: { wireType: bytes, read: readJson, write: embedded(writeFieldSet) },
  strings: { wireType: bytes, read: readTexts, write: embedded(writeTexts) },
};
