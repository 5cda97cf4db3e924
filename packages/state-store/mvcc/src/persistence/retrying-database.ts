/**
 * A state database that survives a full disk. A batch that fails for lack of space is retried until there is space. If
 * a write by LevelDB itself failed, LevelDB accepts no more writes (it is _spent_). The state then moves to a copy of
 * the files, which is opened as a new generation:
 *
 *     generation 4 is spent → 5 is copied from it, opened and checked → 5 is recorded as current → 5 is used
 *
 * Reads use the old generation until the new one is ready, so they are never interrupted. Open snapshots keep reading
 * the old generation, which is removed when the last snapshot closes. After a crash, one of the two generations is
 * current, and both are complete.
 *
 * Invariant: the copy contains every batch that was written, and possibly the batch that failed. Its rows must match
 * the totals in its head row, which is the head of either the old database or the failed batch. Writing a batch twice
 * changes nothing.
 */
import { join } from 'node:path';
import { OperatingError, errorCodeOf, endAll } from '@flotilla/base';
import { generationName, recordGeneration } from './generations.ts';
import { isDiskFull, stateSpentError } from './database/disk-full.ts';
import { decodeHead, headKey, openRow, stateDamaged } from './format/rows.ts';
import type { OpenDatabase, RowChange, StateDatabase, StateSnapshot } from './database/state-database.ts';
import type { StateDirectory } from './state-directory.ts';

/** The policy for state writes when the disk is full. */
export interface DiskSpacePolicy {
  /**
   * Retries `write`, which has failed with the error `failed`, for as long as the disk is full.
   * @throws the last error from `write` if the policy gives up
   */
  repeat<T>(failed: unknown, write: () => Promise<T>): Promise<T>;
}

/** A `DiskSpacePolicy` that never retries, so a write to a full disk fails immediately. */
export const failFast: DiskSpacePolicy = { repeat: (failed) => Promise.reject(failed as Error) };

/** Runs `write`. If it fails because the disk is full, retries it according to the `diskSpace` policy. */
export async function retryOnDiskFull<T>(diskSpace: DiskSpacePolicy, write: () => Promise<T>): Promise<T> {
  try {
    return await write();
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    return await diskSpace.repeat(error, write);
  }
}

export interface RetryingOptions {
  readonly directory: StateDirectory;
  readonly openDatabase: OpenDatabase;
  readonly diskSpace: DiskSpacePolicy;
  /** Returns an unused number for a new generation (a numbered database directory). */
  readonly nextNumber: () => number;
  /** Called if an obsolete generation could not be closed or removed. */
  readonly onFailure: (error: unknown) => void;
}

export interface NumberedDatabase {
  /** The generation number of the database. */
  readonly number: number;
  readonly database: StateDatabase;
}

export class RetryingDatabase implements StateDatabase {
  readonly #options: RetryingOptions;
  /**
   * True if this database is the current generation, that is, the database that the member opens at startup. If false,
   * it is still being filled, so its rows cannot be verified yet.
   */
  readonly #isCurrent: boolean;
  #now: NumberedDatabase;
  /** The head row (log position and checksum totals) from the most recent batch, which may still be in progress. */
  #nextHead: Uint8Array | undefined;
  #isSpent = false;
  #renewing: Promise<void> | undefined;
  /**
   * After the disk has been full, a database accepts no more writes. This is the copy that will replace it. The copy is
   * already opened and verified, but may not be recorded as the current database yet.
   */
  #successor: NumberedDatabase | undefined;
  #isSuperseded = false;
  #isClosed = false;
  #hasEnded = false;
  readonly #whenClosed: Promise<void>;
  #tellClosed: () => void = () => undefined;
  readonly #snapshots = new Map<NumberedDatabase, Set<StateSnapshot>>();
  /** The pending removals of old generations. */
  readonly #leaving = new Set<Promise<void>>();

  constructor(now: NumberedDatabase, { isCurrent, ...options }: RetryingOptions & { readonly isCurrent: boolean }) {
    this.#now = now;
    this.#options = options;
    this.#isCurrent = isCurrent;
    this.#whenClosed = new Promise((resolve) => (this.#tellClosed = resolve));
  }

  /** The number of the generation that is currently in use. */
  get number(): number {
    return this.#now.number;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#now.database.get(key);
  }

