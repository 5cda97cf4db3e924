/**
 * Helpers that drive a store as a member does, but without Raft: they validate a request, and then apply it as an entry
 * or serve it as a local read.
 */
import { etcdserverpb } from '@flotilla/wire';
import { plain } from '@flotilla/wire/test/support/plain';
import {
  type Caller,
  type CommittedEntry,
  type EntryResponse,
  type EntryType,
  type Outcome,
  type RangeResponse,
  type Reading,
  type Store,
  type StoreError,
  checkDeleteRange,
  checkLeaseGrant,
  checkPut,
  checkRange,
  checkTxn,
  encodeEntry,
  isReadOnlyTxn,
  buildEntrySource,
} from '@flotilla/mvcc';
import type { Operation } from './operations.ts';

const requestTypes = {
  put: etcdserverpb.PutRequest,
  deleteRange: etcdserverpb.DeleteRangeRequest,
  txn: etcdserverpb.TxnRequest,
  compact: etcdserverpb.CompactionRequest,
  leaseGrant: etcdserverpb.LeaseGrantRequest,
  leaseRevoke: etcdserverpb.LeaseRevokeRequest,
  memberAttributes: etcdserverpb.Member,
  memberUpdate: etcdserverpb.MemberUpdateRequest,
  memberRemove: etcdserverpb.MemberRemoveRequest,
  memberPromote: etcdserverpb.MemberPromoteRequest,
  alarm: etcdserverpb.AlarmRequest,
  authEnable: etcdserverpb.AuthEnableRequest,
  authDisable: etcdserverpb.AuthDisableRequest,
  authenticate: etcdserverpb.InternalAuthenticateRequest,
  userAdd: etcdserverpb.AuthUserAddRequest,
  userDelete: etcdserverpb.AuthUserDeleteRequest,
  userChangePassword: etcdserverpb.AuthUserChangePasswordRequest,
  userGrantRole: etcdserverpb.AuthUserGrantRoleRequest,
  userRevokeRole: etcdserverpb.AuthUserRevokeRoleRequest,
  roleAdd: etcdserverpb.AuthRoleAddRequest,
  roleDelete: etcdserverpb.AuthRoleDeleteRequest,
  roleGrantPermission: etcdserverpb.AuthRoleGrantPermissionRequest,
  roleRevokePermission: etcdserverpb.AuthRoleRevokePermissionRequest,
} as const;

/** The entry types whose body is a protobuf request. */
export type RequestType = keyof typeof requestTypes;

const responseTypes = {
  put: etcdserverpb.PutResponse,
  deleteRange: etcdserverpb.DeleteRangeResponse,
  range: etcdserverpb.RangeResponse,
  txn: etcdserverpb.TxnResponse,
  compact: etcdserverpb.CompactionResponse,
  leaseGrant: etcdserverpb.LeaseGrantResponse,
  leaseRevoke: etcdserverpb.LeaseRevokeResponse,
} as const;

export type AnyOutcome = Outcome<EntryResponse | RangeResponse>;

const source = buildEntrySource({ memberId: 2n, run: 1 });

/** Encodes a request as the data of a log entry. */
export function entryData(type: RequestType, request: object, caller?: Caller): Uint8Array {
  return entryOfBody(type, requestTypes[type].encode(request).finish(), caller);
}

/** Encodes the data of a log entry from a body that is already encoded or is not a protobuf message. */
export function entryOfBody(type: EntryType, body: Uint8Array, caller?: Caller): Uint8Array {
  return encodeEntry({ type, source, requestId: 1, caller, body });
}

/** Returns a committed entry with the given data, at the index after the store's applied index plus `skipped`. */
export function nextEntry(store: Store, data: Uint8Array, skipped = 0): CommittedEntry {
  return { index: store.appliedIndex + 1 + skipped, term: Math.max(1, store.appliedTerm), data };
}

