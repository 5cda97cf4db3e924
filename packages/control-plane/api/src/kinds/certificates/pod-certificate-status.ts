/**
 * Validates the status of a PodCertificateRequest. A signer writes it once, to issue the certificate, to deny the
 * request, or to report a failure. As in Kubernetes, each stage runs only if the earlier stages found nothing.
 */
import type { X509Certificate } from 'node:crypto';
import { type FieldError, invalidField, invalidWithoutValue, requiredField, tooLong } from '../../field-error.ts';
import type { PodCertificateRequest } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { knownValue } from '../../validation/checks.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { parseCertificate, pemBlocks } from './pem.ts';
import { requestedKey } from './signing-request.ts';

type Status = NonNullable<PodCertificateRequest['status']>;

const outcomes = ['Issued', 'Denied', 'Failed'];
const chainField = 'status.certificateChain';
const chainMaxBytes = 100 * 1024;
const minuteMs = 60_000;

/** Returns `Issued`, `Denied` or `Failed`, or undefined while the request is pending. */
export function outcomeOf({ status }: PodCertificateRequest): string | undefined {
  return status?.conditions?.findLast(({ type }) => outcomes.includes(type))?.type;
}

function conditionErrors({ conditions = [] }: Status): readonly FieldError[] {
  const first = conditions.findIndex(({ type }) => outcomes.includes(type));
  const several = 'There may be at most one condition with type "Issued", "Denied", or "Failed"';
  return [
    ...conditions.flatMap(({ type, status }, index) => {
      const at = `status.conditions.[${index}]`;
      if (!outcomes.includes(type)) return knownValue(`${at}.type`, type, outcomes);
      return [
        ...(index > first ? [invalidField(`${at}.type`, type, several)] : []),
        ...knownValue(`${at}.status`, status, ['True']),
      ];
    }),
    ...validateConditions(conditions, 'status.conditions'),
  ];
}

function alternativeNameErrors({ subjectAltName = '' }: X509Certificate): readonly FieldError[] {
  // Node writes a name that contains a comma as a JSON string with the comma escaped, so splitting is safe.
  return subjectAltName.split(', ').flatMap((entry) => {
    const name = entry.slice(entry.indexOf(':') + 1);
    const problems = (...checks: readonly (readonly [boolean, string])[]): readonly FieldError[] =>
      checks.filter(([isBad]) => isBad).map(([, problem]) => invalidField(chainField, name, problem));
    if (entry.startsWith('email:'))
      return problems([!/^[^@\s]+@[^@\s]+$/u.test(name), 'leaf certificate should not contain invalid EmailAddress']);
    if (!entry.startsWith('DNS:')) return [];
    return problems(
      [name === '', 'leaf certificate should not contain empty DNSName'],
      [name.includes('..'), "leaf certificate's DNSName should not contain '..'"],
      [/^\.|\.$/u.test(name), "leaf certificate's DNSName should not start or end with '.'"],
    );
  });
}

function missingTimeErrors(status: Status): readonly FieldError[] {
  const consistent = 'must be present and consistent with the issued certificate';
  const details = {
    notBefore: consistent,
    notAfter: consistent,
    beginRefreshAt: 'must be present and in the range [notbefore+10min, notafter-10min]',
  };
  return (['notBefore', 'notAfter', 'beginRefreshAt'] as const)
    .filter((name) => !status[name])
    .map((name) => requiredField(`status.${name}`, details[name]));
}

