/** The public API of the store package: the replicated state machine behind the etcd API, and its persistence. */
export type { Alarm } from './alarms.ts';
export { costAtMost, entryQuotaCost } from './requests/quota.ts';
export { toEtcdDatabase } from './persistence/etcd-export.ts';
export { convertEtcdSnapshot } from './persistence/etcd-snapshot.ts';
export { type RestoredState, restoreState } from './persistence/restore-state.ts';
export type { StoredHash } from './persistence/stored-hash.ts';
export { type AnsweredType, encodeAnswer } from './reads/answer-encoding.ts';
export { isPlainPoint } from './reads/range.ts';
export { type JobCall, ReadScheduler, pieceBytes } from './reads/read-scheduler.ts';
export type { Reading } from './reads/reading.ts';
export { workOf } from './mvcc/slice.ts';
export { withHeader } from './encoding/framing.ts';
export { toWirePermissions } from './auth/apply-auth.ts';
export { type AuthObserver, type AuthView, type Role, type User, root } from './auth/auth-state.ts';
export { rejectedLeaseKeys } from './auth/request-access.ts';
export {
  type AuthEntryType,
  type Caller,
  type Entry,
  type EntrySource,
  type EntryType,
  type MembershipEntryType,
  decodeEntry,
  encodeEntry,
  isFrom,
  maxCallerNameBytes,
  proposalName,
  requestIdOf,
  buildEntrySource,
} from './requests/entry.ts';
export { type LeaseRemainder, encodeLeaseCheckpoint, maxCheckpointLeases } from './requests/lease-checkpoint.ts';
export type { Lease, LeaseView } from './mvcc/lease-table.ts';
export {
  type Lessor,
  type Renewal,
  checkpointStepMs,
  completeLeaseGrant,
  createLessor,
  minLeaseTtlSeconds,
} from './leases/lessor.ts';
export {
  type InitialMembership,
  type MemberRecord,
  type MembershipView,
  decodeMemberAdd,
  encodeMemberAdd,
} from './membership.ts';
export {
  type Answer,
  type Outcome,
  type Rejection,
  type StoreError,
  type StoreErrorCode,
  etcdErrors,
  formatCancelReason,
  isStoreError,
  toRpcError,
} from './requests/errors.ts';
export { createMemoryDatabases } from './persistence/database/memory-database.ts';
export type { DiskSpacePolicy } from './persistence/retrying-database.ts';
export { isDiskFull, stateSpentError } from './persistence/database/disk-full.ts';
export { type OpenDiskDatabaseOptions, openDiskDatabase } from './persistence/database/disk-database.ts';
export type {
  OpenDatabase,
  Row,
  RowChange,
  StateDatabase,
  StateSnapshot,
} from './persistence/database/state-database.ts';
export type { CreateValueFile, ValueWriter } from './persistence/database/value-files.ts';
export { type StateDirectory, createMemoryStateDirectory, openStateDirectory } from './persistence/state-directory.ts';
export {
  type ExportedSnapshot,
  type IncomingSnapshot,
  type OpenStateOptions,
  type OpenedState,
  type StateFiles,
  openState,
} from './persistence/state-files.ts';
export {
  checkDeleteRange,
  checkLeaseGrant,
  checkPut,
  checkRange,
  checkTxn,
  isReadOnlyTxn,
  isSerializableTxn,
} from './requests/request-checks.ts';
export type {
  Applied,
  CommittedEntry,
  EntryOutcome,
  EntryResponse,
  RangeResponse,
  Store,
  TxnResponse,
} from './store.ts';
export { type SnapshotSummary, summarizeSnapshot } from './persistence/snapshot-summary.ts';
export { hashState } from './state-hash.ts';
export type { CompactionObserver } from './mvcc/keyspace.ts';
export { OperationCounts } from './mvcc/operation-counts.ts';
export { createStore } from './state-machine.ts';
export { type WatchHub, type WatchHubOptions, createWatchHub } from './watch/watch-hub.ts';
export type { WatchStream } from './watch/watch-stream.ts';
