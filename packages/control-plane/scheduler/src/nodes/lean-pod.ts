/**
 * Reduces a pod to the fields that scheduling reads, to save memory. A large cluster has a hundred thousand pods but
 * only a few hundred pod templates, so pods from the same template share one spec object.
 * docs/guides/write-a-scheduler-plugin.md lists the fields that are kept.
 */
import { stringifyExactJson } from '@flotilla/base';
import {
  type Container,
  type ContainerStatus,
  type Pod,
  type PodSpec,
  type ResourceList,
  type Volume,
  deepEqual,
} from '@flotilla/api';
import { type ReportedSize, isInfeasibleResize } from './pod-requests.ts';
import { saysPreempted } from './preempted.ts';
import { createSmallKeyCache } from './small-key-cache.ts';

const sharedSpecs = createSmallKeyCache<PodSpec>(4096);

const leanContainer = ({ name, image, resources, ports, restartPolicy, restartPolicyRules }: Container): Container => ({
  name,
  image,
  ...(resources && { resources }),
  ...(ports?.some(({ hostPort }) => (hostPort ?? 0) > 0) && { ports }),
  ...(restartPolicy !== undefined && { restartPolicy }),
  ...(restartPolicyRules && { restartPolicyRules }),
});

/**
 * The volume types that scheduler plugins read. Other volumes are dropped from the scheduler's copy of a pod. Their
 * names can differ between the pods of one template, which would keep those pods from sharing one spec object in
 * memory.
 */
const volumeKinds = [
  'persistentVolumeClaim',
  'ephemeral',
  'csi',
  'image',
  'awsElasticBlockStore',
  'azureDisk',
  'cinder',
  'gcePersistentDisk',
  'iscsi',
  'rbd',
  'vsphereVolume',
] as const;

const matters = (volume: Volume): boolean => volumeKinds.some((kind) => volume[kind]);

function leanSpec(spec: PodSpec): PodSpec {
  const { containers, initContainers, volumes, nodeSelector, affinity, tolerations, topologySpreadConstraints } = spec;
  const { schedulerName, priority, preemptionPolicy, schedulingGates, overhead, resources } = spec;
  const { resourceClaims, schedulingGroup } = spec;
  const tying = volumes?.filter(matters) ?? [];
  return {
    containers: containers.map(leanContainer),
    ...(initContainers && { initContainers: initContainers.map(leanContainer) }),
    ...(tying.length > 0 && { volumes: tying }),
    ...(nodeSelector && { nodeSelector }),
    ...(affinity && { affinity }),
    ...(tolerations && { tolerations }),
    ...(topologySpreadConstraints && { topologySpreadConstraints }),
    ...(schedulerName !== undefined && { schedulerName }),
    ...(priority !== undefined && { priority }),
    ...(preemptionPolicy !== undefined && { preemptionPolicy }),
    ...(schedulingGates && { schedulingGates }),
    ...(overhead && { overhead }),
    ...(resources && { resources }),
    ...(resourceClaims && { resourceClaims }),
    ...(schedulingGroup && { schedulingGroup }),
  };
}

function shared(spec: PodSpec): PodSpec {
  const key = stringifyExactJson(spec);
  const known = sharedSpecs.get(key);
  if (known) return known;
  sharedSpecs.set(key, spec);
  return spec;
}

/**
 * Returns the statuses of the containers that are being resized in place, meaning that their actual or allocated
 * requests differ from the spec.
 */
function beingResized(
  statuses: readonly ContainerStatus[] = [],
  containers: readonly Container[] = [],
): readonly ContainerStatus[] {
  if (statuses.length === 0) return statuses;
  const byName = new Map(containers.map((container) => [container.name, container]));
  return statuses.filter((status) => differsFrom(byName.get(status.name)?.resources?.requests, status));
}

function differsFrom(wanted: ResourceList | undefined, { resources, allocatedResources }: ReportedSize): boolean {
  if (!resources) return false;
  return !deepEqual(resources.requests, wanted) || !deepEqual(allocatedResources ?? wanted, wanted);
}

export function leanPod({ apiVersion, kind, metadata, spec, status }: Pod): Pod {
  const { name, namespace, uid, resourceVersion, labels, annotations, deletionTimestamp, ownerReferences } = metadata;
  const { phase, startTime, nominatedNodeName, conditions, resourceClaimStatuses, extendedResourceClaimStatus } =
    status ?? {};
  const isWaiting = (spec.nodeName ?? '') === '';
  // Keep only the conditions that scheduling reads. `PodScheduled` is read only until the pod is bound.
  const read =
    conditions?.filter((one) =>
      isWaiting ? one.type === 'PodScheduled' : isInfeasibleResize(one) || saysPreempted(one),
    ) ?? [];
  const containerStatuses = beingResized(status?.containerStatuses, spec.containers);
  const initContainerStatuses = beingResized(status?.initContainerStatuses, spec.initContainers);
  const isResizedAsWhole = spec.resources?.requests && status && differsFrom(spec.resources.requests, status);
  const template = shared(leanSpec(spec));
  return {
    apiVersion,
    kind,
    metadata: {
      name,
      ...(namespace !== undefined && { namespace }),
      ...(uid !== undefined && { uid }),
      ...(resourceVersion !== undefined && { resourceVersion }),
      ...(labels && { labels }),
      ...(isWaiting && annotations && { annotations }),
      ...(isWaiting && metadata.generation !== undefined && { generation: metadata.generation }),
      ...(deletionTimestamp !== undefined && { deletionTimestamp }),
      ...(ownerReferences && { ownerReferences }),
    },
    // `nodeName` must come before the spread. If a field follows a leading spread, V8 creates a separate hidden class
    // for every object.
    spec: spec.nodeName === undefined ? template : { nodeName: spec.nodeName, ...template },
    status: {
      ...(phase !== undefined && { phase }),
      ...(startTime !== undefined && { startTime }),
      ...(nominatedNodeName !== undefined && { nominatedNodeName }),
      ...(resourceClaimStatuses && { resourceClaimStatuses }),
      ...(extendedResourceClaimStatus && { extendedResourceClaimStatus }),
      ...(read.length > 0 && { conditions: read }),
      ...(containerStatuses.length > 0 && { containerStatuses }),
      ...(initContainerStatuses.length > 0 && { initContainerStatuses }),
      ...(isResizedAsWhole && { resources: status.resources, allocatedResources: status.allocatedResources }),
    },
  };
}

/**
 * Memoizes a function of a pod's spec. Pending pods from the same template share one spec object, so the function runs
 * once for all of them.
 */
export function oncePerSpec<T>(compute: (spec: PodSpec) => T): (pod: Pod) => T {
  const known = new WeakMap<PodSpec, T>();
  return ({ spec }) => {
    const value = known.get(spec) ?? compute(spec);
    known.set(spec, value);
    return value;
  };
}
