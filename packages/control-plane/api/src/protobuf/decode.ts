/**
 * Decodes the protobuf encoding of Kubernetes, which typed Go clients use for built-in kinds, into JSON values. The
 * result is then handled like any JSON body, so only the wire format is checked here.
 *
 * A body consists of the magic bytes `k8s\0` and an `Unknown` message, which wraps the object and names its type. Time
 * and memory grow with the size of the body, and are capped by `protobufMaxFields`.
 */
import { scalarZeros } from '../schema/scalar.ts';
import { type FieldType, type Message, type MessageField, messageLayout, objectMessage } from './message.ts';
import { type LeafType, leaves } from './leaves.ts';
import { WireFormatError, WireReader, wireTypes } from './wire-reader.ts';

type Json = Record<string, unknown>;

export const magic = Buffer.from('k8s\0');

/**
 * Maximum nesting depth of protobuf messages. Only the JSON schema of a CustomResourceDefinition can come close to this
 * limit.
 */
const maxDepth = 100;

interface Envelope {
  apiVersion: string;
  kind: string;
  raw: Buffer;
}

/**
 * Decodes a protobuf request body into a JSON object.
 * @param readAs maps the API version declared in the body to the version to decode it as, which must have the same
 *   protobuf messages. By default, the declared version is used.
 * @throws WireFormatError if the message is malformed or its type has no protobuf encoding.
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

/**
 * Decodes the fields of a message into `json`. If a field occurs more than once, the occurrences are merged, as in Go.
 */
function readMessage(message: Message, end: number, { reader, depth }: Place, json: Json): void {
  if (depth > maxDepth) throw new WireFormatError('exceeded max depth');
  const inner = { reader, depth: depth + 1 };
  const { byNumber } = messageLayout(message);
  for (let number = reader.next(end); number !== 0; number = reader.next(end)) {
    const field = byNumber.get(number);
    // An unknown field is skipped, because it may come from a newer Kubernetes version than Flotilla's field tables.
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
  // Go writes non-pointer fields to protobuf even if they are zero, but omits them from JSON. They are dropped here to
  // match the JSON.
  if (isPointer || type === 'intOrString' || (value !== '' && value !== 0 && value !== false)) json[name] = value;
}

function readInner(message: Message, place: Place, json: Json): void {
  place.reader.expect(wireTypes.bytes);
  readMessage(message, place.reader.end(), place, json);
}

/** Decodes one embedded message and returns its JSON value. */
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

/** Decodes one item of a repeated field, or a packed list of numbers, and appends the result to `items`. */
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
  const value = values.at(-1) ?? (typeof type === 'string' ? zeroOf(type) : {});
  // An assignment to the key `__proto__` would change the prototype.
  if (key !== '__proto__') map[key] = value;
  else Object.defineProperty(map, key, { value, writable: true, enumerable: true, configurable: true });
}

/**
 * Returns the zero value for a map entry that has no value field. Go always writes the value, but other encoders may
 * omit it.
 */
function zeroOf(type: LeafType): unknown {
  if (type === 'strings') return [];
  return type === 'time' || type === 'microTime' || type === 'fieldSet' ? null : scalarZeros[type];
}
