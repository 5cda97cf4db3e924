/** Wraps objects, lists and watch events in the envelopes of Kubernetes' protobuf format. */
import { assert } from '@flotilla/base';
import { magic } from './decode.ts';
import { objectJson } from './go-json.ts';
import { JsonScanner } from './json-scanner.ts';
import { type Message, messageLayout, objectMessage } from './message.ts';
import { writeFields } from './transcode.ts';
import { wireTypes } from './wire-reader.ts';
import { WireWriter } from './wire-writer.ts';

interface TypedObject {
  readonly apiVersion?: string | undefined;
  readonly kind?: string | undefined;
}

/** The room for an envelope beside the size of the JSON, which is nearly always larger than the protobuf. */
const envelopeBytes = 256;

const jsonOf = (object: TypedObject): Buffer => Buffer.from(objectJson(object));

/** Whether the type has a protobuf encoding. Tables and custom resources have none. */
export function hasProtobuf({ apiVersion = '', kind = '' }: TypedObject): boolean {
  return objectMessage(apiVersion, kind) !== undefined;
}

/**
 * Encodes an object in Kubernetes' protobuf envelope. Throws for a type without a protobuf encoding.
 * @param json the object's JSON, if the caller has it. Only the type of `object` is read then.
 */
export function encodeProtobuf(object: TypedObject, json = jsonOf(object)): Buffer {
  const writer = new WireWriter(json.length + envelopeBytes);
  writeEnvelope(writer, object, json);
  return writer.finish();
}

function writeEnvelope(writer: WireWriter, type: TypedObject, json: Buffer): void {
  writeEnvelopeStart(writer, type);
  writeMessage(writer, 2, messageFor(type), json);
}

function writeEnvelopeStart(writer: WireWriter, { apiVersion = '', kind = '' }: TypedObject): void {
  writer.raw(magic, 0, magic.length);
  const start = writer.openField(1);
  writeText(writer, 1, apiVersion);
  writeText(writer, 2, kind);
  writer.close(start);
}

function writeMessage(writer: WireWriter, number: number, message: Message, json: Buffer): void {
  const start = writer.openField(number);
  writeFields(writer, message, new JsonScanner(json));
  writer.close(start);
}

function writeText(writer: WireWriter, number: number, text: string): void {
  writer.tag(number, wireTypes.bytes);
  writer.text(text);
}

function messageFor({ apiVersion = '', kind = '' }: TypedObject): Message {
  const message = objectMessage(apiVersion, kind);
  if (!message) throw new Error(`${apiVersion} ${kind} has no protobuf message`);
  return message;
}

/** The buffer in which list items are encoded, so that only their final size is allocated. */
let scratch: Buffer | undefined;
const scratchBytes = 64 * 1024;

/** Returns a function that encodes one item of a list from its JSON, for {@link frameProtobufItems}. */
export function protobufItemEncoder(list: TypedObject): (json: Buffer) => Buffer {
  const field = messageLayout(messageFor(list)).fields.find(({ name }) => name === 'items');
  assert(typeof field?.type === 'object', 'a list has items');
  const { number, type } = field;
  return (json) => {
    const writer = new WireWriter((scratch ??= Buffer.allocUnsafeSlow(scratchBytes)));
    writeMessage(writer, number, type, json);
    return Buffer.from(writer.finish());
  };
}

/**
 * Returns the buffers that together equal `encodeProtobuf` of a whole list.
 * @param list the list without its items
 */
export function frameProtobufItems(
  list: TypedObject & { readonly metadata: object },
  items: readonly Buffer[],
): readonly Buffer[] {
  const [envelope, fields] = [new WireWriter(envelopeBytes), new WireWriter(envelopeBytes)];
  writeFields(fields, messageFor(list), new JsonScanner(jsonOf(list)));
  const content = [fields.finish(), ...items];
  writeEnvelopeStart(envelope, list);
  envelope.tag(2, wireTypes.bytes);
  envelope.varint(content.reduce((sum, { length }) => sum + length, 0));
  return [envelope.finish(), ...content];
}

const lengthPrefix = Buffer.alloc(4);

/**
 * Encodes a watch event with its four-byte length prefix.
 * @param json as for {@link encodeProtobuf}
 */
export function encodeWatchFrame(type: string, object: TypedObject, json = jsonOf(object)): Buffer {
  const writer = new WireWriter(json.length + envelopeBytes);
  writer.raw(lengthPrefix, 0, lengthPrefix.length);
  writeText(writer, 1, type);
  const extension = writer.openField(2);
  const raw = writer.openField(1);
  writeEnvelope(writer, object, json);
  writer.close(raw);
  writer.close(extension);
  const frame = writer.finish();
  frame.writeUInt32BE(frame.length - lengthPrefix.length);
  return frame;
}
