/**
 * A semaphore is a lock and a set of holders. Only the lock's holder watches that set, and adds itself when there is room.
 * So permits are granted in order of arrival, and a release wakes one contender.
 *
 *   NAME/waiting/LEASE   the queue of the lock
 *   NAME/holders/LEASE   a permit
 */
import { assert } from '@flotilla/base';
import type { Lock, SessionOptions } from '../api.ts';
import { type Connection, throughOutages } from '../connection.ts';
import { checkOptions, checkPositiveInteger, prefixOfName } from '../errors.ts';
import { type LeasedFence, stillExists } from '../fence.ts';
import { followChanges } from '../follow.ts';
import { acquire, createLock, whileHeld } from '../lock.ts';
import { countKeys } from '../pages.ts';
import { leaseOf } from '../session.ts';
import type { Semaphore } from './api.ts';

export function createSemaphore(connection: Connection, name: string, permits: number): Semaphore {
  checkPositiveInteger(permits, 'permits');
  const prefix = `${prefixOfName(name)}holders/`;
  const { kv } = connection.etcd;

  async function waitForRoom(signal: AbortSignal): Promise<void> {
    const hasRoom = async (): Promise<boolean> =>
      (await throughOutages(connection, signal, () => countKeys(kv, { prefix, signal }))) < permits;
    if (await hasRoom()) return;
    for await (const _ of followChanges(connection, { prefix, signal, noPut: true })) if (await hasRoom()) return;
  }

  async function takePermit(place: LeasedFence): Promise<LeasedFence> {
    const { signal, leaseId } = place.session;
    await waitForRoom(signal);
    const key = prefix + leaseId;
    const read = { type: 'range', key } as const;
    const put = { type: 'put', key, lease: leaseOf(place.session) } as const;
    const leave = { type: 'deleteRange', key: place.key } as const;
    const request = { compare: [stillExists(place)], success: [put, leave, read], failure: [read] };
    const send = () => kv.txn(request, { signal, isRepeatable: true });
    const found = (await throughOutages(connection, signal, send)).responses.at(-1);
    assert(found?.type === 'range', 'both branches end with the read');
    if (!found.kvs[0]) place.end('its key is gone');
    return { ...place, key, createRevision: found.kvs[0]?.createRevision ?? 0 };
  }

  async function acquirePermit(options?: SessionOptions): Promise<Lock> {
    checkOptions(options, ['ttlSeconds', 'signal']);
    const candidacy = { ...options, name: `${name}/waiting`, value: '' };
    return createLock(connection, await acquire(connection, candidacy, takePermit));
  }

  return { acquire: acquirePermit, withPermit: async (work, options) => whileHeld(await acquirePermit(options), work) };
}
