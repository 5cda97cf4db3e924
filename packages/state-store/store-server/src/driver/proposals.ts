/**
 * Tracks the proposals of this member's clients. Proposals are collected during one event loop iteration, passed to
 * Raft as one batch, and answered when this member applies them. Each proposal is passed to Raft only once. While there
 * is no leader or a leadership transfer is in progress, proposals stay queued.
 *
 * Invariant: sent proposals are ordered by the term in which they were sent. When an entry of a later term is applied,
 * unapplied proposals from earlier terms are considered lost with their leader, and fail immediately.
 */
import { type Clock, InFlightMap, type Randomness } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';
import {
  type Applied,
  type Caller,
  type EntryOutcome,
  type EntrySource,
  type EntryType,
  type StoreErrorCode,
  encodeEntry,
  isFrom,
  maxCallerNameBytes,
  requestIdOf,
  buildEntrySource,
  toRpcError,
} from '@flotilla/mvcc';
import type { RequestDurations } from '../metrics/request-durations.ts';
import { entryMemoryBytes } from './compaction.ts';
import type { SpaceQuota } from './space-quota.ts';

/** Maximum number of pending proposals. Further proposals are rejected. */
const maxPending = 65_536;
const maxQueuedBytes = 256 * 1024 * 1024;
/** Size in bytes at which a batch of proposals is closed. The remaining proposals go into further batches. */
const maxBatchBytes = 4 * 1024 * 1024;

export interface ProposalsOptions {
  readonly self: bigint;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly requestTimeoutMs: number;
  readonly maxRequestBytes: number;
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
  /** Returns the number of entries that are committed but not yet applied. */
  readonly applyLag: () => number;
  readonly quota: Pick<SpaceQuota, 'hasSpaceFor' | 'alarm'>;
  readonly durations: Pick<RequestDurations, 'add'>;
  /** Returns the error code for a proposal that started at `startedMs` and timed out. */
  readonly timeoutReason: (startedMs: number) => StoreErrorCode;
}

/** Maximum number of committed but unapplied entries. Above it, new proposals are rejected. */
const maxApplyLag = 5000;

interface Pending {
  readonly type: EntryType;
  readonly counter: number;
  readonly data: Uint8Array;
  readonly startedMs: number;
  /** The term in which the proposal was passed to Raft, or 0 while it is still queued. */
  term: number;
  resolve(outcome: EntryOutcome): void;
  reject(error: Error): void;
}

