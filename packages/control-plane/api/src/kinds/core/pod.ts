/** Defines the Pod kind, a group of containers that run together on one node. */
import type { Pod, PodStatus } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { defaultPodOnly, defaultPodSpec, defaultPodStatus } from '../../pod/pod-defaults.ts';
import { withPodLevelDefaults } from '../../pod/pod-level-defaults.ts';
import { isFinished } from '../../pod/phase.ts';
import { podColumns } from '../../pod/pod-columns.ts';
import { qosClassOf } from '../../pod/qos.ts';
import { withSelectedLabels } from '../../pod/label-keys.ts';
import { validatePodSpec } from '../../pod/validation/pod-spec.ts';
import { validatePodStatusUpdate } from '../../pod/validation/pod-status.ts';
import { validatePodUpdate } from '../../pod/validation/pod-update.ts';
import { forbidden, type FieldError } from '../../field-error.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { bindingPart } from './binding-part.ts';
import { podConnectionSubresource, proxySubresource } from './connections.ts';
import { ephemeralContainersPart } from './ephemeral-containers-part.ts';
import { resizePart } from './resize-part.ts';
import type { Part, Subresource } from '../../resource.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { fixedAnnotationErrors, validatePodAnnotations } from '../../pod/annotations.ts';
import { dockerOptionsOf } from '../../docker/options.ts';
import { copiedAppArmorWarnings, profileMismatchErrors, withAppArmorFields } from '../../pod/profile-annotations.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { hostNameWarnings } from '../../validation/warnings.ts';
import { podWarnings } from '../../pod/warnings.ts';

/**
 * Returns the grace period for deleting a pod: the one in the request, or else the pod's own. It is 0 for a pod that is
 * unscheduled or finished, so such a pod is deleted immediately.
 */
function gracePeriodSeconds(pod: Pod, requestedSeconds: number | undefined): number {
  const { spec } = pod;
  const runs = (spec.nodeName ?? '') !== '' && !isFinished(pod);
  if (!runs) return 0;
  const timeout = dockerOptionsOf(pod).stopTimeoutSeconds;
  // The grace period is at least 1 s, because with 0 the Pod object would be removed before its containers have
  // stopped.
  if (requestedSeconds === undefined && timeout !== undefined) return Math.max(1, timeout);
  const seconds = Number(requestedSeconds ?? spec.terminationGracePeriodSeconds ?? 0);
  return seconds < 0 ? 1 : seconds;
}

/**
 * Returns the initial status of a new pod. A pod with scheduling gates starts with a `PodScheduled` condition that has
 * the reason `SchedulingGated`.
 */
function firstStatus({ metadata, spec }: Pod): PodStatus {
  const gated = {
    type: 'PodScheduled',
    status: 'False',
    reason: 'SchedulingGated',
    message: 'Scheduling is blocked due to non-empty scheduling gates',
    lastTransitionTime: metadata.creationTimestamp,
  };
  return {
    phase: 'Pending',
    qosClass: qosClassOf(spec),
    ...(spec.schedulingGates?.length && { conditions: [gated] }),
  };
}

/**
 * Keeps the old `qosClass` and `observedGeneration` values if a status update omits them, because the client may not
 * support these fields.
 */
function withUnreported(status: PodStatus, old: PodStatus): PodStatus {
  const { qosClass = old.qosClass, observedGeneration = old.observedGeneration } = status;
  const observed = new Map(old.conditions?.map((condition) => [condition.type, condition.observedGeneration]));
  const conditions = status.conditions?.map((condition) => {
    const before = condition.observedGeneration ? undefined : observed.get(condition.type);
    return before ? { ...condition, observedGeneration: before } : condition;
  });
  const { resourceClaimStatuses, extendedResourceClaimStatus } = old;
  return {
    ...(resourceClaimStatuses && { resourceClaimStatuses }),
    ...(extendedResourceClaimStatus && { extendedResourceClaimStatus }),
    ...status,
    qosClass,
    ...(observedGeneration && { observedGeneration }),
    ...(conditions && { conditions }),
  };
}

function validatePod({ metadata, spec }: Pod): readonly FieldError[] {
  return [
    ...validatePodAnnotations({ metadata, spec }, 'metadata.annotations'),
    ...validatePodSpec(spec, 'spec', metadata),
  ];
}

/**
 * Validates the rules that apply only when a pod is created. For example, ephemeral containers can only be added later.
 */
function validateNewPod({ metadata, spec }: Pod): readonly FieldError[] {
  return [
    ...profileMismatchErrors({ metadata, spec }, 'spec'),
    ...(spec.ephemeralContainers?.length ? [forbidden('spec.ephemeralContainers', 'cannot be set on create')] : []),
    ...(spec.nodeName && spec.schedulingGates?.length
      ? [forbidden('spec.nodeName', 'cannot be set until all schedulingGates have been cleared')]
      : []),
  ];
}

