/**
 * Tracks the time of each node's last heartbeat on the controller's own clock. A heartbeat is any *change* of the
 * timestamps in the node's Lease or status; their values are never compared with the local time. Every node gets a full
 * grace period when a leadership term begins. The previous heartbeat is also remembered, because a lagging cache can
 * show it again after a direct read from the API server, and it must not count as a new heartbeat.
 */
import { type Lease, type Node, findCondition } from '@flotilla/api';
import type { Clock } from '@flotilla/base';

export const nodeLeaseNamespace = 'kube-node-lease';

export interface Heartbeats {
  /**
   * Records a heartbeat if the Node or its Lease shows a new one.
   * @returns the milliseconds since the node's last heartbeat
   */
  silenceMs(node: Node, lease: Lease | undefined): number;
  forget(name: string): void;
  /** Resets the heartbeat time of all nodes to now, which gives each node a full grace period. */
  restart(): void;
}

export function createHeartbeats(clock: Clock): Heartbeats {
  const heard = new Map<string, { readonly beat: string; readonly previous: string; readonly atMs: number }>();
  return {
    silenceMs(node, lease) {
      const beat = beatOf(node, lease);
      const nowMs = clock.monotonicMs();
      const known = heard.get(node.metadata.name);
      if (known && (beat === known.beat || beat === known.previous)) return nowMs - known.atMs;
      heard.set(node.metadata.name, { beat, previous: known?.beat ?? beat, atMs: nowMs });
      return 0;
    },
    forget: (name) => void heard.delete(name),
    restart() {
      const atMs = clock.monotonicMs();
      for (const [name, known] of heard) heard.set(name, { ...known, atMs });
    },
  };
}

/**
 * Returns a string that changes with every heartbeat of the node. It uses only values that the kubelet writes, so that
 * this controller's own status updates do not count as heartbeats.
 */
function beatOf(node: Node, lease: Lease | undefined): string {
  const ready = findCondition(node, 'Ready');
  const reportedTime = ready?.reason === 'NodeStatusNeverUpdated' ? undefined : ready?.lastHeartbeatTime;
  return [node.metadata.uid, lease?.spec?.renewTime, reportedTime].join(' ');
}
