/**
 * Sets the Ready condition and the lost taint of each child. A hub stops listing a child at most 8 s after its link was cut; the grace
 * period follows. Silence is counted in this leader's ticks, so the time in which the parent was down or paused does not count.
 */
import { timestamp } from '@flotilla/api';
import { type Informer, keyOf } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type ManagedCluster, isLost, lostTaint, managedClusters, readyConditionOf } from '../clusters/kinds.ts';
import type { Hubs } from './presence.ts';

const tickMs = 1_000;
/** Long enough for an agent to restart, or to move to another server. */
const graceTicks = 15;

interface Silence {
  readonly ticks: number;
  /** The latest of them in which other children were heard. If nobody is heard, the parent's own link is suspect. */
  readonly ticksAlone: number;
}

const heard: Silence = { ticks: 0, ticksAlone: 0 };
const connected = { status: 'True', reason: 'AgentConnected', message: 'the agent answers heartbeats' } as const;
const silent = {
  status: 'Unknown',
  reason: 'AgentSilent',
  message: 'the cluster, its agent or its link is down',
} as const;

/** The patches that a cluster needs. During the grace period it stays as it is. */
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
    // Not even this server's hub can renew its Lease, so the parent's API server or store is down. A term can outlast that.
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
