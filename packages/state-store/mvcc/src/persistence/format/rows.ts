/**
 * Defines the keys and encodings of the rows in the state database.
 *
 *   F                       format version, cluster ID, member ID
 *   H                       the head: the log position and revision of the state, and totals over all other rows
 *   l + lease ID            granted TTL in seconds; remaining time at the last checkpoint in ms (absent: the full TTL)
 *   a + member ID + type    an active alarm; the value is empty
 *   m + member ID           a member, etcdserverpb.Member
 *   x + member ID           a removed member; the value is empty
 *   u + name                a user, authpb.User
 *   r + name                a role, authpb.Role
 *   Config                  Raft's configuration as last applied; absent while a member waits for its first snapshot
 *   Auth                    whether authentication is enabled, and the auth revision; absent until they first change
 *   p + main + sub          a history page, named by its first revision
 *
 * Numbers in keys are big-endian, so pages sort in revision order. Each value ends with the CRC-32 of the row's key and
 * content, so a row that is damaged or stored under the wrong key is rejected.
 */
import { crc32 } from 'node:zlib';
import { OperatingError } from '@flotilla/base';
import { authpb, etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import type { AuthSettings, Role, User } from '../../auth/auth-state.ts';
import { fromMessage, toMessage } from '../../auth/permission.ts';
import { readUint32, readUint64, writeUint32, writeUint64 } from '../../encoding/bytes.ts';
import type { Alarm } from '../../alarms.ts';
import type { MemberRecord } from '../../membership.ts';
import { type Lease, wholeLease } from '../../mvcc/lease-table.ts';
import type { Revision } from '../../mvcc/superseded.ts';
import type { RowMemory } from './row-memory.ts';

const formatVersion = 2;
const checksumBytes = 4;

export const formatKey = Buffer.from('F');
export const headKey = Buffer.from('H');

export const authKey = Buffer.from('Auth');
export const configKey = Buffer.from('Config');

const prefixes = {
  alarm: 0x61,
  lease: 0x6c,
  member: 0x6d,
  page: 0x70,
  role: 0x72,
  user: 0x75,
  removedMember: 0x78,
} as const;

export function pageKey({ main, sub }: Revision): Uint8Array {
  const key = new Uint8Array(13);
  key[0] = prefixes.page;
  writeUint64(key, 1, main);
  writeUint32(key, 9, sub);
  return key;
}

export function leaseKey(id: bigint): Uint8Array {
  return idKey(prefixes.lease, id);
}

export function memberKey(id: bigint): Uint8Array {
  return idKey(prefixes.member, id);
}

export function removedMemberKey(id: bigint): Uint8Array {
  return idKey(prefixes.removedMember, id);
}

export function alarmKey({ memberId, type }: Alarm): Uint8Array {
  return Buffer.concat([idKey(prefixes.alarm, memberId), Buffer.of(type)]);
}

export function userKey(name: string): Uint8Array {
  return nameKey(prefixes.user, name);
}

export function roleKey(name: string): Uint8Array {
  return nameKey(prefixes.role, name);
}

function nameKey(prefix: number, name: string): Uint8Array {
  return Buffer.concat([Buffer.of(prefix), Buffer.from(name)]);
}

function idKey(prefix: number, id: bigint): Uint8Array {
  const key = Buffer.alloc(9);
  key[0] = prefix;
  key.writeBigUInt64BE(BigInt.asUintN(64, id), 1);
  return key;
}

/** A parsed row key, which identifies what the row stores. */
export type RowName =
  | { readonly type: 'page'; readonly page: Revision }
  | { readonly type: 'lease'; readonly id: bigint }
  | { readonly type: 'member' | 'removedMember'; readonly id: bigint }
  | { readonly type: 'alarm'; readonly alarm: Alarm }
  | { readonly type: 'user' | 'role' | 'auth' | 'config' }
  | { readonly type: 'unknown' };

export function parseRowName(key: Uint8Array): RowName {
  if (key[0] === prefixes.page && key.length === 13) {
    return { type: 'page', page: { main: readUint64(key, 1), sub: readUint32(key, 9) } };
  }
  if (key[0] === prefixes.user) return { type: 'user' };
  if (key[0] === prefixes.role) return { type: 'role' };
  if (authKey.equals(key)) return { type: 'auth' };
  if (configKey.equals(key)) return { type: 'config' };
  const isAlarm = key[0] === prefixes.alarm && key.length === 10;
  if (key.length !== 9 && !isAlarm) return { type: 'unknown' };
  const id = new DataView(key.buffer, key.byteOffset).getBigUint64(1);
  if (isAlarm) return { type: 'alarm', alarm: { memberId: id, type: key[9] as etcdserverpb.AlarmType } };
  if (key[0] === prefixes.lease) return { type: 'lease', id: BigInt.asIntN(64, id) };
  if (key[0] === prefixes.member) return { type: 'member', id };
  return key[0] === prefixes.removedMember ? { type: 'removedMember', id } : { type: 'unknown' };
}

/** A row's stored value, which is its content followed by its checksum, and that checksum as a number. */
export interface SealedRow {
  readonly value: Uint8Array;
  readonly checksum: number;
}

/**
 * Builds a row's stored value by appending the checksum of its key and content.
 * @param memory the buffer from which the value is allocated. Default: a new buffer.
 */
export function sealRow(key: Uint8Array, content: Uint8Array, memory?: RowMemory): SealedRow {
  const checksum = crc32(content, crc32(key));
  const length = content.length + checksumBytes;
  const value = memory?.take(length) ?? Buffer.allocUnsafe(length);
  value.set(content);
  writeUint32(value, content.length, checksum);
  return { value, checksum };
}

/**
 * Verifies the checksum of a stored row, and returns its content as a view into `value`.
 * @throws OperatingError `STATE_DAMAGED` if the checksum does not match
 */
export function openRow(
  key: Uint8Array,
  value: Uint8Array,
): { readonly content: Uint8Array; readonly checksum: number } {
  const content = value.subarray(0, Math.max(0, value.length - checksumBytes));
  const checksum = crc32(content, crc32(key));
  if (value.length < checksumBytes || readUint32(value, content.length) !== checksum) {
    throw stateDamaged(`row ${Buffer.from(key).toString('hex')} has a checksum mismatch`);
  }
  return { content, checksum };
}

export function stateDamaged(reason: string, cause?: unknown): OperatingError {
  return new OperatingError(
    'STATE_DAMAGED',
    `the applied state is damaged: ${reason}. Replace this member: remove it from the cluster and add it again ` +
      'with an empty data directory, so that it gets a snapshot from the others',
    { cause },
  );
}

export function stateLocked(directory: string, cause?: unknown): OperatingError {
  return new OperatingError('STATE_LOCKED', `${directory} is in use by another process: stop it first`, { cause });
}

/** Prefixes an OperatingError's message with the database's directory, unless the message already contains it. */
export function rejectedAt(directory: string, error: unknown): unknown {
  // oxlint-disable-next-line mechanisms/no-error-text -- it only avoids naming the directory twice
  if (!(error instanceof OperatingError) || error.message.includes(directory)) return error;
  return new OperatingError(error.code, `${directory}: ${error.message}`, { cause: error });
}

/**
 * The content of the head row: the log position and revisions of the stored state, and totals for verifying it.
 * `rowCount`, `rowBytes` and `digest` cover all rows except the format row (`F`) and the head row (`H`).
 */
export interface Head {
  /** The log index at which the previous batch ended. */
  readonly previousIndex: number;
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  readonly compactRevision: number;
  readonly rowCount: number;
  readonly rowBytes: number;
  /** The sum of all rows' checksums. A missing, stale or extra row changes it. */
  readonly digest: number;
}

const headFields = [
  'previousIndex',
  'index',
  'term',
  'revision',
  'compactRevision',
  'rowCount',
  'rowBytes',
  'digest',
] as const satisfies readonly (keyof Head)[];

export const headBytes = headFields.length * 8;

export function encodeHead(head: Head): Uint8Array {
  const content = new Uint8Array(headBytes);
  // Each number is stored plus one, because the compact revision may be -1.
  headFields.forEach((field, i) => writeUint64(content, i * 8, head[field] + 1));
  return content;
}

export function decodeHead(content: Uint8Array): Head {
  if (content.length !== headBytes) throw stateDamaged('the head row has the wrong length');
  const numbers = headFields.map((_, i) => readUint64(content, i * 8) - 1);
  return Object.fromEntries(headFields.map((field, i) => [field, numbers[i] ?? 0])) as Record<keyof Head, number>;
}

/** The cluster and member that own the state. */
export interface Identity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

export function encodeFormat({ clusterId, memberId }: Identity): Uint8Array {
  const content = Buffer.alloc(17);
  content[0] = formatVersion;
  content.writeBigUInt64BE(clusterId, 1);
  content.writeBigUInt64BE(memberId, 9);
  return content;
}

/**
 * Checks the format row.
 * @throws OperatingError `STATE_FORMAT` if the version is unsupported, or `STATE_FOREIGN` if the state belongs to
 *   another cluster or member
 */
export function checkFormat(content: Uint8Array, expected: Identity): void {
  const [version = 0] = content;
  if (version !== formatVersion) {
    const reason = `the applied state has format ${version}, this version supports ${formatVersion}`;
    const detour = version < formatVersion ? ', or start a build of commit 3678cf01 once, which converts it' : '';
    throw new OperatingError('STATE_FORMAT', `${reason}: start the version that wrote it${detour}`);
  }
  const view = new DataView(content.buffer, content.byteOffset, content.byteLength);
  const found = { clusterId: view.getBigUint64(1), memberId: view.getBigUint64(9) };
  if (found.clusterId === expected.clusterId && found.memberId === expected.memberId) return;
  const name = ({ clusterId, memberId }: Identity): string =>
    `member ${memberId.toString(16)} of ${clusterId.toString(16)}`;
  throw new OperatingError(
    'STATE_FOREIGN',
    `the applied state belongs to ${name(found)}, not to ${name(expected)}: use another data directory`,
  );
}

export function encodeLease({ id, ttlSeconds, remainingMs }: Lease): Uint8Array {
  const isWhole = remainingMs === wholeLease({ id, ttlSeconds }).remainingMs;
  const content = new Uint8Array(isWhole ? 8 : 16);
  writeUint64(content, 0, ttlSeconds);
  if (!isWhole) writeUint64(content, 8, remainingMs);
  return content;
}

export function decodeLease(id: bigint, content: Uint8Array): Lease {
  const lease = wholeLease({ id, ttlSeconds: readUint64(content, 0) });
  return content.length < 16 ? lease : { ...lease, remainingMs: readUint64(content, 8) };
}

export function encodeMember(id: bigint, { name, peerUrls, clientUrls, isLearner }: MemberRecord): Uint8Array {
  const urls = { peerURLs: [...peerUrls], clientURLs: [...clientUrls] };
  return etcdserverpb.Member.encode({ ID: fromUnsignedId(id), name, ...urls, isLearner }).finish();
}

export function decodeMember(content: Uint8Array): MemberRecord {
  const { name, peerURLs, clientURLs, isLearner } = etcdserverpb.Member.decode(content);
  return { name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner };
}

export function encodeUser({ name, passwordHash, noPassword, roles }: User): Uint8Array {
  const options = { no_password: noPassword };
  return authpb.User.encode({ name: Buffer.from(name), password: passwordHash, roles: [...roles], options }).finish();
}

export function decodeUser(content: Uint8Array): User {
  const { name, password, roles, options } = authpb.User.decode(content);
  const passwordHash = new Uint8Array(password);
  return { name: Buffer.from(name).toString(), passwordHash, noPassword: options?.no_password === true, roles };
}

export function encodeRole({ name, permissions }: Role): Uint8Array {
  const keyPermission = permissions.map(toMessage);
  return authpb.Role.encode({ name: Buffer.from(name), keyPermission }).finish();
}

export function decodeRole(content: Uint8Array): Role {
  const { name, keyPermission } = authpb.Role.decode(content);
  return { name: Buffer.from(name).toString(), permissions: keyPermission.map(fromMessage) };
}

export function encodeAuthSettings({ enabled, revision }: AuthSettings): Uint8Array {
  const content = new Uint8Array(9);
  content[0] = enabled ? 1 : 0;
  writeUint64(content, 1, revision);
  return content;
}

export function decodeAuthSettings(content: Uint8Array): AuthSettings {
  return { enabled: content[0] === 1, revision: readUint64(content, 1) };
}
