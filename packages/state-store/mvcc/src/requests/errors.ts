/**
 * The table of all error messages that etcd clients match on. It maps each store error code to a gRPC status and the
 * exact text. Spelling and capitalization are part of the wire protocol. Two rows use UNKNOWN although etcd declares
 * another status, because that is what etcd servers actually send.
 *
 * Source: etcd's `api/v3rpc/rpctypes/error.go`, as of v3.7.1.
 */
/* oxlint-disable mechanisms/no-error-text -- in etcd's protocol, an error's text is its code */
import { RpcError, StatusCode } from '@flotilla/wire';

interface EtcdError {
  readonly status: StatusCode;
  /** The complete error message, exactly as it is sent to clients. */
  readonly text: string;
}

const row = (status: StatusCode, text: string): EtcdError => ({ status, text: `etcdserver: ${text}` });
const bare = (status: StatusCode, text: string): EtcdError => ({ status, text });

const {
  CANCELLED,
  DATA_LOSS,
  DEADLINE_EXCEEDED,
  FAILED_PRECONDITION,
  INVALID_ARGUMENT,
  NOT_FOUND,
  OUT_OF_RANGE,
  PERMISSION_DENIED,
  RESOURCE_EXHAUSTED,
  UNAUTHENTICATED,
  UNAVAILABLE,
  UNIMPLEMENTED,
  UNKNOWN,
} = StatusCode;

