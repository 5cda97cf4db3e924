/**
 * The rebalance controller. It spreads the pods of a ReplicaSet again when one node has at least two more of them than
 * another, as after a node has joined, recovered or been uncordoned. Kubernetes has no such controller.
 *
 * A move is an eviction: the ReplicaSet creates a replacement, and the scheduler places it. The controller evicts only
 * if the replacement passes admission and the scheduler's own rules choose an emptier node for it. The whole cluster
 * has one move in progress at most, so a node on which pods can't start costs one replica of one workload.
 *
 * The controller's state is in memory. A new leader waits for `settleMs`, and then starts over. It still avoids the
 * node of a stalled move, which it recognizes by the replacement that is not ready.
 */
import {
  ApiError,
  type Node,
  type Pod,
  type ReplicaSet,
  deepEqual,
  isFinished,
  isReady,
  isTerminating,
  namespaces,
  nodes,
  pods,
  replicaSets,
  services,
} from '@flotilla/api';
import { evictPod, keyOf } from '@flotilla/api-client';
import { assert } from '@flotilla/base';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { hasPressureTaint } from '../node-lifecycle/taints.ts';
import { byController } from '../ownership/indexes.ts';
import { podOfTemplate } from '../ownership/pod-writer.ts';
import { availableInMs, isActive } from '../pod/state.ts';
import { siblingSets } from '../replica-set/surplus.ts';
import { type Placement, findCandidates, groupByNode, imbalanceOf, improvesSpread } from './candidates.ts';

/** How long all nodes must have been Ready and uncordoned before a pod moves. */
const settleMs = 15_000;
/** The pause before a ReplicaSet is tried again after a refusal, for example by its PodDisruptionBudget. */
const refusalHoldMs = 60_000;
/** How long the cache gets to show an eviction whose outcome is unknown. */
const confirmationMs = 15_000;
/** How long a node gets no pod after its pressure has ended. The pod that its kubelet evicted may have been the cause. */
const pressureRestMs = 3_600_000;
/** The interval of the warnings about a move that does not end. */
const stallWarningMs = 600_000;
const stepMs = 2_000;
const onlyKey = 'cluster';

interface Move {
  readonly set: ReplicaSet;
  readonly pod: Pod;
  /** The ReplicaSet's placement before the move. */
  readonly placement: Placement;
}

/** All times are monotonic. */
interface State {
  /** When a node last joined, left, or was cordoned or not Ready. */
  disturbedMs: number;
  /** The move in progress. It is abandoned if its pod is still active at `expiresMs`. */
  current: (Move & { readonly expiresMs: number }) | undefined;
  /** When the next warning about the move in progress is due. */
  warningMs: number;
  /** When each held ReplicaSet may be tried again, by uid. Infinity lasts until the nodes are next disturbed. */
  readonly holds: Map<string, number>;
  /** When each node that has had pressure may get pods again, by name. Infinity lasts as long as the pressure. */
  readonly rests: Map<string, number>;
}

type Forecast = (pod: Pod) => readonly string[];

const isInService = (node: Node): boolean => isReady(node) && node.spec.unschedulable !== true;
const uidOf = ({ metadata }: ReplicaSet): string => metadata.uid ?? '';

export const rebalanceController: ControllerDefinition = {
  name: 'rebalance-controller',
  isOffByDefault: true,
  workers: 1,
  reads: [nodes, pods, replicaSets, services, namespaces],
  register(context) {
    const { caches, clock } = context;
    const state: State = {
      disturbedMs: clock.monotonicMs(),
      current: undefined,
      warningMs: 0,
      holds: new Map(),
      rests: new Map(),
    };
    followChanges(context, state);

    return async (_key, signal) => {
      if (!caches.of(nodes).list().every(isInService)) return undefined;
      const nowMs = clock.monotonicMs();
      const waitMs = state.disturbedMs + settleMs - nowMs;
      if (waitMs > 0) return { requeueAfterMs: waitMs };
      concludeMove(context, state);
      if (!state.current) await startMove(context, state, signal);
      if (state.current) return { requeueAfterMs: stepMs };
      const expires = (untilMs: number): boolean => untilMs > nowMs && untilMs < Infinity;
      return [...state.holds.values(), ...state.rests.values()].some(expires)
        ? { requeueAfterMs: refusalHoldMs }
        : undefined;
    };
  },
};

