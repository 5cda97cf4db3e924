/**
 * The rebalance controller. It moves pods back to a node that has recovered from a failure. Kubernetes has no such
 * controller, and leaves replacement pods where they are.
 *
 * A node whose pods are being evicted gets an annotation with the time of its failure. After the node has been Ready
 * again for a while, the controller looks for ReplicaSets that have at least two more pods on another node than on this
 * one. It evicts a pod from that other node, and the scheduler places the replacement. It evicts only pods that were
 * created after the failure, one pod per ReplicaSet at a time, and only while all pods of the ReplicaSet are available.
 * It stops rebalancing a ReplicaSet as soon as an eviction fails to improve the spread.
 */
import {
  type Annotation,
  type Node,
  type Pod,
  type ReplicaSet,
  findCondition,
  isReady,
  nodes,
  pods,
  replicaSets,
  requiredNodeMatcher,
  timestamp,
  tolerates,
} from '@flotilla/api';
import { evictPod, isNotFound, isTooManyRequests, keyOf } from '@flotilla/api-client';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { hasEvictingTaint } from '../node-lifecycle/taints.ts';
import { byController } from '../ownership/indexes.ts';
import { availableInMs, isActive } from '../pod/state.ts';

const failedAtAnnotation = 'flotilla.dev/failed-at' satisfies Annotation<{
  on: 'Node';
  value: 'time';
  writer: 'node';
  isPublic: false;
}>;
/** The cluster autoscaler's annotation. A pod that sets it to `false` is not evicted for rebalancing. */
const safeToEvictAnnotation = 'cluster-autoscaler.kubernetes.io/safe-to-evict';

/** How long a recovered node must be Ready before pods are moved back to it, in milliseconds. */
const settleMs = 15_000;
/**
 * How long the controller keeps trying to rebalance after a node has recovered, in milliseconds. ReplicaSets that are
 * then still unavailable or blocked by a PodDisruptionBudget are left as they are.
 */
const giveUpMs = 600_000;
const stepMs = 2_000;
/** Allowance for clock skew between the API servers, which set the creation time of pods, in milliseconds. */
const clockSkewMs = 5_000;

/** The progress of rebalancing for one recovered node. It is kept only in memory, so a new leader starts over. */
interface Return {
  readonly readySinceMs: number;
  /** For each ReplicaSet uid, the pod that was evicted last and the ReplicaSet's imbalance before that eviction. */
  readonly moves: Map<string, { readonly pod: Pod; readonly imbalance: number }>;
}

export const rebalanceController: ControllerDefinition = {
  name: 'rebalance-controller',
  isOffByDefault: true,
  workers: 1,
  reads: [nodes, pods, replicaSets],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const returns = new Map<string, Return>();
    enqueueOn(nodes, (node) => (hasEvictingTaint(node) || failedAtOf(node) !== undefined ? [keyOf(node)] : []));

    return async (name, signal) => {
      const node = caches.of(nodes).get(name);
      const failedAt = node && failedAtOf(node);
      if (!node || failedAt === undefined || !isReady(node)) {
        returns.delete(name);
        if (node && failedAt === undefined && hasEvictingTaint(node)) {
          const sinceMs = Date.parse(findCondition(node, 'Ready')?.lastTransitionTime ?? '') || clock.wallMs();
          await annotate(context, node, timestamp(sinceMs), signal);
        }
        return undefined;
      }
      const progress = returns.get(name) ?? { readySinceMs: clock.monotonicMs(), moves: new Map() };
      returns.set(name, progress);
      const readyForMs = clock.monotonicMs() - progress.readySinceMs;
      if (readyForMs < settleMs) return { requeueAfterMs: settleMs - readyForMs };
      const target = { ...progress, node, failedAtMs: Date.parse(failedAt) - clockSkewMs };
      if (readyForMs < giveUpMs && (await moveSome(context, target, signal))) return { requeueAfterMs: stepMs };
      await annotate(context, node, null, signal);
      return undefined;
    };
  },
};

interface Target extends Return {
  readonly node: Node;
  readonly failedAtMs: number;
}

/**
 * Performs one rebalancing step, which evicts at most one pod of each ReplicaSet.
 * @returns true if another step may be needed
 */
