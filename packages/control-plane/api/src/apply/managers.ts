/** Reads and writes `metadata.managedFields`: which manager has set which fields. */
import { deepEqual, inOrder, withMetadata } from '../object-rules.ts';
import type { KubeObject, ManagedFieldsEntry } from '../object.ts';
import { type FieldSet, toFieldsV1, isEmptySet, setOfFieldsV1, unionOfAll } from './field-set.ts';

/** One `managedFields` entry. A manager has one per API version, subresource and operation. */
export interface Manager {
  readonly name: string;
  readonly operation: 'Apply' | 'Update';
  readonly apiVersion: string;
  /** Empty for the object itself. */
  readonly subresource: string;
  /** RFC 3339; empty if the entry has no time. */
  readonly time: string;
  readonly set: FieldSet;
}

export type Writer = Omit<Manager, 'set'>;

export function isSameWriter(a: Writer, b: Writer): boolean {
  // An applier stays the same when it moves to another version: it must not conflict with its own earlier apply.
  const isSameVersion = a.operation === 'Apply' || a.apiVersion === b.apiVersion;
  return a.name === b.name && a.operation === b.operation && isSameVersion && a.subresource === b.subresource;
}

/** @returns undefined when an entry can't be read. */
export function parseManagedFields({ metadata }: KubeObject): readonly Manager[] | undefined {
  const managers = (metadata.managedFields ?? []).map(managerOf);
  return managers.every((manager) => manager !== undefined) ? managers : undefined;
}

function managerOf(entry: ManagedFieldsEntry): Manager | undefined {
  const { manager: name = '', operation, apiVersion = '', subresource = '', time = '', fieldsType, fieldsV1 } = entry;
  const set = setOfFieldsV1(fieldsV1 ?? {});
  if ((operation !== 'Apply' && operation !== 'Update') || fieldsType !== 'FieldsV1' || !set) return undefined;
  return { name, operation, apiVersion, subresource, time, set };
}

/** The object with these managers, those without fields left out. */
export function withManagers<T extends KubeObject>(object: T, managers: readonly Manager[]): T {
  const { managedFields: _, ...metadata } = object.metadata;
  const entries = managers
    .filter(({ set }) => !isEmptySet(set))
    .toSorted(byOrder)
    .map(entryOf);
  return { ...object, metadata: { ...metadata, ...(entries.length > 0 && { managedFields: entries }) } };
}

function entryOf({ name, operation, apiVersion, subresource, time, set }: Manager): ManagedFieldsEntry {
  return {
    manager: name,
    operation,
    apiVersion,
    ...(time !== '' && { time }),
    fieldsType: 'FieldsV1',
    fieldsV1: toFieldsV1(set),
    ...(subresource !== '' && { subresource }),
  };
}

/** Appliers first, then by age; the rest makes the order the same on every server. */
function byOrder(a: Manager, b: Manager): number {
  const keys = ['operation', 'time', 'name', 'apiVersion', 'subresource'] as const;
  for (const key of keys) if (a[key] !== b[key]) return a[key] < b[key] ? -1 : 1;
  return 0;
}

/**
 * Returns `stored` if `object` differs from it only in the times of its managers, and in the order that follows from them.
 *
 * A manager's time is set when its configuration is merged. Whether anything changes is known only after decoding, defaults, admission
 * and allocation: `cpu: 0.5` is the stored `500m`, `stringData` the stored `data`, `clusterIP: ""` the allocated address.
 */
export function storedIfUnchanged(object: KubeObject, stored: KubeObject | undefined): KubeObject {
  if (!stored || !deepEqual(withMetadata(object, { managedFields: stored.metadata.managedFields }), stored))
    return object;
  return deepEqual(timelessEntries(object), timelessEntries(stored)) ? stored : object;
}

function timelessEntries({ metadata: { managedFields = [] } }: KubeObject): readonly string[] {
  return managedFields.map((entry) => JSON.stringify(inOrder({ ...entry, time: undefined }))).sort();
}

/** The most update entries that are kept separately. Older ones are merged into one for each version. */
const updatersMax = 10;
const ancientName = 'ancient-changes';

/** Limits the number of entries of an object, however many writers it has. */
export function capManagers(managers: readonly Manager[]): readonly Manager[] {
  const updaters = managers.filter(({ operation }) => operation === 'Update').toSorted(byOrder);
  let excess = updaters.length - updatersMax;
  if (excess <= 0) return managers;
  const oldest = new Map<string, Manager[]>();
  const merged = new Set<Manager>();
  for (const manager of updaters) {
    if (excess <= 0) break;
    const older = oldest.get(manager.apiVersion) ?? [];
    if (older.length > 0) excess--;
    older.push(manager);
    oldest.set(manager.apiVersion, older);
    merged.add(manager);
  }
  return [...managers.filter((manager) => !merged.has(manager)), ...[...oldest.values()].flatMap(asOneManager)];
}

/** Merges the entries of one version into one, which has the time of the last. */
function asOneManager(managers: readonly Manager[]): readonly Manager[] {
  const last = managers.at(-1);
  if (!last || managers.length === 1) return managers;
  return [{ ...last, name: ancientName, subresource: '', set: unionOfAll(managers.map(({ set }) => set)) }];
}
