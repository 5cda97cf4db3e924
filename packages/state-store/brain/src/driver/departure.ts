/**
 * How a member learns that it was removed, and leaves. It goes on answering until a voter of the new configuration is
 * known to have applied the removal: before that, the others may need its vote. A voter reports the removal by refusing
 * a connection, or by answering a question. A member asks that question when it has applied its own removal, or has
 * heard of no leader for a while. A member without a vote never campaigns and so does not notice a silent leader; it
 * asks at regular intervals.
 */
import type { Clock } from '@flotilla/base';
import { type NodeId, type Raft, isVoter, allMemberIds } from '@flotilla/raft';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { PeerList } from './peer-list.ts';
import type { StateMachine } from './state-machine.ts';

/** A member without a vote asks once in so many election timeouts. */
const nonVoterTimeouts = 5;

export interface DepartureOptions {
  readonly self: NodeId;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'config'>;
  /** Lists the other members even before the state does, and decides which may be notified of their removal. */
  readonly peerList: Pick<PeerList, 'others' | 'mayDismiss'>;
  readonly transport: PeerTransport;
  readonly leadership: Leadership;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly signal: AbortSignal;
  /** Called when this member was permanently removed: persists that, and stops the member. */
  readonly leave: () => void;
}

export class Departure {
  readonly #options: DepartureOptions;
  #askedMs = -Infinity;
  /** Members that have not responded yet. */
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

  /** Call this on every tick. */
  consider(): void {
    const { clock, electionTimeoutMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#hasLeft || nowMs - this.#askedMs < electionTimeoutMs / 2 || !this.#hasReasonToAsk(nowMs)) return;
    this.#askedMs = nowMs;
    const { raft, peerList } = this.#options;
    const known = allMemberIds(raft.config);
    for (const id of known.length > 0 ? known : peerList.others) void this.#ask(id);
  }

  /** Reports whether the requesting member was removed, as far as this member can confirm it as a voter. */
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
    // Not `AbortSignal.any`: its signals stay in memory as long as their source, which lives as long as the member.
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
      // A member that does not answer is asked again.
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', stop);
      this.#asking.delete(id);
    }
  }
}
