/** Claims the items of a work queue for a member, and returns those of members that have vanished. */
import { assert, decodeUtf8 } from '@flotilla/base';
import { type KeyValue, type Operation, prefixRange } from '@flotilla/store-client';
import { throughOutages } from '../connection.ts';
import { type CreatedKey, type LeasedFence, commit, commitEach, isUnchanged } from '../fence.ts';
import { followChanges } from '../follow.ts';
import { idOf, membersPrefix } from './membership.ts';
import { type QueueKeys, moveMarker, readMarker } from './queue-keys.ts';

export interface Claim extends CreatedKey {
  readonly id: string;
  readonly attempt: number;
  /** Undefined if someone has deleted the item's key. */
  readonly item: KeyValue | undefined;
}

/** Returns the markers of the oldest waiting items, or of the oldest from the key `from` on. */
export async function readWaiting(
  { connection, prefix }: QueueKeys,
  { from, limit }: { readonly from: Uint8Array | undefined; readonly limit: number },
  signal: AbortSignal,
): Promise<readonly KeyValue[]> {
  const request = { ...prefixRange(`${prefix}waiting/`), ...(from && { key: from }), limit };
  return (await throughOutages(connection, signal, () => connection.etcd.kv.range(request, { signal }))).kvs;
}

/** Claims those of `markers` that no other member has claimed first. A repeated request finds the same claims. */
export async function claim(queue: QueueKeys, member: LeasedFence, markers: readonly KeyValue[]): Promise<Claim[]> {
  const { connection, prefix } = queue;
  const wanted = markers.map((marker) => {
    const id = idOf(marker);
    const key = `${prefix}claimed/${member.session.leaseId}/${id}`;
    return { marker, id, key, attempt: readMarker(marker).attempts + 1 };
  });
  const writes = wanted.map(({ marker, id, attempt, key }): Operation => {
    const reads = [key, queue.items.prefix + id].map((one) => ({ type: 'range', key: one }) as const);
    const success = [...moveMarker(marker.key, key, { attempts: attempt }), ...reads];
    return { type: 'txn', compare: [isUnchanged(marker.key, marker.modRevision)], success, failure: reads };
  });
  const send = () => commit(connection, { fences: [member], writes });
  const { responses } = await throughOutages(connection, member.session.signal, send);
  return wanted.flatMap(({ id, attempt, key }, index) => {
    const response = responses[index];
    const [own, item] = response?.type === 'txn' ? response.responses.slice(-2) : [];
    assert(own?.type === 'range' && item?.type === 'range', 'both branches end with the reads');
    return own.kvs.map(({ createRevision }) => ({ id, attempt, key, createRevision, item: item.kvs[0] }));
  });
}

/** The coordinator's work. It runs until the term ends. */
export async function returnAbandoned({ connection, prefix }: QueueKeys, term: LeasedFence): Promise<void> {
  const { signal } = term.session;
  const members = membersPrefix(prefix);
  const claimed = `${prefix}claimed/`;
  const read = async (under: string): Promise<readonly KeyValue[]> =>
    (await connection.etcd.kv.range(prefixRange(under), { signal })).kvs;

  /** Reads the claims first: only a live member can claim, so one that is missing afterwards has vanished. */
  async function findAll(): Promise<readonly KeyValue[]> {
    const claims = await read(claimed);
    const live = new Set((await read(members)).map(idOf));
    return claims.filter(({ key }) => !live.has(decodeUtf8(key).split('/').at(-2) ?? ''));
  }

  function toWaiting(kv: KeyValue): Operation {
    const success = moveMarker(kv.key, `${prefix}waiting/${idOf(kv)}`, { ...readMarker(kv), wasAbandoned: true });
    return { type: 'txn', compare: [isUnchanged(kv.key, kv.modRevision)], success };
  }

  for await (const { isSnapshot, events } of followChanges(connection, { prefix: members, signal, noPut: true })) {
    const found = isSnapshot ? [findAll()] : events.map(({ kv }) => read(`${claimed}${idOf(kv)}/`));
    await commitEach(connection, term, (await Promise.all(found)).flat().map(toWaiting));
  }
}
