/**
 * The replicated state machine, which implements `Store`. It applies log entries in order to the keyspace, leases,
 * members and users, and notifies its listeners (the watch hub and the state writer) once per call of `apply`. The
 * result of an entry depends only on the entry and the state.
 */
import { assert } from '@flotilla/base';
import { type Encoded, clampInteger, etcdserverpb, fromId, fromUnsignedId, toId } from '@flotilla/wire';
import { type AlarmChange, AlarmTable, applyAlarm, forbiddenBy } from './alarms.ts';
import { applyAuth, authenticate } from './auth/apply-auth.ts';
import { type AuthChanges, AuthState } from './auth/auth-state.ts';
import { type Access, rejectedEntry, rejectedRange, rejectedTxn } from './auth/request-access.ts';
import { noBytes } from './encoding/bytes.ts';
import { MemberTable, type MembershipChanges } from './membership.ts';
import { startCompaction } from './mvcc/compaction.ts';
import { countComparedKeys } from './mvcc/compare.ts';
import { toMessage } from './mvcc/key-value.ts';
import { type CompactionObserver, Keyspace, type KeyspaceOptions } from './mvcc/keyspace.ts';
import { type Lease, LeaseTable, type LeaseView, plainLease, viewLeases, wholeLease } from './mvcc/lease-table.ts';
import type { OperationCounts } from './mvcc/operation-counts.ts';
import { applyTxn, oldestRevisionOf, planReadOnlyTxn, rejectedSinglePut } from './mvcc/txn.ts';
import { WriteTxn } from './mvcc/write-txn.ts';
import { type AnsweredType, describeAnswer, encodePoint } from './reads/answer-encoding.ts';
import { type RangeResponse, copyVersion, readKeys, resolveReadRevision } from './reads/range.ts';
import { type LeaseRead, planLeaseKeys, planLeaseList } from './reads/lease-lists.ts';
import { Reading } from './reads/reading.ts';
import { StreamedRange } from './reads/streamed-range.ts';
import { endlessSlice } from './mvcc/slice.ts';
import { type RangeRead, type RangeRequest, type ReadState, View } from './mvcc/view.ts';
import { type AuthEntryType, type Caller, type EntryType, decodeEntry, isAuthEntry } from './requests/entry.ts';
import { type Answer, type Outcome, type StoreErrorCode, storeRejection } from './requests/errors.ts';
import { decodeLeaseCheckpoint } from './requests/lease-checkpoint.ts';
import { maxLeaseTtlSeconds } from './requests/request-checks.ts';
import { decodePut, decodeTxn } from './requests/request-decoding.ts';
import type { Applied, CommittedEntry, EntryResponse, Store } from './store.ts';

/**
 * The changes made by one call of `apply`. Changes to keys are not listed, and are identified only by their revisions.
 */
export interface AppliedBatch {
  /** The store's revision before this batch. The batch's key changes are the history from there up to `revision`. */
  readonly revisionBefore: number;
  readonly revision: number;
  readonly compactRevision: number;
  readonly index: number;
  readonly term: number;
  /** The changes to the members and to Raft's configuration, or undefined if there were none. */
  readonly membership: MembershipChanges | undefined;
  /**
   * The lease changes in order. Each item has the lease's new state after a grant or checkpoint, or undefined after a
   * revocation.
   */
  readonly leases: readonly (readonly [id: bigint, lease: Lease | undefined])[];
  readonly alarms: readonly AlarmChange[];
  /** The changes to users, roles and auth settings, or undefined if there were none. */
  readonly auth: AuthChanges | undefined;
}

/** The revisions and the log position that the applied state has reached. */
export interface StatePosition {
  readonly revision: number;
  readonly compactRevision: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
}

/** The outcome of an entry, with the oldest revision that its response reads if it has key-value pairs. */
type Written = Outcome<EntryResponse> | (Answer<EntryResponse> & { readonly oldestRead: number });

/** A shared empty list, which avoids allocations because most batches change no lease or alarm. */
const none: readonly never[] = [];

