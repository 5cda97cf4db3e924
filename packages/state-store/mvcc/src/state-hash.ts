/**
 * Computes a hash of the applied state that is equal on any two members that have applied the same entries, even if one
 * has got further in a compaction. History pages are hashed one at a time, so the caller controls how much work it does
 * per event loop iteration.
 */
import { crc32 } from 'node:zlib';
import { assert } from '@flotilla/base';
import { keptRevision } from './mvcc/compaction.ts';
import { RecordCursor } from './mvcc/page.ts';
import { StateMachine } from './state-machine.ts';
import type { Store } from './store.ts';

/**
 * Returns a hash of the whole state: keys with all their versions, leases, members, users, roles and revisions. It
 * takes time proportional to the size of the state.
 */
export function hashState(store: Store): number {
  assert(store instanceof StateMachine, 'only a store of this package has a hash');
  const { revision, compactRevision, appliedIndex, appliedTerm } = store;
  const leases = store.leases.list().map(({ id, ttlSeconds, remainingMs }) => [String(id), ttlSeconds, remainingMs]);
  const attached = store.leases
    .list()
    .map(({ id }) => store.leases.keys(id).map((key) => Buffer.from(key).toString('hex')));
  const alarms = store.alarms.list().map(({ memberId, type }) => [String(memberId), type]);
  const numbers = [revision, compactRevision, appliedIndex, appliedTerm];
  let hash = crc32(JSON.stringify([...numbers, leases, attached, membershipOf(store), alarms, authOf(store)]));
  for (const step of hashRevisions(store, { upTo: revision, seed: hash })) hash = step;
  return hash;
}

function membershipOf({ membership }: Store): unknown {
  const byId = (a: bigint, b: bigint): number => (a < b ? -1 : 1);
  const ids = [...membership.members.keys()].sort(byId);
  const members = ids.map((id) => [String(id), membership.members.get(id)]);
  return [
    members,
    [...membership.removed].sort(byId).map(String),
    Buffer.from(membership.config ?? []).toString('hex'),
  ];
}

function authOf({ auth }: Store): unknown {
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  const users = auth.userNames().map((name) => {
    const user = auth.user(name);
    return user && { ...user, passwordHash: text(user.passwordHash) };
  });
  const roles = auth.roleNames().map((name) => {
    const permissions = auth.role(name)?.permissions ?? [];
    return [name, permissions.map(({ type, key, rangeEnd }) => [type, text(key), text(rangeEnd)])];
  });
  return [auth.enabled, auth.revision, users, roles];
}

/**
 * Hashes the key changes from the last compaction up to revision `upTo`. Yields the running hash after each history
 * page.
 */
export function* hashRevisions(
  store: Store,
  { upTo, seed = 0 }: { readonly upTo: number; readonly seed?: number },
): Generator<number, void> {
  assert(store instanceof StateMachine, 'only a store of this package has a hash');
  const { keyspace, compactRevision } = store;
  let hash = seed;
  for (let page = 0; page < keyspace.history.pageCount; page++) {
    const records = keyspace.history.records(page);
    const cursor = new RecordCursor(records);
    while (cursor.next()) {
      if (cursor.main > upTo) break;
      if (cursor.main > compactRevision || isKept(store, cursor)) {
        hash = crc32(records.subarray(cursor.start, cursor.end), hash);
      }
    }
    yield hash;
  }
}

/**
 * Returns true if `record` is the version of its key that a compaction at `revision` keeps. The record must be at or
 * below that revision, which defaults to the current compact revision.
 */
export function isKept(
  { keyspace, compactRevision }: StateMachine,
  record: RecordCursor,
  revision = compactRevision,
): boolean {
  const id = keyspace.find(record.key());
  const kept = id === undefined ? undefined : keptRevision(keyspace, id, revision);
  return kept?.main === record.main && kept.sub === record.sub;
}
