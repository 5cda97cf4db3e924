/** Defines the StatefulSet kind, whose pods have stable names and their own PersistentVolumeClaims. */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField } from '../../field-error.ts';
import { parsePercent } from '../../units/int-or-percent.ts';
import type { PersistentVolumeClaim, PodTemplateSpec, StatefulSet, StatefulSetSpec } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { templateColumns } from '../../pod/pod-columns.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';
import { validateWorkloadTemplate } from '../../pod/validation/template.ts';
import { loadModel } from '../../schema/model-of.ts';
import {
  atMostAll,
  countOrPercent,
  checkEach,
  knownValue,
  nonNegative,
  optionalFormatted,
} from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsLabelProblems } from '../../validation/names.ts';
import { validateClaimSpec } from '../../volume/claim-spec.ts';
import { scaleSubresource } from '../../write/scale.ts';
import { replicaCountErrors } from './replica-counts.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

function defaultClaim(claim: PersistentVolumeClaim): PersistentVolumeClaim {
  const spec = withDefaults({ volumeMode: 'Filesystem' }, claim.spec);
  const { managedFields, ...metadata } = claim.metadata;
  return {
    ...claim,
    metadata: managedFields?.length ? claim.metadata : metadata,
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    spec,
    status: withDefaults({ phase: 'Pending' }, claim.status ?? {}),
  };
}

function defaultStatefulSet(object: StatefulSet): StatefulSet {
  const { spec } = object;
  const { type, rollingUpdate = type === undefined ? {} : undefined } = spec.updateStrategy ?? {};
  const isRolling = type === undefined || type === 'RollingUpdate';
  const retention = withDefaults(
    { whenDeleted: 'Retain', whenScaled: 'Retain' },
    spec.persistentVolumeClaimRetentionPolicy ?? {},
  );
  return {
    ...object,
    spec: {
      ...withDefaults({ replicas: 1, podManagementPolicy: 'OrderedReady', revisionHistoryLimit: 10 }, spec),
      persistentVolumeClaimRetentionPolicy: retention,
      updateStrategy: {
        type: type ?? 'RollingUpdate',
        rollingUpdate:
          isRolling && rollingUpdate ? withDefaults({ partition: 0, maxUnavailable: 1 }, rollingUpdate) : rollingUpdate,
      },
      template: defaultPodTemplate(spec.template),
      ...(spec.volumeClaimTemplates && { volumeClaimTemplates: spec.volumeClaimTemplates.map(defaultClaim) }),
    },
  };
}

const retentions = ['Retain', 'Delete'];

function validateStrategy({ updateStrategy }: StatefulSetSpec): readonly FieldError[] {
  const { type = '', rollingUpdate } = updateStrategy;
  const path = 'spec.updateStrategy';
  if (type === 'OnDelete') {
    return rollingUpdate
      ? [invalidField(`${path}.rollingUpdate`, rollingUpdate, "only allowed for updateStrategy 'RollingUpdate'")]
      : [];
  }
  if (type !== 'RollingUpdate') return [invalidField(path, updateStrategy, "must be 'RollingUpdate' or 'OnDelete'")];
  const { partition, maxUnavailable } = rollingUpdate ?? {};
  const field = `${path}.rollingUpdate.maxUnavailable`;
  const isNone = maxUnavailable === 0 || parsePercent(maxUnavailable ?? 1) === 0;
  return [
    ...nonNegative(`${path}.rollingUpdate.partition`, partition),
    ...(maxUnavailable === undefined ? [] : countOrPercent(field, maxUnavailable)),
    ...(isNone ? [invalidField(field, maxUnavailable, 'cannot be 0')] : []),
    ...(maxUnavailable === undefined ? [] : atMostAll(field, maxUnavailable)),
  ];
}

/**
 * Returns the pod template to validate for a StatefulSet. It adds a volume for each claim template, and drops
 * `hostname` and `subdomain` because the controller sets those for each pod.
 */
