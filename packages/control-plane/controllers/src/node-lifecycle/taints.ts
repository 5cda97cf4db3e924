/**
 * Computes the taints that correspond to a node's conditions. These taints keep new pods off the node and evict the
 * pods that run on it.
 */
import { type Node, type Taint, findCondition } from '@flotilla/api';

export const notReadyTaint = 'node.kubernetes.io/not-ready';
export const unreachableTaint = 'node.kubernetes.io/unreachable';
const unschedulableTaint = 'node.kubernetes.io/unschedulable';

/** Maps node condition types to the NoSchedule taints that are set while the condition is true. */
const pressureTaints: Readonly<Record<string, string>> = {
  MemoryPressure: 'node.kubernetes.io/memory-pressure',
  DiskPressure: 'node.kubernetes.io/disk-pressure',
  PIDPressure: 'node.kubernetes.io/pid-pressure',
  NetworkUnavailable: 'node.kubernetes.io/network-unavailable',
};

const ownKeys = new Set([notReadyTaint, unreachableTaint, unschedulableTaint, ...Object.values(pressureTaints)]);

export function hasPressureTaint({ spec }: Node): boolean {
  return spec.taints?.some(({ key }) => /^node\.kubernetes\.io\/\w+-pressure$/.test(key)) === true;
}

/**
 * Returns true if the node has the out-of-service taint, with which an operator declares that the machine is shut down
 * and runs no pods.
 */
export function hasOutOfServiceTaint({ spec }: Node): boolean {
  return spec.taints?.some(({ key }) => key === 'node.kubernetes.io/out-of-service') === true;
}

/**
 * Returns the taint key that corresponds to the node's Ready condition, or undefined if the node is ready or has no
 * Ready condition.
 */
export function taintForReadyCondition(node: Node): string | undefined {
  switch (findCondition(node, 'Ready')?.status) {
    case 'False':
      return notReadyTaint;
    case 'Unknown':
      return unreachableTaint;
    default:
      return undefined;
  }
}

export function hasEvictingTaint({ spec }: Node): boolean {
  return spec.taints?.some(({ effect, key }) => effect === 'NoExecute' && ownKeys.has(key)) === true;
}

export interface WantedTaints {
  /** True if a NoExecute taint may be added now. An existing NoExecute taint is kept regardless of this flag. */
  readonly mayEvict: boolean;
  /** True if all evictions are suspended. The controller's NoExecute taints are then removed. */
  readonly holdsEverything: boolean;
  readonly now: string;
}

/** Returns the taints that the node should have according to its conditions, or undefined if no change is needed. */
export function wantedTaints(
  node: Node,
  { mayEvict, holdsEverything, now }: WantedTaints,
): readonly Taint[] | undefined {
  const known = node.spec.taints ?? [];
  const health = taintForReadyCondition(node);
  const evicts = health !== undefined && !holdsEverything && (mayEvict || hasEvictingTaint(node));
  const wanted: Taint[] = [
    ...schedulingKeysOf(node, health).map((key) => ({ key, effect: 'NoSchedule', timeAdded: now })),
    ...(evicts ? [{ key: health, effect: 'NoExecute', timeAdded: now }] : []),
  ];
  const isWanted = (taint: Taint): boolean => wanted.some((one) => isSame(one, taint));
  const kept = known.filter((taint) => !ownKeys.has(taint.key) || isWanted(taint));
  const missing = wanted.filter((taint) => !known.some((one) => isSame(one, taint)));
  return kept.length === known.length && missing.length === 0 ? undefined : [...kept, ...missing];
}

function schedulingKeysOf({ spec, status }: Node, health: string | undefined): readonly string[] {
  const pressures = (status?.conditions ?? []).flatMap(({ type, status: state }) => {
    const key = Object.hasOwn(pressureTaints, type) ? pressureTaints[type] : undefined;
    return key !== undefined && state === 'True' ? [key] : [];
  });
  return [
    ...(health === undefined ? [] : [health]),
    ...(spec.unschedulable === true ? [unschedulableTaint] : []),
    ...pressures,
  ];
}

function isSame(a: Taint, b: Taint): boolean {
  return a.key === b.key && a.effect === b.effect;
}
