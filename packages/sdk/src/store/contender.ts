/**
 * One contender's way through the queue of a lock (`lock-queue.ts`). It watches only the key just ahead of its own, so a
 * handover wakes one contender.
 */
import { assert, decodeUtf8 } from '@flotilla/base';
import { type BytesLike, type RangeRequest, type RangeResponse, prefixRange } from '@flotilla/store-client';
import { type Connection, throughOutages } from './connection.ts';
import { type CreatedKey, type LeasedFence, isMissing } from './fence.ts';
import { untilDeleted } from './follow.ts';
import { checkLeased, isContender } from './lock-queue.ts';
import { type OpenSession, leaseOf } from './session.ts';

export interface Place {
  readonly prefix: string;
  readonly own: LeasedFence;
  /** The contender that joined last before this one, or undefined if this one holds the lock. */
  readonly ahead: CreatedKey | undefined;
}

/** Enough for the contender and the one ahead, unless keys of deeper locks lie between them. */
const firstPageSize = 2;

export async function joinQueue(
  connection: Connection,
  open: OpenSession,
  { prefix, value }: { readonly prefix: string; readonly value: BytesLike },
): Promise<Place> {
  const { signal, leaseId } = open.session;
  const key = prefix + leaseId;
  const request = {
    compare: [isMissing(key)],
    success: [
      { type: 'put', key, value, lease: leaseOf(open.session) },
      { type: 'range', ...newestFirst(prefix, firstPageSize) },
    ],
    failure: [{ type: 'range', key }],
  } as const;
  const join = () => connection.etcd.kv.txn(request, { signal, isRepeatable: true });
  const { succeeded, responses } = await throughOutages(connection, signal, join);
  const page = responses.at(-1);
  assert(page?.type === 'range' && page.kvs[0] !== undefined, 'both branches end with a read of the own key');
  const own = { ...open, key, createRevision: page.kvs[0].createRevision };
  return { prefix, own, ahead: await findAhead(connection, { prefix, own }, succeeded ? page : undefined) };
}

/** @throws the reason why the session has ended */
export async function waitUntilFirst(connection: Connection, place: Place): Promise<void> {
  for (let { ahead } = place; ahead; ahead = await findAhead(connection, place)) {
    await untilDeleted(connection, ahead, place.own.session.signal);
  }
}

async function findAhead(
  connection: Connection,
  { prefix, own }: Omit<Place, 'ahead'>,
  firstPage?: RangeResponse,
): Promise<CreatedKey | undefined> {
  const { signal } = own.session;
  for (let limit = firstPageSize, page = firstPage; ; limit *= 8, page = undefined) {
    const request = { ...newestFirst(prefix, limit), maxCreateRevision: own.createRevision };
    page ??= await throughOutages(connection, signal, () => connection.etcd.kv.range(request, { signal }));
    const [newest, ahead] = page.kvs.filter((kv) => isContender(prefix, kv));
    if (newest?.createRevision !== own.createRevision || decodeUtf8(newest.key) !== own.key) own.end('its key is gone');
    signal.throwIfAborted();
    if (ahead) return { key: decodeUtf8(checkLeased(ahead).key), createRevision: ahead.createRevision };
    if (!page.more) return undefined;
  }
}

function newestFirst(prefix: string, limit: number): RangeRequest {
  return { ...prefixRange(prefix), limit, sortTarget: 'create', sortOrder: 'descend' };
}