export const emptyPosition: StatePosition = { revision: 1, compactRevision: -1, appliedIndex: 0, appliedTerm: 0 };

export class StateMachine implements Store {
  readonly leaseTable = new LeaseTable();
  readonly alarms = new AlarmTable();
  readonly auth = new AuthState();
  readonly membership = new MemberTable();
  readonly keyspace: Keyspace;
  readonly leases: LeaseView;
  readonly #compactsAtOnce: boolean;
  readonly #listeners = new Set<(batch: AppliedBatch) => void>();
  #revision = emptyPosition.revision;
  #compactRevision = emptyPosition.compactRevision;
  #compactedTo = emptyPosition.compactRevision;
  #appliedIndex = emptyPosition.appliedIndex;
  #appliedTerm = emptyPosition.appliedTerm;
  readonly #changedLeases: [bigint, Lease | undefined][] = [];
  readonly #changedAlarms: AlarmChange[] = [];

  constructor(options: KeyspaceOptions = {}) {
    this.keyspace = new Keyspace(this.leaseTable, options);
    this.leases = viewLeases(this.leaseTable, (id) => this.keyspace.table.key(id));
    this.#compactsAtOnce = !options.archive;
  }

  get revision(): number {
    return this.#revision;
  }

  get counts(): OperationCounts {
    return this.keyspace.counts;
  }

  get keyCount(): number {
    return this.keyspace.order.liveCount;
  }