export const etcdErrors = {
  watchCanceled: row(CANCELLED, 'watch canceled'),
  requestCanceled: row(CANCELLED, 'request canceled'),

  keyNotProvided: row(INVALID_ARGUMENT, 'key is not provided'),
  keyNotFound: row(INVALID_ARGUMENT, 'key not found'),
  valueProvided: row(INVALID_ARGUMENT, 'value is provided'),
  leaseProvided: row(INVALID_ARGUMENT, 'lease is provided'),
  tooManyOperations: row(INVALID_ARGUMENT, 'too many operations in txn request'),
  duplicateKey: row(INVALID_ARGUMENT, 'duplicate key given in txn request'),
  invalidClientApiVersion: row(INVALID_ARGUMENT, 'invalid client api version'),
  invalidSortOption: row(INVALID_ARGUMENT, 'invalid sort option'),
  invalidMemberUrls: row(INVALID_ARGUMENT, 'given member URLs are invalid'),
  requestTooLarge: row(INVALID_ARGUMENT, 'request is too large'),
  userNameEmpty: row(INVALID_ARGUMENT, 'user name is empty'),
  roleNameEmpty: row(INVALID_ARGUMENT, 'role name is empty'),
  authenticationFailed: row(INVALID_ARGUMENT, 'authentication failed, invalid user ID or password'),
  permissionNotGiven: row(INVALID_ARGUMENT, 'permission not given'),
  invalidAuthManagement: row(INVALID_ARGUMENT, 'invalid auth management'),
  authRevisionOld: row(INVALID_ARGUMENT, 'revision of auth store is old'),
  wrongDowngradeVersionFormat: row(INVALID_ARGUMENT, 'wrong downgrade target version format'),
  invalidDowngradeVersion: row(INVALID_ARGUMENT, 'invalid downgrade target version'),

  /** This is gRPC's own message, which etcd's handlers pass on without the `etcdserver:` prefix. */
  deadlineExceeded: bare(DEADLINE_EXCEEDED, 'context deadline exceeded'),

  leaseNotFound: row(NOT_FOUND, 'requested lease not found'),
  memberNotFound: row(NOT_FOUND, 'member not found'),

  permissionDenied: row(PERMISSION_DENIED, 'permission denied'),

  noSpace: row(RESOURCE_EXHAUSTED, 'mvcc: database space exceeded'),
  /** etcd declares this error as RESOURCE_EXHAUSTED, but its servers send UNKNOWN. */
  tooManyRequests: row(UNKNOWN, 'too many requests'),
  /**
   * A full queue has refused the call, which had no effect. etcd would send `tooManyRequests`, which its Go client never
   * retries. That client retries a write only after this status with this text.
   */
  busy: bare(UNAVAILABLE, 'there is no connection available'),

  leaseExists: row(FAILED_PRECONDITION, 'lease already exists'),
  memberExists: row(FAILED_PRECONDITION, 'member ID already exist'),
  peerUrlsExist: row(FAILED_PRECONDITION, 'Peer URLs already exists'),
  /** etcd declares this error as FAILED_PRECONDITION, but its servers send UNKNOWN. */
  notEnoughStartedMembers: row(UNKNOWN, 're-configuration failed due to not enough started members'),
  notLearner: row(FAILED_PRECONDITION, 'can only promote a learner member'),
  learnerNotReady: row(FAILED_PRECONDITION, 'can only promote a learner member which is in sync with leader'),
  tooManyLearners: row(FAILED_PRECONDITION, 'too many learner members in cluster'),
  clusterIdMismatch: row(FAILED_PRECONDITION, 'cluster ID mismatch'),
  rootUserMissing: row(FAILED_PRECONDITION, 'root user does not exist'),
  rootRoleMissing: row(FAILED_PRECONDITION, 'root user does not have root role'),
  userExists: row(FAILED_PRECONDITION, 'user name already exists'),
  userNotFound: row(FAILED_PRECONDITION, 'user name not found'),
  roleExists: row(FAILED_PRECONDITION, 'role name already exists'),
  roleNotFound: row(FAILED_PRECONDITION, 'role name not found'),
  roleNotGranted: row(FAILED_PRECONDITION, 'role is not granted to the user'),
  permissionNotGranted: row(FAILED_PRECONDITION, 'permission is not granted to the role'),
  authNotEnabled: row(FAILED_PRECONDITION, 'authentication is not enabled'),
  notLeader: row(FAILED_PRECONDITION, 'not leader'),
  notCapable: row(FAILED_PRECONDITION, 'not capable'),
  notSupportedForLearner: row(FAILED_PRECONDITION, 'rpc not supported for learner'),
  badLeaderTransferee: row(FAILED_PRECONDITION, 'bad leader transferee'),
  downgradeVersionMissing: row(FAILED_PRECONDITION, 'cluster version not found during downgrade'),
  downgradeInProgress: row(FAILED_PRECONDITION, 'cluster has a downgrade job in progress'),
  noInflightDowngrade: row(FAILED_PRECONDITION, 'no inflight downgrade job'),

  compacted: row(OUT_OF_RANGE, 'mvcc: required revision has been compacted'),
  futureRevision: row(OUT_OF_RANGE, 'mvcc: required revision is a future revision'),
  leaseTtlTooLarge: row(OUT_OF_RANGE, 'too large lease TTL'),

  noLeader: row(UNAVAILABLE, 'no leader'),
  leaderChanged: row(UNAVAILABLE, 'leader changed'),
  serverStopped: row(UNAVAILABLE, 'server stopped'),
  timeout: row(UNAVAILABLE, 'request timed out'),
  timeoutLeaderFailure: row(UNAVAILABLE, 'request timed out, possibly due to previous leader failure'),
  timeoutConnectionLost: row(UNAVAILABLE, 'request timed out, possibly due to connection lost'),
  timeoutAppliedIndex: row(UNAVAILABLE, 'request timed out, waiting for the applied index took too long'),
  unhealthy: row(UNAVAILABLE, 'unhealthy cluster'),

  corrupt: row(DATA_LOSS, 'corrupt cluster'),

  invalidAuthToken: row(UNAUTHENTICATED, 'invalid auth token'),

  rangeStreamSort: bare(UNIMPLEMENTED, 'RangeStream does not support custom sort orders'),
  rangeStreamFilters: bare(UNIMPLEMENTED, 'RangeStream does not support revision filters'),

  /** This error is missing from etcd's own error map, so etcd sends its raw text with the status UNKNOWN. */
  notPrimaryLessor: bare(UNKNOWN, 'not a primary lessor'),
  timeoutLeaderTransfer: row(UNKNOWN, 'request timed out, leader transfer took too long'),
  passwordForNoPasswordUser: bare(UNKNOWN, 'auth: authentication failed, password was given for no password user'),
  passwordTooLong: bare(UNKNOWN, 'bcrypt: password length exceeds 72 bytes'),
  tokenVerifyOnly: bare(UNKNOWN, 'auth: token signing attempted with verify-only key'),
  electionLeaderMissing: bare(UNKNOWN, '"leader" field must be provided'),
} as const satisfies Readonly<Record<string, EtcdError>>;

export type StoreErrorCode = keyof typeof etcdErrors;

/**
 * One of etcd's standard errors. It is returned as a result rather than thrown, and means that the request changed
 * nothing.
 */
export interface StoreError {
  readonly code: StoreErrorCode;
}

/** Converts an error code to its gRPC error. */
export function toRpcError(code: StoreErrorCode): RpcError {
  const { status, text } = etcdErrors[code];
  return new RpcError(status, text);
}

/** Returns true if `error` is what `toRpcError` makes of `code`. On etcd's wire, the text is the code. */
export const isStoreError = (error: RpcError, code: StoreErrorCode): boolean =>
  error.message === toRpcError(code).message;

/** Returns the cancel reason of a watch for an error code, which is etcd's error message without the gRPC status. */
export function formatCancelReason(code: StoreErrorCode): string {
  return etcdErrors[code].text;
}

/** A successful outcome: the response, with the revision for its header. */
export interface Answer<R> {
  readonly ok: true;
  /** The protobuf response message, without its header. */
  readonly response: R;
  /** The `revision` of the response header. */
  readonly revision: number;
}

export interface Rejection {
  readonly ok: false;
  readonly error: StoreError;
}

export type Outcome<R> = Answer<R> | Rejection;

export function storeRejection(code: StoreErrorCode): Rejection {
  return { ok: false, error: { code } };
}
