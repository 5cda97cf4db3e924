/** `flotilla/store`: a client for the store, and a store that runs inside the program. */
export type * from '@flotilla/store-server/embedded';
export type * from './store/api.ts';
export type * from './store/client/api.ts';
export { connect } from './store/client/connect.ts';
export { startMember, startStore } from './store/embedded.ts';
export { isStoreError } from './store/errors.ts';
export type * from './store/recipes/api.ts';
// The types of `StoreClient.etcd`.
export type {
  BytesLike,
  CallLimits,
  Cluster,
  CompactRequest,
  CompactResponse,
  Compare,
  CompareResult,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KeepAliveOptions,
  KeyRange,
  KeyValue,
  Kv,
  Lease,
  LeaseGrant,
  LeaseKeeper,
  LeaseLoss,
  LeaseRenewal,
  LeaseTimeToLive,
  Maintenance,
  Member,
  MemberStatus,
  Operation,
  OperationResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  SortOrder,
  SortTarget,
  TxnRequest,
  TxnResponse,
  Watch,
  WatchBatch,
  WatchEvent,
  WatchOptions,
} from '@flotilla/store-client';
