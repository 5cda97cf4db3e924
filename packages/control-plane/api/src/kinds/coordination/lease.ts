/**
 * Defines the Lease kind, which records leader elections and node heartbeats. A Lease is written often and must have a
 * single holder, so every update must specify the resourceVersion that it replaces.
 */
import type { Lease } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { invalidField } from '../../field-error.ts';
import { nonNegative } from '../../validation/checks.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

/**
 * Drops the fields for coordinated leader election. Kubernetes does the same when that feature is disabled, which is
 * the default.
 */
function uncoordinated(lease: Lease): Lease {
  if (lease.spec?.strategy === undefined && lease.spec?.preferredHolder === undefined) return lease;
  const { strategy: _, preferredHolder: _holder, ...spec } = lease.spec;
  return { ...lease, spec };
}

export const leases = defineKind<Lease>({
  group: 'coordination.k8s.io',
  version: 'v1',
  kind: 'Lease',
  plural: 'leases',
  namespaced: true,
  model: loadModel('coordination/v1', 'Lease'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  takesPlainFinalizers: true,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Holder', description: 'The identity of the current holder of the Lease.' },
      ({ spec }) => spec?.holderIdentity ?? '',
    ),
    ageColumn,
  ],
  validate: ({ spec }) => [
    ...((spec?.leaseDurationSeconds ?? 1) > 0
      ? []
      : [invalidField('spec.leaseDurationSeconds', spec?.leaseDurationSeconds, 'must be greater than 0')]),
    ...nonNegative('spec.leaseTransitions', spec?.leaseTransitions),
  ],
  strategy: {
    allowUnconditionalUpdate: false,
    allowCreateOnUpdate: true,
    prepareForCreate: uncoordinated,
    prepareForUpdate: uncoordinated,
  },
});
