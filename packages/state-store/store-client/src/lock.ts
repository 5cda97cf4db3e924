/**
 * The lock with which Flotilla's servers exclude each other: one key, which has the holder's lease. Servers of different
 * versions contend for the same keys, so this layout can't change. See
 * docs/internals/decisions/the-servers-lock.md.
 */
import type { EtcdClient } from './client.ts';
import type { Compare } from './kv-shapes.ts';

export interface LockRequest {
  readonly key: string;
  /** Identifies the holder to readers of the key. */
  readonly value?: string;
  /** How long the lock outlives a holder that dies. */
  readonly ttlSeconds: number;
  readonly signal: AbortSignal;
}

interface HeldLock {
  readonly lease: bigint;
  /** Aborted as soon as the lock may belong to somebody else. The holder must then stop. */
  readonly lost: AbortSignal;
  /** Fences a transaction: it is true only while the lock is held. */
  readonly fence: Compare;
  /** Asks the store whether the lock is still held. It is for changes that no transaction can fence. */
  isHeld(): Promise<boolean>;
  /** Never rejects, because a lease that can't be revoked expires. */
  release(): Promise<void>;
}

const revokeTimeoutMs = 3_000;

/** Acquires a lock without waiting. Returns undefined if it is taken. */
export async function tryLock(etcd: EtcdClient, request: LockRequest): Promise<HeldLock | undefined> {
  const { key, value = '', signal } = request;
  const readLease = async () => (await etcd.kv.range({ key }, { signal })).kvs[0]?.lease;
  // Reading first keeps a caller that polls from writing a lease each time.
  if ((await readLease()) !== undefined) return undefined;
  const { id: lease, ttlSeconds } = await etcd.lease.grant({ ttlSeconds: request.ttlSeconds }, { signal });
  const keeper = etcd.lease.keepAlive(lease, { ttlSeconds });
  const release = async (): Promise<void> => {
    await keeper.close();
    await Promise.allSettled([etcd.lease.revoke(lease, { timeoutMs: revokeTimeoutMs })]);
  };
  let isTaken = false;
  try {
    const isFree = { key, target: 'createRevision', result: 'equal', operand: 0 } as const;
    const take = { compare: [isFree], success: [{ type: 'put', key, value, lease }] } as const;
    isTaken = (await etcd.kv.txn(take, { signal })).succeeded;
  } finally {
    if (!isTaken) await release();
  }
  if (!isTaken) return undefined;
  return {
    lease,
    lost: keeper.lost,
    fence: { key, target: 'lease', result: 'equal', operand: lease },
    isHeld: async () => (await readLease()) === lease && !keeper.lost.aborted,
    release,
  };
}
