/** Validates the names of certificate signers, and the other values that pods share with the certificate kinds. */
import { type FieldError, collectErrors, invalidField, requiredField, tooLong } from '../field-error.ts';
import type { StringMap } from '../object.ts';
import { validateAnnotations } from './metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems, qualifiedNameProblems } from './names.ts';

const signerDomainMaxLength = 253;
const signerMaxLength = 571;
const daySeconds = 24 * 60 * 60;

function labelErrors(path: string, part: string, check: (label: string) => readonly string[]): readonly FieldError[] {
  const wrong = part.split('.').find((label) => check(label).length > 0);
  if (wrong === undefined) return [];
  return check(wrong).map((problem) =>
    invalidField(path, part, `validating label ${JSON.stringify(wrong)}: ${problem}`),
  );
}

export function signerNameErrors(path: string, name: string): readonly FieldError[] {
  const [domain = '', signer, ...more] = name.split('/');
  if (name === '') return [requiredField(path)];
  if (signer === undefined || more.length > 0) {
    return [
      invalidField(path, name, "must be a fully qualified domain and path of the form 'example.com/signer-name'"),
    ];
  }
  return [
    ...(domain.length > signerDomainMaxLength ? [tooLong(path, signerDomainMaxLength)] : []),
    ...(name.length > signerMaxLength ? [tooLong(path, signerMaxLength)] : []),
    ...labelErrors(path, domain, dnsLabelProblems),
    ...(domain.includes('.')
      ? []
      : [invalidField(path, domain, 'should be a domain with at least two segments separated by dots')]),
    ...labelErrors(path, signer, dnsSubdomainProblems),
  ];
}

/** Validates the name of a ClusterTrustBundle. A bundle of the signer `example.com/a` is named `example.com:a:NAME`. */
export function trustBundleNameProblems(
  name: string,
  { signerName = '' }: { readonly signerName?: string | undefined },
): readonly string[] {
  if (signerName === '') {
    return name.includes(':')
      ? ['ClusterTrustBundle without signer name must not have ":" in its name']
      : dnsSubdomainProblems(name);
  }
  const prefix = `${signerName.replaceAll('/', ':')}:`;
  return name.startsWith(prefix)
    ? dnsSubdomainProblems(name.slice(prefix.length))
    : [`ClusterTrustBundle for signerName ${signerName} must be named with prefix ${prefix}`];
}

/** Returns the range of `maxExpirationSeconds` for a pod's certificate. Kubernetes' own signers allow at most a day. */
export function podCertificateLifeSeconds(signerName: string): { readonly min: number; readonly max: number } {
  const isOwn = /^([^/]*\.)?kubernetes\.io(\/|$)/u.test(signerName);
  return { min: 60 * 60, max: isOwn ? daySeconds : 91 * daySeconds };
}

/** Validates the annotations that a pod passes to its signer. Each key needs a domain. */
export function userAnnotationErrors(path: string, annotations: StringMap = {}): readonly FieldError[] {
  const keyErrors = (key: string): readonly FieldError[] => {
    if (key === '') return [requiredField(path)];
    if (key.includes('/') || qualifiedNameProblems(key).length > 0) return [];
    return [invalidField(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")')];
  };
  return [
    ...validateAnnotations(annotations, path),
    ...collectErrors(Object.keys(annotations), (key) => keyErrors(key.toLowerCase())),
  ];
}
