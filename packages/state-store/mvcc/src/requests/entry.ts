/**
 * Encodes and decodes the data of a Raft log entry, which consists of a fixed header and a body.
 *
 *   offset 0  u8   format version, 1
 *          1  u8   type
 *          2  u64  request ID, big-endian: at most 2^53 - 1
 *         10       source: u64 ID of the proposing member, u32 number of that member's run
 *         22  u64  auth revision (0: authentication is disabled)
 *         30  u16  length of the user's name (0: no user), then the name
 *         32       body
 *
 * The source and request ID together identify the call that waits for the entry. Sources are compared as bytes, which
 * avoids a BigInt conversion per entry.
 *
 * The body depends on the type:
 * - put, deleteRange, txn, compact, alarm: the client's own protobuf request
 * - leaseGrant, leaseRevoke: the request, after the handler has filled in missing fields
 * - leaseCheckpoint: see `lease-checkpoint.ts`
 * - memberAttributes: an etcdserverpb.Member
 * - users and roles: the client's request, with a hash in place of the password
 * - authenticate: an InternalAuthenticateRequest
 * - memberAdd: see `membership.ts`; other membership changes: the client's request
 *
 * Membership changes are always embedded in Raft configuration changes, and are never normal entries. An entry with
 * empty data is Raft's no-op and does not use this format.
 */
import { OperatingError, assert } from '@flotilla/base';
import { readUint64, writeUint64 } from '../encoding/bytes.ts';

/** The user who makes a request, and the auth revision at which the member authenticated that user. */
export interface Caller {
  readonly name: string;
  readonly authRevision: number;
}

const formatVersion = 1;
const requestIdAt = 2;
const sourceAt = 10;
const sourceBytes = 12;
const authRevisionAt = sourceAt + sourceBytes;
const nameLengthAt = authRevisionAt + 8;
const headerBytes = nameLengthAt + 2;
/** Maximum length of a caller's name in an entry, in UTF-8 bytes. */
export const maxCallerNameBytes = 2 ** 16 - 1;

/**
 * The on-disk number of each entry type. A number must never be reused. The numbers 20 to 31 are for authentication,
 * users and roles.
 */
const typeNumbers = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  leaseGrant: 5,
  leaseRevoke: 6,
  leaseCheckpoint: 7,
  memberAttributes: 8,
  alarm: 10,
  memberAdd: 11,
  memberUpdate: 12,
  memberRemove: 13,
  memberPromote: 14,
  authEnable: 20,
  authDisable: 21,
  authenticate: 22,
  userAdd: 23,
  userDelete: 24,
  userChangePassword: 25,
  userGrantRole: 26,
  userRevokeRole: 27,
  roleAdd: 28,
  roleDelete: 29,
  roleGrantPermission: 30,
  roleRevokePermission: 31,
} as const;

export type EntryType = keyof typeof typeNumbers;

/**
 * The types of the entries that change users, roles or the auth setting. While authentication is enabled, only root may
 * propose them.
 */
export type AuthEntryType = Extract<EntryType, `auth${'En' | 'Dis'}able` | `user${string}` | `role${string}`>;

export function isAuthEntry(type: EntryType): type is AuthEntryType {
  const number = typeNumbers[type];
  const isAboutAuth = number >= typeNumbers.authEnable && number <= typeNumbers.roleRevokePermission;
  return isAboutAuth && type !== 'authenticate';
}

/** The types of the entries that describe a membership change. */
export type MembershipEntryType = 'memberAdd' | 'memberUpdate' | 'memberRemove' | 'memberPromote';

export function isMembershipEntry(type: EntryType): type is MembershipEntryType {
  return typeNumbers[type] >= typeNumbers.memberAdd && typeNumbers[type] <= typeNumbers.memberPromote;
}

/** The entry types, indexed by their on-disk number. */
const types: readonly (EntryType | undefined)[] = Array.from({ length: 256 }, (_, number) =>
  (Object.keys(typeNumbers) as EntryType[]).find((type) => typeNumbers[type] === number),
);

/** Identifies the proposer of an entry: one member, and one run of its process. See {@link buildEntrySource}. */
export type EntrySource = Uint8Array;

export interface Entry {
  readonly type: EntryType;
  readonly source: EntrySource;
  /** Identifies the call that waits for this entry on the proposing member. It is a non-negative safe integer. */
  readonly requestId: number;
  /** The user who made the request; undefined for an anonymous request. */
  readonly caller?: Caller | undefined;
  readonly body: Uint8Array;
}

/**
 * Builds the source bytes that identify this member's process in the entries that it proposes.
 * @param run a 32-bit number that almost certainly differs from that of every earlier run of the member
 */
