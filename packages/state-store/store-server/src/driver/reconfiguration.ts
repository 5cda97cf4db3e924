/**
 * Carries a membership change from the member that received the client's request to the leader, which appends it. The
 * change is a store entry wrapped in a Raft conf change. This member sends each change only once, and answers the
 * client when it applies the change itself.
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
} from '@flotilla/mvcc';
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { Leadership } from './leadership.ts';
import type { ReconfigurationRules } from './reconfiguration-rules.ts';

/** Milliseconds before a change is retried when no leader is known or the leader cannot accept the change yet. */
const leaderWaitMs = 20;
/** Maximum number of pending membership changes on this member. Further requests are rejected. */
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
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
  /** Returns the error code for a request that started at `startedMs` and timed out. */
  readonly timeoutReason: (startedMs: number) => StoreErrorCode;
}

/** Counters of the successful and failed learner promotions while this member was the leader. */
export interface PromotionMetrics {
  readonly learnerPromotions: Tally;
  readonly failedLearnerPromotions: Family<Tally, ['Reason']>;
}

/** A membership change: the type and body of the store entry, and the matching change to Raft's configuration. */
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

/**
 * The leader's response to a membership change. `later` means that the receiver cannot accept the change now or is not
 * the leader, so the sender should retry.
 */
type Acceptance = 'accepted' | 'later' | StoreErrorCode;

export class Reconfiguration {
  readonly #options: ReconfigurationOptions;
  /**
   * Tags each proposed membership change with this member's ID and a random ID of this process. A change that was
   * proposed before a restart is then never mistaken for one that a caller is waiting for now.
   */
  readonly #source: EntrySource;
  #counter = 0;
  readonly #waiting = new Map<number, Waiting>();

  constructor(options: ReconfigurationOptions) {
    this.#options = options;
    const run = Buffer.from(options.randomness.bytes(4)).readUInt32BE();
    this.#source = buildEntrySource({ memberId: options.self, run });
  }

  /**
   * Proposes a membership change, and resolves with its outcome when this member applies it.
   * @throws RpcError (as a rejection) if the change is rejected, is lost or times out. It may or may not have taken
   *   effect.
   */
  async submit({ type, body, member }: MembershipRequest): Promise<Outcome<EntryResponse>> {
    // Raft reserves this id to mean "no node", so no member can have it.
    if (member.id === noNode) throw toRpcError('memberNotFound');
    if (this.#waiting.size >= maxWaiting) throw toRpcError('busy');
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

  /** Handles an applied conf change: if this member proposed the change, completes the waiting call. */
  applied(context: Uint8Array, { type, requestId, outcome }: Applied): void {
    if (type === 'memberPromote' && this.#options.leadership.leads)
      this.#countPromotion(outcome.ok ? undefined : outcome.error.code);
    if (isFrom(context, this.#source)) this.#waiting.get(requestId)?.resolve(outcome);
  }

  /**
   * Called when an entry of `term` is applied. Fails the calls whose change was sent in an earlier term. Such a change
   * may still take effect, because the member that received it may append it as the leader of a later term.
   */
  reachedTerm(term: number): void {
    for (const [requestId, waiting] of this.#waiting) {
      if (waiting.term > 0 && waiting.term < term) this.#fail(requestId, 'leaderChanged');
    }
  }

  /**
   * Fails all changes already sent to a leader, after a snapshot was installed. The snapshot may include them, so their
   * outcome is unknown.
   */
  skipped(): void {
    this.reachedTerm(Infinity);
  }

  /** Handles a change that another member forwarded: appends it if this member leads. */
  answer(question: Uint8Array): Uint8Array {
    return encodeValue({ acceptance: this.#propose(changeIn(question)) });
  }

  /** Fails all pending membership changes with the given error code. */
  failAll(code: StoreErrorCode): void {
    for (const requestId of this.#waiting.keys()) this.#fail(requestId, code);
  }

  #fail(requestId: number, code: StoreErrorCode): void {
    this.#waiting.get(requestId)?.reject(toRpcError(code));
    this.#waiting.delete(requestId);
  }

  /**
   * Delivers a change to the leader, retrying until the leader accepts or rejects it or the call ends. Resolves with
   * the leader's error code if the change is rejected.
   */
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
      await leadership.changed({ timeoutMs: leaderWaitMs });
    }
    return undefined;
  }

  /**
   * Forwards a change to the leader and returns its response. A missing response is treated as `accepted`, because the
   * change may have arrived and must not be sent twice.
   */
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
        // Raft refuses to remove the last voter, because the cluster could then commit nothing.
        return 'notEnoughStartedMembers';
      default:
        return 'later';
    }
  }
}

function isAcceptance(value: unknown): value is Acceptance {
  return typeof value === 'string' && (value === 'accepted' || value === 'later' || Object.hasOwn(etcdErrors, value));
}

/**
 * Decodes the conf change in a query that another member forwarded.
 * @throws RpcError if the query contains no valid change.
 */
function changeIn(question: Uint8Array): ConfChange {
  const { change } = decodeValue(question);
  try {
    if (change instanceof Uint8Array) return decodeConfChange(change);
  } catch (error) {
    if (!(error instanceof ConfChangeFormatError)) throw error;
  }
  throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed peer query');
}
