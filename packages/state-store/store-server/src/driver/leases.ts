/**
 * Renews and expires leases. Only the leader tracks lease expiry; followers forward keep-alive and time-to-live
 * requests to it. No response depends on a clock alone: the leader responds only after a ReadIndex round that began
 * after the request arrived. Otherwise a deposed leader could report a renewal while its successor gives the client's
 * lock away.
 */
import type { Clock, Logger } from '@flotilla/base';
import { type Renewal, root, toRpcError } from '@flotilla/mvcc';
import { type CallContext, RpcError, etcdserverpb, fromId } from '@flotilla/wire';
import type { LeaseMetrics } from '../metrics/metrics.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { LeaseCheckpoints } from './lease-checkpoints.ts';
import { type LeaseAnswer, type LeaseQuery, LeaseQueries, decodeQueries, encodeAnswers } from './lease-queries.ts';
import type { Proposals } from './proposals.ts';
import type { Reads } from './reads.ts';
import type { StateMachine } from './state-machine.ts';

const expiriesPerSecond = 1_000;
/** Milliseconds before a failed lease query to the leader is retried. */
const askAgainMs = 50;

export interface LeasesOptions {
  readonly machine: StateMachine;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly checkpoints: LeaseCheckpoints;
  readonly transport: PeerTransport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly electionTimeoutMs: number;
  /** Milliseconds between calls of {@link Leases.look}. */
  readonly tickMs: number;
  readonly requestTimeoutMs: number;
  readonly metrics: Pick<LeaseMetrics, 'renewed' | 'expired'>;
  readonly onFailure: (error: unknown) => void;
}

/** The only part of a call's context that lease requests need: the signal that aborts when the client stops waiting. */
type Caller = Pick<CallContext, 'signal'>;

export class Leases {
  readonly #options: LeasesOptions;
  readonly #questions: LeaseQueries;
  #revoking = false;

  constructor(options: LeasesOptions) {
    this.#options = options;
    this.#questions = new LeaseQueries(options);
  }

  /** Revokes expired leases and writes the checkpoints that are due. Call it at each tick. */
  look(nowMs: number): void {
    const { machine, checkpoints, onFailure } = this.#options;
    if (!machine.lessor.isPrimary) return;
    this.#expire(nowMs).catch(onFailure);
    checkpoints.look(nowMs);
  }

  /**
   * Promotes or demotes the lessor (the lease manager) to match this member's role. A new leader starts tracking lease
   * expiry only after it has applied an entry of its own term.
   */
  consider(term: number): void {
    const { machine, leadership, checkpoints, electionTimeoutMs } = this.#options;
    const { lessor, store } = machine;
    if (!leadership.leads) {
      if (lessor.isPrimary) lessor.demote();
    } else if (!lessor.isPrimary && store.appliedTerm === term) {
      lessor.promote({ extendMs: electionTimeoutMs });
      checkpoints.promoted(term);
    }
  }

  stop(): void {
    this.#questions.stop();
    this.#options.machine.lessor.demote();
  }

  /**
   * Renews a lease, which resets its remaining time to the full TTL.
   * @throws RpcError if no leader responds in time.
   */
  renew(id: bigint, caller: Caller): Promise<LeaseAnswer> {
    return this.#ask({ kind: 'renew', id }, caller);
  }

  /**
   * Returns the remaining TTL of a lease.
   * @throws RpcError if no leader responds in time.
   */
  timeToLive(id: bigint, caller: Caller): Promise<LeaseAnswer> {
    return this.#ask({ kind: 'timeToLive', id }, caller);
  }

