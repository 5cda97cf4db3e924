/**
 * The interface of the store, which is the replicated state machine behind the etcd API. `state-machine.ts` implements
 * it.
 */
import type { etcdserverpb } from '@flotilla/wire';
import type { Alarm } from './alarms.ts';
import type { AuthView } from './auth/auth-state.ts';
import type { MembershipView } from './membership.ts';
import type { CompactionObserver } from './mvcc/keyspace.ts';
import type { LeaseView } from './mvcc/lease-table.ts';
import type { OperationCounts } from './mvcc/operation-counts.ts';
import type { SliceLimits, SlicedRange } from './mvcc/sliced-range.ts';
import type { Caller, EntryType } from './requests/entry.ts';
import type { Outcome } from './requests/errors.ts';

/** A committed Raft log entry. An entry with empty data is Raft's no-op. */
export interface CommittedEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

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
 * The result of applying one entry. Use `isFrom` on the entry's data to identify its proposer. A no-op has the type
 * `noop` and request ID 0.
 */
export interface Applied {
  readonly type: EntryType | 'noop';
  readonly requestId: number;
  readonly outcome: Outcome<EntryResponse>;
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
   * Applies committed entries in order. The first entry must directly follow the last applied entry. All resulting
   * watch events are sent before the method returns.
   * @throws OperatingError `UNKNOWN_ENTRY` if a newer version wrote an entry. The member must then stop.
   */
  apply(entries: readonly CommittedEntry[]): readonly Applied[];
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
   * Serves a Range request from the local state. For a linearizable read, the caller must first wait until the read
   * index has been applied.
   * @param caller the requesting user. It is ignored while authentication is disabled.
   */
  range(request: etcdserverpb.RangeRequest.$Properties, caller?: Caller): Outcome<RangeResponse>;
  /**
   * Like {@link range}, but returns the encoded `RangeResponse`.
   * @param headerOf encodes the response header for a revision. It is called at most once.
   */
  encodedRange(
    request: etcdserverpb.RangeRequest.$Properties,
    headerOf: (revision: number) => Uint8Array,
    caller?: Caller,
  ): Outcome<Uint8Array>;
  /**
   * Like {@link encodedRange}, but returns a generator that reads one slice per step. Entries may be applied between
   * steps. The response reflects a single revision: the one in the request, or else the latest at the first step. In
   * the second case, a compaction past that revision restarts the read at a later one.
   * @param limits the maximum that one step reads. Default: about two milliseconds of work.
   */
  slicedRange(
    request: etcdserverpb.RangeRequest.$Properties,
    headerOf: (revision: number) => Uint8Array,
    options?: { readonly caller?: Caller | undefined; readonly limits?: SliceLimits },
  ): SlicedRange;
  /** Like {@link range}, for a txn that satisfies `isReadOnlyTxn`. */
  readOnlyTxn(request: etcdserverpb.TxnRequest.$Properties, caller?: Caller): Outcome<TxnResponse>;
}
