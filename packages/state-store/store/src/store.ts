/** The interface of a store. `state-machine.ts` implements it. */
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

/** A committed log entry. Data of length 0 is raft's no-op. */
export interface CommittedEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

export type RangeResponse = etcdserverpb.RangeResponse.$Properties;
export type TxnResponse = etcdserverpb.TxnResponse.$Properties;

/** The response of an entry, by the entry's type. */
export type EntryResponse =
  | etcdserverpb.PutResponse.$Properties
  | etcdserverpb.DeleteRangeResponse.$Properties
  | etcdserverpb.TxnResponse.$Properties
  | etcdserverpb.CompactionResponse.$Properties
  | etcdserverpb.LeaseGrantResponse.$Properties
  | etcdserverpb.LeaseRevokeResponse.$Properties
  | etcdserverpb.AlarmResponse.$Properties
  | etcdserverpb.AuthenticateResponse.$Properties;

/** The outcome of one entry; `isFrom` identifies its proposer. A no-op has type `noop` and request id 0. */
export interface Applied {
  readonly type: EntryType | 'noop';
  readonly requestId: number;
  readonly outcome: Outcome<EntryResponse>;
}

/** The active alarms. */
export interface AlarmView {
  /** Those of a type, or all. */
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
  /** Since the state was opened. */
  readonly counts: Readonly<OperationCounts>;
  /** The number of keys that exist now. */
  readonly keyCount: number;
  /** Reports compactions to `observer` from now on. There is only one observer at a time. */
  observeCompactions(observer: CompactionObserver): void;
  /**
   * Applies committed entries in order; the first must follow the last applied one. All resulting watch events are sent
   * before it returns.
   * @throws OperatingError `UNKNOWN_ENTRY` for an entry of a newer version: the member must stop.
   */
  apply(entries: readonly CommittedEntry[]): readonly Applied[];
  /**
   * Applies a committed conf change in log order.
   * @param entry its data is the entry that the conf change carries; empty if raft generated the change itself.
   * @param settle receives whether the state accepts the change, and returns the configuration that holds from this
   * entry on: both are written in one step.
   * @throws OperatingError `UNKNOWN_ENTRY` as `apply`.
   */
  applyConfChange(entry: CommittedEntry, settle: (isAccepted: boolean) => Uint8Array): Applied;
  /**
   * Reads from local state. For a linearizable read, the caller must first wait for the read index.
   * @param caller the user; ignored while authentication is off
   */
  range(request: etcdserverpb.RangeRequest.$Properties, caller?: Caller): Outcome<RangeResponse>;
  /**
   * Like {@link range}, but returns the encoded `RangeResponse`.
   * @param headerOf encodes its header; called at most once.
   */
  encodedRange(
    request: etcdserverpb.RangeRequest.$Properties,
    headerOf: (revision: number) => Uint8Array,
    caller?: Caller,
  ): Outcome<Uint8Array>;
  /**
   * Like {@link encodedRange}, but in slices: each step reads one, and entries may be applied between steps. The
   * response is as of one revision, the latest at the first step unless the request specifies another; only a
   * compaction past it moves it to a later one.
   * @param limits the maximum that one step reads. Default: about two milliseconds of work
   */
  slicedRange(
    request: etcdserverpb.RangeRequest.$Properties,
    headerOf: (revision: number) => Uint8Array,
    options?: { readonly caller?: Caller | undefined; readonly limits?: SliceLimits },
  ): SlicedRange;
  /** Like {@link range}, for a txn that satisfies `isReadOnlyTxn`. */
  readOnlyTxn(request: etcdserverpb.TxnRequest.$Properties, caller?: Caller): Outcome<TxnResponse>;
}
