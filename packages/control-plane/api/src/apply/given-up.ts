/**
 * Computes the fields that a server-side apply removes. These are the fields that the manager set in its previous
 * apply, and that no manager owns any longer in any API version.
 */
import type { Kind } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import type { Steps } from '../steps.ts';
import { compareFieldByField } from './compare.ts';
import {
  type FieldSet,
  buildFieldSet,
  subtractFieldSet,
  emptySet,
  intersectFieldSets,
  isEmptySet,
  unionFieldSets,
  unionOfAll,
} from './field-set.ts';
import type { Manager } from './managers.ts';
import { removeFields } from './merge-configuration.ts';
import { setOfValue, withNamedFields } from './set-of-value.ts';
import { rootPlace } from './shape.ts';

type Owned = Pick<Manager, 'apiVersion' | 'set'>;

export interface Ownership {
  /** The live object with the new apply configuration merged into it. */
  readonly all: KubeObject;
  /** The fields that the applying manager set in its previous apply. */
  readonly last: Owned;
  /** The fields that are owned after this apply: those in the new configuration, and those of all other managers. */
  readonly owners: readonly Owned[];
}

export function* givenUp(kind: Kind, { all, last, owners }: Ownership): Steps<FieldSet> {
  const place = rootPlace(kind);
  const fields = setOfValue(place, all);
  yield;
  const present = withNamedFields(place, fields);
  yield;
  const here = (owned: Owned): FieldSet => withNamedFields(place, translated(kind, owned, { all, present }));
  // The field managers that use the request's API version are processed first. They usually own all the fields that
  // might be removed, so the other versions can be skipped, and no conversion webhook has to be called.
  const byVersion = new Map<string, FieldSet[]>([[kind.apiVersion, []]]);
  for (const { apiVersion, set } of owners) {
    const sets = byVersion.get(apiVersion) ?? [];
    sets.push(set);
    byVersion.set(apiVersion, sets);
  }
  const previous = intersectFieldSets(present, here(last));
  let unowned = previous;
  for (const [apiVersion, sets] of byVersion) {
    if (isEmptySet(unowned)) break;
    yield;
    unowned = subtractFieldSet(unowned, here({ apiVersion, set: unionOfAll(sets) }));
  }
  if (isEmptySet(unowned)) return unowned;
  yield;
  // A struct in which only empty lists would remain is removed too, even if another manager owns it.
  const remaining = setOfValue(place, removeFields(place, all, unowned));
  yield;
  return unionFieldSets(unowned, vanishedFields(previous, remaining));
}

/**
 * Puts back the values that were removed only because a conversion webhook combines them with a value that the manager
 * gave up (structured-merge-diff's `addBackDanglingItems`). For example, a manager applied `host` in v2 and now applies
 * in v1, where removing `hostPort` would also remove the `port` that it never owned.
 * @param pruned `all` without the fields of `givenUp`
 */
export function withDanglingValues(
  kind: Kind,
  { all, last }: Pick<Ownership, 'all' | 'last'>,
  pruned: KubeObject,
): KubeObject {
  const version = kind.resource.versions.find(({ apiVersion }) => apiVersion === last.apiVersion);
  if (kind.conversion?.strategy !== 'Webhook' || !version || last.apiVersion === kind.apiVersion) return pruned;
  const place = rootPlace(version);
  const [before, after] = [version.fromStored(kind.toStored(all)), version.fromStored(kind.toStored(pruned))];
  const { modified, removed } = compareFieldByField(place, before, after);
  const owned = withNamedFields(place, last.set);
  if (isEmptySet(subtractFieldSet(unionFieldSets(modified, removed), owned))) return pruned;
  const kept = removeFields(place, before, intersectFieldSets(removed, owned));
  return kind.fromStored(version.toStored(kept as KubeObject));
}

/**
 * Returns the fields in `before` of which `after` has nothing. List items never count, because a list in which one item
 * has lost its key appears to have no items at all.
 */
function vanishedFields(before: FieldSet, after: FieldSet): FieldSet {
  const children = [...before.children].map(([element, child]): [string, FieldSet] => {
    const left = after.children.get(element);
    if (left) return [element, vanishedFields(child, left)];
    return [element, element.startsWith('f:') ? child : emptySet];
  });
  return buildFieldSet(false, children);
}

/**
 * Translates a manager's fields from the API version in which they were recorded to the version of `kind`. A path that
 * exists in both versions is assumed to be the same field. Any other path is translated by removing it from the object
 * in the manager's version, converting the object back, and taking the fields that changed.
 */
function translated(
  kind: Kind,
  { apiVersion, set }: Owned,
  { all, present }: { readonly all: KubeObject; readonly present: FieldSet },
): FieldSet {
  if (apiVersion === kind.apiVersion) return set;
  const version = kind.resource.versions.find((one) => one.apiVersion === apiVersion);
  if (!version) return emptySet;
  const foreign = subtractFieldSet(set, present);
  if (isEmptySet(foreign)) return set;
  const there = version.fromStored(kind.toStored(all));
  const back = (object: unknown): KubeObject => kind.fromStored(version.toStored(object as KubeObject));
  const { modified, removed } = compareFieldByField(
    rootPlace(kind),
    back(there),
    back(removeFields(rootPlace(version), there, foreign)),
  );
  return [modified, removed].reduce(unionFieldSets, set);
}
