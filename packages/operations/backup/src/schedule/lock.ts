/**
 * Implements the backup lock, which lets only one server at a time take a backup. The lock is a key in the store with a
 * lease attached.
 */
import { OperatingError } from '@flotilla/base';
import { type EtcdClient, tryLock as tryStoreLock } from '@flotilla/store-client';
import type { PodHook } from './hooks.ts';
import { type BackupHistory, recordKeys } from './records.ts';

/** Each write throws OperatingError `BACKUP_LOCK_LOST` if the lock is no longer held. */
export interface BackupLock {
  /**
   * Aborted when the lock may have been lost to another server. From then on, the former holder must not touch any pod
   * or claim.
   */
  readonly lost: AbortSignal;
  /** Aborted with OperatingError `BACKUP_CANCELLED` by `requestCancellation`. */
  readonly cancelled: AbortSignal;
  writeHistory(history: BackupHistory): Promise<void>;
  /** Records a post-backup hook as pending, until `settleHook` is called. */
  oweHook(hook: PodHook): Promise<void>;
  settleHook(hook: PodHook): Promise<void>;
  release(): Promise<void>;
}

/**
 * The TTL of the backup lock's lease. If the server that holds the lock dies, its pending post-backup hooks are delayed
 * by this long.
 */
const ttlSeconds = 30;
const cancellationPollMs = 1_000;

/**
 * Tries to acquire the backup lock without waiting.
 * @returns the lock, or undefined if another process holds it
 */
export async function tryLock(etcd: EtcdClient, server: string, signal: AbortSignal): Promise<BackupLock | undefined> {
  const held = await tryStoreLock(etcd, { key: recordKeys.lock, value: server, ttlSeconds, signal });
  if (!held) return undefined;
  const write = async (record: string, value?: object): Promise<void> => {
    const written = await etcd.kv.txn({
      compare: [held.fence],
      success: [
        value ? { type: 'put', key: record, value: JSON.stringify(value) } : { type: 'deleteRange', key: record },
      ],
    });
    if (!written.succeeded) throw lockLost();
  };
  const hookKey = ({ pod }: PodHook): string => `${recordKeys.owedHooks}${pod.namespace}/${pod.name}`;
  const cancellation = new AbortController();
  const noticeCancellation = async (): Promise<void> => {
    // A failed read needs no handling: the next one repeats it, and a lasting failure loses the lock.
    const [read] = await Promise.allSettled([etcd.kv.range({ key: recordKeys.cancel })]);
    if (read.status === 'fulfilled' && read.value.kvs[0]?.lease === held.lease)
      cancellation.abort(new OperatingError('BACKUP_CANCELLED', 'the backup was cancelled'));
  };
  const poll = setInterval(() => void noticeCancellation(), cancellationPollMs);
  return {
    lost: held.lost,
    cancelled: cancellation.signal,
    writeHistory: (history) => write(recordKeys.history, history),
    oweHook: (hook) => write(hookKey(hook), hook),
    settleHook: (hook) => write(hookKey(hook)),
    async release() {
      clearInterval(poll);
      await held.release();
    },
  };
}

/**
 * Asks the holder of the lock to stop. The request shares the lock's lease, so it disappears with the lock, and can't
 * affect a later backup.
 * @returns false if no backup is running
 */
export async function requestCancellation(etcd: EtcdClient, signal: AbortSignal): Promise<boolean> {
  const key = recordKeys.lock;
  const lease = (await etcd.kv.range({ key }, { signal })).kvs[0]?.lease;
  if (lease === undefined) return false;
  const { succeeded } = await etcd.kv.txn({
    compare: [{ key, target: 'lease', result: 'equal', operand: lease }],
    success: [{ type: 'put', key: recordKeys.cancel, value: '', lease }],
  });
  return succeeded;
}

export function lockLost(): OperatingError {
  const text = `the backup was stopped, because this server had no contact with the store for ${ttlSeconds} s`;
  return new OperatingError('BACKUP_LOCK_LOST', text);
}