/** Runs the stateless validation that a member runs before it serves a request. Returns the error, or undefined. */
export function checkOperation({ type, request }: Operation): StoreError | undefined {
  switch (type) {
    case 'put':
      return checkPut(request);
    case 'deleteRange':
      return checkDeleteRange(request);
    case 'range':
      return checkRange(request);
    case 'txn':
      return checkTxn(request, 128);
    case 'leaseGrant':
      return checkLeaseGrant(request);
    default:
      return undefined;
  }
}

/**
 * Encodes an operation as the data of a log entry. Returns undefined for a read-only operation, which needs no entry.
 */
export function encodeOperation(operation: Operation): Uint8Array | undefined {
  const { type, request } = operation;
  if (type === 'range' || (type === 'txn' && isReadOnlyTxn(request))) return undefined;
  return entryData(type, request);
}

/** Validates and executes an operation as the only member of a single-member cluster would. */
export function execute(store: Store, operation: Operation): AnyOutcome {
  const rejected = checkOperation(operation);
  if (rejected) return { ok: false, error: rejected };
  const { type, request } = operation;
  if (type === 'range') return readWhole('range', store.readRange(request));
  const data = encodeOperation(operation);
  if (!data) return readWhole('txn', store.readOnlyTxn(request as etcdserverpb.TxnRequest.$Properties));
  return applyData(store, data);
}

export function applyData(store: Store, data: Uint8Array): Outcome<EntryResponse> {
  const applied = store.apply([nextEntry(store, data)], () => true)[0];
  if (!applied) throw new Error('apply() returned no result for the entry');
  const { type, outcome } = applied;
  if (!outcome.ok || !outcome.reading) return outcome;
  return readWhole(type as 'txn', { ...outcome, response: outcome.reading });
}

/** The fields that protobuf leaves out when they have these values. */
const defaults: Record<string, object> = { range: { count: 0, more: false }, txn: { succeeded: false } };

export interface ReadOptions {
  /** The work of each slice. Default: so little that nearly every step is a slice. */
  readonly work?: number;
  readonly maxBytes?: number;
  /** Called after each slice. */
  readonly between?: () => void;
}

/** Reads an answer slice by slice, releases its pin, and returns the response with numbers for its small integers. */
export function readWhole(
  type: keyof typeof responseTypes,
  opened: Outcome<Reading>,
  { work = 3, maxBytes = Infinity, between }: ReadOptions = {},
): Outcome<RangeResponse & EntryResponse> {
  if (!opened.ok) return opened;
  const reading = opened.response;
  const nextSlice = (): void => {
    between?.();
    reading.slice.left = work;
  };
  try {
    reading.slice.left = work;
    const measuring = reading.measure(() => new Uint8Array(0), maxBytes);
    let step = measuring.next();
    for (; step.done !== true; step = measuring.next()) nextSlice();
    if (!step.value.ok) return step.value;
    const pieces = [];
    for (const next of reading.pieces(64)) {
      if (next) pieces.push(...next);
      else nextSlice();
    }
    const { header: _, ...response } = withNumbers(responseTypes[type].decode(Buffer.concat(pieces))) as RangeResponse;
    return { ...step.value, response: { ...defaults[type], ...response } };
  } finally {
    reading.pin.release();
  }
}

function withNumbers(value: unknown, name = ''): unknown {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
  if (Array.isArray(value)) return value.map((item) => withNumbers(item));
  if ('low' in value) return name === 'lease' ? value : Number(value);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, withNumbers(item, key)]));
}

/**
 * Converts an outcome to the plain data that a client would see after protobuf encoding and decoding, including the
 * header's revision.
 */
export function asClientSees(operation: Operation, outcome: AnyOutcome): unknown {
  if (!outcome.ok) return { error: outcome.error.code };
  const type = responseTypes[operation.type];
  const message = { ...outcome.response, header: { revision: outcome.revision } };
  return plain(type.decode(type.encode(message).finish()));
}

export { responseTypes };