function timeError(
  { spec, status = {} }: PodCertificateRequest,
  leaf: X509Certificate,
  now: string,
): FieldError | undefined {
  const timeMs = (name: 'notBefore' | 'notAfter' | 'beginRefreshAt'): number => Date.parse(status[name] ?? '');
  const wrong = (name: keyof Status, detail: string) => invalidField(`status.${name}`, status[name], detail);
  const [fromMs, toMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
  const wrongLife = (bound: string) =>
    invalidField(chainField, (toMs - fromMs) * 1e6, `leaf certificate lifetime must be ${bound}`);
  const { maxExpirationSeconds: maxSeconds = 0 } = spec;
  if (timeMs('notBefore') !== fromMs)
    return wrong('notBefore', 'must be set to the NotBefore time encoded in the leaf certificate');
  if (Math.abs(fromMs - Date.parse(now)) > 5 * minuteMs)
    return wrong('notBefore', "must be set to within 5 minutes of kube-apiserver's current time");
  if (timeMs('notAfter') !== toMs)
    return wrong('notAfter', 'must be set to the NotAfter time encoded in the leaf certificate');
  if (toMs - fromMs < 60 * minuteMs) return wrongLife('>= 1 hour');
  if (toMs - fromMs > maxSeconds * 1000) return wrongLife(`<= spec.maxExpirationSeconds (${maxSeconds})`);
  if (timeMs('beginRefreshAt') < fromMs + 10 * minuteMs)
    return wrong('beginRefreshAt', 'must be at least 10 minutes after status.notBefore');
  if (timeMs('beginRefreshAt') > toMs - 10 * minuteMs)
    return wrong('beginRefreshAt', 'must be at least 10 minutes before status.notAfter');
  return undefined;
}

function issuedErrors(request: PodCertificateRequest, now: string): readonly FieldError[] {
  const { spec, status = {} } = request;
  const { certificateChain: chain = '' } = status;
  const wrong = (detail: string): readonly FieldError[] => [invalidField(chainField, chain, detail)];
  if (Buffer.byteLength(chain) > chainMaxBytes) return [tooLong(chainField, chainMaxBytes)];
  const blocks = pemBlocks(chain);
  if (!blocks[0]) return wrong('issued certificate chain must contain at least one certificate');
  if (blocks.some(({ type }) => type !== 'CERTIFICATE'))
    return wrong('issued certificate chain must consist entirely of CERTIFICATE PEM blocks');
  const leaf = parseCertificate(blocks[0]);
  if (!leaf) return wrong('leaf certificate does not parse as valid X.509');
  const names = alternativeNameErrors(leaf);
  if (!isIssuedTo(leaf, spec))
    return [...names, ...wrong('leaf certificate was not issued to the requested public key')];
  const errors = [...names, ...missingTimeErrors(status)];
  if (errors.length > 0) return errors;
  const time = timeError(request, leaf, now);
  if (time) return [time];
  return blocks.every(parseCertificate) ? [] : wrong('intermediate certificate does not parse as valid X.509');
}

function isIssuedTo(leaf: X509Certificate, { stubPKCS10Request }: PodCertificateRequest['spec']): boolean {
  try {
    return requestedKey(Buffer.from(stubPKCS10Request, 'base64'))?.equals(leaf.publicKey) === true;
  } catch {
    // Reading `publicKey` throws if the certificate's key has an unknown type.
    return false;
  }
}

export function podCertificateStatusErrors(
  request: PodCertificateRequest,
  old: PodCertificateRequest,
  now: string,
): readonly FieldError[] {
  const { status = {} } = request;
  const errors = conditionErrors(status);
  if (errors.length > 0) return errors;
  const unlessEqual = (wanted: Status | undefined, detail: string): readonly FieldError[] =>
    deepEqual(status, wanted ?? {}) ? [] : [invalidWithoutValue('status', detail)];
  if (outcomeOf(old) !== undefined)
    return unlessEqual(old.status, 'immutable after PodCertificateRequest is issued, denied, or failed');
  const outcome = outcomeOf(request);
  if (outcome === 'Issued') return issuedErrors(request, now);
  if (outcome === undefined)
    return unlessEqual(old.status, 'status is immutable unless transitioning to "Issued", "Denied", or "Failed"');
  return unlessEqual(
    { conditions: status.conditions },
    'non-condition status fields must be empty when denying or failing the PodCertificateRequest',
  );
}