  /** Answers a batch of lease queries from a follower. Rejects if this member is not the leader. */
  async answer(questions: Uint8Array): Promise<Uint8Array> {
    return encodeAnswers(await Promise.all(decodeQueries(questions).map((one) => this.#answerAsLeader(one))));
  }

  async #ask(question: LeaseQuery, caller: Caller): Promise<LeaseAnswer> {
    const { leadership, clock, requestTimeoutMs } = this.#options;
    const deadlineMs = clock.monotonicMs() + requestTimeoutMs;
    for (;;) {
      try {
        if (leadership.leads) return await this.#answerAsLeader(question);
        if (leadership.known) return await this.#questions.ask(question);
      } catch (error) {
        if (caller.signal.aborted) throw error;
        this.#options.logger.debug('the leader did not respond to a lease query', { err: error });
      }
      const leftMs = deadlineMs - clock.monotonicMs();
      if (caller.signal.aborted || leftMs <= 0) throw toRpcError('timeout');
      await leadership.changed({ timeoutMs: Math.min(leftMs, askAgainMs), signal: caller.signal });
    }
  }

  async #answerAsLeader({ kind, id }: LeaseQuery): Promise<LeaseAnswer> {
    const { reads, machine, metrics } = this.#options;
    if (kind === 'renew') machine.lessor.hold(id);
    await reads.confirm();
    const { lessor, store } = machine;
    if (!lessor.isPrimary) throw toRpcError('notPrimaryLessor');
    const grantedTtlSeconds = store.leases.get(id)?.ttlSeconds ?? 0;
    if (kind === 'timeToLive') {
      return { ttlSeconds: lessor.remainingSeconds(id) ?? -1, grantedTtlSeconds };
    }
    const renewed = await this.#renew(id);
    if (typeof renewed === 'number') metrics.renewed.add(1);
    if (renewed === 'expired') await lessor.revoked(id);
    // If this member lost leadership meanwhile, it cannot know whether the new leader will expire the lease, so it must
    // not report the lease as expired.
    const isUnknown = renewed === 'notPrimary' || (renewed === 'expired' && machine.store.leases.get(id) !== undefined);
    if (isUnknown) throw toRpcError('notPrimaryLessor');
    return { ttlSeconds: typeof renewed === 'number' ? renewed : 0, grantedTtlSeconds };
  }

  /**
   * Renews a lease. If a checkpoint in the log may record less than the full TTL, first writes a checkpoint with the
   * full TTL.
   */
  async #renew(id: bigint): Promise<Exclude<Renewal, 'lowered'>> {
    const { machine, leadership, checkpoints } = this.#options;
    const { lessor } = machine;
    const { changes } = leadership;
    for (;;) {
      const renewed = lessor.renew(id);
      if (renewed !== 'lowered') return renewed;
      await checkpoints.restore(id);
      // Fail the renewal if this member lost and regained leadership during the write, because it does not know what
      // the intervening leader did with the lease.
      if (leadership.changes !== changes) return 'notPrimary';
    }
  }

  /** Revokes expired leases, after confirming that this member still leads. */
  async #expire(nowMs: number): Promise<void> {
    const { machine, leadership, reads, tickMs, logger } = this.#options;
    if (this.#revoking) return;
    const due = machine.lessor.expired(nowMs, Math.ceil((expiriesPerSecond * tickMs) / 1000));
    if (due.length === 0) return;
    this.#revoking = true;
    const { changes } = leadership;
    try {
      await reads.confirm();
      // Skip the revocations if this member lost and regained leadership meanwhile, because its promotion restarted
      // every lease's timer.
      if (machine.lessor.isPrimary && leadership.changes === changes)
        await Promise.all(due.map((id) => this.#revoke(id)));
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      logger.debug('failed to revoke expired leases', { err: error });
    } finally {
      this.#revoking = false;
    }
  }

  async #revoke(id: bigint): Promise<void> {
    const body = etcdserverpb.LeaseRevokeRequest.encode({ ID: fromId(id) }).finish();
    const { enabled, revision } = this.#options.machine.store.auth;
    const caller = enabled ? { name: root, authRevision: revision } : undefined;
    const { ok } = await this.#options.proposals.submit('leaseRevoke', body, caller);
    if (ok) this.#options.metrics.expired.add(1);
  }
}
