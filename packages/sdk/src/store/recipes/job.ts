/** Runs the handler for one claimed item, and records the outcome under the claim's fence. */
import { errorMessageOf, markHandled, sleep } from '@flotilla/base';
import type { Keys, Transaction } from '../api.ts';
import { throughOutages } from '../connection.ts';
import { checkArgument, isStoreError } from '../errors.ts';
import { type Fence, type LeasedFence, commit, fenceWithin, isMissing, stillExists } from '../fence.ts';
import { createRootKeys } from '../keys.ts';
import { decodeValue } from '../keyspace.ts';
import type { Job } from './api.ts';
import type { Claim } from './claims.ts';
import { type Marker, type QueueKeys, moveMarker } from './queue-keys.ts';

export interface Worker<T> {
  readonly queue: QueueKeys<T>;
  readonly member: LeasedFence;
  readonly handle: (job: Job<T>) => unknown;
  readonly maxAttempts: number;
  readonly retryDelayMs: number;
}

type Writes = (transaction: Transaction<string>) => unknown;

const maxRetryDelayMs = 60_000;
const maxErrorLength = 1000;

/**
 * @param stop aborted when the worker stops. A failure after that is no attempt, and no retry waits for its delay.
 * @param onHandled called when the handler has ended. An item that has failed stays claimed during its delay.
 */
export async function runJob<T>(
  worker: Worker<T>,
  claim: Claim,
  { stop, onHandled }: { readonly stop: AbortSignal; readonly onHandled: () => void },
): Promise<void> {
  const { maxAttempts, retryDelayMs } = worker;
  const { connection, prefix } = worker.queue;
  const { id, attempt } = claim;
  const fence = fenceWithin(worker.member.session, claim);
  const { signal } = fence.session;

  async function move(state: 'waiting' | 'failed', marker: Marker): Promise<void> {
    const writes = moveMarker(claim.key, `${prefix}${state}/${id}`, marker);
    try {
      await throughOutages(connection, signal, () => commit(connection, { fences: [fence], writes }));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  try {
    await handleJob(worker, claim, fence).finally(onHandled);
  } catch (cause) {
    const error = errorMessageOf(cause).slice(0, maxErrorLength);
    connection.logger.warn('a job failed', { queue: prefix.slice(0, -1), id, attempt, error });
    if (stop.aborted) await move('waiting', { attempts: attempt - 1 });
    else if (attempt >= maxAttempts) await move('failed', { attempts: Math.min(attempt, maxAttempts), error });
    else {
      const delayMs = Math.min(Math.max(retryDelayMs, maxRetryDelayMs), retryDelayMs * 2 ** (attempt - 1));
      await sleep(connection.clock, delayMs, stop, signal);
      await move('waiting', { attempts: attempt });
    }
  } finally {
    fence.end('the job has ended');
  }
}

async function handleJob<T>(worker: Worker<T>, { id, attempt, item }: Claim, fence: Fence): Promise<void> {
  if (attempt > worker.maxAttempts) throw new Error('the worker of its last attempt has vanished');
  fence.session.signal.throwIfAborted();
  const keys = createRootKeys(worker.queue.connection, [fence]);
  let completion: Promise<void> | undefined;
  const complete = (writes?: Writes): Promise<void> => {
    checkArgument(completion === undefined, 'complete() was already called for this job');
    completion = commitCompletion(worker, { id, fence, keys }, writes);
    markHandled(completion);
    return completion;
  };
  if (item) {
    await worker.handle({
      ...keys,
      id,
      attempt,
      value: await Promise.resolve(decodeValue(worker.queue.items, item)),
      token: fence.createRevision,
      get signal() {
        return fence.session.signal;
      },
      complete,
    });
  }
  // A completion that failed fails the job, even if the handler has caught its error. Otherwise its writes would be lost.
  await (completion ?? complete());
}

async function commitCompletion<T>(
  { queue, member }: Worker<T>,
  { id, fence, keys }: { readonly id: string; readonly fence: Fence; readonly keys: Keys<string> },
  writes: Writes | undefined,
): Promise<void> {
  const { connection } = queue;
  let unknownOutcome: Error | undefined;
  const attempt = (): Promise<void> =>
    keys
      .transact(async (transaction) => {
        await writes?.(transaction);
        transaction.delete(fence.key);
        transaction.delete(queue.items.prefix + id);
      })
      .catch((error: unknown) => {
        if (isStoreError(error, 'ETCD_UNKNOWN_OUTCOME')) unknownOutcome = error;
        throw error;
      });
  try {
    await throughOutages(connection, fence.session.signal, attempt);
  } catch (error) {
    if (!unknownOutcome) throw error;
    // While the member lives, only its own completion can have deleted the claim.
    const compare = [stillExists(member), isMissing(fence.key)];
    const check = await connection.etcd.kv.txn({ compare }, { isRepeatable: true }).catch(() => undefined);
    if (check?.succeeded !== true) throw unknownOutcome;
  }
}
