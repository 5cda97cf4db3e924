/** Computes the condition `EvictionInProgress` of a DeviceTaintRule, in Kubernetes' words. */
import {
  type Condition,
  type DeviceTaintRule,
  type Pod,
  isFinished,
  isTerminating,
  pods,
  resourceClaims,
  resourceSlices,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';
import { byResourceClaim } from '../resource-claim/claims-of-pod.ts';
import { allocatedTo, newestSlices, ruleEvictionTimeMs, selects, slicesByPool } from './taints.ts';

type Progress = Pick<Condition, 'status' | 'reason' | 'message'>;

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

export function isEvictable(pod: Pod): boolean {
  return Boolean(pod.spec.nodeName) && !isTerminating(pod) && !isFinished(pod);
}

/** Returns how many pods the rule has yet to evict if its effect is NoExecute, and the text for their namespaces. */
function pendingPods(caches: Caches, rule: DeviceTaintRule): { readonly count: number; readonly namespaces: string } {
  const evicting = { ...rule, spec: { ...rule.spec, taint: { ...rule.spec.taint, effect: 'NoExecute' } } };
  const claims = caches
    .of(resourceClaims)
    .list()
    .filter((claim) => ruleEvictionTimeMs(evicting, claim) < Infinity);
  const users = new Set(
    claims.flatMap((claim) => caches.of(pods).find(byResourceClaim, keyOf(claim))).filter(isEvictable),
  );
  const { size } = new Set([...users].map(({ metadata }) => metadata.namespace));
  return { count: users.size, namespaces: size === 1 ? '1 namespace' : `${size} different namespaces` };
}

/** Describes what a rule with the effect None would do. Administrators use that effect to try a rule out. */
function forecast(caches: Caches, rule: DeviceTaintRule): string {
  const published = caches
    .of(resourceSlices)
    .valuesIn(slicesByPool)
    .flatMap((pool) => newestSlices(caches, pool))
    .flatMap(({ spec: { driver, pool, devices = [] } }) =>
      devices.filter(({ name }) => selects(rule, { driver, pool: pool.name, device: name })),
    );
  const allocated = caches
    .of(resourceClaims)
    .list()
    .flatMap(allocatedTo)
    .filter((device) => selects(rule, device));
  const { count, namespaces } = pendingPods(caches, rule);
  return [
    `${counted(published.length, 'published device')} selected.`,
    `${counted(allocated.length, 'allocated device')} selected.`,
    `${counted(count, 'pod')} would be evicted in ${namespaces} if the effect was NoExecute.`,
    'This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.',
  ].join(' ');
}

function progressOf(caches: Caches, rule: DeviceTaintRule, evictedCount: number): Progress {
  const { effect } = rule.spec.taint;
  if (effect === 'None') return { status: 'False', reason: 'NoEffect', message: forecast(caches, rule) };
  if (effect !== 'NoExecute')
    return { status: 'False', reason: 'OtherEffect', message: 'Eviction only happens for the NoExecute effect.' };
  const { count, namespaces } = pendingPods(caches, rule);
  if (count === 0) return { status: 'False', reason: evictedCount > 0 ? 'Completed' : 'NotStarted', message: '' };
  const message = `${counted(count, 'pod')} ${count === 1 ? 'needs' : 'need'} to be evicted in ${namespaces}.`;
  return { status: 'True', reason: 'PodsPendingEviction', message };
}

/** @param evictedCount how many pods the rule has evicted in this leadership term */
export function ruleCondition(
  caches: Caches,
  rule: DeviceTaintRule,
  evictedCount: number,
): Omit<Condition, 'lastTransitionTime'> {
  const progress = progressOf(caches, rule, evictedCount);
  const evicted = evictedCount > 0 ? `${counted(evictedCount, 'pod')} evicted since starting the controller.` : '';
  const message = `${progress.message} ${evicted}`.trim();
  return { type: 'EvictionInProgress', ...progress, message, observedGeneration: rule.metadata.generation };
}