const podModel = loadModel('core/v1', 'Pod');

/** Defines a subresource that updates one part of a pod's spec. Its request and its response are both a whole Pod. */
function specPart(name: string, part: Part): Subresource {
  const responseKind = { group: '', version: 'v1', kind: 'Pod' };
  return { name, responseKind, verbs: ['get', 'patch', 'update'], model: podModel, part };
}

export const pods = defineKind<Pod>({
  group: '',
  version: 'v1',
  kind: 'Pod',
  plural: 'pods',
  shortNames: ['po'],
  categories: ['all'],
  namespaced: true,
  model: podModel,
  nameRule: dnsSubdomainProblems,
  subresources: [
    {
      name: 'binding',
      responseKind: { group: '', version: 'v1', kind: 'Binding' },
      verbs: ['create'],
      model: loadModel('core/v1', 'Binding'),
      part: bindingPart,
    },
    {
      name: 'eviction',
      responseKind: { group: 'policy', version: 'v1', kind: 'Eviction' },
      verbs: ['create'],
      model: loadModel('policy/v1', 'Eviction'),
    },
    { name: 'log', responseKind: { group: '', version: 'v1', kind: 'Pod' }, verbs: ['get'] },
    specPart('ephemeralcontainers', ephemeralContainersPart),
    specPart('resize', resizePart),
    podConnectionSubresource('attach', 'PodAttachOptions'),
    podConnectionSubresource('exec', 'PodExecOptions'),
    podConnectionSubresource('portforward', 'PodPortForwardOptions'),
    proxySubresource('PodProxyOptions'),
  ],
  fieldSelectors: {
    'spec.nodeName': ({ spec }) => spec.nodeName ?? '',
    'spec.host': ({ spec }) => spec.nodeName ?? '',
    'spec.restartPolicy': ({ spec }) => spec.restartPolicy ?? '',
    'spec.schedulerName': ({ spec }) => spec.schedulerName ?? '',
    'spec.serviceAccountName': ({ spec }) => spec.serviceAccountName ?? '',
    'spec.hostNetwork': ({ spec }) => String(spec.hostNetwork ?? false),
    'status.phase': ({ status }) => status?.phase ?? '',
    'status.podIP': ({ status }) => status?.podIPs?.[0]?.ip ?? status?.podIP ?? '',
    'status.podIPs': ({ status }) => status?.podIPs?.map(({ ip }) => ip).join(',') ?? '',
    'status.nominatedNodeName': ({ status }) => status?.nominatedNodeName ?? '',
  },
  columns: podColumns,
  defaults: (object) => ({ ...object, spec: defaultPodOnly(defaultPodSpec(object.spec)) }),
  statusDefaults: defaultPodStatus,
  validate: (object) => [...validatePod(object), ...validateNewPod(object)],
  validateUpdate: (object, old) => [
    ...validatePod(object),
    ...fixedAnnotationErrors(object, old),
    ...validatePodUpdate(object, old),
  ],
  validateStatusUpdate: (object, old) => [
    ...validatePodAnnotations(object, 'metadata.annotations'),
    ...fixedAnnotationErrors(object, old),
    ...validatePodStatusUpdate(object, old),
  ],
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    deleteAnswer: 'object',
    preparationWarnings: copiedAppArmorWarnings,
    prepareForCreate(object) {
      const pod = { ...object, spec: withPodLevelDefaults(object.spec) };
      return { ...withAppArmorFields(withSelectedLabels(pod)), status: firstStatus(pod) };
    },
    // A client that does not know pod-level resources leaves them out.
    prepareForUpdate: (object, { spec: { resources } }) =>
      resources && !object.spec.resources ? { ...object, spec: { ...object.spec, resources } } : object,
    // A status write, such as a kubelet's, cannot change owner references or begin a deletion.
    statusKeeps: [
      ['metadata', 'ownerReferences'],
      ['metadata', 'deletionTimestamp'],
    ],
    prepareForStatusUpdate: (object, { metadata, status }) => ({
      ...object,
      metadata: {
        ...object.metadata,
        ownerReferences: metadata.ownerReferences,
        deletionTimestamp: metadata.deletionTimestamp,
      },
      status: withUnreported(object.status ?? {}, status ?? {}),
    }),
    gracePeriodSeconds,
  },
  warnings: (object, old) =>
    old ? [] : [...hostNameWarnings(object, "the Pod's hostname"), ...podWarnings(object, '')],
});
