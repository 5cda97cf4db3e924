/**
 * Defines the PodCertificateRequest kind, with which a kubelet asks a signer for the certificate of one pod. Admission
 * checks that the pod, its ServiceAccount and its node are those that the request names.
 */
import { labelsText, nameColumn, textColumn } from '../../columns.ts';
import { type FieldError, invalidField, invalidWithoutValue, tooLong } from '../../field-error.ts';
import type { PodCertificateRequest } from '../../object.ts';
import { withResetMetadata } from '../../object-rules.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { givenFormatted } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { podCertificateLifeSeconds, signerNameErrors, userAnnotationErrors } from '../../validation/signers.ts';
import { outcomeOf, podCertificateStatusErrors } from './pod-certificate-status.ts';
import { isSelfSigned, requestedKey } from './signing-request.ts';

type Spec = PodCertificateRequest['spec'];

const defaultLifeSeconds = 24 * 60 * 60;
const uidMaxBytes = 128;
const requestMaxBytes = 10 * 1024;
const curves = new Set(['prime256v1', 'secp384r1', 'secp521r1']);

function identityErrors(spec: Spec, owner: 'pod' | 'serviceAccount' | 'node'): readonly FieldError[] {
  const [uid, uidField] = [spec[`${owner}UID`], `spec.${owner}UID`];
  return [
    ...givenFormatted(`spec.${owner}Name`, spec[`${owner}Name`], dnsSubdomainProblems),
    ...(uid === '' ? [invalidField(uidField, uid, 'must not be empty')] : []),
    ...(Buffer.byteLength(uid) > uidMaxBytes ? [tooLong(uidField, uidMaxBytes)] : []),
  ];
}

function lifeErrors({ signerName, maxExpirationSeconds: seconds = defaultLifeSeconds }: Spec): readonly FieldError[] {
  const { min, max } = podCertificateLifeSeconds(signerName);
  if (seconds >= min && seconds <= max) return [];
  return [invalidField('spec.maxExpirationSeconds', seconds, `must be in the range [${min}, ${max}]`)];
}

function stubError({ stubPKCS10Request }: Spec): FieldError | undefined {
  const field = 'spec.stubPKCS10Request';
  const der = Buffer.from(stubPKCS10Request, 'base64');
  if (der.length === 0)
    return invalidWithoutValue(
      'spec',
      'exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set',
    );
  if (der.length > requestMaxBytes) return tooLong(field, requestMaxBytes);
  const key = requestedKey(der);
  if (!key) return invalidWithoutValue(field, 'must be a valid PKCS#10 CSR');
  const { asymmetricKeyType: type = '', asymmetricKeyDetails: { namedCurve = '', modulusLength = 0 } = {} } = key;
  if (type === 'ec' && !curves.has(namedCurve)) {
    const curve = namedCurve === 'secp224r1' ? 'P-224' : namedCurve;
    return invalidField(field, `curve ${curve}`, 'elliptic public keys must use curve P256, P384, or P521');
  }
  if (type === 'rsa' && modulusLength !== 3072 && modulusLength !== 4096)
    return invalidField(field, `${modulusLength}-bit modulus`, 'RSA keys must have modulus size 3072 or 4096');
  if (!['ec', 'rsa', 'ed25519'].includes(type))
    return invalidWithoutValue(field, 'unknown public key type; supported types are Ed25519, ECDSA, and RSA');
  return isSelfSigned(der) ? undefined : invalidWithoutValue(field, 'invalid signature');
}

function validateRequest({ spec }: PodCertificateRequest): readonly FieldError[] {
  const stub = stubError(spec);
  return [
    ...signerNameErrors('spec.signerName', spec.signerName),
    ...userAnnotationErrors('spec.unverifiedUserAnnotations', spec.unverifiedUserAnnotations),
    ...(['pod', 'serviceAccount', 'node'] as const).flatMap((owner) => identityErrors(spec, owner)),
    ...lifeErrors(spec),
    ...(stub ? [stub] : []),
  ];
}

export const podCertificateRequests = defineKind<PodCertificateRequest>({
  group: 'certificates.k8s.io',
  version: 'v1',
  kind: 'PodCertificateRequest',
  plural: 'podcertificaterequests',
  namespaced: true,
  model: loadModel('certificates/v1', 'PodCertificateRequest'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  fieldSelectors: {
    'spec.signerName': ({ spec }) => spec.signerName,
    'spec.podName': ({ spec }) => spec.podName,
    'spec.nodeName': ({ spec }) => spec.nodeName,
  },
  columns: [
    nameColumn,
    textColumn({ name: 'PodName', description: 'The pod that gets the certificate.' }, ({ spec }) => spec.podName),
    textColumn(
      { name: 'ServiceAccountName', description: "The pod's ServiceAccount." },
      ({ spec }) => spec.serviceAccountName,
    ),
    textColumn({ name: 'NodeName', description: "The pod's node." }, ({ spec }) => spec.nodeName),
    textColumn({ name: 'SignerName', description: 'The signer that is asked.' }, ({ spec }) => spec.signerName),
    textColumn(
      { name: 'State', description: 'Pending, Issued, Denied or Failed.' },
      (request) => outcomeOf(request) ?? 'Pending',
    ),
    textColumn({ name: 'UnverifiedUserAnnotations', description: 'What the pod tells the signer.' }, ({ spec }) =>
      labelsText(spec.unverifiedUserAnnotations),
    ),
  ],
  defaults: (object) => ({
    ...object,
    spec: { ...object.spec, maxExpirationSeconds: object.spec.maxExpirationSeconds ?? defaultLifeSeconds },
  }),
  validate: validateRequest,
  validateUpdate: (object, old) => checkImmutable('spec', object.spec, old.spec),
  validateStatusUpdate: podCertificateStatusErrors,
  strategy: { allowUnconditionalUpdate: false, statusKeeps: [['metadata']], prepareForStatusUpdate: withResetMetadata },
});
