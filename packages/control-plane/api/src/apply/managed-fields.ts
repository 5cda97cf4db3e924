/**
 * Server-side apply: each field of an object records the manager that set it. An update takes the fields that it
 * changes. An apply states all fields that its manager wants: it takes them, unless others have set them to something
 * else, and gives up those that it named before and names no more. (apimachinery `managedfields`,
 * sigs.k8s.io/structured-merge-diff `merge`)
 *
 * Objects are those of one served version. The fields of a manager that wrote in another version are compared in that
 * version.
 */
import { toldLengthMax } from '../field-error.ts';
import type { Kind } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import { withMetadata } from '../object-rules.ts';
import { applyConflict } from '../status.ts';
import { type Steps, atOnce } from '../steps.ts';
import { type Comparison, compareFieldByField, isSame } from './compare.ts';
import {
  type FieldSet,
  buildFieldSet,
  countMembers,
  subtractFieldSet,
  emptySet,
  fieldSetMembers,
  fieldsOutside,
  intersectFieldSets,
  isEmptySet,
  memberAlone,
  pathText,
  unionFieldSets,
} from './field-set.ts';
import { givenUp } from './given-up.ts';
import { kubectl, lastAppliedFields, withLastApplied } from './last-applied.ts';
import { type Manager, type Writer, capManagers, isSameWriter, parseManagedFields, withManagers } from './managers.ts';
import { mergeConfiguration, removeFields } from './merge-configuration.ts';
import { setOfValue, withAtomicValues } from './set-of-value.ts';
import { rootPlace } from './shape.ts';

export interface TrackedWrite {
  readonly kind: Kind;
  /** The stored object, in the request's version; undefined on create. */
  readonly live: KubeObject | undefined;
  readonly writer: Writer;
  /** Fields that this endpoint does not change, such as `['status']`. */
  readonly resetFields: readonly (readonly string[])[];
}

/** Fields that the server sets, so no manager owns them. */
const unmanaged = setOfPaths([
  ['apiVersion'],
  ['kind'],
  ['metadata'],
  ['metadata', 'name'],
  ['metadata', 'namespace'],
  ['metadata', 'creationTimestamp'],
  ['metadata', 'selfLink'],
  ['metadata', 'uid'],
  ['metadata', 'clusterName'],
  ['metadata', 'generation'],
  ['metadata', 'managedFields'],
  ['metadata', 'resourceVersion'],
]);

function setOfPaths(paths: readonly (readonly string[])[]): FieldSet {
  return paths.reduce((all, path) => unionFieldSets(all, setOfPath(path)), emptySet);
}

function setOfPath([first, ...rest]: readonly string[]): FieldSet {
  return first === undefined ? memberAlone : buildFieldSet(false, [[`f:${first}`, setOfPath(rest)]]);
}

function bare(object: KubeObject): KubeObject {
  const { managedFields: _, ...metadata } = object.metadata;
  return { ...object, metadata };
}

/** For comparisons, to which an undefined field is absent. It is cheaper than `bare`. */
function unmanagedPart(object: KubeObject): KubeObject {
  return object.metadata.managedFields ? withMetadata(object, { managedFields: undefined }) : object;
}

/** Returns the differences, as the managers of each version see them. */
function comparisons(
  { kind, live, writer, resetFields }: TrackedWrite,
  object: KubeObject,
): (apiVersion: string) => Comparison | undefined {
  const known = new Map<string, Comparison | undefined>();
  return (apiVersion) => {
    if (known.has(apiVersion)) return known.get(apiVersion);
    const version = kind.resource.versions.find((one) => one.apiVersion === apiVersion);
    const shown = (one: KubeObject): KubeObject =>
      version && version !== kind ? version.fromStored(kind.toStored(one)) : one;
    const form = writer.operation === 'Apply' && version === kind ? 'applied' : 'decoded';
    const all =
      version &&
      compareFieldByField(
        rootPlace(version),
        live ? unmanagedPart(shown(live)) : {},
        unmanagedPart(shown(object)),
        form,
      );
    // For a custom resource, Kubernetes knows the reset fields in the request's version only.
    const ignored = kind.conversion && version !== kind ? emptySet : setOfPaths(resetFields);
    const left = all && {
      added: fieldsOutside(all.added, ignored),
      modified: fieldsOutside(all.modified, ignored),
      removed: fieldsOutside(all.removed, ignored),
    };
    known.set(apiVersion, left);
    return left;
  };
}

