/**
 * One version of an object as the cache holds it: its JSON once, as bytes outside the JavaScript heap, and beside them
 * only what selectors look at. Code that needs other fields parses the bytes.
 */
import { type KubeObject, type Resource, fromKubeApiserver, isProtobuf, objectJson } from '@flotilla/api';
import { checkDecrypted } from '../store/decrypted.ts';

export interface Version {
  /** The key in the store. */
  readonly key: string;
  /** The resourceVersion. */
  readonly revision: number;
  /** The API version of `bytes`. */
  readonly apiVersion: string;
  /** The object's JSON, resourceVersion included. A packed version makes it anew for each read. */
  readonly bytes: Buffer;
  readonly labels: Readonly<Record<string, string>>;
  /** Values of the field labels that selectors of this kind may name. */
  readonly fields: Readonly<Record<string, string>>;
  /** As in `DecryptedKeyValue`. */
  readonly isOutdated?: boolean;
}

/**
 * Returns the text's bytes in memory of their own: a slice of a shared pool would keep the whole pool alive for as long as the version
 * lives.
 */
function ownBytes(text: string): Buffer {
  const bytes = Buffer.allocUnsafeSlow(Buffer.byteLength(text));
  bytes.write(text);
  return bytes;
}

const noLabels: Readonly<Record<string, string>> = {};

/** The object, as a new value at each call. */
export function parseVersion(version: Version): KubeObject {
  return JSON.parse(version.bytes.toString()) as KubeObject;
}

const parsed = new WeakMap<Version, KubeObject>();

/**
 * The object, parsed once for all users of this version. It stays in memory as long as the version, and nobody may
 * change it.
 */
export function versionToObject(version: Version): KubeObject {
  const object = parsed.get(version) ?? parseVersion(version);
  parsed.set(version, object);
  return object;
}

/** The same object with the resourceVersion that its position in the store gives it. */
export function withRevision<T extends KubeObject>(object: T, revision: number): T {
  return { ...object, metadata: { ...object.metadata, resourceVersion: String(revision) } };
}

export function createObjectVersion(resource: Resource, key: string, object: KubeObject, revision: number): Version {
  return { key, revision, ...contentOf(resource, withRevision(object, revision)) };
}

/** The version that a value of the store is. @throws as `decodeStored`. */
export function storedVersion(resource: Resource, key: string, value: Uint8Array, revision: number): Version {
  const object = currentObject(resource, value);
  if (needsConversion(resource)) return createObjectVersion(resource, key, object, revision);
  return versionOfValue(resource, key, { value, object }, revision);
}

/** A custom resource may be read as a value that differs from the stored one, for example by defaults. */
const needsConversion = ({ versions }: Resource): boolean => versions[0]?.conversion !== undefined;

/** @param object the value, parsed. */
function versionOfValue(
  resource: Resource,
  key: string,
  { value, object }: { readonly value: Uint8Array; readonly object: KubeObject },
  revision: number,
): Version {
  const bytes = bytesWithRevision(value, object, revision);
  if (!bytes) return createObjectVersion(resource, key, object, revision);
  const { apiVersion, labels, fields } = selectedOf(resource, object);
  return { key, revision, apiVersion, labels, fields, bytes };
}

/** An object on its way into the store. Its JSON is written once, for the store, the cache and the answer, and nobody parses it. */
export interface Draft {
  readonly key: string;
  readonly value: Buffer;
  /** Returns the version that the value is at this revision of the store. */
  at(revision: number): Version;
}

export function createDraft(resource: Resource, key: string, written: KubeObject): Draft {
  const object = withoutRevision(written);
  const value = Buffer.from(objectJson(object));
  const versionAt = (revision: number): Version =>
    needsConversion(resource)
      ? storedVersion(resource, key, value, revision)
      : versionOfValue(resource, key, { value, object }, revision);
  let last: Version | undefined;
  return { key, value, at: (revision) => (last = last?.revision === revision ? last : versionAt(revision)) };
}

const lineFeed = 0x0a;

