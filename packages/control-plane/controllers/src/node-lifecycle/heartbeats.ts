/**
 * Tracks each node's last heartbeat on our own clock. A heartbeat is any *change* of the node's Lease or status; the
 * times written in them are ignored. Every node gets a full grace period when a term begins. The heartbeat before the
 * last is remembered too: a lagging cache may show it again after the server was read directly, and that is no new
 * heartbeat.
 */
import { type Lease, type Node, findCondition } from '@flotilla/api';
import type { Clock } from '@flotilla/base';

export const nodeLeaseNamespace = 'kube-node-lease';

export interface Heartbeats {
  /** Takes note of what is known now; @returns for how long nothing changed, milliseconds. */
  silenceMs(node: Node, lease: Lease | undefined): number;
  forget(name: string): void;
  /** Every node begins anew with a full period of grace. */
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

/** Uses only what the node itself writes. This controller's own writes to the status must not look like a heartbeat. */
function beatOf(node: Node, lease: Lease | undefined): string {
  const ready = findCondition(node, 'Ready');
  const reportedTime = ready?.reason === 'NodeStatusNeverUpdated' ? undefined : ready?.lastHeartbeatTime;
  return [node.metadata.uid, lease?.spec?.renewTime, reportedTime].join(' ');
}
