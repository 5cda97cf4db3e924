/**
 * Computes how much quota an object uses. Every object counts as 1 under a name such as `count/deployments.apps`, and
 * some core objects also count under a legacy name such as `pods`. Pods, Services and both kinds of claims also use
 * the resources that they request.
 */
import {
  type Amounts,
  addAmounts,
  subtractAmounts,
  parseAmounts,
  combineAmounts,
  maxQuantity,
  toResourceList,
} from '../amounts.ts';
import type {
  Container,
  KubeObject,
  PersistentVolumeClaim,
  Pod,
  PodSpec,
  resourceV1,
  ResourceList,
  Service,
} from '../object.ts';
import { isBatchResource } from '../pod/qos.ts';
import { isFinished } from '../pod/phase.ts';
import { podResources } from '../pod/total-requests.ts';
import { type Quantity, compareQuantities, parseQuantity } from '../units/quantity.ts';
import type { Resource } from '../resource.ts';
import { isExtended, isHugePages } from '../validation/resource-names.ts';
import {
  type DeviceContext,
  backedResources,
  countDevices,
  devicesOfClassSuffix,
  implicitResourcePrefix,
  payingPod,
} from './devices.ts';

type Named = Pick<Resource, 'group' | 'plural'>;

/** The core resources that a quota can also count by their plain name, without the `count/` prefix. */
const plainlyCounted = new Set([
  'configmaps',
  'persistentvolumeclaims',
  'pods',
  'replicationcontrollers',
  'resourcequotas',
  'secrets',
  'services',
]);
const computed = ['cpu', 'memory', 'ephemeral-storage'];
const ofPods = new Set(computed.flatMap((name) => [name, `requests.${name}`, `limits.${name}`]));
const ofClasses = '.storageclass.storage.k8s.io/';

const one: Quantity = { nanos: 1_000_000_000n, notation: 'decimal' };

function times(count: number): Quantity {
  return { nanos: BigInt(count) * one.nanos, notation: 'decimal' };
}

/**
 * Returns the `count/…` quota name of a resource. Core Events and `events.k8s.io` Events are the same objects, so they
 * share one name.
 */
function countName({ group, plural }: Named): string {
  return group === '' || (group === 'events.k8s.io' && plural === 'events')
    ? `count/${plural}`
    : `count/${plural}.${group}`;
}

export function isResourceClaims({ group, plural }: Named): boolean {
  return plural === 'resourceclaims' && group === 'resource.k8s.io';
}

/** Returns true if objects of `resource` count toward the quota entry `name`, such as `requests.cpu`. */
export function countsTowards(resource: Named, name: string): boolean {
  if (name === countName(resource)) return true;
  const { group, plural } = resource;
  const asked = name.startsWith('requests.') ? name.slice('requests.'.length) : '';
  const isDevice = isExtended(asked) || asked.startsWith(implicitResourcePrefix);
  if (isResourceClaims(resource)) return isDevice || name.endsWith(devicesOfClassSuffix);
  if (group !== '') return false;
  if (name === plural) return plainlyCounted.has(plural);
  switch (plural) {
    case 'pods':
      return ofPods.has(name) || isHugePages(name) || isHugePages(asked) || isDevice || isBatchResource(asked);
    case 'services':
      return name === 'services.loadbalancers' || name === 'services.nodeports';
    case 'persistentvolumeclaims':
      return name === 'requests.storage' || name.includes(ofClasses);
    default:
      return false;
  }
}

/**
 * Returns the amounts that an object consumes, by quota resource name.
 * @param nowMs the current time. A terminating pod whose grace period has expired no longer uses compute quota, because
 *   its node may be lost.
 * @param devices what a ResourceClaim's usage depends on. Without it, no device counts as an extended resource.
 */
export function quotaUsage(resource: Named, object: KubeObject, nowMs: number, devices?: DeviceContext): Amounts {
  const usage = new Map([[countName(resource), one]]);
  if (isResourceClaims(resource))
    return new Map([...usage, ...ofDevices(object as resourceV1.ResourceClaim, nowMs, devices)]);
  const { group, plural } = resource;
  if (group !== '') return usage;
  if (plural === 'pods') return new Map([...usage, ...ofPod(object as Pod, nowMs)]);
  if (plainlyCounted.has(plural)) usage.set(plural, one);
  if (plural === 'services') return new Map([...usage, ...ofService(object as Service)]);
  return plural === 'persistentvolumeclaims' ? new Map([...usage, ...ofClaim(object as PersistentVolumeClaim)]) : usage;
}

