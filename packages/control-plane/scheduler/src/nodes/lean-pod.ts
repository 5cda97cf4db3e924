/**
 * The part of a pod that scheduling reads. A cluster has a hundred thousand pods and a few hundred templates: the specs of one
 * template's pods become one object, and the rest of each pod is dropped. docs/guides/write-a-scheduler-plugin.md lists what is kept.
 */
import { type Container, type ContainerStatus, type Pod, type PodSpec, type Volume, deepEqual } from '@flotilla/api';
import { isInfeasibleResize } from './pod-requests.ts';
import { saysPreempted } from './preempted.ts';
import { createSmallKeyCache } from './small-key-cache.ts';

const sharedSpecs = createSmallKeyCache<PodSpec>(4096);

const leanContainer = ({ name, image, resources, ports, restartPolicy }: Container): Container => ({
  name,
  image,
  ...(resources && { resources }),
  ...(ports?.some(({ hostPort }) => (hostPort ?? 0) > 0) && { ports }),
  ...(restartPolicy !== undefined && { restartPolicy }),
});

/** The kinds of volumes that plugins read. The names of other volumes differ from pod to pod. */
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
  const key = JSON.stringify(spec);
  const known = sharedSpecs.get(key);
  if (known) return known;
  sharedSpecs.set(key, spec);
  return spec;
}

/** The statuses of the containers that hold other requests than their spec names. */
function beingResized(
  statuses: readonly ContainerStatus[] = [],
  containers: readonly Container[] = [],
): readonly ContainerStatus[] {
  if (statuses.length === 0) return statuses;
  const byName = new Map(containers.map((container) => [container.name, container]));
  return statuses.filter(({ name, resources, allocatedResources }) => {
    if (!resources) return false;
    const wanted = byName.get(name)?.resources?.requests;
    return !deepEqual(resources.requests, wanted) || !deepEqual(allocatedResources ?? wanted, wanted);
  });
}

export function leanPod({ apiVersion, kind, metadata, spec, status }: Pod): Pod {
  const { name, namespace, uid, resourceVersion, labels, annotations, deletionTimestamp, ownerReferences } = metadata;
  const { phase, startTime, nominatedNodeName, conditions } = status ?? {};
  const isWaiting = (spec.nodeName ?? '') === '';
  // Once a pod has its node, scheduling no longer reads its condition `PodScheduled`.
  const read =
    conditions?.filter((one) =>
      isWaiting ? one.type === 'PodScheduled' : isInfeasibleResize(one) || saysPreempted(one),
    ) ?? [];
  const containerStatuses = beingResized(status?.containerStatuses, spec.containers);
  const initContainerStatuses = beingResized(status?.initContainerStatuses, spec.initContainers);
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
    // The name stands first. With a field after a leading spread, V8 gives each object a hidden class of its own.
    spec: spec.nodeName === undefined ? template : { nodeName: spec.nodeName, ...template },
    status: {
      ...(phase !== undefined && { phase }),
      ...(startTime !== undefined && { startTime }),
      ...(nominatedNodeName !== undefined && { nominatedNodeName }),
      ...(read.length > 0 && { conditions: read }),
      ...(containerStatuses.length > 0 && { containerStatuses }),
      ...(initContainerStatuses.length > 0 && { initContainerStatuses }),
    },
  };
}

/** Memoizes a function of a pod's spec. Pending pods of one template share their spec, and so the result. */
export function oncePerSpec<T>(compute: (spec: PodSpec) => T): (pod: Pod) => T {
  const known = new WeakMap<PodSpec, T>();
  return ({ spec }) => {
    const value = known.get(spec) ?? compute(spec);
    known.set(spec, value);
    return value;
  };
}
