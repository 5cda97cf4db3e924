/**
 * The current list of the other members, for the network: the members of the state, and before it knows any, those that this member was
 * started with. Three kinds are kept beside them:
 *
 * - a caller that the state does not know yet: a member whose state is behind must be told what it missed, by whoever leads now;
 * - a member that was removed, for one more election timeout, so that it hears that its removal is committed;
 * - a removed voter of a joint configuration, until that is left, and the leader, as long as it leads: it hands over.
 */
import type { Clock, Timer } from '@flotilla/base';
import { type Message, type NodeId, type Raft, isVoter } from '@flotilla/raft';
import type { Membership } from '../cluster/membership.ts';
import type { KnownMember, Peer, PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { StateMachine } from './state-machine.ts';

/** The most callers that are kept although the state does not know them. Further ones get no connection back. */
const maxStrangers = 16;

export interface PeerListOptions {
  readonly membership: Membership;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'config'>;
  readonly transport: PeerTransport;
  readonly leadership: Leadership;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  /**
   * Whether a member is dialed at the URLs that it announces instead of those in the state. Updating the state needs a
   * quorum, which may need the member that has moved. Default: false.
   */
  readonly followsUrls?: boolean;
  /** Member name → the URLs at which it is dialed, whatever the state says. Default: none. */
  readonly urlOverrides?: ReadonlyMap<string, readonly string[]>;
}

export class PeerList {
  readonly #options: PeerListOptions;
  #peers = new Map<NodeId, Peer>();
  readonly #strangers = new Map<NodeId, Peer>();
  /** Member → what it has announced, with `followsUrls`. */
  readonly #announced = new Map<NodeId, Peer>();
  /** Removed members → the time until which they are kept. */
  readonly #leaving = new Map<NodeId, number>();
  /** Member → the monotonic time since which it has been reachable. */
  readonly #aliveSinceMs = new Map<NodeId, number>();
  /** The last conf change that was applied in this run. */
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

  /** All members known to this one. */
  get members(): readonly KnownMember[] {
    const { membership, machine } = this.#options;
    const { config, members } = machine.store.membership;
    if (!config) return membership.members;
    return [...members].map(([id, { name, peerUrls, isLearner }]) => ({ id, name, peerUrls, isLearner }));
  }

  /** The ids of all other members. */
  get others(): readonly NodeId[] {
    return this.members.map(({ id }) => id).filter((id) => id !== this.#options.membership.self.id);
  }

  /** Call this when the membership or the leader has changed. */
  refresh(): void {
    if (this.#stopped) return;
    const { membership, transport, urlOverrides } = this.#options;
    const others = this.members
      .filter(({ id }) => id !== membership.self.id)
      .map((member) => ({ ...member, peerUrls: urlOverrides?.get(member.name) ?? member.peerUrls }));
    const peers = new Map<NodeId, Peer>(others.map((peer) => [peer.id, this.#announced.get(peer.id) ?? peer]));
    for (const id of this.#strangers.keys()) if (peers.has(id) || this.#isGone(id)) this.#strangers.delete(id);
    for (const peer of this.#peers.values()) if (this.#isKept(peer.id)) peers.set(peer.id, peers.get(peer.id) ?? peer);
    for (const peer of this.#strangers.values()) peers.set(peer.id, peer);
    this.#peers = peers;
    transport.setPeers([...peers.values()]);
  }

  /** A member counts as removed only if a voter confirms it. Until a voter knows, the others may need its vote. */
  standing(peer: Peer): 'member' | 'removed' {
    if (this.mayDismiss(peer.id)) return 'removed';
    if (this.#options.followsUrls === true && this.#peers.has(peer.id)) {
      this.#announced.set(peer.id, peer);
      this.refresh();
    }
    // A removed member may still have a vote. After a restart it is unknown here, because its record is gone.
    if (!this.#peers.has(peer.id) && !this.#isGone(peer.id) && this.#strangers.size < maxStrangers) {
      this.#strangers.set(peer.id, peer);
      this.refresh();
    }
    return 'member';
  }

  /** Returns those of one sender's messages that this member may accept. */
  taken(messages: readonly Message[]): readonly Message[] {
    const [first] = messages;
    return first && this.isStranger(first.from) ? messages.filter(mayComeFromStranger) : messages;
  }

  /** Whether the state knows nothing of a member, not even that it was removed. */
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

  /** A conf change was applied. */
  reconfigured(): void {
    this.#reconfiguredAt = this.#options.machine.store.appliedIndex;
    this.refresh();
  }

  /**
   * Whether this member may tell a removed member that it was removed, which stops that member. This member must be a
   * voter. The other must have no vote left, not even in the outgoing half of a joint configuration. The removal must
   * be durable here: if one of two voters forgets it in a crash, it needs the other's vote again.
   */
  mayDismiss(id: NodeId): boolean {
    const { membership, machine, raft } = this.#options;
    if (!this.#isRemoved(id) || !isVoter(raft.config, membership.self.id) || isVoter(raft.config, id)) return false;
    if (machine.state.durable.index >= this.#reconfiguredAt) return true;
    // The removed member will ask again. A failed flush is handled elsewhere, and stops this member.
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

  /** Whether a former member is still kept in the list. */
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
 * Whether a lagging member must accept this message from a sender that it does not know yet. It accepts a leader's
 * appends, heartbeats and snapshots. It accepts vote requests, because the others may need its vote (thesis 4.2.3). It
 * refuses orders to campaign, vote requests of a leadership transfer, proposals, reads and responses.
 */
function mayComeFromStranger(message: Message): boolean {
  const { type } = message;
  if (type === 'vote' || type === 'preVote') return !message.transfer;
  return type === 'append' || type === 'heartbeat' || type === 'snapshot';
}
