/**
 * Node lifecycle: a node that misses its heartbeats becomes Unknown, and its pods not ready; taints tell the scheduler
 * and the taint eviction about its conditions. The taints are removed when the heartbeats return. `zones.ts` limits how
 * fast nodes are emptied. A node's grace period is at least the duration of its own Lease, and longer while
 * the control plane is slow.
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
    /** A Lease may also get shorter. */
    const recheckMs = settings.nodeMonitorGraceSeconds * 1000;
    let wereAllDown = false;
    enqueueOn(nodes, (node) => [keyOf(node)]);
    /** Silence counts from the moment at which a heartbeat arrives, not from the next reconcile. */
    const hear = ({ metadata }: Lease): void => {
      const node = metadata.namespace === nodeLeaseNamespace && caches.of(nodes).get(metadata.name);
      if (node) silenceMsOf(node);
    };
    atEnd(caches.of(leases).onChange({ added: hear, updated: (_, lease) => hear(lease) }));

    /** A cache may lag behind: the node is silent only if the server has no newer Lease either. */
    const isSilent = async (node: Node, signal: AbortSignal): Promise<boolean> => {
      const { name } = node.metadata;
      if (silenceMsOf(node) < graceMsOf(node)) return false;
      const [fresh, lease] = await outages.read(() =>
        Promise.all([freshNode(context, name, signal), freshLease(context, name, signal)]),
      );
      return fresh !== undefined && silenceMsWith(fresh, lease) >= graceMsOf(node);
    };

    return async (name, signal) => {
      const cached = caches.of(nodes).get(name);
      if (!cached) {
        heartbeats.forget(name);
        return undefined;
      }
      // If all nodes were silent, the fault was probably on this side. So all get a new grace period.
      const areAllDown = zones.allAreDown();
      if (wereAllDown && !areAllDown) heartbeats.restart();
      wereAllDown = areAllDown;
      const silent = await isSilent(cached, signal);
      const node = silent ? await asUnknown(context, cached, signal) : cached;
      // A node that is Unknown but not silent has just come back, or has a new grace period.
      const hasFailed = silent || findCondition(node, 'Ready')?.status === 'False';
      const waitMs = await writeTaints(context, { node, hasFailed, zones }, signal);
      if (findCondition(node, 'Ready') && !isReady(node)) await markPodsNotReady(context, node, signal);
      const graceMs = graceMsOf(cached);
      const silenceInMs = graceMs - silenceMsOf(cached);
      const lookInMs = Math.min(silenceInMs > 0 ? silenceInMs : graceMs, recheckMs);
      // A long wait ends early, on a whole second, so that one wake-up serves many nodes.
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

/** The controller's own role allows no access to Leases. */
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

/** @returns when the taints must be looked at again, milliseconds from now. */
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

/** Marks the pods of a silent node as not ready: they may not serve any more, so services must not send clients to them. */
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

/** Deprecated labels that are kept equal to the current ones, for old node selectors. */
const oldNames: Readonly<Record<string, string>> = {
  'kubernetes.io/os': 'beta.kubernetes.io/os',
  'kubernetes.io/arch': 'beta.kubernetes.io/arch',
};

/** The node's labels as they should be; undefined when they are so already. */
function withArchitectureLabels({ metadata }: Node): StringMap | undefined {
  const { labels = {} } = metadata;
  const missing = Object.entries(oldNames).flatMap(([name, oldName]) => {
    const value = labels[name];
    return value === undefined || labels[oldName] === value ? [] : [[oldName, value] as const];
  });
  return missing.length === 0 ? undefined : { ...labels, ...Object.fromEntries(missing) };
}

const reportedConditions = ['Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure'];

/** Every condition that the node itself reports becomes Unknown once its heartbeats have stopped. */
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