  observeCompactions(observer: CompactionObserver): void {
    this.keyspace.compactionObserver = observer;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /** Calls `listener` at the end of each `apply`; returns a function that removes the listener. */
  follow(listener: (batch: AppliedBatch) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Sets the revisions and log position of a state that was loaded from disk. No entry may have been applied yet. */
  restore(position: StatePosition): void {
    assert(this.appliedIndex === 0, 'a state is restored over another');
    this.#revision = position.revision;
    this.#compactRevision = this.#compactedTo = position.compactRevision;
    this.#appliedTo(position.appliedIndex, position.appliedTerm);
  }

  replayLogins(entries: readonly CommittedEntry[]): void {
    if (!this.auth.enabled) return;
    for (const { index, data } of entries.toReversed()) {
      if (data.length === 0) continue;
      const { type, body } = decodeEntry(data);
      if (type === 'put' || type === 'deleteRange' || type === 'txn' || isAuthEntry(type)) return;
      if (type === 'authenticate') this.#authenticate(etcdserverpb.InternalAuthenticateRequest.decode(body), index);
    }
  }

  apply(
    entries: readonly CommittedEntry[],
    hasCaller: (data: Uint8Array) => boolean = () => false,
  ): readonly Applied[] {
    const revisionBefore = this.revision;
    const applied = entries.map((entry) => this.#applyEntry(entry, hasCaller));
    if (applied.length > 0) this.#notifyListeners(revisionBefore);
    if (this.#compactsAtOnce) this.#compactNow();
    return applied;
  }

  applyConfChange({ index, term, data }: CommittedEntry, settle: (isAccepted: boolean) => Uint8Array): Applied {
    this.#checkNext(index, term);
    const entry = data.length > 0 ? decodeEntry(data) : undefined;
    const rejected = entry && this.membership.change(entry.type, entry.body);
    this.membership.configure(settle(rejected === undefined));
    this.#appliedTo(index, term);
    this.#notifyListeners(this.revision);
    const outcome = rejected ? storeRejection(rejected) : this.#answer({});
    return { type: entry?.type ?? 'noop', requestId: entry?.requestId ?? 0, outcome };
  }

  /** Passes the changes since the last call to the listeners. */
  #notifyListeners(revisionBefore: number): void {
    const { revision, compactRevision, appliedIndex: index, appliedTerm: term } = this;
    const leases = this.#changedLeases.length > 0 ? this.#changedLeases.splice(0) : none;
    const alarms = this.#changedAlarms.length > 0 ? this.#changedAlarms.splice(0) : none;
    const auth = this.auth.takeChanges();
    const membership = this.membership.takeChanges();
    const batch = { revisionBefore, revision, compactRevision, index, term, leases, membership, alarms, auth };
    for (const listener of this.#listeners) listener(batch);
  }

  range(request: RangeRequest, caller?: Caller): Outcome<RangeResponse> {
    const opened = this.#openRange(request, caller);
    if (!opened.ok) return opened;
    const kvs = [];
    const slice = endlessSlice();
    const keys = readKeys(opened.response, slice);
    for (let step = keys.next(); ; step = keys.next()) {
      if (step.done === true) return this.#answer({ ...step.value, kvs });
      if (step.value !== undefined) kvs.push(toMessage(copyVersion(opened.response, step.value, slice)));
    }
  }

  encodedPoint(request: RangeRequest, header: Uint8Array, caller?: Caller): Outcome<Encoded> {
    const opened = this.#openRange(request, caller);
    if (!opened.ok) return opened;
    const { view } = opened.response;
    const id = view.find(request.key ?? noBytes);
    return this.#answer(encodePoint(header, id === undefined ? undefined : view.bytes(id, endlessSlice())));
  }

  readRange(request: RangeRequest, caller?: Caller): Outcome<Reading> {
    const opened = this.#openRange(request, caller);
    if (!opened.ok) return opened;
    const read = opened.response;
    return this.#answer(this.#reading('range', { read }, read.view.oldestRevision));
  }

  streamRange(request: RangeRequest, caller?: Caller): Outcome<StreamedRange> {
    const opened = this.#openRange(request, caller);
    if (!opened.ok) return opened;
    const pin = this.keyspace.pins.add(opened.response.view.oldestRevision);
    return this.#answer(new StreamedRange(pin, opened.response));
  }

  readOnlyTxn(request: etcdserverpb.TxnRequest.$Properties, caller?: Caller): Outcome<Reading> {
    const rejected = this.auth.enabled
      ? this.#refusedRead(caller, (access) => rejectedTxn(access, request))
      : undefined;
    if (rejected) return storeRejection(rejected);
    const state = this.#state();
    const pin = this.keyspace.pins.add(oldestRevisionOf(state, request));
    return this.#answer(
      new Reading(pin, function* (slice) {
        const planned = yield* planReadOnlyTxn(state, request, slice);
        return planned.ok ? { ...planned, response: yield* describeAnswer('txn', planned.response, slice) } : planned;
      }),
    );
  }

  readLeaseKeys(id: bigint, fields: etcdserverpb.LeaseTimeToLiveResponse.$Properties, caller?: Caller): Reading {
    return this.#readLeases(caller, (read) => planLeaseKeys(read, id, fields));
  }

  readLeaseList(expiryMsOf: (id: bigint) => number, caller?: Caller): Reading {
    return this.#readLeases(caller, (read) => planLeaseList(read, expiryMsOf));
  }

  #readLeases(caller: Caller | undefined, plan: (read: LeaseRead) => ReturnType<typeof planLeaseList>): Reading {
    const { keyspace, auth, leases, revision } = this;
    return new Reading(keyspace.pins.add(revision), function* (slice) {
      const planned = yield* plan({ keyspace, access: { auth, leases, caller }, slice });
      return typeof planned === 'string' ? storeRejection(planned) : { ok: true, response: planned, revision };
    });
  }

  countComparedKeys(request: etcdserverpb.TxnRequest.$Properties, max: number): number {
    return countComparedKeys(this.keyspace, request, max);
  }

  /** Checks and counts a range request outside a txn. */
  #openRange(request: RangeRequest, caller: Caller | undefined): Outcome<RangeRead> {
    const rejected = this.auth.enabled
      ? this.#refusedRead(caller, (access) => rejectedRange(access, request))
      : undefined;
    if (rejected) return storeRejection(rejected);
    this.#countRange();
    const revision = resolveReadRevision(this, request);
    return typeof revision === 'number' ? this.#answer({ view: new View(this.keyspace, revision), request }) : revision;
  }

  #reading(type: AnsweredType | 'range', response: object, oldestRevision: number): Reading {
    const { revision } = this;
    return new Reading(this.keyspace.pins.add(oldestRevision), function* (slice) {
      return { ok: true, response: yield* describeAnswer(type, response, slice), revision };
    });
  }