function followChanges({ caches, clock, enqueueOn }: ControllerContext, state: State): void {
  // A reconcile reads all pods, so a large cluster gathers more changes for each.
  const delayMsOf = (): number => Math.max(stepMs, 5 * caches.of(pods).size);
  const relevantParts = (node: Node) => [isReady(node), node.spec, node.metadata.labels, node.status?.allocatable];
  enqueueOn(
    nodes,
    (node, change) => {
      if (change === 'added' || change === 'deleted' || !isInService(node)) {
        state.disturbedMs = clock.monotonicMs();
        state.holds.clear();
      }
      const { name } = node.metadata;
      if (change === 'deleted') state.rests.delete(name);
      else if (hasPressureTaint(node)) state.rests.set(name, Infinity);
      else if (state.rests.get(name) === Infinity) state.rests.set(name, clock.monotonicMs() + pressureRestMs);
      return [onlyKey];
    },
    { delayMsOf, matters: (old, node) => !deepEqual(relevantParts(old), relevantParts(node)) },
  );
  enqueueOn(
    replicaSets,
    (set, change) => {
      if (change === 'deleted') state.holds.delete(uidOf(set));
      return [onlyKey];
    },
    { delayMsOf },
  );
  enqueueOn(pods, () => [onlyKey], { delayMsOf });
}

/** Returns the placement of a ReplicaSet's pods, or undefined unless all are available and no rollout is under way. */
function settledPlacement({ caches, clock }: ControllerContext, set: ReplicaSet): Placement | undefined {
  const { replicas = 1, minReadySeconds = 0 } = set.spec;
  const own = caches
    .of(pods)
    .find(byController, uidOf(set))
    .filter((pod) => !isFinished(pod));
  const isSettled =
    own.length === replicas &&
    own.every((pod) => isActive(pod) && availableInMs(pod, minReadySeconds, clock.wallMs()) === 0) &&
    siblingSets(caches, set).every(({ spec, status }) => spec.replicas === 0 && !status?.replicas);
  return isSettled ? groupByNode(own) : undefined;
}

/** Ends the current move if it is over, and makes it the last for its ReplicaSet if it has not improved the spread. */
function concludeMove(context: ControllerContext, state: State): void {
  const { caches, clock, recorder } = context;
  const move = state.current;
  if (!move) return;
  const pod = caches.of(pods).get(keyOf(move.pod));
  const set = caches.of(replicaSets).get(keyOf(move.set));
  if (pod && pod.metadata.uid === move.pod.metadata.uid && isActive(pod)) {
    if (clock.monotonicMs() < move.expiresMs) return;
  } else if (set && uidOf(set) === uidOf(move.set) && set.spec.replicas !== 0) {
    const placement = settledPlacement(context, set);
    if (!placement) return warnOfStall(context, state, move);
    if (set.spec.replicas === move.set.spec.replicas && imbalanceOf(placement) >= imbalanceOf(move.placement)) {
      state.holds.set(uidOf(set), Infinity);
      const message = `Evicting ${move.pod.metadata.name} did not improve the spread, so no further pod is moved`;
      recorder.record(set, { type: 'Normal', reason: 'RebalanceStopped', message });
    }
  }
  state.current = undefined;
}

function warnOfStall({ clock, recorder }: ControllerContext, state: State, { set, pod }: Move): void {
  if (clock.monotonicMs() < state.warningMs) return;
  state.warningMs = clock.monotonicMs() + stallWarningMs;
  const message = `No pod in the cluster is moved until this ReplicaSet has recovered from the eviction of ${pod.metadata.name}`;
  recorder.record(set, { type: 'Warning', reason: 'RebalanceStalled', message });
}

