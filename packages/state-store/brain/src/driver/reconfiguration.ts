/**
 * Changes of the membership, from the member that was asked to the leader that appends them. A change is an entry of the store,
 * carried by one of raft's conf changes. It leaves this member once; the call is answered when it is applied here.
 */
import { type Clock, type Randomness, markHandled } from '@flotilla/base';
import type { Family, Tally } from '@flotilla/base/metrics';
import {
  type ConfChange,
  ConfChangeFormatError,
  type MemberChange,
  type NodeId,
  type Raft,
  decodeConfChange,
  encodeConfChange,
  noNode,
} from '@flotilla/raft';
import {
  type Applied,
  type EntryResponse,
  type EntrySource,
  type MembershipEntryType,
  type Outcome,
  type StoreErrorCode,
  decodeEntry,
  encodeEntry,
  etcdErrors,
  isFrom,
  buildEntrySource,
  formatCancelReason,
  toRpcError,
} from '@flotilla/store';
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { ReconfigurationRules } from './reconfiguration-rules.ts';

/** A leader that can't take a change yet, or a leader that is not known yet, is asked again after this time. */
const retryMs = 20;
/** More calls may not wait; each is a change of the whole cluster. */
const maxWaiting = 64;

export interface ReconfigurationOptions {
  readonly self: NodeId;
  readonly raft: Raft;
  readonly rules: ReconfigurationRules;
  readonly transport: PeerTransport;
  readonly leadership: Leadership;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly requestTimeoutMs: number;
  readonly metrics: PromotionMetrics;
  /** Schedules a turn of the driver. */
  readonly schedule: () => void;
  /** Returns the error code for a request that started at `startedMs` and timed out. */
  readonly timeoutReason: (startedMs: number) => StoreErrorCode;
}

/** Counts the outcomes of promotions of learners while this member led. */
export interface PromotionMetrics {
  readonly learnerPromotions: Tally;
  readonly failedLearnerPromotions: Family<Tally, ['Reason']>;
}

/** A change of one member, and the entry that carries it. */
export interface MembershipRequest {
  readonly type: MembershipEntryType;
  readonly body: Uint8Array;
  readonly member: MemberChange;
}

interface Waiting {
  /** The term in which the change was sent to the leader; 0 until then. */
  term: number;
  resolve(outcome: Outcome<EntryResponse>): void;
  reject(error: Error): void;
}

/** The leader's decision about a change; `later`: it can't take it now, or does not lead. */
type Acceptance = 'accepted' | 'later' | StoreErrorCode;

export class Reconfiguration {
  readonly #options: ReconfigurationOptions;
  /** Names this run, so that entries of an earlier one never answer calls of this one. */
  readonly #source: EntrySource;
  #counter = 0;
  readonly #waiting = new Map<number, Waiting>();

  constructor(options: ReconfigurationOptions) {
    this.#options = options;
    const run = Buffer.from(options.randomness.bytes(4)).readUInt32BE();
    this.#source = buildEntrySource({ memberId: options.self, run });
  }

