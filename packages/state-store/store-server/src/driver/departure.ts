/**
 * Detects that this member was removed from the cluster, and then stops it. The member keeps responding to peers until
 * it knows that a voter of the new configuration has applied the removal, because until then the other members may need
 * its vote.
 *
 * A voter reports the removal by refusing a connection, or in response to an `isRemoved` query. A member sends that
 * query when it has applied its own removal, or has had no leader for a while. A non-voting member never campaigns and
 * so does not notice a silent leader; it sends the query at regular intervals.
 */
import type { Clock } from '@flotilla/base';
import { type NodeId, type Raft, isVoter, allMemberIds } from '@flotilla/raft';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { PeerList } from './peer-list.ts';
import type { StateMachine } from './state-machine.ts';

/** Interval, in election timeouts, at which a non-voting member asks its peers whether it was removed. */
const nonVoterTimeouts = 5;

export interface DepartureOptions {
  readonly self: NodeId;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'config'>;
  /**
   * Lists the other members, even before the replicated state has them, and decides which members may be told that they
   * were removed.
   */
  readonly peerList: Pick<PeerList, 'others' | 'mayDismiss'>;
  readonly transport: PeerTransport;
  readonly leadership: Leadership;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly signal: AbortSignal;
  /** Called when this member has been permanently removed. It persists the removal and stops the member. */
  readonly leave: () => void;
}

export class Departure {
  readonly #options: DepartureOptions;
  #askedMs = -Infinity;
  /** The members with an `isRemoved` query in flight. */
  readonly #asking = new Set<NodeId>();
  #hasLeft = false;

  constructor(options: DepartureOptions) {
    this.#options = options;
  }

  /** Called when a voter confirms that this member was removed. */
  leave(): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#options.leave();
  }

  /**
   * Asks the other members whether this member was removed, if there is reason to suspect it. Call this on every tick.
   */
  consider(): void {
    const { clock, electionTimeoutMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#hasLeft || nowMs - this.#askedMs < electionTimeoutMs / 2 || !this.#hasReasonToAsk(nowMs)) return;
    this.#askedMs = nowMs;
    const { raft, peerList } = this.#options;
    const known = allMemberIds(raft.config);
    for (const id of known.length > 0 ? known : peerList.others) void this.#ask(id);
  }

  /**
   * Answers an `isRemoved` query. The response says "removed" only if this member is a voter and can confirm the
   * sender's removal.
   */
  answer(from: NodeId): Uint8Array {
    return encodeValue({ isRemoved: this.#options.peerList.mayDismiss(from) });
  }

  #hasReasonToAsk(nowMs: number): boolean {
    const { self, machine, raft, leadership, electionTimeoutMs } = this.#options;
    if (leadership.leads) return false;
    if (machine.store.membership.removed.has(self)) return true;
    if (!isVoter(raft.config, self)) return nowMs - this.#askedMs > nonVoterTimeouts * electionTimeoutMs;
    return !leadership.known && nowMs - leadership.sinceMs > 2 * electionTimeoutMs;
  }

  async #ask(id: NodeId): Promise<void> {
    const { self, transport, clock, electionTimeoutMs, signal } = this.#options;
    if (id === self || this.#asking.has(id) || !transport.connected(id)) return;
    this.#asking.add(id);
    // Avoid `AbortSignal.any` here. Its signals stay in memory as long as the source signal, which lives as long as the
    // member, so each query would leak one.
    const abort = new AbortController();
    const stop = (): void => abort.abort();
    signal.addEventListener('abort', stop, { once: true });
    const timer = clock.after(electionTimeoutMs, stop);
    try {
      const question = encodeValue({ kind: 'isRemoved' });
      const answer = await transport.ask(id, question, abort.signal);
      const { isRemoved } = decodeValue(answer);
      if (isRemoved === true) this.leave();
    } catch {
      // The error is ignored because a later tick repeats the query.
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', stop);
      this.#asking.delete(id);
    }
  }
}
