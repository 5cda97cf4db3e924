/**
 * Defines the CertificateSigningRequest kind, with which a user requests a certificate from a signer. The API server
 * fills in the requester's identity, and a client can't set it.
 */
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { metadataFromOld } from '../../object-rules.ts';
import type { Part, PartRules } from '../../resource.ts';
import { validateMetadataUpdate } from '../../validation/metadata.ts';
import { pathSegmentProblems } from '../../validation/names.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { humanDuration } from '../../units/duration.ts';
import { type FieldError, duplicateField, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { CertificateSigningRequest } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, findRepeatedIndexes } from '../../validation/checks.ts';
import { signerNameErrors } from '../../validation/signers.ts';
import { findSigningRequestCondition, datedConditions, signedStatus, statusErrors } from './request-status.ts';
import { requestProblem } from './signing-request.ts';

const metadataRules = { namespaced: false, nameRule: pathSegmentProblems, takesPlainFinalizers: false };

const approvalRules: PartRules = {
  keeps: [['spec'], ['status', 'certificate']],
  prepare(object: CertificateSigningRequest, old: CertificateSigningRequest, now) {
    const { conditions } = datedConditions(object, old, now).status ?? {};
    return { ...metadataFromOld(object, old), spec: old.spec, status: { ...old.status, conditions } };
  },
  validate: (object: CertificateSigningRequest, old: CertificateSigningRequest) => [
    ...statusErrors(object, old, 'approval'),
    ...validateMetadataUpdate(object.metadata, old.metadata, metadataRules),
  ],
};

/** The `approval` subresource updates only the conditions. */
const approvalPart: Part = { view: (stored) => stored, merged: (sent) => sent, rules: approvalRules };

const usages: readonly string[] = [
  'any',
  'cert sign',
  'client auth',
  'code signing',
  'content commitment',
  'crl sign',
  'data encipherment',
  'decipher only',
  'digital signature',
  'email protection',
  'encipher only',
  'ipsec end system',
  'ipsec tunnel',
  'ipsec user',
  'key agreement',
  'key encipherment',
  'microsoft sgc',
  'netscape sgc',
  'ocsp signing',
  's/mime',
  'server auth',
  'signing',
  'timestamping',
];
const shortestSeconds = 600;

function signerErrors(name: string): readonly FieldError[] {
  const path = 'spec.signerName';
  return name === 'kubernetes.io/legacy-unknown'
    ? [invalidField(path, name, 'the legacy signerName is not allowed via this API version')]
    : signerNameErrors(path, name);
}

function validateRequest({ spec }: CertificateSigningRequest): readonly FieldError[] {
  const { request, signerName, expirationSeconds: seconds, usages: asked = [] } = spec;
  const problem = requestProblem(request);
  const again = findRepeatedIndexes(asked, (usage) => usage);
  return [
    ...(problem === undefined ? [] : [invalidField('spec.request', request, problem)]),
    ...(asked.length === 0 ? [requiredField('spec.usages')] : []),
    ...checkEach(asked, 'spec.usages', (usage, path, index) => [
      ...(usages.includes(usage) ? [] : [notSupported(path, usage, usages)]),
      ...(again.has(index) ? [duplicateField(path, usage)] : []),
    ]),
    ...signerErrors(signerName),
    ...(seconds !== undefined && seconds < shortestSeconds
      ? [
          invalidField(
            'spec.expirationSeconds',
            seconds,
            'may not specify a duration less than 600 seconds (10 minutes)',
          ),
        ]
      : []),
  ];
}

function conditionText(request: CertificateSigningRequest): string {
  const verdict = findSigningRequestCondition(request, 'Denied')
    ? 'Denied'
    : findSigningRequestCondition(request, 'Approved')
      ? 'Approved'
      : 'Pending';
  const failed = findSigningRequestCondition(request, 'Failed') ? [',Failed'] : [];
  const issued = (request.status?.certificate ?? '') === '' ? [] : [',Issued'];
  return [verdict, ...failed, ...issued].join('');
}

const model = loadModel('certificates/v1', 'CertificateSigningRequest');
const identity = { group: 'certificates.k8s.io', version: 'v1', kind: 'CertificateSigningRequest' } as const;

export const certificateSigningRequests = defineKind<CertificateSigningRequest>({
  ...identity,
  plural: 'certificatesigningrequests',
  shortNames: ['csr'],
  namespaced: false,
  model,
  nameRule: pathSegmentProblems,
  subresources: [
    { name: 'approval', responseKind: identity, verbs: ['get', 'patch', 'update'], model, part: approvalPart },
  ],
  fieldSelectors: { 'spec.signerName': ({ spec }) => spec.signerName },
  columns: [
    nameColumn,
    ageColumn,
    textColumn(
      { name: 'SignerName', description: 'The signer that is asked to issue the certificate.' },
      ({ spec }) => spec.signerName,
    ),
    textColumn(
      { name: 'Requestor', description: 'The user who created the request.' },
      ({ spec }) => spec.username ?? '',
    ),
    textColumn(
      { name: 'RequestedDuration', description: 'The requested validity period of the certificate.' },
      ({ spec }) => (spec.expirationSeconds === undefined ? none : humanDuration(spec.expirationSeconds * 1000)),
    ),
    textColumn(
      {
        name: 'Condition',
        description: 'Whether the request is pending, approved or denied, and whether a certificate was issued.',
      },
      conditionText,
    ),
  ],
  validate: validateRequest,
  validateUpdate: () => [],
  validateStatusUpdate: (object, old) => statusErrors(object, old, 'status'),
  strategy: {
    updateKeeps: [['spec']],
    statusKeeps: [['status', 'conditions']],
    prepareForUpdate: (object, { spec }) => ({ ...object, spec }),
    prepareForStatusUpdate: signedStatus,
  },
});
