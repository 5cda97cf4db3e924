/** Tracks the current leader and since when it leads, and notifies listeners of a change. */
import type { Clock } from '@flotilla/base';
import { type NodeId, type SoftState, noNode } from '@flotilla/raft';
import type { StoreErrorCode } from '@flotilla/mvcc';

export class Leadership {
  readonly #clock: Clock;
  readonly #self: NodeId;
  readonly #listeners = new Set<() => void>();
  #leader: NodeId = noNode;
  #leads = false;
  #changes = 0;
  /** Monotonic time in milliseconds at which the current leader became known, or the last leader was lost. */
  #sinceMs: number;

  constructor(options: { readonly clock: Clock; readonly self: NodeId }) {
    this.#clock = options.clock;
    this.#self = options.self;
    this.#sinceMs = options.clock.monotonicMs();
  }

  /** The id of the current leader, or `noNode` if no leader is known. */
  get leader(): NodeId {
    return this.#leader;
  }

  get known(): boolean {
    return this.#leader !== noNode;
  }

  /** True if this member is the leader. */
  get leads(): boolean {
    return this.#leads;
  }

  /** The number of leaders seen so far. */
  get changes(): number {
    return this.#changes;
  }

  /** Monotonic time in milliseconds at which the current leader became known, or the last leader was lost. */
  get sinceMs(): number {
    return this.#sinceMs;
  }

  update({ leader, role }: SoftState): void {
    const leads = role === 'leader' && leader === this.#self;
    if (leader === this.#leader && leads === this.#leads) return;
    this.#leader = leader;
    this.#leads = leads;
    this.#sinceMs = this.#clock.monotonicMs();
    if (leader !== noNode) this.#changes++;
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after each leadership change. Returns a function that unsubscribes the listener. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Resolves on the next leadership change, after `timeoutMs`, or when `signal` is aborted, whichever comes first. */
  async changed(options: { readonly timeoutMs: number; readonly signal?: AbortSignal }): Promise<void> {
    const { timeoutMs, signal } = options;
    if (signal?.aborted === true) return;
    await new Promise<void>((resolve) => {
      const finish = (): void => {
        unsubscribe();
        timer.cancel();
        signal?.removeEventListener('abort', finish);
        resolve();
      };
      const unsubscribe = this.subscribe(finish);
      const timer = this.#clock.after(timeoutMs, finish);
      signal?.addEventListener('abort', finish, { once: true });
    });
  }
}

/**
 * Returns the etcd error code for a request that timed out: a leader failure, a lost connection to the leader, or a
 * plain timeout.
 */
export function timeoutReason(given: {
  readonly startedMs: number;
  readonly leadership: Leadership;
  readonly electionTimeoutMs: number;
  readonly self: NodeId;
  readonly connected: (id: NodeId) => boolean;
}): StoreErrorCode {
  const { startedMs, leadership, electionTimeoutMs, self, connected } = given;
  if (!leadership.known) return 'timeout';
  const lostMs = leadership.sinceMs - 2 * electionTimeoutMs;
  if (startedMs > lostMs && startedMs < leadership.sinceMs) return 'timeoutLeaderFailure';
  return leadership.leader !== self && !connected(leadership.leader) ? 'timeoutConnectionLost' : 'timeout';
}
