/**
 * Decides how to apply a recommendation to running pods: by an in-place resize if possible, and otherwise by restarting
 * or evicting one pod at a time.
 */
import { type Container, type Pod, isFinished, isReady, isTerminating, qosClassOf } from '@flotilla/api';
import { type ResourceName, amountIn, minuteMs, formatResourceQuantity, resourceNames } from '../resources.ts';
import {
  type ContainerPolicy,
  type VerticalPodAutoscaler,
  findContainerPolicy,
  findRecommendation,
} from './autoscaler.ts';
import { oomKilledAtMs } from './recommender.ts';

export interface Update {
  readonly pod: Pod;
  /** All containers of the pod, with their new resources. */
  readonly containers: readonly Container[];
  /**
   * How the update is applied. `restart` is an in-place resize that restarts a container, because the container's
   * `resizePolicy` requires it.
   */
  readonly method: 'resize' | 'restart' | 'evict';
}

const deferredMaxMs = 5 * minuteMs;
/**
 * The minimum age at which a pod that was created after its autoscaler may be evicted, unless it was OOM-killed. This
 * slows down an eviction loop if new pods keep starting without the recommended resources.
 */
const evictableAfterMs = 10 * minuteMs;

export function decidePodUpdate(autoscaler: VerticalPodAutoscaler, pod: Pod, nowMs: number): Update | undefined {
  const { updateMode = 'Auto' } = autoscaler.spec.updatePolicy ?? {};
  if (updateMode === 'Off' || updateMode === 'Initial' || isFinished(pod) || isTerminating(pod)) return undefined;
  const changes = pod.spec.containers.map((container) => changeOf(autoscaler, container));
  const containers = changes.map(({ container }) => container);
  const isChanged = changes.some(({ changed }) => changed.length > 0);
  const isWorthRestart = changes.some(({ isLarge }) => isLarge);
  if (isChanged && updateMode !== 'Recreate' && qosClassOf({ ...pod.spec, containers }) === qosClassOf(pod.spec)) {
    if (!changes.some(needsRestart)) return { pod, containers, method: 'resize' };
    return isWorthRestart ? { pod, containers, method: 'restart' } : undefined;
  }
  const wantsEviction = updateMode !== 'InPlace' && (isWorthRestart || isStuck(pod, nowMs));
  return wantsEviction && isEvictable(autoscaler, pod, nowMs) ? { pod, containers, method: 'evict' } : undefined;
}

/**
 * Returns true if the update interrupts a pod that may be serving. A plain resize does not, nor does restarting or
 * evicting a pod that is unscheduled, or unready after an OOM kill.
 */
export function isDisruptive({ pod, method }: Update): boolean {
  return method !== 'resize' && !!pod.spec.nodeName && (isReady(pod) || !wasOomKilled(pod));
}

/**
 * Returns the reason why none of the workload's pods may be disrupted now, or undefined if one pod may be.
 * @param replicas the desired replica count of the workload
 */
export function reasonToWait(
  { spec }: VerticalPodAutoscaler,
  pods: readonly Pod[],
  replicas: number,
): string | undefined {
  const { minReplicas = 2 } = spec.updatePolicy ?? {};
  const live = pods.filter((pod) => !isFinished(pod));
  if (live.length < minReplicas) return `there are fewer pods than updatePolicy.minReplicas (${minReplicas})`;
  const isWhole =
    live.length >= replicas && live.every((pod) => isReady(pod) && !isTerminating(pod) && !isRestarting(pod));
  return isWhole ? undefined : 'not all replicas are ready';
}

interface Change {
  readonly container: Container;
  readonly changed: readonly ResourceName[];
  /** True if a request changes by 10 % or more. */
  readonly isLarge: boolean;
}

function changeOf(autoscaler: VerticalPodAutoscaler, old: Container): Change {
  const { target, lowerBound = target, upperBound = target } = findRecommendation(autoscaler, old.name) ?? {};
  let container = old;
  const changed = resourceNames.filter((name) => {
    const [request = 0, wanted] = [amountIn(old.resources?.requests, name), amountIn(target, name)];
    const isInBounds =
      request >= (amountIn(lowerBound, name) ?? 0) && request <= (amountIn(upperBound, name) ?? Infinity);
    if (wanted === undefined || isInBounds) return false;
    const sized = sizedTo(container, { name, target: wanted }, findContainerPolicy(autoscaler, old.name));
    if (amountIn(sized.resources?.requests, name) === request) return false;
    container = sized;
    return true;
  });
  const requestOf = ({ resources }: Container, name: ResourceName): number => amountIn(resources?.requests, name) ?? 0;
  const isLarge = changed.some((name) => Math.abs(requestOf(container, name) / requestOf(old, name) - 1) >= 0.1);
  return { container, changed, isLarge };
}

/**
 * Returns the container with its request for one resource set to `target`. The limit is scaled to keep its ratio to the
 * request. If the limit is not scaled, as with `RequestsOnly`, the request is capped at the limit.
 */
function sizedTo(
  container: Container,
  { name, target }: { readonly name: ResourceName; readonly target: number },
  { controlledValues }: ContainerPolicy,
): Container {
  const { requests, limits } = container.resources ?? {};
  const [request = 0, limit] = [amountIn(requests, name), amountIn(limits, name)];
  const isScaled = limit !== undefined && request > 0 && controlledValues !== 'RequestsOnly';
  const resources = {
    ...container.resources,
    requests: {
      ...requests,
      [name]: formatResourceQuantity(name, isScaled ? target : Math.min(target, limit ?? Infinity)),
    },
    ...(isScaled && {
      limits: { ...limits, [name]: formatResourceQuantity(name, target * (limit / request) + 0.001) },
    }),
  };
  return { ...container, resources };
}

function needsRestart({ container: { resizePolicy = [] }, changed }: Omit<Change, 'isLarge'>): boolean {
  return changed.some((name) =>
    resizePolicy.some((policy) => policy.resourceName === name && policy.restartPolicy === 'RestartContainer'),
  );
}

/**
 * Returns true if a container of the pod has been resized in the spec, but has not yet had the restart that its
 * `resizePolicy` requires.
 */
function isRestarting({ spec, status }: Pod): boolean {
  return spec.containers.some((container) => {
    const actual = status?.containerStatuses?.find(({ name }) => name === container.name)?.resources;
    const changed = resourceNames.filter(
      (name) => actual && amountIn(actual.requests, name) !== amountIn(container.resources?.requests, name),
    );
    return needsRestart({ container, changed }) && !pendingResize({ status });
  });
}

function pendingResize({ status }: Pick<Pod, 'status'>) {
  return status?.conditions?.find(({ type }) => type === 'PodResizePending');
}

/** Returns true if the pod's resize is infeasible on its node, or has been pending for at least `deferredMaxMs`. */
function isStuck(pod: Pod, nowMs: number): boolean {
  const { reason, lastTransitionTime } = pendingResize(pod) ?? {};
  return reason === 'Infeasible' || nowMs - Date.parse(lastTransitionTime ?? '') >= deferredMaxMs;
}

function isEvictable(autoscaler: VerticalPodAutoscaler, pod: Pod, nowMs: number): boolean {
  const createdMs = Date.parse(pod.metadata.creationTimestamp ?? '');
  return (
    createdMs <= Date.parse(autoscaler.metadata.creationTimestamp ?? '') ||
    nowMs - createdMs >= evictableAfterMs ||
    wasOomKilled(pod)
  );
}

function wasOomKilled({ status }: Pod): boolean {
  return (status?.containerStatuses ?? []).some((container) => oomKilledAtMs(container) !== undefined);
}