function templateOfPods({ template, volumeClaimTemplates = [] }: StatefulSetSpec): PodTemplateSpec {
  const { hostname: _, subdomain: __, volumes = [], ...spec } = template.spec;
  const claimed = new Set(volumeClaimTemplates.map(({ metadata }) => metadata.name));
  const claims = [...claimed].map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
  const others = volumes.filter(({ name }) => !claimed.has(name));
  return { ...template, spec: { ...spec, volumes: [...claims, ...others] } };
}

function validateStatefulSet({ spec }: StatefulSet): readonly FieldError[] {
  const { podManagementPolicy: management = '', persistentVolumeClaimRetentionPolicy: retention } = spec;
  const at = 'spec.persistentVolumeClaimRetentionPolicy';
  return [
    ...(['OrderedReady', 'Parallel'].includes(management)
      ? []
      : [invalidField('spec.podManagementPolicy', management, "must be 'OrderedReady' or 'Parallel'")]),
    ...validateStrategy(spec),
    ...knownValue(`${at}.whenDeleted`, retention?.whenDeleted, retentions),
    ...knownValue(`${at}.whenScaled`, retention?.whenScaled, retentions),
    ...nonNegative('spec.replicas', spec.replicas),
    ...nonNegative('spec.minReadySeconds', spec.minReadySeconds),
    ...nonNegative('spec.ordinals.start', spec.ordinals?.start),
    ...validateWorkloadTemplate({ selector: spec.selector, template: templateOfPods(spec) }, 'spec', 'StatefulSet'),
  ];
}

/**
 * Validates `volumeClaimTemplates` and `serviceName`. These fields are immutable, so they are checked only on create.
 */
function validateNewStatefulSet({ spec }: StatefulSet): readonly FieldError[] {
  return [
    ...checkEach(spec.volumeClaimTemplates, 'spec.volumeClaimTemplates', (claim, path) =>
      validateClaimSpec(claim.spec, `${path}.spec`),
    ),
    ...optionalFormatted('spec.serviceName', spec.serviceName, dnsLabelProblems),
  ];
}

function fixedFieldErrors({ spec }: StatefulSet, { spec: old }: StatefulSet): readonly FieldError[] {
  return [
    ...checkImmutable('spec.selector', spec.selector, old.selector),
    ...checkImmutable('spec.volumeClaimTemplates', spec.volumeClaimTemplates ?? [], old.volumeClaimTemplates ?? []),
    ...checkImmutable('spec.serviceName', spec.serviceName ?? '', old.serviceName ?? ''),
    ...checkImmutable('spec.podManagementPolicy', spec.podManagementPolicy, old.podManagementPolicy),
  ];
}

const templateWarnings = workloadWarnings<StatefulSet>('spec.template', ({ spec }) => spec.template, {
  namesPods: false,
});

export const statefulSets = defineKind<StatefulSet>({
  group: 'apps',
  version: 'v1',
  kind: 'StatefulSet',
  plural: 'statefulsets',
  shortNames: ['sts'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('apps/v1', 'StatefulSet'),
  nameRule: dnsLabelProblems,
  checksNameOnCreateOnly: true,
  subresources: [scaleSubresource],
  columns: [
    nameColumn,
    textColumn(
      { name: 'Ready', description: 'The number of ready pods, out of the desired number.' },
      ({ spec, status }) => `${status?.readyReplicas ?? 0}/${spec.replicas ?? 0}`,
    ),
    ageColumn,
    ...templateColumns<StatefulSet>().slice(0, 2),
  ],
  defaults: defaultStatefulSet,
  validate: (object) => [...validateStatefulSet(object), ...validateNewStatefulSet(object)],
  validateUpdate: (object, old) => [...validateStatefulSet(object), ...fixedFieldErrors(object, old)],
  validateStatusUpdate: ({ status }, old) => replicaCountErrors(status, old.status),
  warnings: (object, old) => [
    ...templateWarnings(object, old),
    ...((object.spec.revisionHistoryLimit ?? 0) < 0
      ? ['spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended']
      : []),
  ],
  raisesGeneration: whenFieldChanged('spec'),
});