export function buildEntrySource({ memberId, run }: { readonly memberId: bigint; readonly run: number }): EntrySource {
  const source = Buffer.alloc(sourceBytes);
  source.writeBigUInt64BE(memberId);
  source.writeUInt32BE(run, 8);
  return source;
}

export function encodeEntry(entry: Entry): Uint8Array {
  const { type, source, requestId, caller, body } = entry;
  if (caller) return withCaller(encodeEntry({ ...entry, caller: undefined }), caller);
  assert(source.length === sourceBytes && Number.isSafeInteger(requestId), 'an entry is not named well');
  const bytes = allocateEntry(headerBytes + body.length);
  bytes[0] = formatVersion;
  bytes[1] = typeNumbers[type];
  writeUint64(bytes, requestIdAt, requestId);
  bytes.set(source, sourceAt);
  for (let i = authRevisionAt; i < headerBytes; i++) bytes[i] = 0;
  bytes.set(body, headerBytes);
  return bytes;
}

const poolBytes = 64 * 1024;
let pool = Buffer.alloc(0);
let poolUsed = 0;

/**
 * Returns uninitialized memory from a pool that only entries share. Entries stay in the log for long, and in Node's pool
 * each would retain all the responses and events that were allocated next to it.
 */
function allocateEntry(length: number): Buffer {
  if (length > poolBytes / 8) return Buffer.allocUnsafeSlow(length);
  if (poolUsed + length > pool.length) [pool, poolUsed] = [Buffer.allocUnsafeSlow(poolBytes), 0];
  poolUsed += length;
  return pool.subarray(poolUsed - length, poolUsed);
}

/** Returns a copy of an encoded entry with the caller added to its header. */
function withCaller(entry: Uint8Array, { name, authRevision }: Caller): Uint8Array {
  const nameBytes = Buffer.from(name);
  assert(nameBytes.length <= maxCallerNameBytes, 'the name of a caller is too long for an entry');
  const bytes = allocateEntry(entry.length + nameBytes.length);
  bytes.set(entry.subarray(0, headerBytes));
  bytes.set(nameBytes, headerBytes);
  bytes.set(entry.subarray(headerBytes), headerBytes + nameBytes.length);
  writeUint64(bytes, authRevisionAt, authRevision);
  bytes.writeUInt16BE(nameBytes.length, nameLengthAt);
  return bytes;
}

/** Returns true if the entry was proposed by `source`. Always false for a no-op, which has no source. */
export function isFrom(data: Uint8Array, source: EntrySource): boolean {
  if (data.length < headerBytes) return false;
  for (let i = 0; i < sourceBytes; i++) if (data[sourceAt + i] !== source[i]) return false;
  return true;
}

export function requestIdOf(data: Uint8Array): number {
  return readUint64(data, requestIdAt);
}

/** Returns the source and request ID of an encoded entry, or undefined if the data is shorter than an entry header. */
export function proposalName(data: Uint8Array): { readonly source: string; readonly requestId: number } | undefined {
  if (data.length < headerBytes) return undefined;
  const source = Buffer.from(data.buffer, data.byteOffset + sourceAt, sourceBytes).toString('latin1');
  return { source, requestId: readUint64(data, requestIdAt) };
}

/**
 * Decodes a log entry. The returned body is a view into `bytes`.
 * @throws OperatingError `UNKNOWN_ENTRY` if a newer version wrote the entry. The member must then stop.
 */
export function decodeEntry(bytes: Uint8Array): Omit<Entry, 'source'> {
  assert(bytes.length >= headerBytes, 'an entry is shorter than its header');
  const version = bytes[0];
  const type = types[bytes[1] as number];
  const nameLength = (bytes[nameLengthAt] as number) * 256 + (bytes[nameLengthAt + 1] as number);
  const bodyAt = headerBytes + nameLength;
  if (version !== formatVersion || type === undefined || bodyAt > bytes.length) {
    throw new OperatingError(
      'UNKNOWN_ENTRY',
      `unsupported log entry (format ${version}, type ${bytes[1]}): ` + 'run the version that the other members run',
    );
  }
  const authRevision = readUint64(bytes, authRevisionAt);
  const isForNobody = nameLength === 0 && authRevision === 0;
  const body = new Uint8Array(bytes.buffer, bytes.byteOffset + bodyAt, bytes.length - bodyAt);
  const caller = isForNobody ? undefined : { name: nameOf(bytes.subarray(headerBytes, bodyAt)), authRevision };
  return { type, requestId: readUint64(bytes, requestIdAt), caller, body };
}

function nameOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();
}
