/** Decides whether a backup, a move or a restore may stop a set of pods now. */
import {
  type PersistentVolumeClaim,
  type Pod,
  type PodDisruptionBudget,
  claimNamesOf,
  compileLabelSelector,
  isReady,
  isTerminating,
  matchesLabels,
  persistentVolumeClaims,
  podDisruptionBudgets,
} from '@flotilla/api';
import type { QuietContext } from './context.ts';

export interface StopObstacle {
  readonly reason: string;
  /** True if the obstacle may disappear when other pods become Ready. */
  readonly isTemporary: boolean;
}

/** Returns the reason why the pods must not all be stopped at once, or undefined if they may be. */
export async function findStopObstacle(
  { api, signal }: QuietContext,
  pods: readonly Pod[],
): Promise<StopObstacle | undefined> {
  for (const namespace of new Set(pods.map(({ metadata }) => metadata.namespace))) {
    const own = pods.filter((pod) => pod.metadata.namespace === namespace && !isTerminating(pod));
    const { items: budgets } = await api.resource(podDisruptionBudgets).list({ namespace, signal });
    const { items: claims } = await api.resource(persistentVolumeClaims).list({ namespace, signal });
    const [obstacle] = [
      ...claims.flatMap((claim) => judgeClaim(claim, own) ?? []),
      ...budgets.flatMap((budget) => judgeBudget(budget, own) ?? []),
    ];
    if (obstacle) return obstacle;
  }
  return undefined;
}

/** A deleted claim exists only as long as a pod uses it, and that pod's replacement could never start. */
function judgeClaim({ metadata }: PersistentVolumeClaim, pods: readonly Pod[]): StopObstacle | undefined {
  if (metadata.deletionTimestamp === undefined) return undefined;
  const keeper = pods.find((pod) => claimNamesOf(pod).includes(metadata.name));
  if (!keeper) return undefined;
  const reason = `claim ${metadata.name} is being deleted, and stopping pod ${keeper.metadata.name} would release its volume`;
  return { reason, isTemporary: false };
}

/** Pods that are not Ready don't count, so that a budget never prevents the restore of a broken application. */
function judgeBudget({ metadata, spec, status }: PodDisruptionBudget, pods: readonly Pod[]): StopObstacle | undefined {
  const selector = compileLabelSelector(spec.selector);
  const covered = pods.filter((pod) => isReady(pod) && matchesLabels(selector, pod.metadata.labels));
  const { observedGeneration = 0, disruptionsAllowed = 0, expectedPods = 0, desiredHealthy = 0 } = status ?? {};
  const isCurrent = observedGeneration >= (metadata.generation ?? 0);
  if (covered.length <= (isCurrent ? disruptionsAllowed : 0)) return undefined;
  const names = covered.map((pod) => pod.metadata.name).join(', ');
  return {
    reason: `the PodDisruptionBudget ${metadata.name} does not allow stopping ${names}`,
    isTemporary: !isCurrent || expectedPods - desiredHealthy >= covered.length,
  };
}