  /**
   * Runs the permission check for a read, and returns an error code if the read is denied. A caller whose auth revision
   * is newer than this member's is rejected like a caller with an old one.
   */
  #refusedRead(
    caller: Caller | undefined,
    check: (access: Access) => StoreErrorCode | undefined,
  ): StoreErrorCode | undefined {
    const rejected = check({ auth: this.auth, leases: this.leases, caller });
    return rejected ?? (caller && caller.authRevision !== this.auth.revision ? 'authRevisionOld' : undefined);
  }

  #state(): ReadState {
    return { keyspace: this.keyspace, revision: this.revision, compactRevision: this.compactRevision };
  }

  #countRange(): void {
    this.counts.ranges++;
    this.counts.endRun();
  }

  #applyEntry(entry: CommittedEntry, hasCaller: (data: Uint8Array) => boolean): Applied {
    const { index, term, data } = entry;
    this.#checkNext(index, term);
    if (data.length === 0) {
      this.#appliedTo(index, term);
      return { type: 'noop', requestId: 0, outcome: this.#answer({}) };
    }
    const { type, requestId, caller, body } = decodeEntry(data);
    const { auth, leases } = this;
    const rejected = auth.enabled ? rejectedEntry({ auth, leases, caller }, type, body) : undefined;
    const outcome = rejected ? storeRejection(rejected) : this.#applyBody(type, body, entry);
    this.#appliedTo(index, term);
    if (!('oldestRead' in outcome) || !hasCaller(data)) return { type, requestId, outcome };
    const reading = this.#reading(type as AnsweredType, outcome.response, outcome.oldestRead);
    return { type, requestId, outcome: { ...outcome, reading } };
  }

  #applyBody(type: EntryType, body: Uint8Array, { index, term }: CommittedEntry): Written {
    const forbidden = forbiddenBy(this.alarms, type, body);
    if (forbidden) return storeRejection(forbidden);
    switch (type) {
      case 'put':
        return this.#put(decodePut(body));
      case 'deleteRange':
        return this.#write((txn) => txn.deleteRange(etcdserverpb.DeleteRangeRequest.decode(body)));
      case 'txn':
        return this.#write((txn) => applyTxn(txn, decodeTxn(body)));
      case 'compact':
        return this.#compact(clampInteger(etcdserverpb.CompactionRequest.decode(body).revision));
      case 'leaseGrant':
        return this.#grant(etcdserverpb.LeaseGrantRequest.decode(body));
      case 'leaseRevoke':
        return this.#revoke(toId(etcdserverpb.LeaseRevokeRequest.decode(body).ID));
      case 'leaseCheckpoint':
        return this.#checkpointLeases(body, term);
      case 'memberAttributes':
        this.membership.describe(etcdserverpb.Member.decode(body));
        return this.#answer({});
      case 'alarm':
        return this.#alarm(etcdserverpb.AlarmRequest.decode(body));
      case 'authenticate':
        return this.#authenticate(etcdserverpb.InternalAuthenticateRequest.decode(body), index);
      case 'memberAdd':
      case 'memberUpdate':
      case 'memberRemove':
      case 'memberPromote':
        throw new Error(`an entry of type ${type} is not carried by a conf change`);
      default:
        return this.#changeAuth(type, body);
    }
  }

  #put(request: etcdserverpb.PutRequest.$Properties): Written {
    return this.#write((txn) => rejectedSinglePut(txn.before, request) ?? txn.put(request));
  }

  #write(change: (txn: WriteTxn) => EntryResponse | StoreErrorCode): Written {
    const txn = new WriteTxn(this.#state());
    const response = change(txn);
    this.#revision = txn.revision;
    this.counts.endRun();
    if (typeof response === 'string') return storeRejection(response);
    const { oldestRead } = txn;
    return oldestRead === Infinity
      ? this.#answer(response)
      : { ok: true, response, revision: txn.revision, oldestRead };
  }

  #compact(revision: number): Outcome<EntryResponse> {
    if (revision <= this.compactRevision) return storeRejection('compacted');
    if (revision > this.revision) return storeRejection('futureRevision');
    this.#compactRevision = revision;
    // A compaction counts as one range operation, because etcd reads a key to get the revision for its response.
    this.#countRange();
    return this.#answer({});
  }

  /** Discards the compacted versions that no reader needs. A store with an archive leaves this to its state writer. */
  #compactNow(): void {
    const from = this.#compactedTo;
    if (from >= this.compactRevision) return;
    const to = this.keyspace.pins.limit(this.compactRevision);
    if (to <= from) return;
    this.#compactedTo = to;
    startCompaction(this.keyspace, { from, to }).step(() => true);
  }

  #grant(request: etcdserverpb.LeaseGrantRequest): Outcome<EntryResponse> {
    const lease = wholeLease({ id: toId(request.ID), ttlSeconds: clampInteger(request.TTL) });
    if (lease.id === 0n) return storeRejection('leaseNotFound');
    if (lease.ttlSeconds > maxLeaseTtlSeconds) return storeRejection('leaseTtlTooLarge');
    if (this.leaseTable.get(lease.id)) return storeRejection('leaseExists');
    this.leaseTable.grant(lease);
    this.#changedLeases.push([lease.id, lease]);
    return this.#answer({ ID: fromId(lease.id), TTL: lease.ttlSeconds });
  }

  #revoke(id: bigint): Outcome<EntryResponse> {
    const lease = this.leaseTable.get(id);
    if (!lease) return storeRejection('leaseNotFound');
    return this.#write((txn) => {
      txn.deleteAttached(lease);
      this.leaseTable.remove(lease);
      this.#changedLeases.push([id, undefined]);
      return {};
    });
  }

  /**
   * Applies a lease checkpoint. The entry is rejected unless it was appended in the term of the leader that proposed
   * it. Leases that have been revoked in the meantime are skipped.
   */
  #checkpointLeases(body: Uint8Array, term: number): Outcome<EntryResponse> {
    const checkpoint = decodeLeaseCheckpoint(body);
    if (checkpoint.term !== term) return storeRejection('notPrimaryLessor');
    for (const { id, remainingMs } of checkpoint.leases) {
      const lease = this.leaseTable.get(id);
      if (!lease) continue;
      this.leaseTable.checkpoint(lease, remainingMs);
      this.#changedLeases.push([id, plainLease(lease)]);
    }
    return this.#answer({});
  }

  #alarm(request: etcdserverpb.AlarmRequest): Outcome<EntryResponse> {
    const alarms = applyAlarm(this.alarms, request, (change) => this.#changedAlarms.push(change));
    return this.#answer({
      alarms: alarms.map(({ memberId, type }) => ({ memberID: fromUnsignedId(memberId), alarm: type })),
    });
  }

  #changeAuth(type: AuthEntryType, body: Uint8Array): Outcome<EntryResponse> {
    const rejected = applyAuth(this.auth, type, body);
    return rejected ? storeRejection(rejected) : this.#answer({});
  }

  #authenticate(request: etcdserverpb.InternalAuthenticateRequest, index: number): Outcome<EntryResponse> {
    const session = { user: request.name, tokenPrefix: request.simple_token };
    const given = authenticate(this.auth, session, index);
    return typeof given === 'string' ? storeRejection(given) : this.#answer(given);
  }

  #answer<R>(response: R): Outcome<R> {
    return { ok: true, response, revision: this.revision };
  }

  #checkNext(index: number, term: number): void {
    assert(index === this.appliedIndex + 1, `entry ${index} is applied after ${this.appliedIndex}`);
    assert(term >= this.appliedTerm, 'the term of applied entries goes back');
  }

  #appliedTo(index: number, term: number): void {
    this.#appliedIndex = index;
    this.#appliedTerm = term;
  }
}

/**
 * Creates an empty in-memory store without files, for tests and simulations. Its compactions run to completion
 * immediately.
 */
export function createStore(): Store {
  return new StateMachine();
}