async function startMove(context: ControllerContext, state: State, signal: AbortSignal): Promise<void> {
  const { caches, clock, logger } = context;
  const holdOf = (set: ReplicaSet): number => state.holds.get(uidOf(set)) ?? 0;
  const { disturbedMs } = state;
  const allNodes = caches.of(nodes).list();
  const candidates = caches
    .of(replicaSets)
    .list()
    .filter((set) => (set.spec.replicas ?? 1) > 1 && !isTerminating(set) && holdOf(set) <= clock.monotonicMs())
    // The ReplicaSets that were refused come last, so that they can't starve the others.
    .sort((a, b) => holdOf(a) - holdOf(b))
    .flatMap((set): readonly Move[] => {
      const placement = settledPlacement(context, set);
      return placement ? findCandidates(set, placement, allNodes).map((pod) => ({ set, pod, placement })) : [];
    });
  if (candidates.length === 0) return;
  const forecast = await createForecast(context);
  const avoided = findAvoidedNodes(context, state);
  const move = candidates.find((one) => findTarget(one, forecast(one.pod), avoided) !== undefined);
  if (!move) return;

  // If this attempt fails, the other ReplicaSets get their turn.
  state.holds.set(uidOf(move.set), clock.monotonicMs() + refusalHoldMs);
  context.queue.addAfter(onlyKey, stepMs);
  try {
    const replacement = await previewReplacement(context, move, signal);
    // Whoever removes a gate, such as Kueue, may give the evicted pod's share to another workload.
    if (replacement.spec.schedulingGates?.length) return;
    const target = findTarget(move, forecast(replacement), avoided);
    if (target === undefined || state.disturbedMs !== disturbedMs || !isUnchanged(context, move)) return;
    await evict(context, state, { ...move, target }, signal);
    state.holds.delete(uidOf(move.set));
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    logger.debug('a move was refused', { pod: keyOf(move.pod), reason: error.message });
  }
}

function createForecast({ caches, settings }: ControllerContext): Promise<Forecast> {
  assert(settings.forecastPlacement !== undefined, 'startControllers requires the forecast for this controller');
  const lists = rebalanceController.reads.map((type) => [type.plural, caches.of(type).list()] as const);
  return settings.forecastPlacement(new Map(lists));
}

/** Returns the nodes that have recently had pressure, or that have an unready pod whose ReplicaSet works elsewhere. */
function findAvoidedNodes({ caches, clock }: ControllerContext, { rests }: State): ReadonlySet<string> {
  const resting = [...rests].flatMap(([name, untilMs]) => (untilMs > clock.monotonicMs() ? name : []));
  const suspect = caches
    .of(replicaSets)
    .list()
    .flatMap((set) => {
      const own = caches.of(pods).find(byController, uidOf(set)).filter(isActive);
      return own.some(isReady) ? own.filter((pod) => !isReady(pod)).flatMap(({ spec }) => spec.nodeName ?? []) : [];
    });
  return new Set([...resting, ...suspect]);
}

/** Returns one of the nodes that the scheduler may choose, provided that each improves the spread and none is avoided. */
function findTarget(
  { placement, pod }: Move,
  choices: readonly string[],
  avoided: ReadonlySet<string>,
): string | undefined {
  return choices.every((node) => improvesSpread(placement, pod, node) && !avoided.has(node)) ? choices[0] : undefined;
}

/**
 * Creates the replacement as a dry run, and returns it under the name of the pod that it replaces.
 * @throws ApiError if admission rejects it, for example because of a quota or a policy that is newer than the pod
 */
async function previewReplacement(
  { client }: ControllerContext,
  { set, pod }: Move,
  signal: AbortSignal,
): Promise<Pod> {
  const draft = podOfTemplate(set, set.spec.template, '');
  const admitted = await client.resource(pods).create(draft, { dryRun: true, signal });
  return { ...admitted, metadata: { ...admitted.metadata, name: pod.metadata.name } };
}

function isUnchanged(context: ControllerContext, { set, pod }: Move): boolean {
  const { caches } = context;
  const isCached = caches.of(replicaSets).get(keyOf(set)) === set && caches.of(pods).get(keyOf(pod)) === pod;
  return isCached && settledPlacement(context, set) !== undefined;
}

async function evict(
  { client, clock, recorder }: ControllerContext,
  state: State,
  move: Move & { readonly target: string },
  signal: AbortSignal,
): Promise<void> {
  const { set, pod, placement, target } = move;
  const { namespace, name, uid = '' } = pod.metadata;
  state.warningMs = clock.monotonicMs() + stallWarningMs;
  try {
    await evictPod(client, { namespace, name }, { deleteOptions: { preconditions: { uid } }, signal });
  } catch (error) {
    const isRefused = error instanceof ApiError && (error.status.code ?? 500) < 500;
    if (!isRefused) state.current = { ...move, expiresMs: clock.monotonicMs() + confirmationMs };
    throw error;
  }
  state.current = { ...move, expiresMs: Infinity };
  const describe = (node = ''): string => `${node} had ${placement.get(node)?.length ?? 0}`;
  const message = `Evicted ${name} to spread the replicas: ${describe(pod.spec.nodeName)} of them, and ${describe(target)}`;
  for (const object of [pod, set]) recorder.record(object, { type: 'Normal', reason: 'Rebalanced', message });
}
