/**
 * The device taint eviction controller. It deletes a pod when one of the pod's devices has a NoExecute taint that its
 * ResourceClaim does not tolerate, or no longer tolerates. The toleration period is measured from the taint's
 * `timeAdded`, so a leader change does not restart it. It also reports the progress of each DeviceTaintRule.
 *
 * A key with a slash is a pod, and a key without one is a rule.
 */
import {
  type DeviceTaintRule,
  type Pod,
  deviceTaintRules,
  findCondition,
  pods,
  resourceClaims,
  resourceSlices,
  sameWhenStored,
} from '@flotilla/api';
import { type Requeue, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { Caches } from '../caches/caches.ts';
import { withCondition } from '../framework/conditions.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { markPod, removePod } from '../pod/removal.ts';
import { type ResourceClaim, byResourceClaim, findResourceClaims } from '../resource-claim/claims-of-pod.ts';
import { isEvictable, ruleCondition } from './rule-status.ts';
import { allocatedTo, claimsByPool, evictionTimeMs, ruleEvictionTimeMs, selects, slicesByPool } from './taints.ts';

const condition = {
  type: 'DisruptionTarget',
  status: 'True',
  reason: 'DeletionByDeviceTaintManager',
  message: 'Device Taint manager: deleting due to NoExecute taint',
} as const;
const event = { type: 'Normal', reason: 'DeviceTaintManagerEviction' } as const;
/**
 * Maximum requeue delay, in milliseconds. It is capped because a toleration period can exceed the longest delay that a
 * timer supports.
 */
const waitMaxMs = 86_400_000;
/** How often a rule's status is updated while it has pods to evict. Each update visits every claim. */
const reportPeriodMs = 10_000;

interface Term {
  readonly context: ControllerContext;
  /** The UIDs of the pods that will be evicted when their toleration period ends. */
  readonly planned: Set<string>;
  /** The UIDs of the pods that have been evicted, until they leave the cache. No pod is counted twice. */
  readonly evicted: Set<string>;
  readonly evictedCountByRuleUid: Map<string, number>;
}

export const deviceTaintEvictionController: ControllerDefinition = {
  name: 'device-taint-eviction-controller',
  serviceAccount: 'device-taint-eviction-controller',
  workers: 8,
  reads: [pods, resourceClaims, resourceSlices, deviceTaintRules],
  register(context) {
    const { caches, enqueueOn } = context;
    const term: Term = { context, planned: new Set(), evicted: new Set(), evictedCountByRuleUid: new Map() };
    const usersOf = (claim: ResourceClaim): readonly string[] =>
      caches.of(pods).find(byResourceClaim, keyOf(claim)).map(keyOf);
    enqueueOn(pods, (pod, change) => {
      if (byResourceClaim.valuesOf(pod).length === 0) return [];
      if (change === 'deleted') for (const uids of [term.planned, term.evicted]) uids.delete(pod.metadata.uid ?? '');
      return [keyOf(pod)];
    });
    enqueueOn(resourceClaims, usersOf);
    enqueueOn(resourceSlices, (slice) =>
      slicesByPool
        .valuesOf(slice)
        .flatMap((pool) => caches.of(resourceClaims).find(claimsByPool, pool))
        .flatMap(usersOf),
    );
    enqueueOn(
      deviceTaintRules,
      (rule, change) => {
        if (change === 'deleted') term.evictedCountByRuleUid.delete(rule.metadata.uid ?? '');
        const isSelected = (claim: ResourceClaim): boolean =>
          allocatedTo(claim).some((device) => selects(rule, device));
        return [keyOf(rule), ...caches.of(resourceClaims).list().filter(isSelected).flatMap(usersOf)];
      },
      {
        matters: ({ metadata: old }, { metadata }) =>
          old.generation !== metadata.generation || old.uid !== metadata.uid,
      },
    );
    return (key, signal) => (key.includes('/') ? evictIfDue(term, key, signal) : reportOnRule(term, key, signal));
  },
};

function rulesAgainst(caches: Caches, pod: Pod): readonly DeviceTaintRule[] {
  const claims = findResourceClaims(caches, pod);
  return caches
    .of(deviceTaintRules)
    .list()
    .filter((rule) => claims.some((claim) => ruleEvictionTimeMs(rule, claim) < Infinity));
}

async function evictIfDue(term: Term, key: string, signal: AbortSignal): Promise<Requeue | undefined> {
  const { context, planned, evicted, evictedCountByRuleUid: counts } = term;
  const { caches, client, clock, queue, recorder } = context;
  const pod = caches.of(pods).get(key);
  const uid = pod?.metadata.uid ?? '';
  if (!pod || !isEvictable(pod) || evicted.has(uid)) return undefined;
  const nowMs = clock.wallMs();
  const inMs = Math.min(...findResourceClaims(caches, pod).map((claim) => evictionTimeMs(caches, claim))) - nowMs;
  if (inMs === Infinity) {
    if (planned.delete(uid)) recorder.record(pod, { ...event, message: 'Cancelling deletion' });
    return undefined;
  }
  const rules = rulesAgainst(caches, pod);
  for (const rule of rules) queue.addAfter(keyOf(rule), reportPeriodMs);
  if (inMs > 0) {
    planned.add(uid);
    return { requeueAfterMs: Math.min(inMs, waitMaxMs) };
  }
  await markPod(client, { pod, condition, nowMs }, signal);
  await removePod(client, pod, { graceSeconds: undefined, signal });
  if (caches.of(pods).get(key)?.metadata.uid === uid) evicted.add(uid);
  for (const {
    metadata: { uid: ruleUid = '' },
  } of rules)
    counts.set(ruleUid, (counts.get(ruleUid) ?? 0) + 1);
  recorder.record(pod, { ...event, message: 'Marking for deletion' });
  return undefined;
}

async function reportOnRule(
  { context, evictedCountByRuleUid }: Term,
  name: string,
  signal: AbortSignal,
): Promise<Requeue | undefined> {
  const { caches, client, clock } = context;
  const rule = caches.of(deviceTaintRules).get(name);
  if (!rule) return undefined;
  const old = findCondition(rule, 'EvictionInProgress');
  if (old?.reason === 'NoEffect' && old.observedGeneration === rule.metadata.generation) return undefined;
  const wanted = ruleCondition(caches, rule, evictedCountByRuleUid.get(rule.metadata.uid ?? '') ?? 0);
  const reported = { ...rule, status: { conditions: withCondition(rule.status?.conditions, wanted, clock.wallMs()) } };
  if (!sameWhenStored(deviceTaintRules, reported, rule))
    await unlessNotFound(client.resource(deviceTaintRules).updateStatus(reported, { signal }));
  return wanted.status === 'True' ? { requeueAfterMs: reportPeriodMs } : undefined;
}
