/**
 * The other members as metrics, under etcd's names and labels: which are known, which are reachable, and how often a
 * connection was lost.
 */
import { Gauge, type Registry } from '@flotilla/base/prom-client';
import type { MembershipView } from '@flotilla/store';
import { idText } from '../log/startup-errors.ts';
import { TalliedCounter } from './tallied-counter.ts';
import type { Disconnection } from '../transport/peer-link.ts';

type Pair = 'Local' | 'Remote';

const labelNames: readonly Pair[] = ['Local', 'Remote'];

/** Counts connections between members. A member whose connection is gone stays listed, as 0. */
export class PeerConnections {
  readonly #active: Gauge<Pair>;
  readonly #disconnected: TalliedCounter<Pair>;

  constructor(registry: Registry) {
    const registers = [registry];
    this.#active = new Gauge({
      name: 'etcd_network_active_peers',
      help: 'Whether a peer is connected: 1 if it is, 0 otherwise.',
      labelNames: [...labelNames],
      registers,
    });
    this.#disconnected = new TalliedCounter({
      name: 'etcd_network_disconnected_peers_total',
      help: 'The total number of lost connections to a peer.',
      labelNames,
      registers,
    });
  }

  begun(self: bigint, peer: bigint): void {
    this.#active.set(labels(self, peer), 1);
  }

  /** @param how `closed` by this member itself is not counted. */
  ended(self: bigint, peer: bigint, how: Disconnection): void {
    this.#active.set(labels(self, peer), 0);
    if (how === 'lost') this.#disconnected.tally(labels(self, peer)).add(1);
  }
}

/** Reports all members, this one included; a removed one is 0. Computed when it is scraped. */
export function addKnownPeers(registry: Registry, self: bigint, read: () => MembershipView): void {
  const known: Gauge<Pair> = new Gauge({
    name: 'etcd_network_known_peers',
    help: 'Whether a peer is a member: 1 while it is, 0 once it was removed.',
    labelNames: [...labelNames],
    registers: [registry],
    collect() {
      known.reset();
      const { members, removed } = read();
      for (const id of members.keys()) known.set(labels(self, id), 1);
      for (const id of removed) known.set(labels(self, id), 0);
    },
  });
}

function labels(self: bigint, peer: bigint): Record<Pair, string> {
  return { Local: idText(self), Remote: idText(peer) };
}