  async batch(changes: readonly RowChange[], options: { readonly sync: boolean }): Promise<void> {
    const head = changes.findLast(({ key }) => Buffer.compare(key, headKey) === 0)?.value;
    // Copy the head row (log position and checksum totals), because the caller reuses the batch's memory afterwards.
    this.#nextHead = head && Uint8Array.from(head);
    await retryOnDiskFull(this.#options.diskSpace, () => this.#try((database) => database.batch(changes, options)));
  }

  snapshot(): StateSnapshot {
    const from = this.#now;
    const snapshot = from.database.snapshot();
    const open = this.#snapshots.get(from) ?? new Set();
    this.#snapshots.set(from, open.add(snapshot));
    return {
      get: (key) => snapshot.get(key),
      rows: () => snapshot.rows(),
      close: async () => {
        await snapshot.close();
        if (open.delete(snapshot)) this.#leaveIfUnread(from);
      },
    };
  }

  compact(): Promise<void> {
    return retryOnDiskFull(this.#options.diskSpace, () => this.#try((database) => database.compact()));
  }

  /**
   * Prevents this database from switching to a copy of its files, as it may after a full disk. Waits until any switch
   * in progress has finished. Call it before another database replaces this one.
   */
  async supersede(): Promise<void> {
    this.#isSuperseded = true;
    await this.#settled();
  }

  /** Makes the writes that are waiting for disk space fail at their next attempt. */
  giveUp(): void {
    this.#isClosed = true;
    this.#tellClosed();
  }

  async close(): Promise<void> {
    this.giveUp();
    await this.#settled();
    this.#hasEnded = true;
    for (const before of this.#snapshots.keys()) if (before !== this.#now) this.#leave(before);
    await Promise.all(this.#leaving);
    await endAll([() => this.#successor?.database.close(), () => this.#now.database.close()]);
  }

  /** Removes the database's files. The database must be closed, and its generation must not be current. */
  async remove(): Promise<void> {
    for (const one of [this.#successor, this.#now]) {
      if (one) await this.#options.directory.removeGeneration(generationName(one.number));
    }
  }

  async #settled(): Promise<void> {
    await this.#renewing?.catch(() => 'whoever waits for it is told');
  }

  async #try(write: (database: StateDatabase) => Promise<void>): Promise<void> {
    // This database accepts no more writes and is being replaced by another, so this batch is no longer needed. The
    // batch still must not fail until the database is closed, because the caller would treat that as a fatal error.
    if (this.#isSpent && this.#isSuperseded) await this.#whenClosed;
    if (this.#isClosed) throw givenUp();
    if (this.#isSpent) {
      await (this.#renewing ??= this.#renew().finally(() => (this.#renewing = undefined)));
    }
    const { database } = this.#now;
    try {
      await write(database);
    } catch (error) {
      if (errorCodeOf(error) === 'STATE_SPENT' && database === this.#now.database) this.#isSpent = true;
      throw error;
    }
  }

  async #renew(): Promise<void> {
    const successor = (this.#successor ??= await this.#makeSuccessor());
    const { number } = successor;
    // Record on disk that the new copy is now the current database. If that write fails, the record may name either the
    // old or the new database, so both are kept until a retry succeeds.
    if (this.#isCurrent) await recordGeneration(this.#options.directory, number);
    const before = this.#now;
    this.#now = successor;
    this.#successor = undefined;
    this.#isSpent = false;
    this.#leaveIfUnread(before);
  }

  async #makeSuccessor(): Promise<NumberedDatabase> {
    const { directory, openDatabase, nextNumber } = this.#options;
    const number = nextNumber();
    const name = generationName(number);
    let database: StateDatabase | undefined;
    try {
      const before = generationName(this.#now.number);
      const isWhole = await directory.copyGeneration(before, name);
      if (!isWhole) throw stateSpentError(join(directory.path, before), new Error('its files are still being changed'));
      database = await openDatabase({ directory: join(directory.path, name), createIfMissing: false });
      if (this.#isCurrent) await this.#check(database);
      return { number, database };
    } catch (error) {
      await database?.close();
      await directory.removeGeneration(name);
      throw error;
    }
  }

  /**
   * Verifies that a copied database contains exactly the rows that were written.
   * @throws OperatingError `STATE_WRITE_FAILED` if the copy has lost batches, or `STATE_DAMAGED` if its rows do not
   *   match the totals that it records for them
   */
  async #check(database: StateDatabase): Promise<void> {
    const found = database.get(headKey);
    const heads = [this.#now.database.get(headKey), this.#nextHead];
    if (!found || !heads.some((head) => head && Buffer.compare(head, found) === 0)) {
      const reason = 'the state lost batches on a full disk; restart to replay them from the log';
      throw new OperatingError('STATE_WRITE_FAILED', reason);
    }
    const head = decodeHead(openRow(headKey, found).content);
    const rows = { rowCount: 0, rowBytes: 0, digest: 0 };
    const snapshot = database.snapshot();
    try {
      for await (const { key, value } of snapshot.rows()) {
        if (key.length === 1) continue;
        rows.rowCount++;
        rows.rowBytes += key.length + value.length;
        rows.digest = (rows.digest + openRow(key, value).checksum) % 2 ** 52;
      }
    } finally {
      await snapshot.close();
    }
    if (rows.rowCount !== head.rowCount || rows.rowBytes !== head.rowBytes || rows.digest !== head.digest) {
      throw stateDamaged(`found ${rows.rowCount} rows, expected ${head.rowCount}`);
    }
  }

  #leaveIfUnread(one: NumberedDatabase): void {
    if (this.#hasEnded || one === this.#now || (this.#snapshots.get(one)?.size ?? 0) > 0) return;
    this.#leave(one);
  }

  /** Closes and removes a generation that is no longer current and has no readers left. */
  #leave(one: NumberedDatabase): void {
    this.#snapshots.delete(one);
    const { directory, onFailure } = this.#options;
    const leaving = one.database
      .close()
      .then(() => directory.removeGeneration(generationName(one.number)))
      .catch(onFailure)
      .finally(() => this.#leaving.delete(leaving));
    this.#leaving.add(leaving);
  }
}

function givenUp(): OperatingError {
  return new OperatingError('STATE_CLOSED', 'the state was closed while waiting for disk space');
}
