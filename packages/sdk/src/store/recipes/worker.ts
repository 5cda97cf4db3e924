/**
 * Implements `WorkQueue.work`: decides when a member claims which items. While there is a backlog, members claim on their
 * own, and after a collision they pick among more items. A member that finds nothing lines up for the lock `NAME/idle`,
 * and only its holder watches for new items. So an item wakes one member, however many are idle.
 */
import { linkSignals } from '@flotilla/base';
import { checkArgument, checkOptions, checkPositiveInteger } from '../errors.ts';
import { operationsPerCommit } from '../fence.ts';
import { followChanges } from '../follow.ts';
import { acquire } from '../lock.ts';
import type { Job, WorkOptions } from './api.ts';
import { claim, readWaiting, returnAbandoned } from './claims.ts';
import { type Worker, runJob } from './job.ts';
import { runMember } from './membership.ts';
import { type QueueKeys, readMarker } from './queue-keys.ts';
import type { TaskGroup } from './task-group.ts';

/** The most items that a member reads beyond those that it needs. If it still collides, it lines up. */
const maxSpread = 64;
/**
 * Until a compaction, the store must step over the marker of every item that was claimed. So a busy member reads on from
 * where it was, and looks for older items, such as retries, only this often.
 */
const rewindMs = 500;

export async function runWorker<T>(
  queue: QueueKeys<T>,
  handle: (job: Job<T>) => unknown,
  options: WorkOptions,
): Promise<void> {
  checkOptions(options, ['concurrency', 'maxAttempts', 'retryDelayMs', 'ttlSeconds', 'signal']);
  const { concurrency = 1, maxAttempts = 5, retryDelayMs = 1000, ...sessionOptions } = options;
  checkArgument(typeof handle === 'function', 'the handler must be a function');
  checkPositiveInteger(concurrency, 'concurrency');
  checkPositiveInteger(maxAttempts, 'maxAttempts');
  checkPositiveInteger(retryDelayMs, 'retryDelayMs');
  await runMember(queue.connection, {
    ...sessionOptions,
    prefix: queue.prefix,
    value: '',
    coordinate: (term) => returnAbandoned(queue, term),
    serve(member, tasks) {
      const claimer = new Claimer({ queue, member, handle, maxAttempts, retryDelayMs }, options, tasks);
      tasks.spawn((signal) => claimer.run(signal));
    },
  });
}

class Claimer<T> {
  readonly #worker: Worker<T>;
  readonly #options: WorkOptions;
  readonly #tasks: TaskGroup;
  readonly #onFreed: (() => void)[] = [];
  readonly #concurrency: number;
  /** The slots that no job uses. It is negative while a job that needs them all waits for others to end. */
  #free: number;
  #spread = 0;
  #from: Uint8Array | undefined;
  #rewindAtMs = 0;

  constructor(worker: Worker<T>, options: WorkOptions, tasks: TaskGroup) {
    this.#worker = worker;
    this.#options = options;
    this.#free = this.#concurrency = options.concurrency ?? 1;
    this.#tasks = tasks;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const wasWidest = this.#spread === maxSpread;
      const nowMs = this.#worker.queue.connection.clock.monotonicMs();
      const rewinds = nowMs >= this.#rewindAtMs;
      if (rewinds) this.#rewindAtMs = nowMs + rewindMs;
      const outcome = await this.#claimSome(signal, rewinds ? undefined : this.#from);
      await this.#untilFree(1);
      if (outcome === 'drained' || (outcome === 'collided' && wasWidest)) await this.#waitForItems(signal);
      await this.#untilFree(1);
    }
  }

  /** Returns at the first sign of a backlog, so that the next idle member joins in. */
  async #waitForItems(stop: AbortSignal): Promise<void> {
    const { connection, prefix } = this.#worker.queue;
    const candidacy = { ...this.#options, name: `${prefix}idle`, value: '', signal: stop };
    const { session } = await acquire(connection, candidacy);
    const { signal, unlink } = linkSignals([stop, session.signal]);
    try {
      if ((await this.#claimSome(stop)) !== 'drained') return;
      for await (const _ of followChanges(connection, { prefix: `${prefix}waiting/`, signal, noDelete: true })) {
        if ((await this.#claimSome(stop)) !== 'drained') return;
      }
    } finally {
      unlink();
      void session.release();
    }
  }

  /** Returns `drained` if it has tried every waiting item and still has room. */
  async #claimSome(signal: AbortSignal, from?: Uint8Array): Promise<'claimed' | 'collided' | 'drained'> {
    const { queue, member, maxAttempts } = this.#worker;
    const wanted = Math.min(this.#free, operationsPerCommit);
    const limit = wanted + this.#spread;
    const waiting = await readWaiting(queue, { from, limit }, signal);
    this.#from = waiting[0]?.key ?? this.#from;
    if (waiting.length === 0) return 'drained';
    const start = Math.floor(Math.random() * Math.max(1, waiting.length - wanted + 1));
    const picked = waiting.slice(start, start + wanted);
    // An item that may be killing its workers runs alone on its last attempt, so that it takes no others with it.
    const suspect = picked.find((marker) => {
      const { attempts, wasAbandoned } = readMarker(marker);
      return wasAbandoned === true && attempts === maxAttempts - 1;
    });
    const tried = suspect ? [suspect] : picked;
    const claims = await claim(queue, member, tried);
    for (const claimed of claims) {
      const slots = suspect ? this.#concurrency : 1;
      this.#free -= slots;
      this.#tasks.spawn(async (stop) => {
        await this.#untilFree(0);
        await runJob(this.#worker, claimed, { stop, onHandled: () => this.#release(slots) });
      });
    }
    const hasCollided = claims.length < tried.length;
    this.#spread = hasCollided ? Math.min(maxSpread, 2 * this.#spread + wanted) : Math.max(0, this.#spread - 1);
    if (!suspect && waiting.length < limit && waiting.length === picked.length && claims.length < wanted)
      return 'drained';
    return hasCollided ? 'collided' : 'claimed';
  }

  #release(slots: number): void {
    this.#free += slots;
    for (const wake of this.#onFreed.splice(0)) wake();
  }

  async #untilFree(slots: number): Promise<void> {
    while (this.#free < slots) await new Promise<void>((resolve) => void this.#onFreed.push(resolve));
  }
}
