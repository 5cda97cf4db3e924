/**
 * Converts the errors of etcd calls to `OperatingError`s. As in all etcd clients, server errors are identified by their
 * text, which is part of the protocol; the gRPC status code alone is not specific enough.
 *
 * For a write, `ETCD_UNKNOWN_OUTCOME` means that the write may have been applied, or may still be. Every other code
 * means that it was not applied.
 */
/* oxlint-disable mechanisms/no-error-text -- in etcd's protocol, an error's text is its code */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';

/** Thrown for a watch or read below the compact revision: the history is gone, so the caller must relist. */
export class CompactedError extends OperatingError {
  /** Oldest revision that can still be read; 0 if the server did not report it. */
  readonly compactRevision: number;

  constructor(compactRevision: number, options?: { cause?: unknown }) {
    super(
      'ETCD_COMPACTED',
      'the revision has been compacted; list the keys again and resume from that revision',
      options,
    );
    this.compactRevision = compactRevision;
  }
}

/** Flotilla's members refuse a call with this text while a queue is full, because etcd's Go client then retries it. */
const busyText = 'there is no connection available';

const codeOfText: Readonly<Record<string, string>> = {
  'etcdserver: mvcc: required revision has been compacted': 'ETCD_COMPACTED',
  'etcdserver: mvcc: required revision is a future revision': 'ETCD_FUTURE_REVISION',
  'etcdserver: requested lease not found': 'ETCD_LEASE_NOT_FOUND',
  'etcdserver: lease already exists': 'ETCD_LEASE_EXISTS',
  'etcdserver: too large lease TTL': 'ETCD_LEASE_TTL_TOO_LARGE',
  'etcdserver: mvcc: database space exceeded': 'ETCD_NO_SPACE',
  'etcdserver: request is too large': 'ETCD_REQUEST_TOO_LARGE',
  'grpc: received message larger than max': 'ETCD_REQUEST_TOO_LARGE',
  'etcdserver: too many requests': 'ETCD_TOO_MANY_REQUESTS',
  [busyText]: 'ETCD_TOO_MANY_REQUESTS',
  'etcdserver: no leader': 'ETCD_NO_LEADER',
  'etcdserver: permission denied': 'ETCD_PERMISSION_DENIED',
  'etcdserver: authentication failed, invalid user ID or password': 'ETCD_UNAUTHENTICATED',
  'etcdserver: user name is empty': 'ETCD_UNAUTHENTICATED',
  'etcdserver: corrupt cluster': 'ETCD_CORRUPT',
  'etcdserver: member not found': 'ETCD_MEMBER_NOT_FOUND',
  'context deadline exceeded': 'ETCD_TIMEOUT',
  'raft proposal dropped': 'ETCD_UNAVAILABLE',
};

const codeOfStatus: Partial<Record<StatusCode, string>> = {
  [StatusCode.CANCELLED]: 'ETCD_CANCELLED',
  [StatusCode.DEADLINE_EXCEEDED]: 'ETCD_TIMEOUT',
  [StatusCode.UNAVAILABLE]: 'ETCD_UNAVAILABLE',
  [StatusCode.INVALID_ARGUMENT]: 'ETCD_INVALID_ARGUMENT',
  [StatusCode.UNIMPLEMENTED]: 'ETCD_UNIMPLEMENTED',
  [StatusCode.UNAUTHENTICATED]: 'ETCD_UNAUTHENTICATED',
  [StatusCode.PERMISSION_DENIED]: 'ETCD_PERMISSION_DENIED',
  [StatusCode.RESOURCE_EXHAUSTED]: 'ETCD_RESOURCE_EXHAUSTED',
};

/** The gRPC statuses after which it is unknown whether the request was applied. */
const undecided: ReadonlySet<StatusCode> = new Set([
  StatusCode.CANCELLED,
  StatusCode.UNKNOWN,
  StatusCode.DEADLINE_EXCEEDED,
  StatusCode.ABORTED,
  StatusCode.INTERNAL,
  StatusCode.UNAVAILABLE,
  StatusCode.DATA_LOSS,
]);

/**
 * Error texts that a server returns only before it proposes the request. They prove that a write had no effect, even if
 * their status is in `undecided`.
 */
const rejectedBeforeProposal: ReadonlySet<string> = new Set([
  'etcdserver: no leader',
  'etcdserver: too many requests',
  busyText,
  'etcdserver: corrupt cluster',
  'etcdserver: not capable',
]);

/** Whether a write that failed with this error may still have been carried out, or may be later. */
export function mayHaveHappened(error: RpcError): boolean {
  if (error.message.startsWith('etcdserver: the request has been committed')) return true;
  return undecided.has(error.status) && !rejectedBeforeProposal.has(error.message) && !error.wasNeverSent;
}

/** Converts the error of a failed read, or of a write that certainly had no effect, to an OperatingError. */
export function toOperatingError(error: unknown): OperatingError {
  if (error instanceof OperatingError) return error;
  if (!(error instanceof RpcError)) return new OperatingError('ETCD_FAILED', errorMessageOf(error), { cause: error });
  const textWithoutSizes = error.message.replace(/ \(\d+ vs\. \d+\)$/, '');
  const code = codeOfText[textWithoutSizes] ?? codeOfStatus[error.status] ?? 'ETCD_FAILED';
  if (code === 'ETCD_COMPACTED') return new CompactedError(0, { cause: error });
  return new OperatingError(code, error.message === busyText ? 'etcdserver: too many requests' : error.message, {
    cause: error,
  });
}

/** Returns the `ETCD_UNKNOWN_OUTCOME` error for a write that may or may not have been applied. */
export function unknownOutcome(error: RpcError): OperatingError {
  return new OperatingError(
    'ETCD_UNKNOWN_OUTCOME',
    `the write may or may not have happened (${error.message}); read before writing again`,
    { cause: error },
  );
}

/** The reason for a failure after which another attempt may succeed. */
export type Setback = 'busy' | 'leaderChanged' | 'endpointFailed';

/** The gRPC statuses after which an attempt on another endpoint may succeed. */
const passing: ReadonlySet<StatusCode> = new Set([
  StatusCode.UNAVAILABLE,
  StatusCode.DEADLINE_EXCEEDED,
  StatusCode.INTERNAL,
  StatusCode.CANCELLED,
]);

const setbackOfText: ReadonlyMap<string, Setback> = new Map([
  [busyText, 'busy'],
  ['etcdserver: leader changed', 'leaderChanged'],
  // etcd sends these transient errors with other statuses.
  ['etcdserver: rpc not supported for learner', 'endpointFailed'],
  ['etcdserver: too many requests', 'endpointFailed'],
  ['context deadline exceeded', 'endpointFailed'],
  ['raft proposal dropped', 'endpointFailed'],
]);

/** Returns undefined if the error is final. */
export function setbackOf({ status, message }: RpcError): Setback | undefined {
  return setbackOfText.get(message) ?? (passing.has(status) ? 'endpointFailed' : undefined);
}

/** Returns true if the error is transient or specific to the endpoint, so that another endpoint is worth trying. */
export function isPassing(error: unknown): error is RpcError {
  return error instanceof RpcError && setbackOf(error) !== undefined;
}
