/**
 * This file maintains each child cluster's Ready condition, and the taint that marks the cluster as lost. Each hub (a
 * tunnel server in the parent) lists its connected children in a Lease, and drops a child at most 8 s after its
 * connection fails. A grace period then starts. It is counted in one-second timer ticks of the current leader, so time
 * during which the parent was down or paused does not count.
 */
import { timestamp } from '@flotilla/api';
import { type Informer, keyOf } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type ManagedCluster, isLost, lostTaint, managedClusters, readyConditionOf } from '../clusters/kinds.ts';
import type { Hubs } from './presence.ts';

const tickMs = 1_000;
/**
 * The grace period, in one-second timer ticks, before a disconnected child cluster is marked as not ready. It is long
 * enough for an agent to restart or to switch to another API server.
 */
const graceTicks = 15;

interface Silence {
  readonly ticks: number;
  /**
   * The number of consecutive timer ticks, up to now, in which this child cluster was disconnected while another child
   * was connected. A tick with no connected child resets the count, because the parent's own network is then more
   * likely at fault.
   */
  readonly ticksAlone: number;
}

const heard: Silence = { ticks: 0, ticksAlone: 0 };
const connected = { status: 'True', reason: 'AgentConnected', message: 'the agent responds to heartbeats' } as const;
const silent = {
  status: 'Unknown',
  reason: 'AgentSilent',
  message: 'the cluster, its agent or its link is down',
} as const;

/**
 * Returns the new Ready condition and the new taints for a cluster, each undefined if no change is needed. A cluster
 * that goes silent gets a grace period, during which nothing changes.
 */
function changesOf(cluster: ManagedCluster, { ticks, ticksAlone }: Silence) {
  const wanted = ticks === 0 ? connected : ticks >= graceTicks ? silent : undefined;
  const shouldBeLost = ticks > 0 && (isLost(cluster) || ticksAlone >= graceTicks);
  const others = cluster.spec.taints?.filter(({ key }) => key !== lostTaint.key) ?? [];
  return {
    condition: wanted?.status === readyConditionOf(cluster)?.status ? undefined : wanted,
    taints: shouldBeLost === isLost(cluster) ? undefined : [...others, ...(shouldBeLost ? [lostTaint] : [])],
  };
}

export function setUpLivenessMonitor(term: ControllerTerm, clusters: Informer<ManagedCluster>, hubs: Hubs): void {
  const { client, clock, logger, signal } = term;
  let silences = new Map<string, Silence>();
  const timer = clock.every(tickMs, () => {
    const [alive, all, before] = [hubs.alive(), clusters.list(), silences];
    // Skip this check of the child clusters if no hub has renewed its Lease, not even the local one. That means the
    // parent's own API server or store is down. This controller can remain the leader during such an outage, and must
    // not blame the children for it.
    if (alive.length === 0) return;
    const isHeard = ({ metadata }: ManagedCluster) =>
      alive.some(({ children }) => children.has(metadata.namespace ?? ''));
    const isAnyHeard = all.some(isHeard);
    silences = new Map();
    for (const cluster of all) {
      const key = keyOf(cluster);
      const { ticks, ticksAlone } = before.get(key) ?? heard;
      const silence = isHeard(cluster) ? heard : { ticks: ticks + 1, ticksAlone: isAnyHeard ? ticksAlone + 1 : 0 };
      silences.set(key, silence);
      const { condition, taints } = changesOf(cluster, silence);
      if (condition ?? taints) queue.add(key);
    }
  });

  const reconcile = async (key: string): Promise<void> => {
    const [cluster, silence] = [clusters.get(key), silences.get(key)];
    if (!cluster || !silence) return;
    const { metadata } = cluster;
    const patch = (body: object, subresource?: string) =>
      client
        .resource(managedClusters)
        .patch(metadata, { type: 'application/merge-patch+json', body }, { subresource, signal });
    const { condition, taints } = changesOf(cluster, silence);
    if (taints) {
      await patch({ metadata: { resourceVersion: metadata.resourceVersion }, spec: { taints } });
      logger.info(silence.ticks === 0 ? 'a cluster is back' : 'a cluster is lost', { cluster: metadata.name });
    }
    if (!condition) return;
    const conditions = [{ type: 'Ready', ...condition, lastTransitionTime: timestamp(clock.wallMs()) }];
    await patch({ status: { conditions } }, 'status');
  };
  const queue = term.queue({ name: 'liveness', workers: 8, reconcile });
  signal.addEventListener('abort', () => timer.cancel(), { once: true });
}
