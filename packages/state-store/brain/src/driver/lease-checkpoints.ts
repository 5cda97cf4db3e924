/**
 * The remaining time of leases, written to the log by the leader: whenever it has fallen by a step, before leadership is handed
 * over, and the whole TTL again before such a lease is renewed. Many leases share an entry.
 */
import type { Clock, Logger } from '@flotilla/base';
import {
  type Lessor,
  type LeaseRemainder,
  encodeLeaseCheckpoint,
  maxCheckpointLeases,
  toRpcError,
} from '@flotilla/store';
import { RpcError } from '@flotilla/wire';
import type { Proposals } from './proposals.ts';
import type { StateMachine } from './state-machine.ts';

/** This allows about 65,000 leases a second. */
const entriesPerSecond = 64;

export interface LeaseCheckpointsOptions {
  readonly machine: StateMachine;
  readonly proposals: Pick<Proposals, 'submit'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** How often {@link LeaseCheckpoints.look} is called. */
  readonly tickMs: number;
  readonly onFailure: (error: unknown) => void;
}

export class LeaseCheckpoints {
  readonly #options: LeaseCheckpointsOptions;
  #lowering = false;
  #term = 0;
  /** The leases whose whole TTL goes into the next entry, and the promise of that write. */
  #restoring: { readonly ids: Set<bigint>; readonly written: Promise<void> } | undefined;

  constructor(options: LeaseCheckpointsOptions) {
    this.#options = options;
  }

  /**
   * Sets the term in which the lessor became primary. Checkpoints carry it, not raft's current term: raft steps down
   * before the lessor is demoted, and a checkpoint with the new term would be forwarded to the new leader and applied.
   */
  promoted(term: number): void {
    this.#term = term;
  }

  /** Writes a checkpoint for leases whose time has fallen by a step. The leader calls this at each tick. */
  look(nowMs: number): void {
    this.#lowerFallen(nowMs).catch(this.#options.onFailure);
  }

  /** Writes a checkpoint for every lease. A failure is ignored. */
  async lowerAll(): Promise<void> {
    const { machine, clock } = this.#options;
    if (machine.lessor.isPrimary) await this.#lower(machine.lessor.allFallen(clock.monotonicMs()));
  }

  /**
   * Writes the whole TTL of a lease down, together with those of other renewals that came in the same moment.
   * @throws RpcError when that fails: then nobody knows what the log says.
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
    // Wait a moment, so that renewals confirmed by the same read round share the entry.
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
    // Leases whose remaining time would fall by more than a step before the next tick are written down now.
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

  /** @throws RpcError when it is refused or lost, or this member has ceased to lead meanwhile. */
  async #write(lessor: Lessor, leases: readonly LeaseRemainder[]): Promise<void> {
    const { proposals } = this.#options;
    const body = encodeLeaseCheckpoint({ term: this.#term, leases });
    const outcome = await proposals.submit('leaseCheckpoint', body);
    if (!outcome.ok) throw toRpcError(outcome.error.code);
    if (!lessor.isPrimary) throw toRpcError('notPrimaryLessor');
  }
}
