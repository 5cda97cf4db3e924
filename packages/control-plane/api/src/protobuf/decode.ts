/**
 * Kubernetes' protobuf as JSON. Typed Go clients write the built-in kinds in it. The result is then handled like any
 * JSON body, so nothing is checked but the wire format.
 *
 * A body is the magic `k8s\0` and a message `Unknown` that names the type of the message inside. The work and the
 * memory grow with the size of the body, up to `protobufMaxFields`.
 */
import { scalarZeros } from '../schema/scalar.ts';
import { type FieldType, type Message, type MessageField, messageLayout, objectMessage } from './message.ts';
import { type LeafType, leaves } from './leaves.ts';
import { WireFormatError, WireReader, wireTypes } from './wire-reader.ts';

type Json = Record<string, unknown>;

export const magic = Buffer.from('k8s\0');

/** No message of Kubernetes but a JSON schema comes near it. */
const maxDepth = 100;

interface Envelope {
  apiVersion: string;
  kind: string;
  raw: Buffer;
}

/**
 * @param readAs maps the envelope's API version to one with the same messages. Default: itself.
 * @throws WireFormatError for a malformed message, or a type without a protobuf encoding.
 */
export function decodeProtobuf(body: Uint8Array, readAs?: (apiVersion: string, kind: string) => string): Json {
  const { apiVersion: written, kind, raw } = readEnvelope(body);
  const apiVersion = readAs?.(written, kind) ?? written;
  const message = objectMessage(apiVersion, kind);
  if (!message) throw new WireFormatError(`${JSON.stringify(`${apiVersion} ${kind}`)} has no protobuf message`);
  const reader = new WireReader(raw);
  const object: Json = { apiVersion, kind };
  readMessage(message, reader.size, { reader, depth: 0 }, object);
  return object;
}

function readEnvelope(body: Uint8Array): Envelope {
  const reader = new WireReader(body);
  if (!reader.startsWith(magic)) throw new WireFormatError('a protobuf body must begin with the bytes k8s\\0');
  const envelope: Envelope = { apiVersion: '', kind: '', raw: Buffer.alloc(0) };
  for (let number = reader.next(reader.size); number !== 0; number = reader.next(reader.size)) {
    if (number === 1) readTypeMeta(reader, envelope);
    else if (number === 2) envelope.raw = reader.bytes();
    else reader.skip();
  }
  return envelope;
}

function readTypeMeta(reader: WireReader, envelope: Envelope): void {
  const end = reader.end();
  for (let number = reader.next(end); number !== 0; number = reader.next(end)) {
    if (number === 1) envelope.apiVersion = reader.text();
    else if (number === 2) envelope.kind = reader.text();
    else reader.skip();
  }
}

interface Place {
  readonly reader: WireReader;
  readonly depth: number;
}

/** Fields that come again are merged, as Go does it. */
function readMessage(message: Message, end: number, { reader, depth }: Place, json: Json): void {
  if (depth > maxDepth) throw new WireFormatError('exceeded max depth');
  const inner = { reader, depth: depth + 1 };
  const { byNumber } = messageLayout(message);
  for (let number = reader.next(end); number !== 0; number = reader.next(end)) {
    const field = byNumber.get(number);
    // It may belong to a later version than that of the facts.
    if (field) readField(field, inner, json);
    else reader.skip();
  }
}

function readField(field: MessageField, place: Place, json: Json): void {
  const { name, shape, type, isPointer } = field;
  if (shape === 'list') return readItems(type, place, (json[name] ??= []) as unknown[]);
  if (shape === 'map') return readEntry(type, place, (json[name] ??= {}) as Json);
  if (typeof type !== 'string') {
    if (type.union) json[name] = readWhole(type, place);
    else readInner(type, place, name === '' ? json : ((json[name] ??= {}) as Json));
    return;
  }
  const value = readLeaf(type, place.reader);
  // Go writes the zero values of plain fields, too; its JSON leaves them out, and so do we.
  if (isPointer || type === 'intOrString' || (value !== '' && value !== 0 && value !== false)) json[name] = value;
}

function readInner(message: Message, place: Place, json: Json): void {
  place.reader.expect(wireTypes.bytes);
  readMessage(message, place.reader.end(), place, json);
}

/** The JSON value of one message. */
function readWhole(message: Message, place: Place): unknown {
  const json: Json = {};
  readInner(message, place, json);
  return message.union ? message.union.jsonOf(json) : json;
}

function readLeaf(type: LeafType, reader: WireReader): unknown {
  const leaf = leaves[type];
  reader.expect(leaf.wireType);
  return leaf.read(reader);
}

/** One item, or a packed list of numbers. */
function readItems(type: FieldType, place: Place, items: unknown[]): void {
  const { reader } = place;
  if (typeof type !== 'string') items.push(readWhole(type, place));
  else if (leaves[type].wireType !== wireTypes.bytes && reader.wireType === wireTypes.bytes) {
    const end = reader.end();
    while (reader.nextPacked(end)) items.push(leaves[type].read(reader));
  } else items.push(readLeaf(type, reader));
}

function readEntry(type: FieldType, place: Place, map: Json): void {
  const { reader } = place;
  reader.expect(wireTypes.bytes);
  const end = reader.end();
  let key = '';
  const values: unknown[] = [];
  for (let number = reader.next(end); number !== 0; number = reader.next(end)) {
    if (number === 1) key = reader.text();
    else if (number === 2) readItems(type, place, values);
    else reader.skip();
  }
  // A plain assignment would take the key `__proto__` for something else.
  const value = values.at(-1) ?? (typeof type === 'string' ? zeroOf(type) : {});
  Object.defineProperty(map, key, { value, writable: true, enumerable: true, configurable: true });
}

/** Go's writer leaves out no value of an entry; others may. */
function zeroOf(type: LeafType): unknown {
  if (type === 'strings') return [];
  return type === 'time' || type === 'microTime' ? null : scalarZeros[type];
}
