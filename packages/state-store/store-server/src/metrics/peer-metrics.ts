/**
 * Defines the metrics about the other members, with etcd's names and labels: traffic, known and connected peers, and
 * lost connections.
 */
import {
  type Distribution,
  type Family,
  type Metric,
  type Metrics,
  type Tally,
  exponentialBuckets,
  buildGauge,
} from '@flotilla/base/metrics';
import type { MembershipView } from '@flotilla/mvcc';
import { idText } from '../log/startup-errors.ts';
import type { Disconnection } from '../transport/peer-link.ts';

export interface PeerMetrics {
  readonly peerSentBytes: Family<Tally, ['To']>;
  readonly peerReceivedBytes: Family<Tally, ['From']>;
  readonly peerSendFailures: Family<Tally, ['To']>;
  readonly peerRoundTripSeconds: Family<Distribution, ['To']>;
  readonly peerConnections: PeerConnections;
}

export function peerMetrics(registry: Metrics): PeerMetrics {
  const counter = <Label extends string>(name: string, help: string, label: Label): Family<Tally, [Label]> =>
    registry.counter<[Label]>({ name, help, labels: [label] });
  return {
    peerSentBytes: counter('etcd_network_peer_sent_bytes_total', 'Bytes sent to peers.', 'To'),
    peerReceivedBytes: counter('etcd_network_peer_received_bytes_total', 'Bytes received from peers.', 'From'),
    peerSendFailures: counter('etcd_network_peer_sent_failures_total', 'Send failures from peers.', 'To'),
    peerRoundTripSeconds: registry.histogram({
      name: 'etcd_network_peer_round_trip_time_seconds',
      help: 'Round-trip time between peers.',
      labels: ['To'],
      buckets: exponentialBuckets({ start: 0.0001, factor: 2, count: 15 }),
    }),
    peerConnections: new PeerConnections(registry),
  };
}

/** Tracks connections to peers in the metrics. A disconnected peer keeps its series, with the value 0. */
class PeerConnections {
  readonly #active: Family<Tally, ['Local', 'Remote']>;
  readonly #disconnected: Family<Tally, ['Local', 'Remote']>;

  constructor(registry: Metrics) {
    this.#active = registry.gauge({
      name: 'etcd_network_active_peers',
      help: 'Whether a peer is connected: 1 if it is, 0 otherwise.',
      labels: ['Local', 'Remote'],
    });
    this.#disconnected = registry.counter({
      name: 'etcd_network_disconnected_peers_total',
      help: 'The total number of lost connections to a peer.',
      labels: ['Local', 'Remote'],
    });
  }

  begun(self: bigint, peer: bigint): void {
    this.#active.with(idText(self), idText(peer)).set(1);
  }

  /**
   * Records that the connection to a peer ended.
   * @param how only `lost` counts as a disconnection; `closed` means that this member closed the connection itself
   */
  ended(self: bigint, peer: bigint, how: Disconnection): void {
    this.#active.with(idText(self), idText(peer)).set(0);
    if (how === 'lost') this.#disconnected.with(idText(self), idText(peer)).add();
  }
}

/** Returns the gauge of known members, including this one: 1 for a current member, and 0 for a removed member. */
export function knownPeersMetric(self: bigint, { members, removed }: MembershipView): Metric {
  const values = new Map([...members.keys()].map((id) => [id, 1]));
  for (const id of removed) values.set(id, 0);
  return buildGauge(
    'etcd_network_known_peers',
    'Whether a peer is a member: 1 while it is, 0 once it was removed.',
    [...values].map(([id, value]) => ({ labels: { Local: idText(self), Remote: idText(id) }, value })),
  );
}
