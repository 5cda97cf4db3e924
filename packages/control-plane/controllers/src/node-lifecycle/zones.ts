/**
 * How fast nodes may be emptied. When one node fails, its pods move. When most of a zone fails at once, the fault is more likely
 * the network's than the nodes', and moving everything would make it worse.
 *
 * | zone                                          | nodes emptied                                              |
 * | --------------------------------------------- | ---------------------------------------------------------- |
 * | normal                                        | one in 10 s                                                |
 * | 55 % or more (and more than 2) are not ready  | one in 100 s; none in a zone of 50 nodes or fewer           |
 * | no node is ready                              | as normal: other zones can take the pods                   |
 * | no node is ready in any zone                  | none: the fault is on this side, and there is nowhere to go |
 *
 * Nodes that fail together reach the end of their grace periods one by one. So a node that is late counts as not ready here.
 */
import { type Node, isReady } from '@flotilla/api';
import type { Clock } from '@flotilla/base';

const normalPerSecond = 0.1;
const cautiousPerSecond = 0.01;
const unhealthyShare = 0.55;
const largeZoneNodes = 50;

export interface Zones {
  /** Whether no node of any zone is ready. */
  allAreDown(): boolean;
  /**
   * Asks for permission to empty a node. Returns undefined if it is granted, or else the milliseconds until the next
   * try.
   */
  take(node: Node): number | undefined;
}

interface Health {
  readonly ready: number;
  readonly notReady: number;
}

/** `region:zone`; empty for a node that has neither. */
export function zoneKeyOf({ metadata }: Node): string {
  const { labels = {} } = metadata;
  const key = `${labels['topology.kubernetes.io/region'] ?? ''}:${labels['topology.kubernetes.io/zone'] ?? ''}`;
  return key === ':' ? '' : key;
}

/** The nodes that may be emptied each second. */
export function evictionRate({ ready, notReady }: Health): number {
  const isDisrupted = ready > 0 && notReady > 2 && notReady / (ready + notReady) >= unhealthyShare;
  if (!isDisrupted) return normalPerSecond;
  return ready + notReady > largeZoneNodes ? cautiousPerSecond : 0;
}

/** How long a count of the nodes is reused. In a mass failure, each node would otherwise cause a count of all nodes. */
const countedForMs = 500;
const retryMs = 5000;

export interface ZonesOptions {
  nodes(): readonly Node[];
  /** Whether a node has missed heartbeats, although its grace period has not ended. */
  isLate(node: Node): boolean;
  /** How long evictions stay suspended after a mass failure: nodes come back one by one. */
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
        return retryMs;
      }
      const recoveredAtMs = (lastSuspended.get(zone) ?? -Infinity) + retryMs + recoveryMs;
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
