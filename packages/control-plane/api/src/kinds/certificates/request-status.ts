/**
 * Prepares and validates writes to the status of a CertificateSigningRequest, which has two subresources. An approver
 * uses `approval` to add the Approved or Denied condition. The signer uses `status` to add the certificate or the
 * Failed condition.
 */
import { type FieldError, duplicateField, forbidden, invalidField } from '../../field-error.ts';
import type { CertificateSigningRequest, CertificateSigningRequestCondition } from '../../object.ts';
import { checkEach, notEmpty, requireOneOf, findRepeatedIndexes } from '../../validation/checks.ts';
import { certificateProblem } from './signing-request.ts';

type Condition = CertificateSigningRequestCondition;

const decisions: readonly string[] = ['Approved', 'Denied'];
const decisionItems = decisions.map((type) => `conditions[{"type": "${type}"}]`);
const bothDecisions = invalidField(
  'status.conditions',
  `{${decisionItems.join(', ')}}`,
  `must specify at most one of: ${decisionItems.map((item) => `\`${item}\``).join(', ')}`,
);
/** The condition types that are either True or absent. They are never False, and cannot be removed. */
const verdicts: readonly string[] = [...decisions, 'Failed'];

export function findSigningRequestCondition(
  { status }: CertificateSigningRequest,
  wanted: string,
): Condition | undefined {
  return status?.conditions?.find(({ type }) => type === wanted);
}

/**
 * Returns a request's conditions by type. If a type occurs more than once, the first condition is used, as in
 * `findSigningRequestCondition`.
 */
function conditionsByType({ status }: CertificateSigningRequest): ReadonlyMap<string, Condition> {
  return new Map(status?.conditions?.toReversed().map((condition) => [condition.type, condition]));
}

/** Returns a copy of the request in which `change` has been applied to each condition. */
function withConditions(
  object: CertificateSigningRequest,
  change: (condition: Condition) => Condition,
): CertificateSigningRequest {
  const { status } = object;
  return status?.conditions ? { ...object, status: { ...status, conditions: status.conditions.map(change) } } : object;
}

/**
 * Fills in `lastUpdateTime` and `lastTransitionTime` in each condition where the client omitted them. A condition whose
 * status is unchanged keeps its previous transition time.
 */
export function datedConditions(
  object: CertificateSigningRequest,
  old: CertificateSigningRequest,
  now: string,
): CertificateSigningRequest {
  const earlier = conditionsByType(old);
  return withConditions(object, (condition) => {
    const { type, status, lastUpdateTime, lastTransitionTime } = condition;
    const before = earlier.get(type);
    const began = before?.status === status ? before.lastTransitionTime : undefined;
    return {
      ...condition,
      lastUpdateTime: lastUpdateTime ?? now,
      lastTransitionTime: lastTransitionTime ?? began ?? now,
    };
  });
}

/**
 * Prepares a write to the `status` subresource. Existing Approved and Denied conditions are restored from the old
 * object, because a signer cannot change the approval decision.
 */
export function signedStatus(
  object: CertificateSigningRequest,
  old: CertificateSigningRequest,
  now: string,
): CertificateSigningRequest {
  const earlier = conditionsByType(old);
  const kept = withConditions(object, (condition) =>
    decisions.includes(condition.type) ? (earlier.get(condition.type) ?? condition) : condition,
  );
  return datedConditions(kept, old, now);
}

function conditionErrors(conditions: readonly Condition[] | undefined): readonly FieldError[] {
  const again = findRepeatedIndexes(conditions, ({ type }) => type);
  const [first] = (conditions ?? []).filter(({ type }) => decisions.includes(type));
  return checkEach(conditions, 'status.conditions', ({ type, status }, path, index) => [
    ...notEmpty(`${path}.type`, type),
    ...requireOneOf(`${path}.status`, status, verdicts.includes(type) ? ['True'] : ['False', 'True', 'Unknown']),
    ...(decisions.includes(type) && type !== first?.type ? [bothDecisions] : []),
    ...(again.has(index) ? [duplicateField(`${path}.type`, type)] : []),
  ]);
}

/**
 * Validates a change to the status of a CertificateSigningRequest.
 * @param endpoint the subresource that was written. Only `approval` may add an Approved or Denied condition.
 */
export function statusErrors(
  object: CertificateSigningRequest,
  old: CertificateSigningRequest,
  endpoint: 'approval' | 'status',
): readonly FieldError[] {
  const path = 'status.conditions';
  const { certificate = '' } = object.status ?? {};
  const { certificate: oldCertificate = '' } = old.status ?? {};
  const problem = certificate === '' || certificate === oldCertificate ? undefined : certificateProblem(certificate);
  const isNew = (type: string): boolean =>
    findSigningRequestCondition(object, type) !== undefined && !findSigningRequestCondition(old, type);
  const isGone = (type: string): boolean =>
    findSigningRequestCondition(old, type) !== undefined && !findSigningRequestCondition(object, type);
  const refused = (what: string) => (type: string) =>
    forbidden(path, `updates may not ${what} a condition of type ${JSON.stringify(type)}`);
  return [
    ...conditionErrors(object.status?.conditions),
    ...(problem === undefined ? [] : [invalidField('status.certificate', '<certificate data>', problem)]),
    ...verdicts.filter(isGone).map(refused('remove')),
    ...(endpoint === 'approval' ? [] : decisions.filter(isNew).map(refused('add'))),
    ...(oldCertificate !== '' && certificate !== oldCertificate
      ? [forbidden('status.certificate', 'updates may not modify existing certificate content')]
      : []),
  ];
}
