/**
 * The interface of the store, which is the replicated state machine behind the etcd API. `state-machine.ts` implements
 * it.
 */
import type { Encoded, etcdserverpb } from '@flotilla/wire';
import type { Alarm } from './alarms.ts';
import type { AuthView } from './auth/auth-state.ts';
import type { MembershipView } from './membership.ts';
import type { CompactionObserver } from './mvcc/keyspace.ts';
import type { LeaseView } from './mvcc/lease-table.ts';
import type { OperationCounts } from './mvcc/operation-counts.ts';
import type { Reading } from './reads/reading.ts';
import type { StreamedRange } from './reads/streamed-range.ts';
import type { Caller, EntryType } from './requests/entry.ts';
import type { Answer, Outcome, Rejection } from './requests/errors.ts';

/** A committed Raft log entry. An entry with empty data is Raft's no-op. */
export interface CommittedEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

type RangeRequest = etcdserverpb.RangeRequest.$Properties;
export type RangeResponse = etcdserverpb.RangeResponse.$Properties;
export type TxnResponse = etcdserverpb.TxnResponse.$Properties;

/** The response to an applied entry. Which variant it is depends on the entry's type. */
export type EntryResponse =
  | etcdserverpb.PutResponse.$Properties
  | etcdserverpb.DeleteRangeResponse.$Properties
  | etcdserverpb.TxnResponse.$Properties
  | etcdserverpb.CompactionResponse.$Properties
  | etcdserverpb.LeaseGrantResponse.$Properties
  | etcdserverpb.LeaseRevokeResponse.$Properties
  | etcdserverpb.AlarmResponse.$Properties
  | etcdserverpb.AuthenticateResponse.$Properties;

/**
 * The outcome of an entry. Its `response` never has key-value pairs. If the caller asked for some, `reading` produces
 * the complete response, and its receiver must release its pin.
 */
export type EntryOutcome = (Answer<EntryResponse> & { readonly reading?: Reading }) | Rejection;

/**
 * The result of applying one entry. Use `isFrom` on the entry's data to identify its proposer. A no-op has the type
 * `noop` and request ID 0.
 */
export interface Applied {
  readonly type: EntryType | 'noop';
  readonly requestId: number;
  readonly outcome: EntryOutcome;
}

/** A read-only view of the active alarms. */
export interface AlarmView {
  /** Returns the active alarms of the given type, or all active alarms if no type is given. */
  list(type?: etcdserverpb.AlarmType): readonly Alarm[];
}

export interface Store {
  /** The revision of the last change; 1 in an empty store. */
  readonly revision: number;
  /** The revision of the latest compaction; -1 before the first, as etcd reports it. */
  readonly compactRevision: number;
  /** Index of the last applied entry; 0 in an empty store. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly leases: LeaseView;
  readonly membership: MembershipView;
  readonly alarms: AlarmView;
  readonly auth: AuthView;
  /** The counts of the operations performed since the state was opened. */
  readonly counts: Readonly<OperationCounts>;
  /** The number of keys that exist now. */
  readonly keyCount: number;
  /** Registers the observer that is notified of compactions. It replaces any previous observer. */
  observeCompactions(observer: CompactionObserver): void;
  /**
   * Applies committed entries in order. The first entry must directly follow the last applied entry.
   * @param hasCaller returns true for the data of an entry whose answer this member must send. Default: none
   * @throws OperatingError `UNKNOWN_ENTRY` if a newer version wrote an entry. The member must then stop.
   */
  apply(entries: readonly CommittedEntry[], hasCaller?: (data: Uint8Array) => boolean): readonly Applied[];
  /**
   * Issues the tokens of the latest logins again after a restart. As in etcd, these are the logins that no write to
   * keys, users or roles has followed. Going back further would revive more tokens that have expired, or were revoked.
   * @param entries the normal entries of the log, up to the last applied one
   */
  replayLogins(entries: readonly CommittedEntry[]): void;
  /**
   * Applies a committed Raft configuration change, in log order with the other entries.
   * @param entry its data is the membership entry embedded in the configuration change, or is empty if Raft generated
   *   the change itself.
   * @param settle called with whether the state accepts the change. It returns the encoded Raft configuration from this
   *   entry onward, which is stored atomically with the change.
   * @throws OperatingError `UNKNOWN_ENTRY` if a newer version wrote the entry
   */
  applyConfChange(entry: CommittedEntry, settle: (isAccepted: boolean) => Uint8Array): Applied;
  /**
   * Serves a Range request from the local state in one step, so clients' requests must not come here. For a
   * linearizable read, the caller must first wait until the read index has been applied.
   * @param caller the requesting user. It is ignored while authentication is disabled.
   */
  range(request: RangeRequest, caller?: Caller): Outcome<RangeResponse>;
  /**
   * Like {@link range}, for a request that satisfies `isPlainPoint`. Returns the encoded `RangeResponse`.
   * @param header the encoded response header for the store's revision
   */
  encodedPoint(request: RangeRequest, header: Uint8Array, caller?: Caller): Outcome<Encoded>;
  /**
   * Like {@link range}, but only pins the revision. The response is then read in slices, between which entries may be
   * applied.
   */
  readRange(request: RangeRequest, caller?: Caller): Outcome<Reading>;
  /** Like {@link readRange}, but produces the key-value pairs one by one. */
  streamRange(request: RangeRequest, caller?: Caller): Outcome<StreamedRange>;
  /** Like {@link readRange}, for a txn that satisfies `isReadOnlyTxn`. */
  readOnlyTxn(request: etcdserverpb.TxnRequest.$Properties, caller?: Caller): Outcome<Reading>;
  /** Reads a `LeaseTimeToLiveResponse` with the given fields and the lease's keys. */
  readLeaseKeys(id: bigint, fields: etcdserverpb.LeaseTimeToLiveResponse.$Properties, caller?: Caller): Reading;
  /** Reads a `LeaseLeasesResponse`. */
  readLeaseList(expiryMsOf: (id: bigint) => number, caller?: Caller): Reading;
  /** Returns the work of a txn's compares on key ranges, as a number of keys. It stops counting beyond `max`. */
  countComparedKeys(request: etcdserverpb.TxnRequest.$Properties, max: number): number;
}