/**
 * The JSON of a stored object with its resourceVersion, without writing the object anew: a definition of a custom resource may have a hundred
 * kilobytes, and a cluster a thousand of them.
 *
 *     {"apiVersion":"v1","kind":"Pod","metadata":{"name":…  →  {"apiVersion":"v1","kind":"Pod","metadata":{"resourceVersion":"7","name":…
 *
 * @returns undefined for a value that does not begin like this, or has several lines: another writer may have stored it.
 */
function bytesWithRevision(value: Uint8Array, object: KubeObject, revision: number): Buffer | undefined {
  const { apiVersion, kind, metadata } = object;
  const start = `{"apiVersion":${JSON.stringify(apiVersion)},"kind":${JSON.stringify(kind)},"metadata":{`;
  const stored = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  const length = Buffer.byteLength(start);
  const isOurs = metadata.resourceVersion === undefined && !stored.includes(lineFeed);
  if (!isOurs || stored.toString('utf8', 0, length) !== start) return undefined;
  const head = `${start}"resourceVersion":"${revision}",`;
  const bytes = Buffer.allocUnsafeSlow(Buffer.byteLength(head) + stored.length - length);
  stored.copy(bytes, bytes.write(head), length);
  return bytes;
}

/** An object that is answered and was never stored. */
export function answeredVersion(resource: Resource, object: KubeObject): Version {
  return { key: object.metadata.name, revision: 0, ...contentOf(resource, object) };
}

/** The same version of the object in another version of its resource. */
export function translatedVersion(resource: Resource, version: Version, object: KubeObject): Version {
  return { ...version, ...contentOf(resource, object) };
}

function contentOf(resource: Resource, object: KubeObject): Omit<Version, 'key' | 'revision'> {
  return { ...selectedOf(resource, object), bytes: ownBytes(objectJson(object)) };
}

function selectedOf(resource: Resource, object: KubeObject): Pick<Version, 'apiVersion' | 'labels' | 'fields'> {
  const fields: Record<string, string> = {};
  for (const label in resource.fieldSelectors) fields[label] = resource.fieldSelectors[label]?.(object) ?? '';
  const { apiVersion, metadata } = object;
  return { apiVersion, labels: metadata.labels ?? noLabels, fields };
}

const openingBrace = 0x7b;

/**
 * Reads a value of the store, be it ours or kube-apiserver's.
 * @throws if it is no object with a name; OperatingError when it is encrypted.
 */
export function decodeStored(value: Uint8Array): KubeObject {
  if (value[0] !== openingBrace) checkDecrypted(value);
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  // Go ends its JSON with a line feed.
  const isForeign = bytes.at(-1) === lineFeed || isProtobuf(bytes);
  const object = isForeign ? fromKubeApiserver(bytes) : (JSON.parse(bytes.toString()) as KubeObject);
  if (typeof object.metadata.name !== 'string') throw new TypeError('a stored object has no metadata.name');
  return object;
}

/** Returns undefined if a value can't be decoded. The watch cache reports such values; other readers just skip them. */
export function ifDecodable<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch {
    return undefined;
  }
}

/** The objects among these values. */
export function decodableObjects(kvs: readonly { readonly value: Uint8Array }[]): readonly KubeObject[] {
  return kvs.flatMap(({ value }) => ifDecodable(() => decodeStored(value)) ?? []);
}

/** A value of the store as the server sees it: a custom resource as its definition is now. */
export function currentObject({ versions }: Resource, value: Uint8Array): KubeObject {
  const object = decodeStored(value);
  return versions[0]?.conversion?.read(object) ?? object;
}

/** Returns the stored form of an object: all but the resourceVersion, which is the key's mod revision. */
export function encodeStored(object: KubeObject): Buffer {
  return Buffer.from(JSON.stringify(withoutRevision(object)));
}

function withoutRevision(object: KubeObject): KubeObject {
  const { metadata } = object;
  return metadata.resourceVersion === undefined
    ? object
    : { ...object, metadata: { ...metadata, resourceVersion: undefined } };
}

/** The last state of an object at the revision of its deletion, or of the write by which it left a selection. */
export function departedVersion(last: Version, revision: number): Version {
  const bytes = ownBytes(JSON.stringify(withRevision(parseVersion(last), revision)));
  return { ...last, revision, bytes };
}