async function moveSome(context: ControllerContext, target: Target, signal: AbortSignal): Promise<boolean> {
  const { caches, clock } = context;
  let isBusy = false;
  for (const set of caches.of(replicaSets).list()) {
    const { uid = '' } = set.metadata;
    if ((set.spec.replicas ?? 0) < 2 || !admits(target.node, set)) continue;
    const own = caches.of(pods).find(byController, uid).filter(isActive);
    const last = target.moves.get(uid);
    const isAvailable = (pod: Pod): boolean =>
      pod.metadata.uid !== last?.pod.metadata.uid &&
      availableInMs(pod, set.spec.minReadySeconds ?? 0, clock.wallMs()) === 0;
    const isSettled = own.length === set.spec.replicas && own.every(isAvailable);
    const move = nextMove(own, target);
    if (!isSettled) isBusy ||= move !== undefined || last !== undefined;
    else if (move && move.imbalance < (last?.imbalance ?? Infinity)) {
      isBusy = true;
      if (await evict(context, move.pod, target.node, signal)) target.moves.set(uid, move);
    }
  }
  return isBusy;
}

/**
 * Picks the next pod of a ReplicaSet to evict, and returns it with the ReplicaSet's current imbalance. The imbalance is
 * the sum of the squared pod counts per node. It decreases whenever a pod moves to a node that has at least two fewer
 * pods.
 */
function nextMove(own: readonly Pod[], { node, failedAtMs }: Target): { pod: Pod; imbalance: number } | undefined {
  const counts = new Map<string | undefined, number>();
  for (const { spec } of own) counts.set(spec.nodeName, (counts.get(spec.nodeName) ?? 0) + 1);
  const crowding = ({ spec }: Pod): number => counts.get(spec.nodeName) ?? 0;
  const [pod] = own
    .filter((one) => isMovable(one, failedAtMs) && crowding(one) >= (counts.get(node.metadata.name) ?? 0) + 2)
    .sort((a, b) => crowding(b) - crowding(a));
  return pod && { pod, imbalance: [...counts.values()].reduce((sum, count) => sum + count * count, 0) };
}

function isMovable({ metadata, spec }: Pod, failedAtMs: number): boolean {
  return (
    Date.parse(metadata.creationTimestamp ?? '') >= failedAtMs &&
    metadata.annotations?.[safeToEvictAnnotation] !== 'false' &&
    !(spec.volumes ?? []).some(({ persistentVolumeClaim }) => persistentVolumeClaim)
  );
}

function admits(node: Node, set: ReplicaSet): boolean {
  const { spec } = set.spec.template;
  const repelling = (node.spec.taints ?? []).filter(({ effect }) => effect !== 'PreferNoSchedule');
  return (
    (spec.nodeName ?? '') === '' &&
    requiredNodeMatcher(spec)?.(node) !== false &&
    repelling.every((taint) => tolerates(spec.tolerations ?? [], taint))
  );
}

/**
 * Evicts a pod and records an Event on it.
 * @returns false if the pod no longer exists, or if a PodDisruptionBudget currently forbids the eviction
 */
async function evict(
  { client, recorder }: ControllerContext,
  pod: Pod,
  node: Node,
  signal: AbortSignal,
): Promise<boolean> {
  const { namespace, name, uid = '' } = pod.metadata;
  try {
    await evictPod(client, { namespace, name }, { deleteOptions: { preconditions: { uid } }, signal });
  } catch (error) {
    if (isNotFound(error) || isTooManyRequests(error)) return false;
    throw error;
  }
  const message = `Evicted to spread its ReplicaSet again: node ${node.metadata.name} is back`;
  recorder.record(pod, { type: 'Normal', reason: 'Rebalanced', message });
  return true;
}

function failedAtOf({ metadata }: Node): string | undefined {
  return metadata.annotations?.[failedAtAnnotation];
}

/** Sets the node's `flotilla.dev/failed-at` annotation, or removes it if `value` is null. */
async function annotate(
  { client }: ControllerContext,
  node: Node,
  value: string | null,
  signal: AbortSignal,
): Promise<void> {
  const body = { metadata: { annotations: { [failedAtAnnotation]: value } } };
  await client
    .resource(nodes)
    .patch({ name: node.metadata.name }, { type: 'application/merge-patch+json', body }, { signal });
}