/** The managers under the current schemas. Only those of custom resources change. */
function reconciled({ conversion, resource }: Kind, managers: readonly Manager[]): readonly Manager[] {
  if (!conversion) return managers;
  return managers.map((manager) => {
    const version = resource.versions.find(({ apiVersion }) => apiVersion === manager.apiVersion);
    return version ? { ...manager, set: withAtomicValues(rootPlace(version), manager.set) } : manager;
  });
}

/** Updates `managedFields` after an update: ownership of the changed fields moves to the writer. */
export function trackUpdate(write: TrackedWrite, object: KubeObject, managers: readonly Manager[]): KubeObject {
  return atOnce(trackInSteps(write, object, managers));
}

/** Does the same as `trackUpdate`, and yields between its steps. */
export function* trackInSteps(
  write: TrackedWrite,
  object: KubeObject,
  managers: readonly Manager[],
): Steps<KubeObject> {
  const { kind, writer } = write;
  const comparisonIn = comparisons(write, object);
  const own = comparisonIn(writer.apiVersion);
  yield;
  const changed = own ? subtractFieldSet(unionFieldSets(own.added, own.modified), unmanaged) : emptySet;
  const others = reconciled(kind, managers).flatMap((manager) => {
    const seen = comparisonIn(manager.apiVersion);
    if (!seen) return [];
    const set = [seen.added, seen.modified, seen.removed].reduce(subtractFieldSet, manager.set);
    return [set === manager.set ? manager : { ...manager, set }];
  });
  yield;
  if (isEmptySet(changed)) return withManagers(object, others);
  const before = others.find((manager) => isSameWriter(manager, writer));
  const after = { ...writer, set: before ? unionFieldSets(before.set, changed) : changed };
  return withManagers(object, capManagers([...others.filter((manager) => manager !== before), after]));
}

/** Records the writer of an object that is answered and never stored, such as a review. */
export function withCreator(kind: Kind, object: KubeObject, creator: Pick<Writer, 'name' | 'time'>): KubeObject {
  const writer: Writer = { ...creator, operation: 'Update', apiVersion: kind.apiVersion, subresource: '' };
  return trackUpdate({ kind, live: undefined, writer, resetFields: [] }, object, managersOfWrite(undefined, object));
}

/** The `managedFields` to start from: those in the request, if any, or else the stored ones. */
export function managersOfWrite(live: KubeObject | undefined, sent: KubeObject | undefined): readonly Manager[] {
  const managedFields = sent?.metadata.managedFields;
  // A client clears them with an empty list, or one with an empty entry.
  if (managedFields && managedFields.length <= 1 && Object.keys(managedFields[0] ?? {}).length === 0) return [];
  const given = (sent && parseManagedFields(sent)) ?? [];
  return given.length > 0 ? given : ((live && parseManagedFields(live)) ?? []);
}

export interface Configuration {
  /** The applied configuration, as the manager sent it. */
  readonly fields: unknown;
  /** Whether to take ownership of conflicting fields. */
  readonly force: boolean;
}

/** The manager name for fields that existed before the first apply. */
const beforeFirstApply = 'before-first-apply';

/**
 * Server-side apply: merges the configuration into the live object, and updates its `managedFields`.
 * @throws ApiError Conflict, which lists each manager and field.
 */
export function applyConfiguration(write: TrackedWrite, configuration: Configuration): KubeObject {
  return atOnce(applyInSteps(write, configuration));
}