function ofDevices(claim: resourceV1.ResourceClaim, nowMs: number, context: DeviceContext | undefined): Amounts {
  const byClass = [...countDevices(claim)];
  const own = new Map(byClass.map(([name, count]) => [name + devicesOfClassSuffix, times(count)]));
  if (!context) return own;
  const backed = byClass.flatMap(([name, count]) =>
    backedResources(name, context).map((resource) => new Map([[`requests.${resource}`, times(count)]])),
  );
  const pod = payingPod(claim, context);
  const unpaid = subtractAmounts(
    backed.reduce<Amounts>((sum, more) => addAmounts(sum, more), new Map()),
    new Map(pod && ofPod(pod, nowMs)),
  );
  return new Map([...own, ...[...unpaid].filter(([, { nanos }]) => nanos > 0n)]);
}

function ofPod(pod: Pod, nowMs: number): Iterable<readonly [string, Quantity]> {
  const { deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata;
  const endsMs = deletionTimestamp === undefined ? Infinity : Date.parse(deletionTimestamp);
  if (isFinished(pod) || endsMs + deletionGracePeriodSeconds * 1_000 < nowMs) return [];
  const spec = specInUse(pod);
  const requested = [...parseAmounts(podResources(spec, 'requests'))].flatMap(([name, amount]) => {
    const full = [`requests.${name}`, amount] as const;
    // Extended resources are counted only under the name with the `requests.` prefix.
    return isExtended(name) ? [full] : [[name, amount] as const, full];
  });
  const limits = [...parseAmounts(podResources(spec, 'limits'))].filter(([name]) => computed.includes(name));
  return [['pods', one], ...requested, ...limits.map(([name, amount]) => [`limits.${name}`, amount] as const)];
}

/**
 * Returns the pod spec with each container's resources set to the larger of its spec and its status. A container that
 * is being resized down uses the old amount until the kubelet reports the new one.
 */
function specInUse({ spec, status }: Pod): PodSpec {
  const reports = [...(status?.containerStatuses ?? []), ...(status?.initContainerStatuses ?? [])];
  const reported = new Map(reports.map(({ name, resources }) => [name, resources]));
  const inUse = (container: Container): Container => {
    const held = reported.get(container.name);
    if (!held) return container;
    const most = (side: 'requests' | 'limits'): ResourceList =>
      toResourceList(combineAmounts(parseAmounts(container.resources?.[side]), parseAmounts(held[side]), maxQuantity));
    return { ...container, resources: { requests: most('requests'), limits: most('limits') } };
  };
  return { ...spec, containers: spec.containers.map(inUse), initContainers: (spec.initContainers ?? []).map(inUse) };
}

/**
 * Returns the load balancers and node ports that a Service uses. Node ports are allocated after the quota check, so
 * this counts the ports that will get one.
 */
function ofService({ spec }: Service): Iterable<readonly [string, Quantity]> {
  const { type, ports = [], allocateLoadBalancerNodePorts = true } = spec;
  const isBalanced = type === 'LoadBalancer';
  const nodePorts =
    isBalanced && !allocateLoadBalancerNodePorts ? ports.filter(({ nodePort = 0 }) => nodePort !== 0) : ports;
  return [
    ['services.loadbalancers', times(isBalanced ? 1 : 0)],
    ['services.nodeports', times(isBalanced || type === 'NodePort' ? nodePorts.length : 0)],
  ];
}

function ofClaim({ metadata, spec, status }: PersistentVolumeClaim): Iterable<readonly [string, Quantity]> {
  const requested = parseQuantity(spec.resources?.requests?.['storage'] ?? '0');
  const allocated = parseQuantity(status?.allocatedResources?.['storage'] ?? '0');
  const storage = compareQuantities(allocated, requested) > 0 ? allocated : requested;
  const className = metadata.annotations?.['volume.beta.kubernetes.io/storage-class'] ?? spec.storageClassName ?? '';
  const own = [['requests.storage', storage] as const, ['persistentvolumeclaims', one] as const];
  return className === ''
    ? own
    : [...own, ...own.map(([name, amount]) => [className + ofClasses + name, amount] as const)];
}
