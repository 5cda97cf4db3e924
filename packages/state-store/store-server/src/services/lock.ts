/**
 * Implements the `v3lockpb.Lock` service. A lock is held by the oldest key under the lock's name, until that key is
 * deleted or its lease ends.
 */
import { type CallContext, type Handlers, clampInteger, fromId, type lockService, toId } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import {
  contenderKey,
  contenderPrefix,
  createdAt,
  oldestKeyRequest,
  sessionLease,
  unknownError,
  waitForOlder,
  withoutStatus,
} from './contenders.ts';
import type { KeyValue, LocalClient, LocalClientOf } from './local-client.ts';
import { requireLeader } from './require-leader.ts';
import type { ResponseHeader } from './response-header.ts';

interface Held {
  readonly header: ResponseHeader;
  readonly key: Uint8Array;
}

export function lockHandlers(member: Member, clientOf: LocalClientOf): Handlers<typeof lockService> {
  return {
    async Lock({ name, lease }, context) {
      requireLeader(member, context);
      const client = clientOf(context);
      return await withoutStatus(async () => {
        const session = await sessionLease(client, toId(lease));
        return await lock(client, { name, session }, context);
      });
    },
    async Unlock({ key }, context) {
      requireLeader(member, context);
      const client = clientOf(context);
      return await withoutStatus(async () => ({ header: await client.delete(key) }));
    },
  };
}

async function lock(
  client: LocalClient,
  { name, session }: { readonly name: Uint8Array; readonly session: bigint },
  { signal }: CallContext,
): Promise<Held> {
  const prefix = contenderPrefix(name);
  const key = contenderKey(prefix, session);
  const owner = { request_range: oldestKeyRequest(prefix) };
  const { header, response } = await client.txn({
    compare: [createdAt(key, 0)],
    success: [{ request_put: { key, lease: fromId(session) } }, owner],
    failure: [{ request_range: { key } }, owner],
  });
  const [own, first] = response.responses ?? [];
  const createRevision = response.succeeded
    ? clampInteger(header.revision)
    : createRevisionOf(own?.response_range?.kvs?.[0]);
  if (createRevisionOf(first?.response_range?.kvs?.[0]) === createRevision) return { header, key };
  try {
    await waitForOlder(client, { prefix, createRevision }, signal);
  } catch (error) {
    // Delete the key, so that a client that has stopped waiting does not acquire the lock. If that fails, the key is
    // deleted when its lease expires.
    await client.delete(key).catch(() => undefined);
    throw error;
  }
  // Check that the key still exists, because its lease may have expired during the wait.
  const held = await client.range({ key });
  if (held.response.kvs?.length !== 1) throw unknownError('mutex: session is expired');
  return { header: held.header, key };
}

function createRevisionOf(kv: KeyValue | undefined): number {
  return clampInteger(kv?.create_revision);
}
