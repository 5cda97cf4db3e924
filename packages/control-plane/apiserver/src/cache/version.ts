/**
 * Defines `Version`, the watch cache's representation of one revision of an object. The object's JSON is stored once,
 * as bytes outside the JavaScript heap. Only the labels and fields that selectors use are kept in parsed form, and code
 * that needs other fields parses the bytes.
 */
import { parseExactJson, stringifyExactJson } from '@flotilla/base';
import {
  type ApiError,
  type KubeObject,
  type Resource,
  fromKubeApiserver,
  internalError,
  isProtobuf,
  objectJson,
} from '@flotilla/api';
import { checkDecrypted } from '../store/decrypted.ts';

export interface Version {
  /** The key in the store. */
  readonly key: string;
  /** The resourceVersion. */
  readonly revision: number;
  /** The API version of `bytes`. */
  readonly apiVersion: string;
  /**
   * The object's JSON, including its resourceVersion. It begins with `apiVersion` and `kind`, so that a list can cut
   * them off. A packed (delta-compressed) version rebuilds these bytes on every access.
   */
  readonly bytes: Buffer;
  readonly labels: Readonly<Record<string, string>>;
  /** The values of the fields that field selectors support for this kind, by field label. */
  readonly fields: Readonly<Record<string, string>>;
  /**
   * True if rewriting the object would store it in a different format or with a different encryption key. Copied from
   * `DecryptedKeyValue`.
   */
  readonly isOutdated?: boolean;
}

/**
 * Encodes a string into a Buffer with its own allocation. A slice of Node's shared buffer pool would keep the whole
 * pool alive for as long as the object is cached.
 */
function ownBytes(text: string): Buffer {
  const bytes = Buffer.allocUnsafeSlow(Buffer.byteLength(text));
  bytes.write(text);
  return bytes;
}

const noLabels: Readonly<Record<string, string>> = {};

/** Parses a cached version into an object. Each call returns a new copy. */
export function parseVersion(version: Version): KubeObject {
  return parseExactJson(version.bytes.toString()) as KubeObject;
}

const parsed = new WeakMap<Version, KubeObject>();

/**
 * Returns the parsed object of a cached version. The object is parsed once, shared by all callers and kept for as long
 * as the version exists, so callers must not modify it.
 */
export function versionToObject(version: Version): KubeObject {
  const object = parsed.get(version) ?? parseVersion(version);
  parsed.set(version, object);
  return object;
}

/** Returns a copy of the object whose resourceVersion is the given store revision. */
export function withRevision<T extends KubeObject>(object: T, revision: number): T {
  return { ...object, metadata: { ...object.metadata, resourceVersion: String(revision) } };
}

export function createObjectVersion(resource: Resource, key: string, object: KubeObject, revision: number): Version {
  return { key, revision, ...contentOf(resource, withRevision(object, revision)) };
}

/**
 * Decodes a value from the store into a cache version.
 * @throws if the value cannot be decoded, like `decodeStored`.
 */
export function storedVersion(resource: Resource, key: string, value: Uint8Array, revision: number): Version {
  const object = currentObject(resource, value);
  if (needsConversion(resource)) return createObjectVersion(resource, key, object, revision);
  return versionOfValue(resource, key, { value, object }, revision);
}

/**
 * Returns true for a custom resource. Its served form may differ from the stored value, for example because of
 * defaults.
 */
const needsConversion = ({ versions }: Resource): boolean => versions[0]?.conversion !== undefined;

/**
 * Builds a cache version from a stored value, without serializing the object again if that can be avoided.
 * @param object the parsed form of `value`.
 */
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

/**
 * An object that is about to be written to the store. It is serialized once, and that JSON is reused for the store, the
 * cache and the response without being parsed again.
 */
export interface Draft {
  readonly key: string;
  readonly value: Buffer;
  /** Returns the cache version of the draft, given the store revision at which it was written. */
  at(revision: number): Version;
}

export function createDraft(resource: Resource, key: string, written: KubeObject): Draft {
  const object = withoutRevision(written);
  const json = objectJson(object);
  const value = Buffer.from(json);
  const versionAt = (revision: number): Version =>
    needsConversion(resource)
      ? storedVersion(resource, key, value, revision)
      : versionOfValue(resource, key, { value, object }, revision);
  let last: Version | undefined;
  return {
    key,
    value,
    at: (revision) => (last = last?.revision === revision ? last : versionAt(revision)),
  };
}

const lineFeed = 0x0a;

