/** Validates the `clusterTrustBundle` and `podCertificate` sources of a projected volume. */
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { ClusterTrustBundleProjection, PodCertificateProjection } from '../../object.ts';
import { knownValue, notEmpty } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { writtenPathErrors } from '../../validation/paths.ts';
import {
  podCertificateLifeSeconds,
  signerNameErrors,
  trustBundleNameProblems,
  userAnnotationErrors,
} from '../../validation/signers.ts';

const keyTypes = ['RSA3072', 'RSA4096', 'ECDSAP256', 'ECDSAP384', 'ECDSAP521', 'ED25519'];
export const certificateFileFields = ['credentialBundlePath', 'keyPath', 'certificateChainPath'] as const;

function bundleChoiceErrors(source: ClusterTrustBundleProjection, path: string): readonly FieldError[] {
  const { name, signerName, labelSelector } = source;
  if (name !== undefined && signerName !== undefined)
    return [invalidField(path, source, 'only one of name and signerName may be used')];
  if (signerName !== undefined) {
    return [
      ...notEmpty(`${path}.signerName`, signerName, 'must be a valid signer name'),
      ...signerNameErrors(`${path}.signerName`, signerName),
      ...validateLabelSelector(labelSelector, `${path}.labelSelector`),
    ];
  }
  if (name === undefined) return [requiredField(path, 'either name or signerName must be specified')];
  return [
    ...notEmpty(`${path}.name`, name, 'must be a valid object name'),
    ...trustBundleNameProblems(name, { signerName: name.split(':').slice(0, -1).join('/') }).map((problem) =>
      invalidField(`${path}.name`, name, `not a valid clustertrustbundlename: ${problem}`),
    ),
    ...(labelSelector
      ? [invalidField(`${path}.labelSelector`, labelSelector, 'labelSelector must be unset if name is specified')]
      : []),
  ];
}

export function trustBundleSourceErrors(source: ClusterTrustBundleProjection, path: string): readonly FieldError[] {
  return [
    ...bundleChoiceErrors(source, path),
    ...notEmpty(`${path}.path`, source.path),
    ...writtenPathErrors(`${path}.path`, source.path),
  ];
}

function lifeErrors(source: PodCertificateProjection, field: string): readonly FieldError[] {
  const { min, max } = podCertificateLifeSeconds(source.signerName);
  const { maxExpirationSeconds: seconds = min } = source;
  if (seconds >= min && seconds <= max) return [];
  const bound = seconds < min ? `>= ${min}` : `<= ${max}`;
  return [invalidField(field, seconds, `if provided, maxExpirationSeconds must be ${bound}`)];
}

export function podCertificateSourceErrors(source: PodCertificateProjection, path: string): readonly FieldError[] {
  const { signerName, keyType } = source;
  const files = certificateFileFields.filter((field) => source[field]);
  return [
    ...signerNameErrors(`${path}.signerName`, signerName),
    ...userAnnotationErrors(`${path}.userAnnotations`, source.userAnnotations),
    ...knownValue(`${path}.keyType`, keyType, keyTypes),
    ...lifeErrors(source, `${path}.maxExpirationSeconds`),
    ...files.flatMap((field) => writtenPathErrors(`${path}.${field}`, source[field] ?? '')),
    ...(files.length === 0
      ? [requiredField(path, 'specify at least one of credentialBundlePath, keyPath, and certificateChainPath')]
      : []),
  ];
}
