/**
 * Maintains the list of peers that the transport connects to. It consists of the other members in the applied state or,
 * until the state has a membership, the members from the startup configuration. Three more kinds of peer are included:
 *
 * - a peer that connected but is not in the state yet (a "stranger"), because a lagging member must catch up from the
 *   current leader even if it does not know that leader;
 * - a removed member, for one more election timeout, so that it learns that its removal is committed;
 * - a removed member that is still a voter of a joint configuration, or is still the leader and must transfer
 *   leadership.
 */
import type { Clock, Timer } from '@flotilla/base';
import { type Message, type NodeId, type Raft, isVoter } from '@flotilla/raft';
import type { Membership } from '../cluster/membership.ts';
import type { KnownMember, Peer, PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { StateMachine } from './state-machine.ts';

/**
 * Maximum number of unknown peers, which have connected to this member but are not in its applied membership. Beyond
 * this number, the member does not connect back to them.
 */
const maxStrangers = 16;

export interface PeerListOptions {
  readonly membership: Membership;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'config'>;
  readonly transport: Pick<PeerTransport, 'setPeers' | 'connected'>;
  readonly leadership: Leadership;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  /**
   * If true, a member is dialed at the URLs that it announces when it connects, instead of the URLs in the state. This
   * helps when a member has moved, because updating the state needs a quorum, which may need that member. Default:
   * false.
   */
  readonly followsUrls?: boolean;
  /** Maps a member name to the URLs at which to dial that member, overriding the state. Default: none. */
  readonly urlOverrides?: ReadonlyMap<string, readonly string[]>;
}

export class PeerList {
  readonly #options: PeerListOptions;
  #peers = new Map<NodeId, Peer>();
  readonly #strangers = new Map<NodeId, Peer>();
  /** The URLs that each member announced when it connected. Used only with `followsUrls`. */
  readonly #announced = new Map<NodeId, Peer>();
  /** Maps each removed member to the monotonic time until which it stays in the peer list. */
  readonly #leaving = new Map<NodeId, number>();
  /** Maps each member to the monotonic time since which it has been reachable. */
  readonly #aliveSinceMs = new Map<NodeId, number>();
  /** The log index of the last conf change that this process applied. */
  #reconfiguredAt = 0;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: PeerListOptions) {
    this.#options = options;
  }

  /** This member's own URLs. */
  get peerUrls(): readonly string[] {
    const { membership, machine, followsUrls = false } = this.#options;
    const { self } = membership;
    if (followsUrls) return self.peerUrls;
    return machine.store.membership.members.get(self.id)?.peerUrls ?? self.peerUrls;
  }

  /** All members that this member knows, including itself. */
  get members(): readonly KnownMember[] {
    const { membership, machine } = this.#options;
    const { config, members } = machine.store.membership;
    if (!config) return membership.members;
    return [...members].map(([id, { name, peerUrls, isLearner }]) => ({ id, name, peerUrls, isLearner }));
  }

  /** All peers, with the URLs at which they are dialed. */
  get peers(): readonly Peer[] {
    return [...this.#peers.values()];
  }

  /** The ids of all other members. */
  get others(): readonly NodeId[] {
    return this.members.map(({ id }) => id).filter((id) => id !== this.#options.membership.self.id);
  }

  /**
   * Recomputes the peer list and passes it to the transport. Call this when the membership or the leader has changed.
   */
  refresh(): void {
    if (this.#stopped) return;
    const { membership, transport, urlOverrides } = this.#options;
    // The state learns a member's name, or its new name, only after an election, so the initial name counts too.
    const overrideOf = ({ id, name }: KnownMember): readonly string[] | undefined =>
      urlOverrides?.get(name) ?? urlOverrides?.get(membership.members.find((one) => one.id === id)?.name ?? '');
    const others = this.members
      .filter(({ id }) => id !== membership.self.id)
      .map((member) => ({ ...member, peerUrls: overrideOf(member) ?? member.peerUrls }));
    const peers = new Map<NodeId, Peer>(others.map((peer) => [peer.id, this.#announced.get(peer.id) ?? peer]));
    for (const id of this.#strangers.keys()) if (peers.has(id) || this.#isGone(id)) this.#strangers.delete(id);
    for (const peer of this.#peers.values()) if (this.#isKept(peer.id)) peers.set(peer.id, peers.get(peer.id) ?? peer);
    for (const peer of this.#strangers.values()) peers.set(peer.id, peer);
    this.#peers = peers;
    transport.setPeers([...peers.values()]);
  }

  /**
   * Decides whether a connecting peer is accepted as a member or rejected as removed, and records it if it is unknown.
   * Only a voter may report a removal, because until a voter has applied the removal, the cluster may still need the
   * peer's vote.
   */
  standing(peer: Peer): 'member' | 'removed' {
    if (this.mayDismiss(peer.id)) return 'removed';
    if (this.#options.followsUrls === true && this.#peers.has(peer.id)) {
      this.#announced.set(peer.id, peer);
      this.refresh();
    }
    // Add the connecting peer to the peer list if it is unknown, or if it was removed but still has a vote. After a
    // restart, such a removed peer is missing from the peer list, because its member record has been deleted.
    if (!this.#peers.has(peer.id) && !this.#isGone(peer.id) && this.#strangers.size < maxStrangers) {
      this.#strangers.set(peer.id, peer);
      this.refresh();
    }
    return 'member';
  }

  /** Filters a batch of messages from one sender down to those that this member may accept. */
  taken(messages: readonly Message[]): readonly Message[] {
    const [first] = messages;
    return first && this.isStranger(first.from) ? messages.filter(mayComeFromStranger) : messages;
  }

  /** Returns true if the applied state lists `id` neither as a member nor as a removed member. */
  isStranger(id: NodeId): boolean {
    const { membership, machine } = this.#options;
    const { config, members, removed } = machine.store.membership;
    if (!config) return !membership.members.some((member) => member.id === id);
    return !members.has(id) && !removed.has(id);
  }

  /** Called when a member is reachable again. */
  alive(id: NodeId): void {
    this.#aliveSinceMs.set(id, this.#options.clock.monotonicMs());
  }

  /** The monotonic time since which a member has been reachable; undefined if it is unreachable. */
  aliveSinceMs(id: NodeId): number | undefined {
    return this.#options.transport.connected(id) ? this.#aliveSinceMs.get(id) : undefined;
  }

  /** Updates the peer list after a conf change was applied. */
  reconfigured(): void {
    this.#reconfiguredAt = this.#options.machine.store.appliedIndex;
    this.refresh();
  }

  /**
   * Returns true if this member may tell the member `id` that it was removed, which makes that member stop. There are
   * three conditions. This member must be a voter. The removed member must have no vote left, not even in the outgoing
   * half of a joint configuration. The removal must be durable on this member, because if one of two voters forgets the
   * removal in a crash, it needs the removed member's vote again.
   */
  mayDismiss(id: NodeId): boolean {
    const { membership, machine, raft } = this.#options;
    if (!this.#isRemoved(id) || !isVoter(raft.config, membership.self.id) || isVoter(raft.config, id)) return false;
    if (machine.state.durable.index >= this.#reconfiguredAt) return true;
    // Start a flush, so that the removal is durable by the time the removed member next contacts this one. A flush
    // error is ignored here because it is handled elsewhere and stops this member.
    machine.state.flush().catch(() => undefined);
    return false;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #isRemoved(id: NodeId): boolean {
    return this.#options.machine.store.membership.removed.has(id);
  }

  #isGone(id: NodeId): boolean {
    return this.#isRemoved(id) && !this.#isKept(id);
  }

  /**
   * Returns true if a removed member must stay in the peer list for now: it still leads or votes, or its grace period
   * of one election timeout has not passed.
   */
  #isKept(id: NodeId): boolean {
    const { leadership, clock, electionTimeoutMs } = this.#options;
    if (!this.#isRemoved(id)) return false;
    if (leadership.leader === id || isVoter(this.#options.raft.config, id)) return true;
    const nowMs = clock.monotonicMs();
    const untilMs = this.#leaving.get(id) ?? nowMs + electionTimeoutMs;
    this.#leaving.set(id, untilMs);
    if (untilMs <= nowMs) return false;
    this.#timer ??= clock.after(untilMs - nowMs, () => {
      this.#timer = undefined;
      this.refresh();
    });
    return true;
  }
}

/**
 * Returns true if a lagging member must accept this message from a sender that is not in its membership yet. A leader's
 * appends, heartbeats and snapshots are accepted. So are vote requests, because the cluster may need this member's vote
 * (Raft thesis 4.2.3). Requests to campaign immediately, vote requests of a leadership transfer, proposals, reads and
 * responses are dropped.
 */
function mayComeFromStranger(message: Message): boolean {
  const { type } = message;
  if (type === 'vote' || type === 'preVote') return !message.transfer;
  return type === 'append' || type === 'heartbeat' || type === 'snapshot';
}
