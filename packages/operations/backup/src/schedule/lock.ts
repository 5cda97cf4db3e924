/**
 * Implements the backup lock, which lets only one server at a time take a backup. The lock is a key in the store with a
 * lease attached.
 */
import { OperatingError } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import { type BackupRecords, recordKeys } from './records.ts';

export interface BackupLock {
  /**
   * Aborted when the lock may have been lost to another server. From then on, the former holder must not touch any pod
   * or claim.
   */
  readonly lost: AbortSignal;
  /**
   * Writes a backup record to the store, on condition that the lock is still held.
   * @throws OperatingError `BACKUP_LOCK_LOST` if the lock is no longer held
   */
  write<Name extends 'history' | 'owedHooks'>(name: Name, value: BackupRecords[Name]): Promise<void>;
  release(): Promise<void>;
}

/**
 * The TTL of the backup lock's lease. If the server that holds the lock dies, its pending post-backup hooks are delayed
 * by this long.
 */
const ttlSeconds = 30;

/**
 * Tries to acquire the backup lock without waiting.
 * @returns the lock, or undefined if another process holds it
 */
export async function tryLock(etcd: EtcdClient, server: string, signal: AbortSignal): Promise<BackupLock | undefined> {
  const { id: lease } = await etcd.lease.grant({ ttlSeconds }, { signal });
  const key = recordKeys.lock;
  const { succeeded } = await etcd.kv.txn({
    compare: [{ key, target: 'createRevision', result: 'equal', operand: 0 }],
    success: [{ type: 'put', key, value: server, lease }],
  });
  if (!succeeded) {
    await etcd.lease.revoke(lease);
    return undefined;
  }
  const keeper = etcd.lease.keepAlive(lease, { ttlSeconds });
  return {
    lost: keeper.lost,
    async write(name, value) {
      const written = await etcd.kv.txn({
        compare: [{ key, target: 'lease', result: 'equal', operand: lease }],
        success: [{ type: 'put', key: recordKeys[name], value: JSON.stringify(value) }],
      });
      if (!written.succeeded) throw lockLost();
    },
    async release() {
      await keeper.close();
      if (!keeper.lost.aborted) await etcd.lease.revoke(lease);
    },
  };
}

export function lockLost(): OperatingError {
  const text = `the backup was stopped, because this server had no contact with the store for ${ttlSeconds} s`;
  return new OperatingError('BACKUP_LOCK_LOST', text);
}