  /**
   * Resolves with the outcome of a change when it is applied here.
   * @throws RpcError (as a rejection) when it is refused, lost or too late: then it may or may not have happened.
   */
  async submit({ type, body, member }: MembershipRequest): Promise<Outcome<EntryResponse>> {
    // Raft uses this id for "nobody", so no member has it.
    if (member.id === noNode) throw toRpcError('memberNotFound');
    if (this.#waiting.size >= maxWaiting) throw toRpcError('tooManyRequests');
    const { clock, requestTimeoutMs, timeoutReason } = this.#options;
    const requestId = ++this.#counter;
    const context = encodeEntry({ type, source: this.#source, requestId, body });
    const startedMs = clock.monotonicMs();
    const applied = new Promise<Outcome<EntryResponse>>((resolve, reject) => {
      this.#waiting.set(requestId, { term: 0, resolve, reject });
    });
    const timer = clock.after(requestTimeoutMs, () => this.#fail(requestId, timeoutReason(startedMs)));
    markHandled(applied);
    try {
      const change: ConfChange = { kind: 'change', transition: 'auto', members: [member], context };
      const rejected = await this.#deliver(change, requestId);
      if (rejected) throw toRpcError(rejected);
      return await applied;
    } finally {
      timer.cancel();
      this.#waiting.delete(requestId);
    }
  }

  /** A conf change was applied; if it is ours, its call is answered. */
  applied(context: Uint8Array, { type, requestId, outcome }: Applied): void {
    if (type === 'memberPromote' && this.#options.leadership.leads)
      this.#countPromotion(outcome.ok ? undefined : outcome.error.code);
    if (isFrom(context, this.#source)) this.#waiting.get(requestId)?.resolve(outcome);
  }

  /**
   * An entry of `term` was applied: fails the calls whose change was sent in an earlier term. Such a change may still
   * happen, because its receiver may append it as the leader of a later term.
   */
  reachedTerm(term: number): void {
    for (const [requestId, waiting] of this.#waiting) {
      if (waiting.term > 0 && waiting.term < term) this.#fail(requestId, 'leaderChanged');
    }
  }

  /** Changes that went to a leader may have been applied by a snapshot, so their outcome is unknown. */
  skipped(): void {
    this.reachedTerm(Infinity);
  }

  /** Handles a change that another member forwarded: appends it if this member leads. */
  answer(question: Uint8Array): Uint8Array {
    return encodeValue({ acceptance: this.#propose(changeIn(question)) });
  }

  /** Fails everything that waits. */
  failAll(code: StoreErrorCode): void {
    for (const requestId of this.#waiting.keys()) this.#fail(requestId, code);
  }

  #fail(requestId: number, code: StoreErrorCode): void {
    this.#waiting.get(requestId)?.reject(toRpcError(code));
    this.#waiting.delete(requestId);
  }

  /** Sends a change to the leader, once, while its call waits. Resolves with the leader's rejection, if any. */
  async #deliver(change: ConfChange, requestId: number): Promise<StoreErrorCode | undefined> {
    const { raft, leadership, transport } = this.#options;
    for (let waiting = this.#waiting.get(requestId); waiting; waiting = this.#waiting.get(requestId)) {
      const { leader } = leadership;
      let acceptance: Acceptance = 'later';
      waiting.term = raft.term;
      if (leadership.leads) acceptance = this.#propose(change);
      else if (leader !== noNode && transport.connected(leader)) acceptance = await this.#askLeader(leader, change);
      if (acceptance === 'accepted') return undefined;
      if (acceptance !== 'later') return acceptance;
      waiting.term = 0;
      await leadership.changed({ timeoutMs: retryMs });
    }
    return undefined;
  }

  /** A request without an answer may still have arrived, so it is not sent again. */
  async #askLeader(leader: NodeId, change: ConfChange): Promise<Acceptance> {
    const { transport, clock, requestTimeoutMs } = this.#options;
    const abort = new AbortController();
    const timer = clock.after(requestTimeoutMs, () => abort.abort());
    try {
      const question = encodeValue({ kind: 'confChange', change: encodeConfChange(change) });
      const { acceptance } = decodeValue(await transport.ask(leader, question, abort.signal));
      return isAcceptance(acceptance) ? acceptance : 'accepted';
    } catch {
      return 'accepted';
    } finally {
      timer.cancel();
    }
  }

  #countPromotion(rejected: StoreErrorCode | undefined): void {
    const { learnerPromotions, failedLearnerPromotions } = this.#options.metrics;
    if (rejected) failedLearnerPromotions.with(formatCancelReason(rejected)).add(1);
    else learnerPromotions.add(1);
  }

  #propose(change: ConfChange): Acceptance {
    const { raft, rules, schedule } = this.#options;
    if (raft.role !== 'leader') return 'later';
    const { type, body } = decodeEntry(change.context);
    const rejected = type === 'memberPromote' ? rules.rejectedPromotion(raft.status(), body) : undefined;
    if (rejected) {
      this.#countPromotion(rejected);
      return rejected;
    }
    switch (raft.proposeConfChange(change)) {
      case 'accepted':
        schedule();
        return 'accepted';
      case 'invalid':
        // The last voter stays: nobody could decide anything without it.
        return 'notEnoughStartedMembers';
      default:
        return 'later';
    }
  }
}

function isAcceptance(value: unknown): value is Acceptance {
  return typeof value === 'string' && (value === 'accepted' || value === 'later' || Object.hasOwn(etcdErrors, value));
}

/** @throws RpcError when the question holds no change. */
function changeIn(question: Uint8Array): ConfChange {
  const { change } = decodeValue(question);
  try {
    if (change instanceof Uint8Array) return decodeConfChange(change);
  } catch (error) {
    if (!(error instanceof ConfChangeFormatError)) throw error;
  }
  throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed peer query');
}
