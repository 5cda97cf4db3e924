/**
 * Leases: they record leaders and node heartbeats. One holder writes a Lease often, so an update must name the version
 * that it replaces.
 */
import type { Lease } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { invalidField } from '../../field-error.ts';
import { nonNegative } from '../../validation/checks.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

/** Drops the fields of coordinated leader election, as Kubernetes does while that feature is off, its default. */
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
    textColumn({ name: 'Holder', description: 'Who holds the lease.' }, ({ spec }) => spec?.holderIdentity ?? ''),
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
