/**
 * Computes the status of a CustomResourceDefinition: which of its names are accepted, and whether it is established.
 * Two CRDs in one group can't have the same plural, short name or kind, and the first CRD that requests a name gets it.
 */
import type {
  CustomResourceDefinition,
  CustomResourceDefinitionCondition,
  CustomResourceDefinitionNames,
} from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { approvalCondition } from './approval.ts';
import { hasInvalidBundle } from './ca-bundle.ts';
import { findDefinitionCondition, isTrue, withCondition } from './conditions.ts';

type Status = NonNullable<CustomResourceDefinition['status']>;

interface Claims {
  /**
   * The resource names that are already in use. Plurals, singulars and short names share one set, because they must all
   * differ from each other.
   */
  readonly resources: ReadonlySet<string>;
  readonly kinds: ReadonlySet<string>;
}

function claimsOf(definitions: readonly CustomResourceDefinition[]): Claims {
  const accepted = definitions.flatMap(({ status }) => status?.acceptedNames ?? []);
  return {
    resources: new Set(
      accepted.flatMap(({ plural, singular = '', shortNames = [] }) => [plural, singular, ...shortNames]),
    ),
    kinds: new Set(accepted.flatMap(({ kind, listKind = '' }) => [kind, listKind])),
  };
}

interface Judgement {
  readonly names: CustomResourceDefinitionNames;
  readonly condition: CustomResourceDefinitionCondition;
}

/**
 * Decides which of a CRD's requested names are accepted. If a name is already in use, the previously accepted name is
 * kept. If several names conflict, the `NamesAccepted` condition reports the last conflict.
 */
function judgedNames(
  wanted: CustomResourceDefinitionNames,
  accepted: CustomResourceDefinitionNames,
  { resources, kinds }: Claims,
): Judgement {
  let names: CustomResourceDefinitionNames = accepted;
  let condition: CustomResourceDefinitionCondition = {
    type: 'NamesAccepted',
    status: 'True',
    reason: 'NoConflicts',
    message: 'no conflicts found',
  };
  const refuse = (reason: string, taken: readonly string[]): void => {
    const texts = taken.map((name) => `${JSON.stringify(name)} is already in use`);
    const message = texts.length === 1 ? texts.join('') : `[${texts.join(', ')}]`;
    condition = { type: 'NamesAccepted', status: 'False', reason, message };
  };
  const take = (
    key: 'plural' | 'singular' | 'kind' | 'listKind',
    reason: string,
    claims: ReadonlySet<string>,
  ): void => {
    const name = wanted[key] ?? '';
    if (name !== (accepted[key] ?? '') && claims.has(name)) refuse(reason, [name]);
    else names = { ...names, [key]: name };
  };
  take('plural', 'PluralConflict', resources);
  take('singular', 'SingularConflict', resources);
  const { shortNames = [] } = wanted;
  const taken = shortNames.filter((name) => accepted.shortNames?.includes(name) !== true && resources.has(name));
  if (taken.length > 0) refuse('ShortNamesConflict', taken);
  else names = { ...names, shortNames: wanted.shortNames };
  take('kind', 'KindConflict', kinds);
  take('listKind', 'ListKindConflict', kinds);
  return { names: { ...names, categories: wanted.categories }, condition };
}

function establishedAfter(definition: CustomResourceDefinition, hasNames: boolean): CustomResourceDefinitionCondition {
  const old = findDefinitionCondition(definition, 'Established');
  if (old && isTrue(old)) return old;
  const type = 'Established';
  if (!hasNames) return { type, status: 'False', reason: 'NotAccepted', message: 'not all names are accepted' };
  if (hasInvalidBundle(definition)) {
    return { type, status: 'False', reason: 'InvalidCABundle', message: 'The conversion webhook CABundle is invalid' };
  }
  return { type, status: 'True', reason: 'InitialNamesAccepted', message: 'the initial names have been accepted' };
}

const noNames: CustomResourceDefinitionNames = { plural: '', kind: '' };

/**
 * Computes a CustomResourceDefinition's status.
 * @param others the other CRDs in the same API group
 * @returns undefined if the status is up to date
 */
export function nextStatus(
  definition: CustomResourceDefinition,
  others: readonly CustomResourceDefinition[],
  now: string,
): Status | undefined {
  const { status, spec } = definition;
  const { acceptedNames = noNames, storedVersions = [], conditions = [] } = status ?? {};
  const { names, condition } = judgedNames(spec.names, acceptedNames, claimsOf(others));
  const approval = approvalCondition(definition);
  const before: Status = { ...status, conditions, acceptedNames, storedVersions };
  const after = [condition, establishedAfter(definition, isTrue(condition)), ...(approval ? [approval] : [])].reduce(
    (all, one) => withCondition(all, one, now),
    { ...before, acceptedNames: names },
  );
  return deepEqual(after, before) ? undefined : after;
}