/**
 * Inserts the resourceVersion into the JSON of a stored object without serializing the object again. This matters
 * because a CustomResourceDefinition can be a hundred kilobytes in size, and a cluster can have a thousand of them.
 *
 *     {"apiVersion":"v1","kind":"Pod","metadata":{"name":… →
 *     {"apiVersion":"v1","kind":"Pod","metadata":{"resourceVersion":"7","name":…
 *
 * @returns undefined if the value does not begin like this or has several lines, which can happen if another program
 *   stored it.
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

/** Builds a version for an object that is returned in a response but was never stored. */
export function answeredVersion(resource: Resource, object: KubeObject): Version {
  return { key: object.metadata.name, revision: 0, ...contentOf(resource, object) };
}

/**
 * Returns a copy of the cache entry `version` with its content replaced by `object`, which is the same object in
 * another API version.
 */
export function translatedVersion(resource: Resource, version: Version, object: KubeObject): Version {
  return { ...version, ...contentOf(resource, object) };
}

function contentOf(resource: Resource, object: KubeObject): Omit<Version, 'key' | 'revision'> {
  const { apiVersion, kind, ...rest } = object;
  const ordered = { apiVersion, kind, ...rest };
  return { ...selectedOf(resource, object), bytes: ownBytes(objectJson(ordered)) };
}

function selectedOf(resource: Resource, object: KubeObject): Pick<Version, 'apiVersion' | 'labels' | 'fields'> {
  const fields: Record<string, string> = {};
  for (const label in resource.fieldSelectors) fields[label] = resource.fieldSelectors[label]?.(object) ?? '';
  const { apiVersion, metadata } = object;
  return { apiVersion, labels: metadata.labels ?? noLabels, fields };
}

const openingBrace = 0x7b;

/**
 * Decodes a value from the store that was written either by Flotilla or by kube-apiserver.
 * @throws OperatingError if the value is still encrypted, or another error if it is not an object with a name.
 */
export function decodeStored(value: Uint8Array): KubeObject {
  if (value[0] !== openingBrace) checkDecrypted(value);
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  // A trailing line feed identifies JSON that kube-apiserver wrote, because Go's JSON encoder appends one.
  const isForeign = bytes.at(-1) === lineFeed || isProtobuf(bytes);
  const object = isForeign ? fromKubeApiserver(bytes) : (parseExactJson(bytes.toString()) as KubeObject);
  if (typeof object.metadata.name !== 'string') throw new TypeError('a stored object has no metadata.name');
  return object;
}

/** Returns the error of a list or a watch that would omit the object at this key. */
export function unreadableValue(key: string): ApiError {
  return internalError(
    `the value at ${key} can't be decrypted or decoded: get that object for the reason, and then restore its encryption key, or delete it with the option ignoreStoreReadErrorWithClusterBreakingPotential`,
  );
}

/**
 * Returns the result of `decode`, or undefined if it throws. The watch cache logs undecodable values, so other readers
 * can skip them silently.
 */
export function ifDecodable<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch {
    return undefined;
  }
}

/** Decodes stored values into objects, skipping values that cannot be decoded. */
export function decodableObjects(kvs: readonly { readonly value: Uint8Array }[]): readonly KubeObject[] {
  return kvs.flatMap(({ value }) => ifDecodable(() => decodeStored(value)) ?? []);
}

/**
 * Decodes a value from the store. A custom resource is also adjusted to its current CustomResourceDefinition, for
 * example by applying defaults.
 */
export function currentObject({ versions }: Resource, value: Uint8Array): KubeObject {
  const object = decodeStored(value);
  return versions[0]?.conversion?.read(object) ?? object;
}

/**
 * Serializes an object for the store. The resourceVersion is omitted, because it is derived from the key's mod
 * revision.
 */
export function encodeStored(object: KubeObject): Buffer {
  return Buffer.from(stringifyExactJson(withoutRevision(object)));
}

function withoutRevision(object: KubeObject): KubeObject {
  const { metadata } = object;
  return metadata.resourceVersion === undefined
    ? object
    : { ...object, metadata: { ...metadata, resourceVersion: undefined } };
}

/**
 * Returns the object for a DELETED event: its last state, with the revision of the deletion or of the write after which
 * it stopped matching a selector.
 */
export function departedVersion(last: Version, revision: number): Version {
  const bytes = ownBytes(stringifyExactJson(withRevision(parseVersion(last), revision)));
  return { ...last, revision, bytes };
}
