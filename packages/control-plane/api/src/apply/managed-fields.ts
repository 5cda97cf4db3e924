/**
 * Implements server-side apply and field ownership (apimachinery `managedfields`, sigs.k8s.io/structured-merge-diff
 * `merge`). `managedFields` records which manager has set each field of an object.
 *
 * An update takes ownership of the fields that it changes. An apply lists all fields that its manager wants to own. The
 * manager takes ownership of those fields, unless another manager has set them to different values. It releases the
 * fields that it applied before and now omits.
 *
 * All objects here are in one served API version. The fields of a manager that wrote in another version are compared in
 * that other version.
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
  countMembers,
  setOfPaths,
  subtractFieldSet,
  emptySet,
  fieldSetMembers,
  fieldsOutside,
  intersectFieldSets,
  isEmptySet,
  pathText,
  unionFieldSets,
} from './field-set.ts';
import { givenUp, withDanglingValues } from './given-up.ts';
import { kubectl, lastAppliedFields, withLastApplied } from './last-applied.ts';
import { type Manager, type Writer, capManagers, isSameWriter, parseManagedFields, withManagers } from './managers.ts';
import { mergeConfiguration, removeFields } from './merge-configuration.ts';
import { setOfValue, withAtomicValues } from './set-of-value.ts';
import { rootPlace } from './shape.ts';

interface TrackedWrite {
  readonly kind: Kind;
  /** The stored object, converted to the request's API version. It is undefined on create. */
  readonly live: KubeObject | undefined;
  readonly writer: Writer;
  /** Fields that this endpoint does not change, such as `['status']`. */
  readonly resetFields: readonly (readonly string[])[];
}

/** The fields that the server sets. No manager ever owns them. */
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

function bare(object: KubeObject): KubeObject {
  const { managedFields: _, ...metadata } = object.metadata;
  return { ...object, metadata };
}

/**
 * Returns the object with `managedFields` set to undefined, which a comparison treats as absent. This is cheaper than
 * removing the key, as `bare` does.
 */
function unmanagedPart(object: KubeObject): KubeObject {
  return object.metadata.managedFields ? withMetadata(object, { managedFields: undefined }) : object;
}

/**
 * Converts an object to the API version that another field manager uses. For a custom resource without a conversion
 * webhook, the metadata is left unchanged. Converting the metadata would drop an empty map such as `labels: {}`, and
 * the field managers that own that map would lose their ownership.
 */
function convertForComparison(object: KubeObject, { from, to }: Readonly<Record<'from' | 'to', Kind>>): KubeObject {
  const converted = to.fromStored(from.toStored(object));
  return from.conversion?.strategy === 'None' ? { ...converted, metadata: object.metadata } : converted;
}

/**
 * Returns a function that compares the live object with the new object in a given API version, and caches the result.
 * Each manager's fields are checked against the differences in that manager's version.
 */
function comparisons(
  { kind, live, writer, resetFields }: TrackedWrite,
  object: KubeObject,
): (apiVersion: string) => Comparison | undefined {
  const known = new Map<string, Comparison | undefined>();
  return (apiVersion) => {
    if (known.has(apiVersion)) return known.get(apiVersion);
    const version = kind.resource.versions.find((one) => one.apiVersion === apiVersion);
    const shown = (one: KubeObject): KubeObject =>
      version && version !== kind ? convertForComparison(one, { from: kind, to: version }) : one;
    const form = writer.operation === 'Apply' && version === kind ? 'applied' : 'decoded';
    const all =
      version &&
      compareFieldByField(
        rootPlace(version),
        live ? unmanagedPart(shown(live)) : {},
        unmanagedPart(shown(object)),
        form,
      );
    // `resetFields` are the fields that this endpoint does not change, such as `status`. For a custom resource,
    // Kubernetes leaves them out of the comparison only in the request's API version.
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

/**
 * Adapts the managers' field sets to the current schema, in which a field may have become atomic. This only affects
 * custom resources, because built-in schemas never change.
 */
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

/**
 * A generator version of `trackUpdate`, which updates `managedFields` after an update. It yields between steps, so that
 * other work can run.
 */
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

/**
 * Adds a `managedFields` entry for the creator of an object that is only returned and never stored, such as a
 * TokenReview.
 */
export function withCreator(kind: Kind, object: KubeObject, creator: Pick<Writer, 'name' | 'time'>): KubeObject {
  const writer: Writer = { ...creator, operation: 'Update', apiVersion: kind.apiVersion, subresource: '' };
  return trackUpdate({ kind, live: undefined, writer, resetFields: [] }, object, managersOfWrite(undefined, object));
}

/**
 * Returns the managers that a write starts from: those in the request's `managedFields` if it has any, and otherwise
 * those of the stored object.
 */
export function managersOfWrite(live: KubeObject | undefined, sent: KubeObject | undefined): readonly Manager[] {
  const managedFields = sent?.metadata.managedFields;
  // A client clears `managedFields` by sending an empty list, or a list with a single empty entry.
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

/** The name of the manager that owns the fields of an object that had no `managedFields` before its first apply. */
const beforeFirstApply = 'before-first-apply';

/**
 * Performs a server-side apply: merges the configuration into the live object, and updates the object's
 * `managedFields`.
 * @throws ApiError Conflict if, without `force`, the apply would change fields of other managers. The error lists the
 *   managers and fields.
 */
export function applyConfiguration(write: TrackedWrite, configuration: Configuration): KubeObject {
  return atOnce(applyInSteps(write, configuration));
}

/**
 * A generator version of `applyConfiguration`, which performs a server-side apply. It yields between steps, so that
 * other work can run.
 */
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
  const rest = { apiVersion: kind.apiVersion, kind: kind.kind, ...(object as object) } as KubeObject;
  const result = last && !isEmptySet(removed) ? withDanglingValues(kind, { all, last }, rest) : rest;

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
    // The comparison does not see the removal of a struct that Go always writes.
    const pruned = manager.apiVersion === kind.apiVersion ? removed : emptySet;
    return [{ ...manager, set: [taken, theirs.removed, pruned].reduce(subtractFieldSet, manager.set) }];
  });
  const foreign =
    live && writer.name === kubectl ? conflictsOutside(conflicts, lastAppliedFields(kind, bare(live))) : conflicts;
  if (foreign.length > 0 && !force) throw conflictOf(foreign);
  yield;
  // A `managedFields` entry's time is when its manager last changed the object. An apply that changes no value keeps
  // the previous time, or has no time if it is the manager's first apply.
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

/**
 * Returns the managers of the live object before an apply. If the object has no managers, all its fields are assigned
 * to the manager `before-first-apply`.
 */
function managersBefore({ kind, live, writer: applier, resetFields }: TrackedWrite): readonly Manager[] {
  if (!live) return [];
  const managers = parseManagedFields(live) ?? [];
  if (managers.length > 0) return managers;
  const writer: Writer = { ...applier, name: beforeFirstApply, operation: 'Update' };
  return parseManagedFields(trackUpdate({ kind, live: undefined, writer, resetFields }, live, [])) ?? [];
}

/**
 * Builds the Conflict error of an apply. The list of conflicts is truncated at `toldLengthMax` characters, because each
 * entry repeats its manager and its full path.
 */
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
