/**
 * Limits the rate at which failed nodes have their pods evicted. When a single node fails, its pods should move. When
 * most of a zone fails at the same time, the cause is more likely the network than the nodes, and evicting all pods
 * would make things worse.
 *
 * | state of the zone                            | eviction rate                                                 |
 * | -------------------------------------------- | ------------------------------------------------------------- |
 * | normal                                       | one node per 10 s                                             |
 * | 55 % or more (and more than 2) are not ready | one node per 100 s; zero in a zone of 50 nodes or fewer       |
 * | no node is ready                             | the normal rate, because other zones can run the pods         |
 * | no node is ready in any zone                 | zero: the control plane is at fault, and no node can run pods |
 *
 * Nodes that fail together reach the end of their grace periods at different times. A node with overdue heartbeats
 * therefore already counts as not ready here.
 */
import { type Node, isReady } from '@flotilla/api';
import type { Clock } from '@flotilla/base';

const normalPerSecond = 0.1;
const cautiousPerSecond = 0.01;
const unhealthyShare = 0.55;
const largeZoneNodes = 50;

export interface Zones {
  /** Returns true if the cluster has nodes and none of them is ready. */
  allAreDown(): boolean;
  /**
   * Requests permission from the zone's rate limiter to evict a node's pods. Returns undefined if permission is
   * granted, and otherwise the milliseconds to wait before retrying.
   */
  take(node: Node): number | undefined;
}

interface Health {
  readonly ready: number;
  readonly notReady: number;
}

/** Returns the key of the node's zone as `region:zone`, or an empty string if the node has neither label. */
export function zoneKeyOf({ metadata }: Node): string {
  const { labels = {} } = metadata;
  const key = `${labels['topology.kubernetes.io/region'] ?? ''}:${labels['topology.kubernetes.io/zone'] ?? ''}`;
  return key === ':' ? '' : key;
}

/** Returns the eviction rate for a zone with the given health, in nodes per second. */
export function evictionRate({ ready, notReady }: Health): number {
  const isDisrupted = ready > 0 && notReady > 2 && notReady / (ready + notReady) >= unhealthyShare;
  if (!isDisrupted) return normalPerSecond;
  return ready + notReady > largeZoneNodes ? cautiousPerSecond : 0;
}

/**
 * How long the counts of ready and unready nodes are cached, in milliseconds. Without caching, a mass failure would
 * scan all nodes once per failed node.
 */
const countedForMs = 500;
const suspendedRecheckMs = 5000;

export interface ZonesOptions {
  nodes(): readonly Node[];
  /** Returns true if the node's heartbeat is overdue, even if its grace period has not ended yet. */
  isLate(node: Node): boolean;
  /**
   * How long evictions stay suspended after a mass failure, in milliseconds. The delay is needed because nodes recover
   * one by one.
   */
  readonly recoveryMs: number;
  readonly clock: Clock;
}

type Healths = ReadonlyMap<string, Health>;

export function createZones({ nodes, isLate, recoveryMs, clock }: ZonesOptions): Zones {
  const lastTaken = new Map<string, number>();
  const lastSuspended = new Map<string, number>();
  const recent = <T>(compute: (all: readonly Node[]) => T): (() => T) => {
    let counted: { readonly atMs: number; readonly value: T } | undefined;
    return () => {
      const nowMs = clock.monotonicMs();
      if (!counted || nowMs - counted.atMs >= countedForMs) counted = { atMs: nowMs, value: compute(nodes()) };
      return counted.value;
    };
  };
  const expected = recent((all) => countZones(all, (node) => isReady(node) && !isLate(node)));
  return {
    allAreDown: recent((all) => all.length > 0 && !all.some(isReady)),
    take(node) {
      const zone = zoneKeyOf(node);
      const nowMs = clock.monotonicMs();
      const rate = hasNoReadyNode(expected()) ? 0 : evictionRate(expected().get(zone) ?? { ready: 0, notReady: 1 });
      if (rate === 0) {
        lastSuspended.set(zone, nowMs);
        return suspendedRecheckMs;
      }
      const recoveredAtMs = (lastSuspended.get(zone) ?? -Infinity) + suspendedRecheckMs + recoveryMs;
      const waitMs = Math.max(recoveredAtMs, (lastTaken.get(zone) ?? -Infinity) + 1000 / rate) - nowMs;
      if (waitMs > 0) return waitMs;
      lastTaken.set(zone, nowMs);
      return undefined;
    },
  };
}

function hasNoReadyNode(zones: Healths): boolean {
  return zones.size > 0 && [...zones.values()].every(({ ready }) => ready === 0);
}

function countZones(nodes: readonly Node[], isHealthy: (node: Node) => boolean): Healths {
  const zones = new Map<string, Health>();
  for (const node of nodes) {
    const { ready, notReady } = zones.get(zoneKeyOf(node)) ?? { ready: 0, notReady: 0 };
    zones.set(zoneKeyOf(node), isHealthy(node) ? { ready: ready + 1, notReady } : { ready, notReady: notReady + 1 });
  }
  return zones;
}
