/** Runs a leader's work term after term, and tells other clients who leads. */
import { decodeUtf8, isRecord, sleep } from '@flotilla/base';
import type { Cancelable, Leader, Leadership } from './api.ts';
import { type Connection, retryPauseMs } from './connection.ts';
import { checkOptions, isOutage, isStoreError } from './errors.ts';
import { follow } from './follow.ts';
import { LockQueue } from './lock-queue.ts';
import { type Candidacy, acquire } from './lock.ts';
import { readSnapshot } from './pages.ts';

export async function lead<R>(
  connection: Connection,
  candidacy: Candidacy,
  work: (leadership: Leadership) => R | Promise<R>,
): Promise<R> {
  for (;;) {
    const leadership = await acquire(connection, candidacy);
    try {
      const result = await work(leadership);
      if (!leadership.signal.aborted) return result;
    } catch (error) {
      if (!endsOnlyTheTerm(error, leadership.signal)) throw error;
    } finally {
      await leadership.release();
    }
    await sleep(connection.clock, retryPauseMs, connection.closed, candidacy.signal);
  }
}

/** A new term settles an unknown outcome: the old term's fenced write is either visible by then, or never applied. */
function endsOnlyTheTerm(error: unknown, lost: AbortSignal): boolean {
  if (isOutage(error) || isStoreError(error, 'ETCD_UNKNOWN_OUTCOME')) return true;
  return lost.aborted && (isStoreError(error) || (isRecord(error) && error['name'] === 'AbortError'));
}

export async function readLeader(
  { etcd }: Connection,
  name: string,
  options?: Cancelable,
): Promise<Leader | undefined> {
  checkOptions(options, ['signal']);
  const queue = new LockQueue(name);
  const { kvs } = await readSnapshot(etcd.kv, { ...options, prefix: queue.prefix });
  queue.apply({ isSnapshot: true, events: kvs.map((kv) => ({ type: 'put', kv })) });
  return leaderOf(queue);
}

export async function* observeLeader(
  connection: Connection,
  name: string,
  options?: Cancelable,
): AsyncGenerator<Leader | undefined, void> {
  checkOptions(options, ['signal']);
  const queue = new LockQueue(name);
  let reportedRevision: number | undefined;
  for await (const update of follow(connection, { ...options, prefix: queue.prefix })) {
    queue.apply(update);
    const revision = queue.first()?.modRevision ?? 0;
    if (revision !== reportedRevision) yield leaderOf(queue);
    reportedRevision = revision;
  }
}

function leaderOf(queue: LockQueue): Leader | undefined {
  const first = queue.first();
  return first && { value: decodeUtf8(first.value), token: first.createRevision };
}
