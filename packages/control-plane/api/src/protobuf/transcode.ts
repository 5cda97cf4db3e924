/**
 * Turns the JSON of a Kubernetes struct into its protobuf message in one pass, without parsing it into objects.
 *
 * Fields are written in the order of the JSON, and absent ones are left out. Go writes them by number, and includes
 * the zero values, but decodes both forms to the same struct.
 */
import { type JsonScanner, starts } from './json-scanner.ts';
import { leaves } from './leaves.ts';
import { type FieldType, type JsonKey, type Message, type MessageField, messageLayout } from './message.ts';
import type { Union } from './unions.ts';
import { wireTypes } from './wire-reader.ts';
import type { WireWriter } from './wire-writer.ts';

/** Consumes the next JSON value, and writes the fields of `message`. Keys that the message lacks are skipped. */
export function writeFields(writer: WireWriter, message: Message, json: JsonScanner): void {
  if (message.union) return writeAlternative(writer, message, message.union, json);
  if (!json.enter(starts.object)) return;
  const { keys } = messageLayout(message);
  while (json.hasMore()) {
    const key = json.takeKey(keys);
    if (key === undefined || json.peek() === starts.null) json.skip();
    else if (key.inlines.length === 0) writeField(writer, key.field, json);
    else writeInside(writer, key, 0, json);
  }
}

/** Writes a field inside its inline structs. Each field repeats them, and a decoder merges the repetitions. */
function writeInside(writer: WireWriter, key: JsonKey, depth: number, json: JsonScanner): void {
  if (depth === key.inlines.length) return writeField(writer, key.field, json);
  const start = writer.openField(key.inlines[depth] ?? 0);
  writeInside(writer, key, depth + 1, json);
  writer.close(start);
}

function writeAlternative(writer: WireWriter, message: Message, union: Union, json: JsonScanner): void {
  const name = union.fieldOf(json.peek());
  const { fields } = messageLayout(message);
  // A schema in place of a flag allows the additional values that it describes.
  for (const field of fields) {
    if (field.name === name) writeField(writer, field, json);
    else if (field.type === 'boolean') {
      writer.tag(field.number, wireTypes.varint);
      writer.varint(1);
    }
  }
}

function writeField(writer: WireWriter, { number, shape, type }: MessageField, json: JsonScanner): void {
  if (shape === 'one') return writeValue(writer, number, type, json);
  if (!json.enter(shape === 'list' ? starts.array : starts.object)) return;
  while (json.hasMore()) {
    if (shape === 'list') writeValue(writer, number, type, json);
    else writeEntry(writer, number, type, json);
  }
}

function writeEntry(writer: WireWriter, number: number, type: FieldType, json: JsonScanner): void {
  const start = writer.openField(number);
  writeValue(writer, 1, 'string', json);
  writeValue(writer, 2, type, json);
  writer.close(start);
}

function writeValue(writer: WireWriter, number: number, type: FieldType, json: JsonScanner): void {
  if (type === 'string') {
    writer.tag(number, wireTypes.bytes);
    json.copyString(writer);
  } else if (typeof type === 'string') {
    const leaf = leaves[type];
    writer.tag(number, leaf.wireType);
    leaf.write(writer, json);
  } else {
    const start = writer.openField(number);
    writeFields(writer, type, json);
    writer.close(start);
  }
}
