/** Runs a leader's work term after term, and tells other clients who leads. */
import { decodeUtf8, poll } from '@flotilla/base';
import type { Cancelable, Leader } from './api.ts';
import { type Connection, onAbort, retryPauseMs } from './connection.ts';
import { checkOptions, isInterruption, isOutage, isStoreError } from './errors.ts';
import type { LeasedFence } from './fence.ts';
import { follow } from './follow.ts';
import { LockQueue } from './lock-queue.ts';
import { type Candidacy, acquire } from './lock.ts';
import { readSnapshot } from './pages.ts';

/** Like {@link runTerms}, and aborting the candidacy's signal also ends the term. */
export function lead<R>(
  connection: Connection,
  candidacy: Candidacy,
  work: (term: LeasedFence) => R | Promise<R>,
): Promise<R> {
  return runTerms(connection, candidacy, async (term) => {
    const stopListening = onAbort(candidacy.signal, () => term.end('its signal was aborted'));
    try {
      return await work(term);
    } finally {
      stopListening();
    }
  });
}

/** Campaigns and runs `work`, until that returns within a term. */
export async function runTerms<R>(
  connection: Connection,
  candidacy: Candidacy,
  work: (term: LeasedFence) => Promise<R>,
): Promise<R> {
  const runTerm = async (): Promise<{ readonly result: R } | undefined> => {
    const term = await acquire(connection, candidacy);
    const { session } = term;
    try {
      const result = await work(term);
      return session.signal.aborted ? undefined : { result };
    } catch (error) {
      if (!endsOnlyTheTerm(error, session.signal)) throw error;
      return undefined;
    } finally {
      await session.release();
    }
  };
  const { clock, closed } = connection;
  return (await poll(runTerm, { clock, interval: retryPauseMs, wakeSignals: [closed, candidacy.signal] })).result;
}

/** A new term settles an unknown outcome: the old term's fenced write is either visible by then, or never applied. */
function endsOnlyTheTerm(error: unknown, lost: AbortSignal): boolean {
  return isOutage(error) || isStoreError(error, 'ETCD_UNKNOWN_OUTCOME') || (lost.aborted && isInterruption(error));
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
