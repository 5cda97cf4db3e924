/** The lock that lets one server at a time take a backup: a key of the store with a lease. */
import { OperatingError } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';
import { type BackupRecords, recordKeys } from './records.ts';

export interface BackupLock {
  /** Aborted when another server may have taken over. The holder must then touch no pod and no claim any more. */
  readonly lost: AbortSignal;
  /** Writes a record if the lock is still held. @throws OperatingError `BACKUP_LOCK_LOST` */
  write<Name extends 'history' | 'owedHooks'>(name: Name, value: BackupRecords[Name]): Promise<void>;
  release(): Promise<void>;
}

/** After a server has died, the post-backup hooks that it owes wait this long. */
const ttlSeconds = 30;

/** @returns undefined if another process holds the lock */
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
