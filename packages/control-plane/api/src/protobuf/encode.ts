/**
 * Encodes objects in the protobuf format of Kubernetes, byte for byte as the Go code does: fields are ordered by
 * number, map entries are sorted by key, and non-pointer fields are written even if they are zero.
 */
import { assert } from '@flotilla/base';
import { magic } from './decode.ts';
import { leaves } from './leaves.ts';
import { type FieldType, type Message, type MessageField, messageLayout, objectMessage } from './message.ts';
import { wireTypes } from './wire-reader.ts';
import { WireWriter } from './wire-writer.ts';

type Json = Readonly<Record<string, unknown>>;

interface TypedObject {
  readonly apiVersion?: string | undefined;
  readonly kind?: string | undefined;
}

/** Whether the type has a protobuf encoding. Tables and custom resources have none. */
export function hasProtobuf({ apiVersion = '', kind = '' }: TypedObject): boolean {
  return objectMessage(apiVersion, kind) !== undefined;
}

/** Encodes an object in Kubernetes' protobuf envelope. Throws for a type without a protobuf encoding. */
export function encodeProtobuf(object: TypedObject): Buffer {
  const writer = new WireWriter();
  writeEnvelope(writer, object);
  return writer.finish();
}

function writeEnvelope(writer: WireWriter, object: TypedObject): void {
  writeEnvelopeEnd(writer);
  writer.message(2, () => writeMessage(writer, messageFor(object), { ...object }));
  writeEnvelopeStart(writer, object);
}

function messageFor({ apiVersion = '', kind = '' }: TypedObject): Message {
  const message = objectMessage(apiVersion, kind);
  if (!message) throw new Error(`${apiVersion} ${kind} has no protobuf message`);
  return message;
}

/** Encodes some consecutive items of a list, for {@link frameProtobufItems}. */
export function encodeProtobufItems(list: TypedObject, items: readonly object[]): Buffer {
  const writer = new WireWriter();
  const field = messageLayout(messageFor(list)).fields.at(-1);
  assert(field?.name === 'items', 'the items are the last field of a list');
  writeItems(writer, field, items);
  // The copy is half the size of the writer's buffer on average.
  return Buffer.from(writer.finish());
}

/**
 * Returns the buffers that together equal `encodeProtobuf` of a whole list.
 * @param list the list without its items
 */
export function frameProtobufItems(
  list: TypedObject & { readonly metadata: object },
  items: readonly Buffer[],
): readonly Buffer[] {
  const [start, end] = [new WireWriter(), new WireWriter()];
  writeMessage(start, messageFor(list), { ...list });
  start.varint(items.reduce((sum, { length }) => sum + length, start.length));
  start.tag(2, wireTypes.bytes);
  writeEnvelopeStart(start, list);
  writeEnvelopeEnd(end);
  return [start.finish(), ...items, end.finish()];
}

/** Writes the fields 4 (`contentType`) and 3 (`contentEncoding`) as empty strings, which means plain protobuf. */
function writeEnvelopeEnd(writer: WireWriter): void {
  for (const number of [4, 3]) writer.message(number, () => undefined);
}

function writeEnvelopeStart(writer: WireWriter, { apiVersion = '', kind = '' }: TypedObject): void {
  writer.message(1, () => {
    writeLeaf(writer, 2, kind);
    writeLeaf(writer, 1, apiVersion);
  });
  writer.raw(magic);
}

function writeLeaf(writer: WireWriter, number: number, text: string): void {
  writer.text(text);
  writer.tag(number, wireTypes.bytes);
}

/** Encodes a watch event with its four-byte length prefix. */
export function encodeWatchFrame(type: string, object: TypedObject): Buffer {
  const writer = new WireWriter();
  writer.message(2, () => writer.message(1, () => writeEnvelope(writer, object)));
  writeLeaf(writer, 1, type);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(writer.length);
  writer.raw(length);
  return writer.finish();
}

function writeMessage(writer: WireWriter, message: Message, json: Json): void {
  const { fields } = messageLayout(message);
  for (let index = fields.length - 1; index >= 0; index--) {
    const field = fields[index];
    if (field) writeField(writer, field, json);
  }
}

function writeField(writer: WireWriter, { name, number, shape, type, isPointer }: MessageField, json: Json): void {
  const value = name === '' ? json : (json[name] ?? undefined);
  if (shape === 'list') return writeItems(writer, { number, type }, value);
  if (shape === 'map') return writeEntries(writer, { number, type }, value);
  if (value === undefined && (isPointer || type === 'bytes' || type === 'strings')) return;
  writeValue(writer, { number, type }, value);
}

interface NumberedType {
  readonly number: number;
  readonly type: FieldType;
}

function writeValue(writer: WireWriter, { number, type }: NumberedType, value: unknown): void {
  if (typeof type === 'string') {
    leaves[type].write(writer, value);
    writer.tag(number, leaves[type].wireType);
  } else
    writer.message(number, () =>
      writeMessage(writer, type, type.union?.fieldsOf(value) ?? (isJson(value) ? value : {})),
    );
}

function isJson(value: unknown): value is Json {
  return typeof value === 'object' && value !== null;
}

function writeItems(writer: WireWriter, type: NumberedType, value: unknown): void {
  if (!Array.isArray(value)) return;
  for (let index = value.length - 1; index >= 0; index--) writeValue(writer, type, value[index]);
}

function writeEntries(writer: WireWriter, { number, type }: NumberedType, value: unknown): void {
  if (!isJson(value)) return;
  for (const key of Object.keys(value).sort().reverse()) {
    writer.message(number, () => {
      writeValue(writer, { number: 2, type }, value[key]);
      writeLeaf(writer, 1, key);
    });
  }
}
