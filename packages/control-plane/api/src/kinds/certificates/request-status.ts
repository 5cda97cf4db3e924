/**
 * The status of a request for a certificate has two writers with an endpoint each: `approval` decides with the conditions Approved and
 * Denied, `status` is the signer's, for the certificate or the condition Failed.
 */
import { type FieldError, duplicateField, forbidden, invalidField } from '../../field-error.ts';
import type { CertificateSigningRequest, CertificateSigningRequestCondition } from '../../object.ts';
import { checkEach, notEmpty, requireOneOf, findRepeatedIndexes } from '../../validation/checks.ts';
import { certificateProblem } from './signing-request.ts';

type Condition = CertificateSigningRequestCondition;

const decisions: readonly string[] = ['Approved', 'Denied'];
/** Conditions that are either True or absent. They are never False, and cannot be removed. */
const verdicts: readonly string[] = [...decisions, 'Failed'];

export function findSigningRequestCondition(
  { status }: CertificateSigningRequest,
  wanted: string,
): Condition | undefined {
  return status?.conditions?.find(({ type }) => type === wanted);
}

/** As in `findSigningRequestCondition`, the first condition of a type counts. */
function conditionsByType({ status }: CertificateSigningRequest): ReadonlyMap<string, Condition> {
  return new Map(status?.conditions?.toReversed().map((condition) => [condition.type, condition]));
}

/** The object with each of its conditions changed. */
function withConditions(
  object: CertificateSigningRequest,
  change: (condition: Condition) => Condition,
): CertificateSigningRequest {
  const { status } = object;
  return status?.conditions ? { ...object, status: { ...status, conditions: status.conditions.map(change) } } : object;
}

/** Conditions say when they were written and when they began; a writer may leave that to the server. */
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

/** A signer cannot change the approval decision. */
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
    ...(decisions.includes(type) && type !== first?.type
      ? [invalidField('status.conditions', type, 'Approved and Denied conditions are mutually exclusive')]
      : []),
    ...(again.has(index) ? [duplicateField(`${path}.type`, type)] : []),
  ]);
}

/** @param endpoint where the status was written: decisions are taken at `approval` only. */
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
