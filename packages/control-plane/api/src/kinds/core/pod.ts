/** Pods: the containers that run together on one node. */
import type { Pod, PodStatus } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { defaultPodOnly, defaultPodSpec, defaultPodStatus } from '../../pod/pod-defaults.ts';
import { isFinished } from '../../pod/lifecycle.ts';
import { podColumns } from '../../pod/pod-columns.ts';
import { qosClassOf } from '../../pod/qos.ts';
import { withSelectedLabels } from '../../pod/label-keys.ts';
import { validatePodSpec } from '../../pod/validate-pod-spec.ts';
import { validatePodStatusUpdate } from '../../pod/validate-pod-status.ts';
import { validatePodUpdate } from '../../pod/validate-pod-update.ts';
import { forbidden, type FieldError } from '../../field-error.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { bindingPart } from './binding-part.ts';
import { podConnectionSubresource, proxySubresource } from './connections.ts';
import { ephemeralContainersPart } from './ephemeral-containers-part.ts';
import { resizePart } from './resize-part.ts';
import type { Part, Subresource } from '../../resource.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { fixedAnnotationErrors, validatePodAnnotations } from '../../pod/annotations.ts';
import { stopTimeoutSeconds } from '../../pod/docker-annotations.ts';
import { copiedAppArmorWarnings, profileMismatchErrors, withAppArmorFields } from '../../pod/profile-annotations.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { hostNameWarnings } from '../../validation/warnings.ts';
import { podWarnings } from '../../pod/warnings.ts';

/** Returns the requested grace period, or else the pod's own. A pod that does not run goes at once. */
function gracePeriodSeconds(pod: Pod, requestedSeconds: number | undefined): number {
  const { spec } = pod;
  const runs = (spec.nodeName ?? '') !== '' && !isFinished(pod);
  if (!runs) return 0;
  const timeout = stopTimeoutSeconds(pod);
  // With 0 the object would be gone before its containers are.
  if (requestedSeconds === undefined && timeout !== undefined) return Math.max(1, timeout);
  const seconds = requestedSeconds ?? spec.terminationGracePeriodSeconds ?? 0;
  return seconds < 0 ? 1 : seconds;
}

/** A pod with scheduling gates is kept from the scheduler, and its first status already says so. */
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

/** A writer that does not know the QoS class or the observed generations leaves them as they were. */
function withUnreported(status: PodStatus, old: PodStatus): PodStatus {
  const { qosClass = old.qosClass, observedGeneration = old.observedGeneration } = status;
  const observed = new Map(old.conditions?.map((condition) => [condition.type, condition.observedGeneration]));
  const conditions = status.conditions?.map((condition) => {
    const before = condition.observedGeneration ? undefined : observed.get(condition.type);
    return before ? { ...condition, observedGeneration: before } : condition;
  });
  return { ...status, qosClass, ...(observedGeneration && { observedGeneration }), ...(conditions && { conditions }) };
}

function validatePod({ metadata, spec }: Pod): readonly FieldError[] {
  return [
    ...validatePodAnnotations({ metadata, spec }, 'metadata.annotations'),
    ...validatePodSpec(spec, 'spec', metadata),
  ];
}

/** These rules are for new pods only: ephemeral containers and a node may be added later. */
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

/** A part of the spec that has its own endpoint; what is sent and answered there is a pod. */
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
    prepareForCreate: (object) => ({ ...withAppArmorFields(withSelectedLabels(object)), status: firstStatus(object) }),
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
