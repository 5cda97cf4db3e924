/**
 * Defines membership changes, and their encoding as the data of a `confChange` entry. The encoding is stored on disk
 * and must not change. It is little endian, canonical, and bounded, so that a reader can check every length.
 *
 *     0 u8   format version: 1
 *     1 u8   kind: 0 leave; otherwise the change's transition: 1 auto, 2 implicit, 3 explicit
 *     2 u16  number of members in the change
 *     4 u32  length of the context
 *     8      for each member: u8 type (0 voter, 1 learner, 2 remove, 3 update), u64 id; then the context
 */
import type { NodeId } from './entry.ts';
import { noNode } from './entry.ts';

/**
 * A change to one member. `voter` adds the member or promotes a learner, `learner` adds the member or demotes a voter,
 * and `remove` removes it. `update` does not change Raft's configuration; it only orders a change of the application's
 * own data, such as a member's addresses, relative to the other changes.
 */
export interface MemberChange {
  readonly type: 'voter' | 'learner' | 'remove' | 'update';
  readonly id: NodeId;
}

/**
 * How a change uses joint consensus (Raft thesis 4.3), in which both the old and the new voters must agree. `auto`
 * enters a joint configuration only when needed, and leaves it automatically. `implicit` always enters one, and leaves
 * it automatically. `explicit` always enters one, and stays in it until a `leave` is proposed.
 */
export type Transition = 'auto' | 'implicit' | 'explicit';

/**
 * One membership change. `context` belongs to the driver (the application code that runs Raft) and is opaque to raft.
 */
export type ConfChange =
  | {
      readonly kind: 'change';
      readonly transition: Transition;
      /** The changes to individual members. Each member may appear at most once. */
      readonly members: readonly MemberChange[];
      readonly context: Uint8Array;
    }
  | { readonly kind: 'leave'; readonly context: Uint8Array };

/** Maximum number of members in one change. */
export const maxChangedMembers = 128;
/** Maximum size of a context, in bytes. */
export const maxContextBytes = 64 * 1024;

/**
 * Thrown for a conf change that does not decode, or does not fit the format. A member that finds such a change in its
 * log must stop.
 */
export class ConfChangeFormatError extends Error {
  override readonly name = 'ConfChangeFormatError';
  readonly code = 'CONF_CHANGE_FORMAT';
}

const format = 1;
const headerBytes = 8;
const memberBytes = 9;
const kinds = ['leave', 'auto', 'implicit', 'explicit'] as const;
const memberTypes = ['voter', 'learner', 'remove', 'update'] as const;
const maxId = 2n ** 64n - 1n;

/**
 * Encodes a conf change as the data of a log entry.
 * @throws ConfChangeFormatError if the change is invalid or exceeds the format's limits.
 */
export function encodeConfChange(change: ConfChange): Uint8Array {
  const members = change.kind === 'change' ? change.members : [];
  check(change);
  const { context } = change;
  const contextAt = headerBytes + memberBytes * members.length;
  const bytes = new Uint8Array(contextAt + context.length);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, format);
  view.setUint8(1, kinds.indexOf(change.kind === 'leave' ? 'leave' : change.transition));
  view.setUint16(2, members.length, true);
  view.setUint32(4, context.length, true);
  for (const [i, { type, id }] of members.entries()) {
    view.setUint8(headerBytes + memberBytes * i, memberTypes.indexOf(type));
    view.setBigUint64(headerBytes + memberBytes * i + 1, id, true);
  }
  bytes.set(context, contextAt);
  return bytes;
}

/**
 * Decodes a conf change. The returned context is a copy of the input bytes.
 * @throws ConfChangeFormatError for any input that `encodeConfChange` does not produce.
 */
export function decodeConfChange(bytes: Uint8Array): ConfChange {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (bytes.length > 0 && view.getUint8(0) !== format) {
    throw new ConfChangeFormatError(`unsupported conf change format ${view.getUint8(0)}: upgrade this member`);
  }
  if (bytes.length < headerBytes) throw new ConfChangeFormatError(`truncated conf change of ${bytes.length} bytes`);
  const count = view.getUint16(2, true);
  const contextAt = headerBytes + memberBytes * count;
  if (bytes.length !== contextAt + view.getUint32(4, true)) {
    throw new ConfChangeFormatError('inconsistent lengths in a conf change');
  }
  const kind = kinds[view.getUint8(1)];
  const members = count > maxChangedMembers ? undefined : readMembers(view, count);
  if (kind === undefined || members === undefined) throw new ConfChangeFormatError('unknown type in a conf change');
  if (kind === 'leave' && count > 0)
    throw new ConfChangeFormatError('leaving a joint configuration must not name members');
  const context = bytes.slice(contextAt);
  const change: ConfChange =
    kind === 'leave' ? { kind, context } : { kind: 'change', transition: kind, members, context };
  check(change);
  return change;
}

function readMembers(view: DataView, count: number): MemberChange[] | undefined {
  const members: MemberChange[] = [];
  for (let at = headerBytes; at < headerBytes + memberBytes * count; at += memberBytes) {
    const type = memberTypes[view.getUint8(at)];
    if (type === undefined) return undefined;
    members.push({ type, id: view.getBigUint64(at + 1, true) });
  }
  return members;
}

function check(change: ConfChange): void {
  if (change.context.length > maxContextBytes) {
    throw new ConfChangeFormatError(`conf change context exceeds ${maxContextBytes} bytes`);
  }
  if (change.kind === 'leave') return;
  const ids = new Set(change.members.map(({ id }) => id));
  if (change.members.length === 0 || change.members.length > maxChangedMembers) {
    throw new ConfChangeFormatError(
      `a conf change must name 1 to ${maxChangedMembers} members, not ${change.members.length}`,
    );
  }
  if (ids.size < change.members.length) throw new ConfChangeFormatError('a conf change names a member twice');
  for (const id of ids) {
    if (id <= noNode || id > maxId) throw new ConfChangeFormatError(`${id} is not a valid member id`);
  }
}
