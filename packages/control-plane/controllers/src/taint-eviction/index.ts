/**
 * The taint eviction controller. It deletes a pod from a node with a NoExecute taint when the pod's toleration expires.
 *
 * The toleration period starts when the pod and the taint are first both on the node. Taints that the control plane
 * adds have a `timeAdded`, so a new leader continues the same countdown. For a user's taint without `timeAdded`, the
 * period starts when the current leader first sees the taint.
 *
 * A pod that can run on no other node is not evicted just because its node is unreachable. Its replacement would only
 * wait for the same node, where the pod may well be running.
 *
 * A pod with an identity or a single-writer claim is replaced only after a person has said that its machine is off. A
 * StatefulSet waits for its terminating pod, and so do a Job with `podReplacementPolicy: Failed` and the scheduler for a
 * ReadWriteOncePod claim. Nothing would hold back the replacement of a pod with a ReadWriteOnce claim, so such a
 * pod is not evicted from an unreachable node.
 */
import {
  type Node,
  type Pod,
  type Taint,
  controllerOf,
  findCondition,
  isFinished,
  isTerminating,
  jobs,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  requiredNodeMatcher,
  selectorMatcher,
  serviceLabel,
  singleWriterModeOf,
  tolerates,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { hasOutOfServiceTaint, notReadyTaint, unreachableTaint } from '../node-lifecycle/taints.ts';
import { byNode } from '../pod/indexes.ts';
import { markPod, removePod } from '../pod/removal.ts';

/** The interval at which a spared pod is checked again, because a node that suits it may have joined. */
const sparedRecheckMs = 30_000;

export const taintEvictionController: ControllerDefinition = {
  name: 'taint-eviction-controller',
  serviceAccount: 'node-controller',
  workers: 8,
  reads: [nodes, pods, jobs, persistentVolumeClaims, persistentVolumes],
  register(context) {
    const { caches, clock, enqueueOn, recorder, settings } = context;
    /** The time at which this leader first saw a pod on a node with a given taint, by pod uid and then by taint key. */
    const firstSeenMs = new Map<string, ReadonlyMap<string, number>>();
    const nodeOf = ({ spec }: Pod): Node | undefined => caches.of(nodes).get(spec.nodeName ?? '');
    enqueueOn(nodes, (node) =>
      evictingTaints(node).length === 0 ? [] : caches.of(pods).find(byNode, node.metadata.name).map(keyOf),
    );
    enqueueOn(pods, (pod, change) => {
      if (change === 'deleted') firstSeenMs.delete(pod.metadata.uid ?? '');
      const node = nodeOf(pod);
      return change !== 'deleted' && node && evictingTaints(node).length > 0 ? [keyOf(pod)] : [];
    });
    /**
     * Cancels the pending eviction of a pod, if there is one. Called when the node no longer has a taint that would
     * evict the pod.
     */
    const cancel = (pod: Pod): void => {
      if (!firstSeenMs.delete(pod.metadata.uid ?? '')) return;
      const message = `Cancelling deletion of Pod ${keyOf(pod)}`;
      recorder.record(pod, { type: 'Normal', reason: 'TaintManagerEviction', message });
    };

    return async (key, signal) => {
      const pod = caches.of(pods).get(key);
      const node = pod && nodeOf(pod);
      if (!pod || !node || isFinished(pod)) return undefined;
      const uid = pod.metadata.uid ?? '';
      const taints = evictingTaints(node);
      const isUnreachable = taints.some(({ key: taint }) => taint === unreachableTaint);
      if (isTerminating(pod) && !isUnreachable) return undefined;
      const nowMs = clock.wallMs();
      const metAtMs = ({ key: taint }: Taint): number => firstSeenMs.get(uid)?.get(taint) ?? nowMs;
      const boundAtMs = Date.parse(findCondition(pod, 'PodScheduled')?.lastTransitionTime ?? '') || 0;
      const holdsBack = replacementGuardOf(context, pod);
      const isInDoubt = isUnreachable && !isTerminating(pod) && !hasOutOfServiceTaint(node);
      const isTied = isInDoubt && isTiedToNode(context, pod);
      const isSpared = isTied || (isInDoubt && holdsBack === 'staying');
      if (isSpared && !isTied) {
        const message = `Pod ${keyOf(pod)} may still write to its ReadWriteOnce claim, so it is not replaced. If node ${node.metadata.name} is off, remove the node or give it the taint node.kubernetes.io/out-of-service:NoExecute`;
        recorder.record(pod, { type: 'Warning', reason: 'WaitingForNode', message });
      }
      const dueMs = taints.map((taint) => {
        if (isSpared && taint.key === unreachableTaint) return Infinity;
        const sinceMs =
          taint.timeAdded === undefined ? metAtMs(taint) : Math.max(Date.parse(taint.timeAdded), boundAtMs);
        return sinceMs + toleratedMs(taint, pod, settings.podEvictionSeconds);
      });
      const inMs = Math.min(...dueMs) - nowMs;
      if (inMs === Infinity) {
        cancel(pod);
        return isSpared ? { requeueAfterMs: sparedRecheckMs } : undefined;
      }
      firstSeenMs.set(uid, new Map(taints.map((taint) => [taint.key, metAtMs(taint)])));
      if (inMs > 0) return { requeueAfterMs: inMs };
      await evict(context, { pod, isUnreachable, force: isUnreachable && holdsBack === undefined }, signal);
      return undefined;
    };
  },
};

/**
 * Returns the state in which a pod on an unreachable node keeps its replacement from starting, or undefined if the two
 * may run at once.
 */
function replacementGuardOf({ caches }: ControllerContext, pod: Pod): 'terminating' | 'staying' | undefined {
  const owner = controllerOf(pod);
  if (owner?.kind === 'StatefulSet') return 'terminating';
  const mode = singleWriterModeOf(pod, {
    claims: caches.of(persistentVolumeClaims),
    volumes: caches.of(persistentVolumes),
  });
  if (mode) return mode === 'ReadWriteOncePod' ? 'terminating' : 'staying';
  // A service of Compose or Swarm has that policy only because its Job has a `podFailurePolicy`.
  if (owner?.kind !== 'Job' || pod.metadata.labels?.[serviceLabel] !== undefined) return undefined;
  const job = caches.of(jobs).get(`${pod.metadata.namespace}/${owner.name}`);
  return job?.spec.podReplacementPolicy === 'Failed' ? 'terminating' : undefined;
}

/** Returns true if the pod's volumes, node selector or node affinity rule out every node but its own. */
function isTiedToNode({ caches }: ControllerContext, pod: Pod): boolean {
  // The replacement of a pod gets new ephemeral volumes, so only named claims count.
  const ofVolumes = (pod.spec.volumes ?? []).map(({ persistentVolumeClaim: source }) => {
    const claim = source && caches.of(persistentVolumeClaims).get(`${pod.metadata.namespace}/${source.claimName}`);
    const required = caches.of(persistentVolumes).get(claim?.spec.volumeName ?? '')?.spec.nodeAffinity?.required;
    return required && selectorMatcher(required);
  });
  const matchers = [requiredNodeMatcher(pod.spec), ...ofVolumes].filter((matcher) => matcher !== undefined);
  const isAlternative = (node: Node): boolean =>
    node.metadata.name !== pod.spec.nodeName && matchers.every((matches) => matches(node));
  return matchers.length > 0 && !caches.of(nodes).list().some(isAlternative);
}

/**
 * Deletes a pod. `force` is for an unreachable node, whose kubelet cannot confirm that the pod has stopped.
 */
async function evict(
  { client, clock, recorder }: ControllerContext,
  { pod, isUnreachable, force }: { readonly pod: Pod; readonly isUnreachable: boolean; readonly force: boolean },
  signal: AbortSignal,
): Promise<void> {
  const message = 'Taint manager: deleting due to NoExecute taint';
  const condition = {
    type: 'DisruptionTarget',
    status: 'True',
    reason: 'DeletionByTaintManager',
    message,
    observedGeneration: pod.metadata.generation,
  } as const;
  await markPod(client, { pod, condition, nowMs: clock.wallMs() }, signal);
  if (!isTerminating(pod)) {
    const text = `Marking for deletion Pod ${keyOf(pod)}`;
    recorder.record(pod, { type: 'Normal', reason: 'TaintManagerEviction', message: text });
  }
  if (isTerminating(pod) && !force) return;
  // On an unreachable node, raise a grace period of 0 to 1 s. Otherwise the API server would remove the pod
  // immediately, as in a forced deletion.
  const usual = isUnreachable && pod.spec.terminationGracePeriodSeconds === 0 ? 1 : undefined;
  await removePod(client, pod, { graceSeconds: force ? 0 : usual, signal });
}

function evictingTaints({ spec }: Node): readonly Taint[] {
  return (spec.taints ?? []).filter(({ effect }) => effect === 'NoExecute');
}

/**
 * Returns how long the pod tolerates the taint, in milliseconds, according to the first matching toleration. Without a
 * matching toleration, the result is `defaultSeconds` for the not-ready and unreachable taints, and 0 for any other
 * taint.
 */
function toleratedMs(taint: Taint, { spec }: Pod, defaultSeconds: number): number {
  const toleration = (spec.tolerations ?? []).find((one) => tolerates([one], taint));
  if (toleration) return Math.max(0, Number(toleration.tolerationSeconds ?? Infinity)) * 1000;
  return taint.key === notReadyTaint || taint.key === unreachableTaint ? defaultSeconds * 1000 : 0;
}
