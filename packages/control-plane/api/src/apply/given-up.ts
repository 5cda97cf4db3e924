/** The fields that an apply removes: its manager applied them last time, and no manager names them now, in whichever version. */
import type { Kind } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import type { Steps } from '../steps.ts';
import { compareFieldByField } from './compare.ts';
import {
  type FieldSet,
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
  /** The live object with the new configuration laid over it. */
  readonly all: KubeObject;
  /** The fields of the manager's last apply. */
  readonly last: Owned;
  /** The fields of the new configuration, and those of all other managers. */
  readonly owners: readonly Owned[];
}

export function* givenUp(kind: Kind, { all, last, owners }: Ownership): Steps<FieldSet> {
  const place = rootPlace(kind);
  const fields = setOfValue(place, all);
  yield;
  const present = withNamedFields(place, fields);
  yield;
  const here = (owned: Owned): FieldSet => withNamedFields(place, translated(kind, owned, { all, present }));
  // The kind's own version comes first: mostly nothing is left after it, and no webhook has to convert.
  const byVersion = new Map<string, FieldSet[]>([[kind.apiVersion, []]]);
  for (const { apiVersion, set } of owners) {
    const sets = byVersion.get(apiVersion) ?? [];
    sets.push(set);
    byVersion.set(apiVersion, sets);
  }
  let unowned = intersectFieldSets(present, here(last));
  for (const [apiVersion, sets] of byVersion) {
    if (isEmptySet(unowned)) break;
    yield;
    unowned = subtractFieldSet(unowned, here({ apiVersion, set: unionOfAll(sets) }));
  }
  return unowned;
}

/**
 * Returns owned fields in the paths of the kind's version. A path that both versions have is taken for the same field. The other paths
 * stand for the fields that change when the object loses those paths in the owner's version.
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
