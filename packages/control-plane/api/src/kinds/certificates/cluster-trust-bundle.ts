/** Defines the ClusterTrustBundle kind: a set of root certificates that any pod may mount. */
import { nameColumn, none, textColumn } from '../../columns.ts';
import { type FieldError, collectErrors, invalidField, tooLong } from '../../field-error.ts';
import type { ClusterTrustBundle } from '../../object.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkImmutable, validateName } from '../../validation/metadata.ts';
import { signerNameErrors, trustBundleNameProblems } from '../../validation/signers.ts';
import { type PemBlock, parseCertificate, pemBlocks } from './pem.ts';
import { hasCaBit } from './signing-request.ts';

const bundleMaxBytes = 1024 * 1024;
const field = 'spec.trustBundle';

function anchorProblems(block: PemBlock): readonly string[] {
  if (block.type !== 'CERTIFICATE') return [`has bad block type: ${block.type}`];
  if (block.hasHeaders) return ['has PEM block headers'];
  if (!parseCertificate(block)) return ['does not parse as X.509'];
  return hasCaBit(block.der) ? [] : ['does not have the CA bit set'];
}

function bundleProblems(blocks: readonly PemBlock[]): readonly string[] {
  if (blocks.length === 0) return ['at least one trust anchor must be provided'];
  const problems = collectErrors(blocks, (block, index) => anchorProblems(block).map((one) => `entry ${index} ${one}`));
  if (problems.length > 0) return problems;
  const indexesByAnchor = new Map<string, readonly number[]>();
  for (const [index, { der }] of blocks.entries()) {
    const anchor = der.toString('latin1');
    indexesByAnchor.set(anchor, [...(indexesByAnchor.get(anchor) ?? []), index]);
  }
  return [...indexesByAnchor.values()]
    .filter((indexes) => indexes.length > 1)
    .map((indexes) => `duplicate trust anchor (indices [${indexes.join(' ')}])`);
}

function bundleErrors({ spec: { trustBundle } }: ClusterTrustBundle): readonly FieldError[] {
  if (Buffer.byteLength(trustBundle) > bundleMaxBytes) return [tooLong(field, bundleMaxBytes)];
  return bundleProblems(pemBlocks(trustBundle)).map((problem) => invalidField(field, '<value omitted>', problem));
}

function namingErrors({ metadata, spec }: ClusterTrustBundle): readonly FieldError[] {
  return [
    ...validateName(metadata, (name) => trustBundleNameProblems(name, spec)),
    ...(spec.signerName ? signerNameErrors('spec.signerName', spec.signerName) : []),
  ];
}

export const clusterTrustBundles = defineKind<ClusterTrustBundle>({
  group: 'certificates.k8s.io',
  version: 'v1',
  kind: 'ClusterTrustBundle',
  plural: 'clustertrustbundles',
  namespaced: false,
  model: loadModel('certificates/v1', 'ClusterTrustBundle'),
  // The rule for the name depends on the signer, so `namingErrors` checks it.
  nameRule: () => [],
  fieldSelectors: { 'spec.signerName': ({ spec }) => spec.signerName ?? '' },
  columns: [
    nameColumn,
    textColumn(
      { name: 'SignerName', description: 'The signer whose certificates the bundle verifies.' },
      ({ spec }) => spec.signerName ?? none,
    ),
  ],
  validate: (object) => [...namingErrors(object), ...bundleErrors(object)],
  validateUpdate: (object, old) => [
    ...namingErrors(object),
    ...(object.spec.trustBundle === old.spec.trustBundle ? [] : bundleErrors(object)),
    ...checkImmutable('spec.signerName', object.spec.signerName ?? '', old.spec.signerName ?? ''),
  ],
  strategy: { allowUnconditionalUpdate: false },
});
