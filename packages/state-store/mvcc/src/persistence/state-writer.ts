/**
 * Writes the applied state to the database in the background. It writes one batch at a time, and never beyond the index
 * that the member's own Raft log has synced. Every batch is synced before the next one begins. A power cut can keep a
 * later unsynced batch and lose an earlier one, and the state would then match no position in the Raft log.
 *
 * Each batch includes the head row, with the batch's applied index, the previous batch's index, and the totals over all
 * rows.
 *
 * The writer also carries out compactions, in slices, after the batch that records them has been written. Otherwise the
 * state on disk could lack versions without recording the compaction that dropped them.
 */
import { type Clock, OperatingError, type Timer, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { AuthChanges, Role, User } from '../auth/auth-state.ts';
import { type Compaction, startCompaction } from '../mvcc/compaction.ts';
import type { AppliedBatch, StateMachine } from '../state-machine.ts';
import type { RowChange, StateDatabase } from './database/state-database.ts';
import { RowMemory } from './format/row-memory.ts';
import {
  type Head,
  alarmKey,
  authKey,
  encodeAuthSettings,
  encodeHead,
  encodeLease,
  encodeRole,
  encodeUser,
  headKey,
  leaseKey,
  pageKey,
  roleKey,
  sealRow,
  userKey,
} from './format/rows.ts';
import { membershipRowChanges } from './membership-rows.ts';
import type { RowLedger } from './row-ledger.ts';

/**
 * A batch is written once this many bytes are pending, or after `lagMs`. Infrequent batches interfere less with writes
 * to the Raft log.
 */
const writeBytes = 1024 * 1024;
export const defaultLagMs = 1000;
/**
 * Maximum number of history pages per compaction slice, which normally takes well under a millisecond. On a slow CPU,
 * the time limit `sliceMs` ends the slice earlier.
 */
const pagesPerSlice = 5;
const sliceMs = 1;
/**
 * The pace of a compaction that is still running when the next one is requested. It takes its time from the clients,
 * because the history would otherwise grow without bound. A compaction visits a page twice, so four visits for each
 * new page let it catch up.
 */
const overtaken = { pagesPerNewPage: 4, sliceMs: 50 };

/** How long readers may hold a compaction back, because the history grows meanwhile. */
const readersMs = 60_000;

export interface StateWriterOptions {
  readonly machine: StateMachine;
  readonly database: StateDatabase;
  readonly ledger: RowLedger;
  readonly head: Head;
  readonly clock: Clock;
  /**
   * Maximum time in milliseconds between the sync of an entry in the Raft log and the write of its changes to the state
   * database.
   */
  readonly lagMs: number;
  /**
   * Schedules the next slice of a compaction, which sets the compaction's pace. `tookMs` is the duration of the
   * previous slice.
   */
  readonly defer: (slice: () => void, tookMs: number) => void;
  readonly onFailure: (error: unknown) => void;
  /** Called after each batch is written, with the duration of the write. */
  readonly onWritten: (durationMs: number) => void;
}

export class StateWriter {
  readonly #options: StateWriterOptions;
  readonly #unfollow: () => void;
  /** The batches that have been applied, but whose entries the Raft log has not synced yet. */
  readonly #unsynced: AppliedBatch[] = [];
  /**
   * The batches that are ready to be written. A batch that changes only history pages is replaced by the next batch,
   * whose write includes those pages.
   */
  #waiting: AppliedBatch[] = [];
  #logSyncedIndex: number;
  #head: Head;
  #durable: Head;
  #timer: Timer | undefined;
  /** Set while readers below a compacted revision hold the compaction back. */
  #readers: { readonly below: number; readonly timer: Timer } | undefined;
  #writing: Promise<void> | undefined;
  #compaction: Compaction | undefined;
  #compactedTo: number;
  /** Callbacks that wait for the next batch to be written. */
  #awaitingWrite: (() => void)[] = [];
  /** Callbacks that wait for a compaction to end. */
  #awaitingCompaction: (() => void)[] = [];
  /** True if a compaction has rewritten history pages that are not yet part of a batch. */
  #hasCleanedPages = false;
  /** The reusable buffer for the history pages of the batch that is being written. */
  readonly #memory = new RowMemory();
  #failure: OperatingError | undefined;
  #isClosed = false;

  constructor(options: StateWriterOptions) {
    this.#options = options;
    this.#head = options.head;
    this.#durable = options.head;
    this.#logSyncedIndex = options.head.index;
    this.#compactedTo = options.head.compactRevision;
    // A batch that is being written ends with a call of `#compact`.
    options.machine.keyspace.pins.onReleased = () => {
      if (this.#readers && !this.#writing) this.#compact();
    };
    this.#unfollow = options.machine.follow((batch) => {
      this.#unsynced.push(batch);
      this.#admitSynced();
    });
  }

  /** The head row of the last batch that was handed to the database. */
  get head(): Head {
    return this.#head;
  }

  /** The head row of the last batch that was written and synced. */
  get durable(): Head {
    return this.#durable;
  }

  logSyncedTo(index: number): void {
    this.#logSyncedIndex = index;
    this.#admitSynced();
  }

  /**
   * Writes and syncs every change whose entry the Raft log has synced.
   * @throws the error of this write, or of an earlier write that failed
   */
  async flush(): Promise<void> {
    while (this.#writing) await this.#writing;
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isClosed) return;
    if (!this.#hasWork() && !this.#hasCleanedPages) return;
    this.#start();
    await this.flush();
  }

  /**
   * Resolves when the state up to `revision` is durable in the database, or when the writer is closed.
   * @throws the error of a failed write
   */
  reached(revision: number): Promise<void> {
    return this.holds((head) => head.revision >= revision);
  }

  /**
   * Resolves when the durably stored head (the state's log position and revisions) satisfies `condition`, or when the
   * writer is closed.
   */
  async holds(condition: (head: Head) => boolean): Promise<void> {
    await this.flush();
    while (!this.#isClosed && !condition(this.#head)) {
      await new Promise<void>((resolve) => this.#awaitingWrite.push(resolve));
      await this.flush();
    }
  }

  /**
   * Resolves when the compaction at `revision` has removed the unreachable versions from memory and disk, or when the
   * writer is closed.
   * @throws the error of a failed write
   */
  async compacted(revision: number): Promise<void> {
    // The compaction's entry may reach this member's own log only during the first write.
    do await this.#syncOnce();
    while (!this.#isClosed && this.#hasWork() && this.#head.compactRevision < revision);
    while (!this.#isClosed && this.#failure === undefined && this.#compactedTo < revision) {
      await new Promise<void>((resolve) => this.#awaitingCompaction.push(resolve));
    }
    await this.#syncOnce();
  }

  /** Writes and syncs one batch. Unlike `flush`, it does not go on until the clients' writes pause. */
  async #syncOnce(): Promise<void> {
    while (this.#writing) await this.#writing;
    if (this.#failure === undefined) this.#start();
    // oxlint-disable-next-line typescript/await-thenable -- the compiler does not see that #start sets #writing
    await this.#writing;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Stops the writer. It waits for the write in progress and starts no further writes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#readers?.timer.cancel();
    this.#unfollow();
    this.#compactionEnded();
    this.#writeEnded();
    while (this.#writing) await this.#writing;
  }

  #admitSynced(): void {
    const waiting = this.#waiting;
    let admitted = 0;
    for (const batch of this.#unsynced) {
      if (batch.index > this.#logSyncedIndex) break;
      const last = waiting.at(-1);
      if (last && !changesRows(last)) waiting.pop();
      waiting.push(batch);
      admitted++;
    }
    if (admitted > 0) this.#unsynced.splice(0, admitted);
    this.#schedule();
  }

  #hasWork(): boolean {
    return this.#waiting.length > 0;
  }

  #schedule(): void {
    if (this.#isClosed || this.#failure !== undefined || this.#writing || !this.#hasWork()) return;
    if (this.#options.machine.keyspace.history.dirtyBytes >= writeBytes) return this.#start();
    const { clock, lagMs } = this.#options;
    this.#timer ??= clock.after(lagMs, () => this.#start(), { unref: true });
  }

  #start(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#isClosed || this.#writing) return;
    this.#writing = this.#write()
      .catch((error: unknown) => {
        // `STATE_CLOSED` is not a failure. It means that the state was closed while the batch waited for disk space,
        // and the Raft log or a newer state still has the changes.
        if (errorCodeOf(error) !== 'STATE_CLOSED') this.#fail(error);
      })
      .finally(() => {
        this.#writing = undefined;
        this.#writeEnded();
        this.#schedule();
      });
  }

  async #write(): Promise<void> {
    const { machine, database, clock, onWritten } = this.#options;
    const batches = this.#takeWaiting();
    const last = batches.at(-1);
    this.#hasCleanedPages = false;
    const pages = machine.keyspace.history.takeChanges(last?.revision ?? this.#head.revision);
    const changes = [...this.#rowChanges(batches), ...this.#pageChanges(pages.changes)];
    const head = this.#nextHead(last);
    changes.push({ key: headKey, value: sealRow(headKey, encodeHead(head)).value });
    this.#head = head;
    const beganMs = clock.monotonicMs();
    await database.batch(changes, { sync: true });
    pages.settle();
    this.#durable = head;
    onWritten(clock.monotonicMs() - beganMs);
    this.#compact();
  }

  #takeWaiting(): readonly AppliedBatch[] {
    const waiting = this.#waiting;
    this.#waiting = [];
    return waiting;
  }

  #nextHead(last: AppliedBatch | undefined): Head {
    const { totals } = this.#options.ledger;
    if (!last) return { ...this.#head, ...totals, previousIndex: this.#head.index };
    const { index, term, revision, compactRevision } = last;
    return { ...totals, previousIndex: this.#head.index, index, term, revision, compactRevision };
  }

  #rowChanges(batches: readonly AppliedBatch[]): RowChange[] {
    const { ledger } = this.#options;
    const changes: RowChange[] = [];
    for (const [id, lease] of new Map(batches.flatMap((batch) => batch.leases))) {
      const key = leaseKey(id);
      changes.push(lease ? ledger.put(key, encodeLease(lease)) : ledger.delete(key));
    }
    for (const { active, ...alarm } of batches.flatMap((batch) => batch.alarms)) {
      const key = alarmKey(alarm);
      changes.push(active ? ledger.put(key, new Uint8Array(0)) : ledger.delete(key));
    }
    changes.push(...membershipRowChanges(ledger, batches), ...authRowChanges(ledger, batches));
    return changes;
  }

  #pageChanges(
    pages: readonly { name: { main: number; sub: number }; records: Uint8Array | undefined }[],
  ): RowChange[] {
    const { ledger } = this.#options;
    // The buffer can be reused, because only one batch is written at a time and the previous one has finished.
    this.#memory.begin();
    return pages.map(({ name, records }) => {
      const key = pageKey(name);
      return records ? ledger.put(key, records, this.#memory) : ledger.delete(key);
    });
  }

  /**
   * Starts removing the versions that are unreachable under the latest compaction that has been written to the
   * database.
   */
  #compact(): void {
    if (this.#isClosed || this.#compaction || this.#head.compactRevision <= this.#compactedTo) return;
    const to = this.#options.machine.keyspace.pins.limit(this.#head.compactRevision);
    this.#waitForReaders(to);
    if (to <= this.#compactedTo) return;
    this.#compaction = startCompaction(this.#options.machine.keyspace, { from: this.#compactedTo, to });
    const { clock, defer, machine } = this.#options;
    const { history } = machine.keyspace;
    let pageCount = history.pageCount;
    const slice = (): void => {
      if (this.#isClosed || this.#failure !== undefined || !this.#compaction) return;
      const beganMs = clock.monotonicMs();
      const tookMs = (): number => clock.monotonicMs() - beganMs;
      const owedPages = machine.compactRevision > to ? overtaken.pagesPerNewPage * (history.pageCount - pageCount) : 0;
      const goesOn = (pages: number): boolean =>
        pages < owedPages ? tookMs() < overtaken.sliceMs : pages < pagesPerSlice && tookMs() < sliceMs;
      try {
        if (!this.#compaction.step(goesOn)) {
          pageCount = history.pageCount;
          // Rewritten pages are written during the compaction, to avoid one large batch at the end.
          if (history.dirtyBytes >= writeBytes) this.#start();
          return defer(slice, owedPages > 0 ? 0 : tookMs());
        }
      } catch (error) {
        return this.#fail(error);
      }
      this.#compaction = undefined;
      this.#compactedTo = to;
      this.#hasCleanedPages = true;
      this.#compactionEnded();
      // The next batch stores the history pages that the compaction rewrote. Start one now, because an idle store would
      // not write another.
      this.#start();
    };
    defer(slice, 0);
  }

  /** Gives the readers that hold a compaction back at `revision` some time to finish. */
  #waitForReaders(revision: number): void {
    const { clock, machine } = this.#options;
    if (this.#readers && revision < this.#readers.below) return;
    this.#readers?.timer.cancel();
    const below = this.#head.compactRevision;
    const giveUp = (): void => {
      machine.keyspace.pins.revokeBelow(below);
      if (!this.#writing) this.#compact();
    };
    this.#readers = revision < below ? { below, timer: clock.after(readersMs, giveUp, { unref: true }) } : undefined;
  }

  #writeEnded(): void {
    const waiting = this.#awaitingWrite;
    this.#awaitingWrite = [];
    for (const resolve of waiting) resolve();
  }

  #compactionEnded(): void {
    const waiting = this.#awaitingCompaction;
    this.#awaitingCompaction = [];
    for (const resolve of waiting) resolve();
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = error instanceof OperatingError ? error : writeFailure(error);
    this.#timer?.cancel();
    this.#compactionEnded();
    // A failure after `close` is expected, so it is not reported.
    if (!this.#isClosed) this.#options.onFailure(this.#failure);
  }
}

/** Returns true if a batch changes any rows other than history pages. */
function changesRows({ leases, alarms, membership, auth }: AppliedBatch): boolean {
  return leases.length > 0 || alarms.length > 0 || membership !== undefined || auth !== undefined;
}

function writeFailure(error: unknown): OperatingError {
  const message = `the applied state could not be written (${errorMessageOf(error)}): free some disk space, then restart`;
  return new OperatingError('STATE_WRITE_FAILED', message, { cause: error });
}

/**
 * Returns the row changes for the users, roles and auth settings that the batches changed. If a row changed several
 * times, only its last value is written.
 */
function authRowChanges(ledger: RowLedger, batches: readonly AppliedBatch[]): RowChange[] {
  const changed = batches.flatMap(({ auth }): AuthChanges[] => (auth ? [auth] : []));
  if (changed.length === 0) return [];
  const users = new Map<string, User | undefined>(changed.flatMap((changes) => [...changes.users]));
  const roles = new Map<string, Role | undefined>(changed.flatMap((changes) => [...changes.roles]));
  const settings = changed.findLast((changes) => changes.settings)?.settings;
  return [
    ...[...users].map(([name, user]) => rowChange(ledger, userKey(name), user && encodeUser(user))),
    ...[...roles].map(([name, role]) => rowChange(ledger, roleKey(name), role && encodeRole(role))),
    ...(settings ? [ledger.put(authKey, encodeAuthSettings(settings))] : []),
  ];
}

function rowChange(ledger: RowLedger, key: Uint8Array, content: Uint8Array | undefined): RowChange {
  return content ? ledger.put(key, content) : ledger.delete(key);
}
