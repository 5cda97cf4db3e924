/** The taints that follow from a node's conditions. They keep new pods off the node, and evict those on it. */
import { type Node, type Taint, findCondition } from '@flotilla/api';

export const notReadyTaint = 'node.kubernetes.io/not-ready';
export const unreachableTaint = 'node.kubernetes.io/unreachable';
const unschedulableTaint = 'node.kubernetes.io/unschedulable';

/** Conditions that keep new pods away while they are true. */
const pressureTaints: Readonly<Record<string, string>> = {
  MemoryPressure: 'node.kubernetes.io/memory-pressure',
  DiskPressure: 'node.kubernetes.io/disk-pressure',
  PIDPressure: 'node.kubernetes.io/pid-pressure',
  NetworkUnavailable: 'node.kubernetes.io/network-unavailable',
};

const ownKeys = new Set([notReadyTaint, unreachableTaint, unschedulableTaint, ...Object.values(pressureTaints)]);

/** With this taint an operator says that the node's machine is off, so nothing runs there any more. */
export function hasOutOfServiceTaint({ spec }: Node): boolean {
  return spec.taints?.some(({ key }) => key === 'node.kubernetes.io/out-of-service') === true;
}

/** The taint that follows from a node's Ready condition; undefined for a node that is ready or has never reported. */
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
  /** Whether a new evicting taint may be added now. An existing one stays either way. */
  readonly mayEvict: boolean;
  /** Whether all evictions are suspended. Evicting taints are then removed. */
  readonly holdsEverything: boolean;
  readonly now: string;
}

/** The node's taints as its conditions want them; `undefined` when they are so already. */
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
