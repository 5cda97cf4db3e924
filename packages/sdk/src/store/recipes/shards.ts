/**
 * Implements `StoreClient.shards` for a group (`membership.ts`). The coordinator says who should own a shard, and a lock
 * decides who does. So an assignment that is late or half written can't give a shard two owners.
 *
 *   NAME/assigned/LEASE       a member's assignment, which has the member's lease
 *   NAME/owners/INDEX/LEASE   the lock of a shard
 */
import { once } from 'node:events';
import { decodeUtf8 } from '@flotilla/base';
import { type KeyValue, type Operation, prefixRange } from '@flotilla/store-client';
import type { Connection } from '../connection.ts';
import { lead } from '../election.ts';
import { checkArgument, checkOptions, checkPositiveInteger, prefixOfName } from '../errors.ts';
import { type LeasedFence, commitEach, stillExists } from '../fence.ts';
import { follow, followKey } from '../follow.ts';
import { createLock } from '../lock.ts';
import type { Shard, ShardOptions } from './api.ts';
import { balance } from './balance.ts';
import { idOf, membersPrefix, runMember } from './membership.ts';

interface Assignment {
  /** The count of the oldest member, to which the others must agree. */
  readonly count: number;
  readonly shards: readonly number[];
}

/** Each shard has a lease to renew, and one member may have to own them all. */
const maxShards = 1024;

export async function runShards(
  connection: Connection,
  { name, options }: { readonly name: string; readonly options: ShardOptions },
  work: (shard: Shard) => unknown,
): Promise<void> {
  checkArgument(typeof work === 'function', 'shards takes a name, { count } and a function');
  checkOptions(options, ['count', 'ttlSeconds', 'signal']);
  const { count } = options;
  checkPositiveInteger(count, 'count');
  checkArgument(count <= maxShards, `count must be at most ${maxShards}`);
  const prefix = prefixOfName(name);

  const owning = (index: number) => (signal: AbortSignal) =>
    lead(connection, { ...options, signal, name: `${prefix}owners/${index}`, value: '' }, async (term) => {
      await work(Object.assign(createLock(connection, term), { index }));
      const ended = term.session.signal;
      if (!ended.aborted) await once(ended, 'abort');
    });

  await runMember(connection, {
    ...options,
    prefix,
    value: String(count),
    coordinate: (term) => coordinate(connection, prefix, term),
    serve: ({ session }, tasks) =>
      tasks.spawn(async (signal) => {
        const stops = new Map<number, () => void>();
        for await (const kv of followKey(connection, { key: `${prefix}assigned/${session.leaseId}`, signal })) {
          const assignment = kv ? parseAssignment(kv) : { count, shards: [] };
          checkArgument(assignment.count === count, `the live members of "${name}" have ${assignment.count} shards`);
          const assigned = new Set(assignment.shards);
          for (const [index, stop] of stops) if (!assigned.has(index) && stops.delete(index)) stop();
          for (const index of assigned) if (!stops.has(index)) stops.set(index, tasks.spawn(owning(index)));
        }
      }),
  });
}

async function coordinate(connection: Connection, prefix: string, term: LeasedFence): Promise<void> {
  const { signal } = term.session;
  const members = new Map<string, KeyValue>();
  let assignments = new Map<string, Assignment>();
  for await (const { isSnapshot, events } of follow(connection, { prefix: membersPrefix(prefix), signal })) {
    if (isSnapshot) {
      members.clear();
      const { kvs } = await connection.etcd.kv.range(prefixRange(`${prefix}assigned/`), { signal });
      assignments = new Map(kvs.map((kv) => [idOf(kv), parseAssignment(kv)]));
    }
    for (const { type, kv } of events.toSorted((a, b) => a.kv.modRevision - b.kv.modRevision)) {
      if (type === 'put') members.set(idOf(kv), kv);
      else members.delete(idOf(kv));
    }
    const previous = assignments;
    assignments = assign(members, previous);
    const writes = [...members].flatMap(([id, { key, createRevision, lease }]): Operation[] => {
      const value = JSON.stringify(assignments.get(id));
      if (value === JSON.stringify(previous.get(id))) return [];
      const compare = [stillExists({ key: decodeUtf8(key), createRevision })];
      return [{ type: 'txn', compare, success: [{ type: 'put', key: `${prefix}assigned/${id}`, value, lease }] }];
    });
    await commitEach(connection, term, writes);
  }
}

/** @param members oldest first */
function assign(
  members: ReadonlyMap<string, KeyValue>,
  previous: ReadonlyMap<string, Assignment>,
): Map<string, Assignment> {
  const counts = [...members].map(([id, { value }]) => ({ id, count: Number(decodeUtf8(value)) }));
  const count = counts[0]?.count ?? 0;
  const agreeing = counts.filter((member) => member.count === count);
  const shards = balance(count, new Map(agreeing.map(({ id }) => [id, previous.get(id)?.shards ?? []])));
  return new Map(counts.map(({ id }) => [id, { count, shards: shards.get(id) ?? [] }]));
}

function parseAssignment({ value }: KeyValue): Assignment {
  return JSON.parse(decodeUtf8(value)) as Assignment;
}
