/** Parses and serializes `metadata.managedFields`, which records which manager owns which fields. */
import { deepEqual, inOrder, withMetadata } from '../object-rules.ts';
import type { KubeObject, ManagedFieldsEntry } from '../object.ts';
import { type FieldSet, toFieldsV1, isEmptySet, setOfFieldsV1, unionOfAll } from './field-set.ts';

/** One parsed `managedFields` entry. A manager has a separate entry for each API version, subresource and operation. */
export interface Manager {
  readonly name: string;
  readonly operation: 'Apply' | 'Update';
  readonly apiVersion: string;
  /** The subresource that the manager wrote to, or the empty string for the main resource. */
  readonly subresource: string;
  /** The time of the manager's last change, in RFC 3339 format, or the empty string if the entry has no time. */
  readonly time: string;
  readonly set: FieldSet;
}

export type Writer = Omit<Manager, 'set'>;

export function isSameWriter(a: Writer, b: Writer): boolean {
  // The API version is ignored for Apply entries, so that a manager that switches versions does not conflict with its
  // own earlier apply.
  const isSameVersion = a.operation === 'Apply' || a.apiVersion === b.apiVersion;
  return a.name === b.name && a.operation === b.operation && isSameVersion && a.subresource === b.subresource;
}

/**
 * Parses an object's `managedFields`.
 * @returns undefined if any entry is invalid
 */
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

/** Returns the object with `managedFields` built from the given managers. Managers that own no fields are omitted. */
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

/**
 * Orders `managedFields` entries: Apply before Update, and then oldest first. The remaining keys break ties, so that
 * every server produces the same order.
 */
function byOrder(a: Manager, b: Manager): number {
  const keys = ['operation', 'time', 'name', 'apiVersion', 'subresource'] as const;
  for (const key of keys) if (a[key] !== b[key]) return a[key] < b[key] ? -1 : 1;
  return 0;
}

/**
 * Returns `stored` if `object` differs from it only in the timestamps of `managedFields` and in the resulting order of
 * the entries. Otherwise returns `object`.
 *
 * A manager's timestamp is set when its configuration is merged. But whether the object really changes is known only
 * after decoding, defaulting, admission and allocation. For example, `cpu: 0.5` equals the stored `500m`, `stringData`
 * may equal the stored `data`, and `clusterIP: ""` becomes the address that is already allocated.
 */
export function storedIfUnchanged(object: KubeObject, stored: KubeObject | undefined): KubeObject {
  if (!stored || !deepEqual(withMetadata(object, { managedFields: stored.metadata.managedFields }), stored))
    return object;
  return deepEqual(timelessEntries(object), timelessEntries(stored)) ? stored : object;
}

function timelessEntries({ metadata: { managedFields = [] } }: KubeObject): readonly string[] {
  return managedFields.map((entry) => JSON.stringify(inOrder({ ...entry, time: undefined }))).sort();
}

/**
 * The maximum number of Update entries in `managedFields`. Beyond that, the oldest entries are merged into one entry
 * per API version.
 */
const updatersMax = 10;
const ancientName = 'ancient-changes';

/**
 * Merges the oldest Update entries, so that `managedFields` stays bounded no matter how many managers update the
 * object.
 */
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

/**
 * Merges the entries of one API version into a single `ancient-changes` entry, which gets the time of the newest entry.
 */
function asOneManager(managers: readonly Manager[]): readonly Manager[] {
  const last = managers.at(-1);
  if (!last || managers.length === 1) return managers;
  return [{ ...last, name: ancientName, subresource: '', set: unionOfAll(managers.map(({ set }) => set)) }];
}
