/**
 * The node lifecycle controller. When a node misses its heartbeats, the controller sets the node's conditions to
 * Unknown and marks its pods as not ready. It mirrors node conditions as taints, for the scheduler and the taint
 * eviction controller, and removes the taints when the heartbeats resume. `zones.ts` limits the eviction rate. A node's
 * grace period is at least the duration of its Lease, and is extended while the control plane is slow.
 */
import {
  type Lease,
  type Node,
  type NodeCondition,
  type Pod,
  type StringMap,
  findCondition,
  isReady,
  leases,
  nodes,
  pods,
  timestamp,
} from '@flotilla/api';
import { isNotFound, keyOf } from '@flotilla/api-client';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { byNode } from '../pod/indexes.ts';
import { markPod } from '../pod/removal.ts';
import { createHeartbeats, nodeLeaseNamespace } from './heartbeats.ts';
import { watchOwnOutages } from './own-outages.ts';
import { hasEvictingTaint, wantedTaints } from './taints.ts';
import { type Zones, createZones, zoneKeyOf } from './zones.ts';

export const nodeLifecycleController: ControllerDefinition = {
  name: 'node-lifecycle-controller',
  eventSource: 'node-controller',
  serviceAccount: 'node-controller',
  workers: 8,
  batchesWrites: true,
  reads: [nodes, leases, pods],
  register(context) {
    const { caches, clock, settings, enqueueOn, atEnd } = context;
    const heartbeats = createHeartbeats(clock);
    const usualGraceMsOf = ({ metadata }: Node): number =>
      Math.max(settings.nodeMonitorGraceSeconds, cachedLease(context, metadata.name)?.spec?.leaseDurationSeconds ?? 0) *
      1000;
    const outages = watchOwnOutages({
      clock,
      graceMs: settings.nodeMonitorGraceSeconds * 1000,
      fence: context.manager.fence,
    });
    atEnd(() => outages.close());
    const graceMsOf = (node: Node): number => usualGraceMsOf(node) + outages.extraGraceMs();
    const silenceMsWith = (node: Node, lease: Lease | undefined): number =>
      Math.min(heartbeats.silenceMs(node, lease), outages.msSinceLast());
    const silenceMsOf = (node: Node): number => silenceMsWith(node, cachedLease(context, node.metadata.name));
    const zones = createZones({
      nodes: () => caches.of(nodes).list(),
      isLate: (node) => silenceMsOf(node) >= usualGraceMsOf(node) / 2,
      recoveryMs: settings.nodeMonitorGraceSeconds * 1000,
      clock,
    });
    /**
     * Maximum time in milliseconds between two checks of a node. Waiting for a node's whole grace period is not safe,
     * because its Lease duration can be shortened in the meantime.
     */
    const recheckMs = settings.nodeMonitorGraceSeconds * 1000;
    let wereAllDown = false;
    enqueueOn(nodes, (node) => [keyOf(node)]);
    /**
     * Records a heartbeat as soon as a node's Lease changes, so that the grace period starts then and not at the next
     * reconcile.
     */
    const hear = ({ metadata }: Lease): void => {
      const node = metadata.namespace === nodeLeaseNamespace && caches.of(nodes).get(metadata.name);
      if (node) silenceMsOf(node);
    };
    atEnd(caches.of(leases).onChange({ added: hear, updated: (_, lease) => hear(lease) }));

    /**
     * Returns `silent` if the node has sent no heartbeat for its whole grace period. The cache may be stale, so this is
     * confirmed by reading the Node and its Lease from the API server, which may show that the Node was deleted.
     */
    const checkLiveness = async (node: Node, signal: AbortSignal): Promise<'alive' | 'silent' | 'deleted'> => {
      const { name } = node.metadata;
      if (silenceMsOf(node) < graceMsOf(node)) return 'alive';
      const [fresh, lease] = await outages.read(() =>
        Promise.all([freshNode(context, name, signal), freshLease(context, name, signal)]),
      );
      if (fresh === undefined) return 'deleted';
      return silenceMsWith(fresh, lease) >= graceMsOf(node) ? 'silent' : 'alive';
    };

    return async (name, signal) => {
      const cached = caches.of(nodes).get(name);
      if (!cached) {
        heartbeats.forget(name);
        return undefined;
      }
      // When the cluster recovers from all nodes being down, every node gets a new grace period, because the fault was
      // probably in the control plane.
      const areAllDown = zones.allAreDown();
      if (wereAllDown && !areAllDown) heartbeats.restart();
      wereAllDown = areAllDown;
      const liveness = await checkLiveness(cached, signal);
      if (liveness === 'deleted') return { requeueAfterMs: recheckMs };
      const silent = liveness === 'silent';
      const node = silent ? await asUnknown(context, cached, signal) : cached;
      // Ready=Unknown alone does not count as a failure. If such a node is still within its grace period, it has just
      // resumed its heartbeats or has been given a new grace period.
      const hasFailed = silent || findCondition(node, 'Ready')?.status === 'False';
      const waitMs = await writeTaints(context, { node, hasFailed, zones }, signal);
      if (findCondition(node, 'Ready') && !isReady(node)) await markPodsNotReady(context, node, signal);
      // The grace period may have ended since `checkLiveness` read the clock, because a timer can fire slightly early.
      // The remaining time is then negative, and the node is checked again after the minimum delay.
      const lookInMs = silent ? recheckMs : Math.min(graceMsOf(cached) - silenceMsOf(cached), recheckMs);
      // A long delay is rounded down to end on a whole second, so that one timer wake-up handles many nodes.
      const earlyMs = lookInMs > 2000 ? (clock.monotonicMs() + lookInMs) % 1000 : 0;
      return { requeueAfterMs: Math.max(50, Math.min(waitMs, lookInMs - earlyMs)) };
    };
  },
};