export class Proposals {
  readonly #options: ProposalsOptions;
  /**
   * An ID of this member and of its current process, which is included in each proposed entry. It ensures that an entry
   * proposed before a restart is never taken for the result of a current call.
   */
  readonly #source: EntrySource;
  #counter = 0;
  #queue: Pending[] = [];
  #queuedBytes = 0;
  readonly #sent = new InFlightMap<number, Pending>();
  #failed = 0;
  /** Caches `oldestMs` until a proposal ends, because finding a Map's first entry is slow after many deletions. */
  #oldestMs: number | undefined;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    const run = Buffer.from(options.randomness.bytes(4)).readUInt32BE();
    this.#source = buildEntrySource({ memberId: options.self, run });
  }

  /** Number of pending proposals. */
  get pendingCount(): number {
    return this.#queue.length + this.#sent.size;
  }

  /** Total number of failed proposals. */
  get failedCount(): number {
    return this.#failed;
  }

  /** The monotonic time at which the oldest pending proposal was submitted, or undefined if none is pending. */
  get oldestMs(): number | undefined {
    if (this.#oldestMs !== undefined) return this.#oldestMs;
    const [oldest = this.#queue[0]] = this.#sent.values();
    return (this.#oldestMs = oldest?.startedMs);
  }

  /**
   * Proposes an entry, and resolves with its outcome when this member applies it.
   * @param caller the user who made the request. Default: anonymous
   * @throws RpcError (as a rejection) if the proposal is rejected, is lost or times out. The entry may or may not have
   *   been applied.
   */
  submit(type: EntryType, body: Uint8Array, caller?: Caller): Promise<EntryOutcome> {
    return this.#options.quota.hasSpaceFor(type, body) ? this.#submit(type, body, caller) : this.#refuseWithoutSpace();
  }

  /**
   * Rejects a request with "no space". Raises the NOSPACE alarm first, because the rejected client may check for the
   * alarm immediately.
   */
  async #refuseWithoutSpace(): Promise<never> {
    await this.#submit('alarm', this.#options.quota.alarm);
    throw toRpcError('noSpace');
  }

  #submit(type: EntryType, body: Uint8Array, caller?: Caller): Promise<EntryOutcome> {
    return new Promise((resolve, reject) => {
      const rejection = this.#rejection(body, caller);
      if (rejection) return reject(toRpcError(rejection));
      const counter = ++this.#counter;
      const data = encodeEntry({ type, source: this.#source, requestId: counter, caller, body });
      const startedMs = this.#options.clock.monotonicMs();
      this.#queue.push({ type, counter, data, startedMs, term: 0, resolve, reject });
      this.#queuedBytes += data.length;
      this.#options.schedule();
    });
  }

  #rejection(body: Uint8Array, caller: Caller | undefined): StoreErrorCode | undefined {
    const { maxRequestBytes, applyLag } = this.#options;
    if (body.length > maxRequestBytes) return 'requestTooLarge';
    if (caller && Buffer.byteLength(caller.name) > maxCallerNameBytes) return 'requestTooLarge';
    const full = this.pendingCount >= maxPending || this.#queuedBytes >= maxQueuedBytes;
    return full || applyLag() > maxApplyLag ? 'busy' : undefined;
  }

  /** Hands the pending proposals to raft, in batches, until they take `allowanceBytes`. Returns the bytes they take. */
  flush(raft: Pick<Raft, 'propose' | 'term'>, allowanceBytes: number): number {
    let bytes = 0;
    while (this.#queue.length > 0 && bytes < allowanceBytes) {
      const batch = this.#nextBatch(Math.min(maxBatchBytes, allowanceBytes));
      const acceptance = raft.propose(batch.map((pending) => pending.data));
      if (acceptance !== 'accepted') break;
      this.#queue.splice(0, batch.length);
      for (const pending of batch) {
        pending.term = raft.term;
        this.#queuedBytes -= pending.data.length;
        this.#sent.set(pending.counter, pending);
        bytes += entryMemoryBytes(pending.data);
      }
    }
    return bytes;
  }

  #nextBatch(maxBytes: number): readonly Pending[] {
    let bytes = 0;
    let count = 0;
    while (count < this.#queue.length && (count === 0 || bytes < maxBytes)) {
      bytes += this.#queue[count]?.data.length ?? 0;
      count++;
    }
    return this.#queue.slice(0, count);
  }

  /** Returns true if a call on this member waits for the entry. */
  readonly hasCaller = (data: Uint8Array): boolean =>
    isFrom(data, this.#source) && this.#sent.get(requestIdOf(data)) !== undefined;

  /** Handles an applied entry: if this member proposed the entry, completes the waiting call. */
  applied(data: Uint8Array, { requestId, outcome }: Applied): void {
    if (!isFrom(data, this.#source)) return;
    const pending = this.#sent.get(requestId);
    if (!pending) return;
    this.#sent.delete(requestId);
    this.#oldestMs = undefined;
    this.#measure(pending, true);
    pending.resolve(outcome);
  }

  /**
   * Called when an entry of `term` is applied. Fails the proposals sent in earlier terms, because they can no longer
   * commit.
   */
  reachedTerm(term: number): void {
    for (const pending of this.#sent.values()) {
      if (pending.term >= term) return;
      this.#sent.delete(pending.counter);
      this.#reject(pending, 'leaderChanged');
    }
  }

  /**
   * Fails all sent proposals after a snapshot was installed. The snapshot may already include them, so their outcome is
   * unknown.
   */
  skipped(): void {
    for (const pending of this.#sent.values()) this.#reject(pending, 'leaderChanged');
    this.#sent.clear();
  }

  /**
   * Fails the proposals that have timed out. The sent and the queued proposals are in arrival order, so each scan stops
   * at the first one that has not timed out.
   * @param slowdown the factor by which starvation lengthens the timeout
   */
  expire(nowMs: number, slowdown = 1): void {
    const { timeoutReason } = this.#options;
    const requestTimeoutMs = slowdown * this.#options.requestTimeoutMs;
    for (const pending of this.#sent.values()) {
      if (pending.startedMs + requestTimeoutMs > nowMs) break;
      this.#sent.delete(pending.counter);
      this.#reject(pending, timeoutReason(pending.startedMs));
    }
    let late = 0;
    while (late < this.#queue.length && (this.#queue[late]?.startedMs ?? nowMs) + requestTimeoutMs <= nowMs) late++;
    for (const pending of this.#queue.splice(0, late)) {
      this.#queuedBytes -= pending.data.length;
      // This proposal was never sent, so it certainly had no effect. Like etcd, report "deadline exceeded" in this
      // case.
      this.#reject(pending, 'deadlineExceeded');
    }
  }

  /** Fails all pending proposals. */
  failAll(code: StoreErrorCode): void {
    for (const pending of [...this.#sent.values(), ...this.#queue]) this.#reject(pending, code);
    this.#sent.clear();
    this.#queue = [];
    this.#queuedBytes = 0;
  }

  #reject(pending: Pending, code: StoreErrorCode): void {
    this.#failed++;
    this.#oldestMs = undefined;
    this.#measure(pending, false);
    pending.reject(toRpcError(code));
  }

  /**
   * Records a request's duration in the metrics. As in etcd, a request that the store rejects at apply time counts as a
   * success, because it got a response.
   */
  #measure({ type, startedMs }: Pending, success: boolean): void {
    const { durations, clock } = this.#options;
    durations.add(type, { success, ms: clock.monotonicMs() - startedMs });
  }
}
