/**
 * Writes lease checkpoints, which record the leases' remaining TTLs in the Raft log. The leader writes a checkpoint
 * whenever a lease's remaining TTL has dropped by a fixed step, and before a leadership transfer. Before it renews a
 * lease that has such a checkpoint, it writes a new checkpoint with the full TTL. One log entry covers many leases.
 */
import type { Clock, Logger } from '@flotilla/base';
import {
  type Lessor,
  type LeaseRemainder,
  encodeLeaseCheckpoint,
  maxCheckpointLeases,
  toRpcError,
} from '@flotilla/mvcc';
import { RpcError } from '@flotilla/wire';
import type { Proposals } from './proposals.ts';
import type { StateMachine } from './state-machine.ts';

/** Maximum number of checkpoint entries written per second. This covers about 65,000 leases per second. */
const entriesPerSecond = 64;

export interface LeaseCheckpointsOptions {
  readonly machine: StateMachine;
  readonly proposals: Pick<Proposals, 'submit'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Milliseconds between calls of {@link LeaseCheckpoints.look}. */
  readonly tickMs: number;
  readonly onFailure: (error: unknown) => void;
}

export class LeaseCheckpoints {
  readonly #options: LeaseCheckpointsOptions;
  #lowering = false;
  #term = 0;
  /** The leases whose full TTL will be written in the next checkpoint entry, and the promise of that write. */
  #restoring: { readonly ids: Set<bigint>; readonly written: Promise<void> } | undefined;

  constructor(options: LeaseCheckpointsOptions) {
    this.#options = options;
  }

  /**
   * Records the term in which this member's lessor (its lease manager) became primary and began to expire leases.
   * Checkpoints carry this term and not Raft's current term, because Raft steps down before the lessor is demoted. A
   * stale checkpoint with the new term would be forwarded to the new leader and applied.
   */
  promoted(term: number): void {
    this.#term = term;
  }

  /**
   * Writes a checkpoint for the leases whose remaining TTL has dropped by one checkpoint interval since their last
   * checkpoint. The leader calls this on each tick.
   */
  look(nowMs: number): void {
    this.#lowerFallen(nowMs).catch(this.#options.onFailure);
  }

  /** Writes a checkpoint for every lease. A failure is ignored. */
  async lowerAll(): Promise<void> {
    const { machine, clock } = this.#options;
    if (machine.lessor.isPrimary) await this.#lower(machine.lessor.allFallen(clock.monotonicMs()));
  }

  /**
   * Writes a checkpoint that resets a lease to its full TTL. Concurrent calls share one log entry.
   * @throws RpcError if the write fails. It is then unknown which TTL the log records.
   */
  restore(id: bigint): Promise<void> {
    if (!this.#restoring || this.#restoring.ids.size >= maxCheckpointLeases) {
      const ids = new Set<bigint>();
      this.#restoring = { ids, written: this.#restoreSoon(ids) };
    }
    this.#restoring.ids.add(id);
    return this.#restoring.written;
  }

  async #restoreSoon(ids: Set<bigint>): Promise<void> {
    // Yield for one microtask, so that all renewals confirmed by the same ReadIndex round share this log entry.
    await Promise.resolve();
    if (this.#restoring?.ids === ids) this.#restoring = undefined;
    const { lessor, store } = this.#options.machine;
    const proposed: { readonly id: bigint; readonly lowering: number }[] = [];
    const whole: LeaseRemainder[] = [];
    for (const id of ids) {
      const lowering = lessor.lowering(id);
      const lease = store.leases.get(id);
      if (lowering === undefined || !lease) continue;
      proposed.push({ id, lowering });
      whole.push({ id, remainingMs: lease.ttlSeconds * 1000 });
    }
    if (whole.length === 0) return;
    await this.#write(lessor, whole);
    for (const { id, lowering } of proposed) lessor.restored(id, lowering);
  }

  async #lowerFallen(nowMs: number): Promise<void> {
    const { machine, tickMs } = this.#options;
    if (this.#lowering) return;
    const entries = Math.ceil((entriesPerSecond * tickMs) / 1000);
    // Look one tick ahead: also checkpoint the leases whose remaining TTL would drop by more than one checkpoint
    // interval before the next tick.
    const fallen = machine.lessor.fallen(nowMs, { withinMs: tickMs, limit: entries * maxCheckpointLeases });
    if (fallen.length === 0) return;
    this.#lowering = true;
    await this.#lower(fallen).finally(() => (this.#lowering = false));
  }

  async #lower(leases: readonly LeaseRemainder[]): Promise<void> {
    const { machine, logger } = this.#options;
    const entries: Promise<void>[] = [];
    for (let at = 0; at < leases.length; at += maxCheckpointLeases) {
      entries.push(this.#write(machine.lessor, leases.slice(at, at + maxCheckpointLeases)));
    }
    for (const result of await Promise.allSettled(entries)) {
      if (result.status === 'fulfilled') continue;
      if (!(result.reason instanceof RpcError)) throw result.reason;
      logger.debug('failed to checkpoint leases', { err: result.reason });
    }
  }

  /**
   * Proposes one checkpoint entry for the given leases, and waits until it is applied.
   * @throws RpcError if the proposal is rejected or lost, or this member is no longer the leader.
   */
  async #write(lessor: Lessor, leases: readonly LeaseRemainder[]): Promise<void> {
    const { proposals } = this.#options;
    const body = encodeLeaseCheckpoint({ term: this.#term, leases });
    const outcome = await proposals.submit('leaseCheckpoint', body);
    if (!outcome.ok) throw toRpcError(outcome.error.code);
    if (!lessor.isPrimary) throw toRpcError('notPrimaryLessor');
  }
}