/** Does the same as `applyConfiguration`, and yields between its steps. */
export function* applyInSteps(write: TrackedWrite, { fields, force }: Configuration): Steps<KubeObject> {
  const { kind, live, writer, resetFields } = write;
  const place = rootPlace(kind);
  const managers = reconciled(kind, managersBefore(write));
  const last = managers.find((manager) => isSameWriter(manager, writer));
  const others = managers.filter((manager) => !isSameWriter(manager, writer));
  const wanted = subtractFieldSet(fieldsOutside(setOfValue(place, fields), setOfPaths(resetFields)), unmanaged);

  yield;
  const all = mergeConfiguration(place, live ? bare(live) : {}, fields) as KubeObject;
  yield;
  const owners = [...others, { apiVersion: kind.apiVersion, set: unionFieldSets(wanted, unmanaged) }];
  const removed = last ? yield* givenUp(kind, { all, last, owners }) : emptySet;
  yield;
  const object = removeFields(place, all, removed);
  const result = { apiVersion: kind.apiVersion, kind: kind.kind, ...(object as object) } as KubeObject;

  yield;
  const comparisonIn = comparisons(write, result);
  const conflicts: Manager[] = [];
  const left = others.flatMap((manager) => {
    const theirs = comparisonIn(manager.apiVersion);
    if (!theirs) return [];
    const taken = unionFieldSets(
      intersectFieldSets(manager.set, theirs.added),
      intersectFieldSets(manager.set, theirs.modified),
    );
    if (!isEmptySet(taken)) conflicts.push({ ...manager, set: taken });
    return [{ ...manager, set: subtractFieldSet(subtractFieldSet(manager.set, taken), theirs.removed) }];
  });
  const foreign =
    live && writer.name === kubectl ? conflictsOutside(conflicts, lastAppliedFields(kind, bare(live))) : conflicts;
  if (foreign.length > 0 && !force) throw conflictOf(foreign);
  yield;
  // The time is that of the manager's last change to the object: one that only shares fields has none.
  const isUnchanged = live !== undefined && isSame(compareFieldByField(place, bare(live), bare(result), 'applied'));
  const after: Manager = { ...writer, time: isUnchanged ? (last?.time ?? '') : writer.time, set: wanted };
  yield;
  const renewed = writer.name === kubectl ? withLastApplied(result, fields) : result;
  return withManagers(renewed, [...left, after]);
}

function conflictsOutside(conflicts: readonly Manager[], allowed: FieldSet): readonly Manager[] {
  return conflicts
    .map((manager) => ({ ...manager, set: subtractFieldSet(manager.set, allowed) }))
    .filter(({ set }) => !isEmptySet(set));
}

/** If the object has no managers, its existing fields go to the manager `before-first-apply`. */
function managersBefore({ kind, live, writer: applier, resetFields }: TrackedWrite): readonly Manager[] {
  if (!live) return [];
  const managers = parseManagedFields(live) ?? [];
  if (managers.length > 0) return managers;
  const writer: Writer = { ...applier, name: beforeFirstApply, operation: 'Update' };
  return parseManagedFields(trackUpdate({ kind, live: undefined, writer, resetFields }, live, [])) ?? [];
}

/** Each listed conflict repeats its manager and its whole path, so the list ends when it has become long. */
function conflictOf(conflicts: readonly Manager[]): Error {
  const listed: { readonly manager: string; readonly field: string }[] = [];
  let length = 0;
  for (const conflict of conflicts) {
    for (const path of fieldSetMembers(conflict.set)) {
      if (length > toldLengthMax) break;
      const [manager, field] = [managerText(conflict), pathText(path)];
      listed.push({ manager, field });
      length += manager.length + field.length;
    }
  }
  return applyConflict(
    listed,
    conflicts.reduce((sum, { set }) => sum + countMembers(set), 0),
  );
}

function managerText({ name, operation, apiVersion, subresource }: Manager): string {
  const who = `${JSON.stringify(name)}${subresource === '' ? '' : ` with subresource ${JSON.stringify(subresource)}`}`;
  return operation === 'Apply' ? who : `${who} using ${apiVersion}`;
}
