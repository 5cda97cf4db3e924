/**
 * Proposals of this member's clients: collected over a turn, handed to raft as one batch, answered when they are
 * applied here. Each is given to raft once. Without a leader, or while leadership moves, they wait unsent.
 *
 * Invariant: sent proposals stand in the order of the terms they were sent in. When an entry of a later term is
 * applied, those sent in earlier terms and not applied yet are treated as lost with their leader: they fail at once.
 */
import { type Clock, InFlightMap, type Randomness } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';
import {
  type Applied,
  type Caller,
  type EntryResponse,
  type EntrySource,
  type EntryType,
  type Outcome,
  type StoreErrorCode,
  encodeEntry,
  isFrom,
  maxCallerNameBytes,
  buildEntrySource,
  toRpcError,
} from '@flotilla/store';
import type { RequestDurations } from '../metrics/request-durations.ts';
import type { SpaceQuota } from './space-quota.ts';

/** The most proposals that may wait for an answer. More are refused. */
const maxPending = 65_536;
const maxQueuedBytes = 256 * 1024 * 1024;
/** The most bytes in one batch. More data is split into several batches. */
const maxBatchBytes = 4 * 1024 * 1024;

export interface ProposalsOptions {
  readonly self: bigint;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly requestTimeoutMs: number;
  readonly maxRequestBytes: number;
  /** Schedules a turn of the driver. */
  readonly schedule: () => void;
  /** Entries that are committed and not applied. */
  readonly applyLag: () => number;
  readonly quota: Pick<SpaceQuota, 'hasSpaceFor' | 'alarm'>;
  readonly durations: Pick<RequestDurations, 'add'>;
  /** Returns the error code for a proposal that started at `startedMs` and timed out. */
  readonly timeoutReason: (startedMs: number) => StoreErrorCode;
}

/** Committed entries that may wait to be applied before requests are refused. */
const maxApplyLag = 5000;

interface Pending {
  readonly type: EntryType;
  readonly counter: number;
  readonly data: Uint8Array;
  readonly startedMs: number;
  /** The term in which the proposal was given to raft; 0 until then. */
  term: number;
  resolve(outcome: Outcome<EntryResponse>): void;
  reject(error: Error): void;
}

export class Proposals {
  readonly #options: ProposalsOptions;
  /** Identifies this run, so that entries from an earlier run never complete calls of this one. */
  readonly #source: EntrySource;
  #counter = 0;
  #queue: Pending[] = [];
  #queuedBytes = 0;
  readonly #sent = new InFlightMap<number, Pending>();
  #failed = 0;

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

  /**
   * Proposes an entry; resolves with its outcome when it is applied here.
   * @param caller the user who made the request. Default: anonymous
   * @throws RpcError (as a rejection) if it is rejected, lost or times out; it may or may not have been applied.
   */
  submit(type: EntryType, body: Uint8Array, caller?: Caller): Promise<Outcome<EntryResponse>> {
    return this.#options.quota.hasSpaceFor(type, body) ? this.#submit(type, body, caller) : this.#refuseWithoutSpace();
  }

  /** Raises the alarm first: a rejected client may check for it. */
  async #refuseWithoutSpace(): Promise<never> {
    await this.#submit('alarm', this.#options.quota.alarm);
    throw toRpcError('noSpace');
  }

  #submit(type: EntryType, body: Uint8Array, caller?: Caller): Promise<Outcome<EntryResponse>> {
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
    return full || applyLag() > maxApplyLag ? 'tooManyRequests' : undefined;
  }

  /** Hands the pending proposals to raft, in batches. */
  flush(raft: Raft): void {
    while (this.#queue.length > 0) {
      const batch = this.#nextBatch();
      const acceptance = raft.propose(batch.map((pending) => pending.data));
      if (acceptance !== 'accepted') return;
      this.#queue.splice(0, batch.length);
      for (const pending of batch) {
        pending.term = raft.term;
        this.#queuedBytes -= pending.data.length;
        this.#sent.set(pending.counter, pending);
      }
    }
  }

  #nextBatch(): readonly Pending[] {
    let bytes = 0;
    let count = 0;
    while (count < this.#queue.length && (count === 0 || bytes < maxBatchBytes)) {
      bytes += this.#queue[count]?.data.length ?? 0;
      count++;
    }
    return this.#queue.slice(0, count);
  }

  /** Called when an entry is applied; completes its call if this member proposed it. */
  applied(data: Uint8Array, { requestId, outcome }: Applied): void {
    if (!isFrom(data, this.#source)) return;
    const pending = this.#sent.get(requestId);
    if (!pending) return;
    this.#sent.delete(requestId);
    this.#measure(pending, true);
    pending.resolve(outcome);
  }

  /** An entry of `term` was applied, so proposals sent in earlier terms can no longer commit. */
  reachedTerm(term: number): void {
    for (const pending of this.#sent.values()) {
      if (pending.term >= term) return;
      this.#sent.delete(pending.counter);
      this.#reject(pending, 'leaderChanged');
    }
  }

  /** Entries that were sent may have been applied by a snapshot, so their outcome is unknown. */
  skipped(): void {
    for (const pending of this.#sent.values()) this.#reject(pending, 'leaderChanged');
    this.#sent.clear();
  }

  /** Fails the proposals that have timed out. Both lists are in arrival order. */
  expire(nowMs: number): void {
    const { requestTimeoutMs, timeoutReason } = this.#options;
    for (const pending of this.#sent.values()) {
      if (pending.startedMs + requestTimeoutMs > nowMs) break;
      this.#sent.delete(pending.counter);
      this.#reject(pending, timeoutReason(pending.startedMs));
    }
    let late = 0;
    while (late < this.#queue.length && (this.#queue[late]?.startedMs ?? nowMs) + requestTimeoutMs <= nowMs) late++;
    for (const pending of this.#queue.splice(0, late)) {
      this.#queuedBytes -= pending.data.length;
      // The proposal was never sent, so it certainly had no effect. etcd reports the call's deadline in this case.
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
    this.#measure(pending, false);
    pending.reject(toRpcError(code));
  }

  /** As in etcd, a request that is rejected when applied counts as a success, because it got a response. */
  #measure({ type, startedMs }: Pending, success: boolean): void {
    const { durations, clock } = this.#options;
    durations.add(type, { success, ms: clock.monotonicMs() - startedMs });
  }
}