function cachedLease({ caches }: ControllerContext, name: string): Lease | undefined {
  return caches.of(leases).get(`${nodeLeaseNamespace}/${name}`);
}

async function freshNode({ client }: ControllerContext, name: string, signal: AbortSignal): Promise<Node | undefined> {
  return await client.resource(nodes).get({ name }, { signal }).catch(undefinedIfGone);
}

/**
 * Reads a node's Lease from the API server. It uses the controller manager's client, because this controller's own RBAC
 * role does not permit reading Leases.
 */
function freshLease({ manager }: ControllerContext, name: string, signal: AbortSignal): Promise<Lease | undefined> {
  return readLive(manager.resource(leases), { namespace: nodeLeaseNamespace, name }, signal);
}

function undefinedIfGone(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

async function asUnknown(
  { client, clock, recorder }: ControllerContext,
  node: Node,
  signal: AbortSignal,
): Promise<Node> {
  if (findCondition(node, 'Ready')?.status === 'Unknown') return node;
  const conditions = unknownConditions(node, timestamp(clock.wallMs()));
  const message = `Node ${node.metadata.name} status is now: NodeNotReady`;
  recorder.record(node, { type: 'Normal', reason: 'NodeNotReady', message });
  return await client.resource(nodes).updateStatus({ ...node, status: { ...node.status, conditions } }, { signal });
}

/**
 * Updates the node's condition taints and its deprecated OS and architecture labels.
 * @returns the milliseconds after which the taints must be checked again
 */
async function writeTaints(
  { client, clock, metrics }: ControllerContext,
  { node, hasFailed, zones }: { readonly node: Node; readonly hasFailed: boolean; readonly zones: Zones },
  signal: AbortSignal,
): Promise<number> {
  const holdsEverything = zones.allAreDown();
  const asks = hasFailed && !holdsEverything && !hasEvictingTaint(node);
  const waitMs = asks ? zones.take(node) : undefined;
  const now = timestamp(clock.wallMs());
  const mayEvict = asks && waitMs === undefined;
  const taints = wantedTaints(node, { mayEvict, holdsEverything, now });
  const labels = withArchitectureLabels(node);
  if (taints || labels) {
    const metadata = labels ? { ...node.metadata, labels } : node.metadata;
    const spec = taints ? { ...node.spec, taints } : node.spec;
    await client.resource(nodes).update({ ...node, metadata, spec }, { signal });
  }
  metrics.nodeEvictions.with(zoneKeyOf(node)).add(mayEvict ? 1 : 0);
  return waitMs ?? Infinity;
}

/** Sets the Ready condition to False on the pods of an unready node, so that Services stop sending traffic to them. */
async function markPodsNotReady(
  { caches, client, clock }: ControllerContext,
  node: Node,
  signal: AbortSignal,
): Promise<void> {
  const reason = 'NodeNotReady';
  const message = `Node ${node.metadata.name} is not ready`;
  const condition = { type: 'Ready', status: 'False', reason, message } as const;
  const ready = caches.of(pods).find(byNode, node.metadata.name).filter(isReady);
  const mark = (pod: Pod): Promise<void> => markPod(client, { pod, condition, nowMs: clock.wallMs() }, signal);
  await Promise.all(ready.map(mark));
}

/**
 * Maps the OS and architecture labels to their deprecated names. The controller keeps both in sync, for old node
 * selectors.
 */
const oldNames: Readonly<Record<string, string>> = {
  'kubernetes.io/os': 'beta.kubernetes.io/os',
  'kubernetes.io/arch': 'beta.kubernetes.io/arch',
};

/**
 * Returns the node's labels with the deprecated OS and architecture labels added or corrected, or undefined if no
 * change is needed.
 */
function withArchitectureLabels({ metadata }: Node): StringMap | undefined {
  const { labels = {} } = metadata;
  const missing = Object.entries(oldNames).flatMap(([name, oldName]) => {
    const value = labels[name];
    return value === undefined || labels[oldName] === value ? [] : [[oldName, value] as const];
  });
  return missing.length === 0 ? undefined : { ...labels, ...Object.fromEntries(missing) };
}

const reportedConditions = ['Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure'];

/**
 * Returns the conditions for a node whose heartbeats have stopped. Every condition that the kubelet reports is set to
 * Unknown.
 */
function unknownConditions(node: Node, now: string): readonly NodeCondition[] {
  const known = node.status?.conditions ?? [];
  const others = known.filter(({ type }) => !reportedConditions.includes(type));
  return [...others, ...reportedConditions.map((type) => unknownCondition(node, type, now))];
}

function unknownCondition({ metadata, status }: Node, type: string, now: string): NodeCondition {
  const old = status?.conditions?.find((condition) => condition.type === type);
  if (old?.status === 'Unknown') return old;
  const [reason, message] = old
    ? ['NodeStatusUnknown', 'Kubelet stopped posting node status.']
    : ['NodeStatusNeverUpdated', 'Kubelet never posted node status.'];
  return {
    ...(old ?? { lastHeartbeatTime: metadata.creationTimestamp }),
    type,
    status: 'Unknown',
    reason,
    message,
    lastTransitionTime: now,
  };
}
