/**
 * A member's durable Raft log, which consists of the segment files and the witness file, a small separate file that
 * lets recovery detect lost log data. One `append` is one write and one fdatasync.
 *
 * A _mark_ records how far the log is synced. The segment's mark is written with the next batch. The witness's mark is
 * written after 100 ms without a write, or after a second at the latest, because its sync competes with the syncs that
 * clients wait for.
 *
 * Invariants: at most one write is in flight; a new term or vote is durable in both log and witness when `append`
 * resolves; no mark is ever ahead of what the log has synced.
 *
 * A write that runs out of disk space waits until there is space. Any other failed write or sync fails the log
 * permanently, because the content of the disk is then unknown until a restart recovers it.
 */
import { join } from 'node:path';
import {
  type Clock,
  type Logger,
  OperatingError,
  type Timer,
  allEnded,
  assert,
  endAll,
  errorMessageOf,
} from '@flotilla/base';
import type { Entry, EntryId, HardState } from '@flotilla/raft';
import type { Files, OpenFile } from './files.ts';
import { type LogRecord, runsOfOneTerm } from './record.ts';
import type { RecoveredLog, SegmentExtent } from './recovery.ts';
import type { MemberIdentity } from './startup-errors.ts';
import { DiskSpaceWait } from './disk-space-wait.ts';
import { BatchBuffer, SegmentWriter } from './segment-writer.ts';
import { encodeSegmentStart, recordsOffset, segmentName } from './segment.ts';
import type { Witness, WitnessState } from './witness.ts';

/** Milliseconds for which the log must be idle before the synced index (the "mark") in the witness file is updated. */
const restMs = 100;
/** Milliseconds after which the synced index in the witness file is updated even if the log is never idle. */
const defaultWitnessLagMs = 1000;
export const defaultSegmentBytes = 64 * 1024 * 1024;

export interface DurableLogOptions {
  readonly files: Files;
  /** The directory of the segments. */
  readonly directory: string;
  readonly identity: MemberIdentity;
  readonly witness: Witness;
  readonly recovered: RecoveredLog;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Size in bytes at which the current segment is closed and a new one is started. */
  readonly segmentBytes?: number;
  /** Maximum time in milliseconds for which the synced index in the witness file may lag behind the log. */
  readonly witnessLagMs?: number;
  /**
   * Called after each batch is durable, with the duration of its write and fdatasync in milliseconds, and its size in
   * bytes.
   */
  readonly onSync?: (durationMs: number, bytes: number) => void;
  /** Called once when a write outside of `append` failed. */
  readonly onFailure: (error: Error) => void;
}

/** The content of one write to the log. Its fields become durable in the order in which they are declared. */
interface LogBatch {
  readonly hardState?: HardState | undefined;
  readonly entries?: readonly Entry[];
  /**
   * The last entry of a received snapshot that is about to replace the state. See the `installing` record of
   * `LogRecord`.
   */
  readonly installing?: EntryId;
}

export interface DurableLog {
  /** The last entry that is durable. */
  readonly synced: EntryId;
  readonly hardState: HardState;
  readonly segmentCount: number;
  /** True while a write is being retried because the disk is full. */
  readonly waitsForSpace: boolean;
  /**
   * Stops waiting for disk space: from now on, a write fails if the disk is full, including a write that is already
   * waiting.
   */
  giveUpWaiting(): void;
  /**
   * Appends a batch, and resolves when it is durable. The batch's entries replace any existing entries from their first
   * index on. Calls must not overlap.
   */
  append(batch: LogBatch): Promise<void>;
  /**
   * Like `append`, but blocks the caller if the write is expected to be short.
   * @returns undefined if the batch is already durable
   */
  appendNow(batch: LogBatch): Promise<void> | undefined;
  /** Discards the log and restarts it after `at`, the last entry of a snapshot that has replaced the state. */
  restart(at: EntryId): Promise<void>;
  /** Removes the oldest segments that contain no entry above `index`. */
  truncateFront(index: number): Promise<void>;
  close(): Promise<void>;
}

/** Opens a log that was already read and repaired. */
export async function openDurableLog(options: DurableLogOptions): Promise<DurableLog> {
  const newest = options.recovered.segments.at(-1);
  assert(newest !== undefined, 'a recovered log has a segment');
  const file = await options.files.open(join(options.directory, segmentName(newest.number)), 'existing');
  return new SegmentedLog(options, file);
}

/** Creates a new log in an empty directory by writing its first segment. */
export async function createLog({
  files,
  directory,
  identity,
}: Pick<DurableLogOptions, 'files' | 'directory' | 'identity'>): Promise<void> {
  const file = await files.open(join(directory, segmentName(1)), 'create');
  const header = { number: 1, firstIndex: 1, previousTerm: 0, restart: false, previousCrc: 0, previousBatch: 0 };
  await allEnded([file.write(encodeSegmentStart(identity, header).writes), files.syncDirectory(directory)]);
  await file.close();
}

class SegmentedLog implements DurableLog {
  /** The options without `recovered`, so that the recovered entries can be freed. */
  readonly #options: Omit<DurableLogOptions, 'recovered'>;
  readonly #segments: SegmentExtent[];
  readonly #buffer = new BatchBuffer();
  readonly #segmentBytes: number;
  readonly #witnessLagMs: number;
  readonly #diskSpace: DiskSpaceWait;
  #writer: SegmentWriter;
  #hardState: HardState;
  #last: EntryId;
  #synced: EntryId;
  /** The term of each entry that may still be truncated. `first` is the log index of `list[0]`. */
  #terms: { readonly first: number; readonly list: number[] };
  #busy = false;
  #failure: Error | undefined;
  #witnessWrite: Promise<void> | undefined;
  #markTimer: Timer | undefined;
  #closed = false;

  constructor({ recovered, ...options }: DurableLogOptions, file: OpenFile) {
    const { segmentBytes = defaultSegmentBytes, witnessLagMs = defaultWitnessLagMs } = options;
    this.#options = options;
    this.#diskSpace = new DiskSpaceWait({ ...options, who: 'the log' });
    this.#segments = [...recovered.segments];
    this.#segmentBytes = segmentBytes;
    this.#witnessLagMs = witnessLagMs;
    this.#writer = new SegmentWriter(file, recovered.tail, { buffer: this.#buffer, segmentBytes });
    this.#hardState = recovered.hardState;
    this.#terms = { first: recovered.base.index, list: [recovered.base.term, ...recovered.entries.map((e) => e.term)] };
    this.#last = recovered.entries.at(-1) ?? recovered.base;
    this.#synced = { index: this.#last.index, term: this.#last.term };
  }

  get synced(): EntryId {
    return this.#synced;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  get segmentCount(): number {
    return this.#segments.length;
  }

  get waitsForSpace(): boolean {
    return this.#diskSpace.isWaiting;
  }

  giveUpWaiting(): void {
    this.#diskSpace.giveUp();
  }

  async append(batch: LogBatch): Promise<void> {
    this.#enter();
    await this.#guarded(this.#append(batch));
  }

  appendNow(batch: LogBatch): Promise<void> | undefined {
    this.#enter();
    if (!this.#isPlain(batch)) return this.#guarded(this.#append(batch));
    const written = this.#write(this.#recordsOf(batch), { mayBlock: true });
    if (written) return this.#guarded(written.then(() => this.#appended(batch)));
    this.#appended(batch);
    this.#busy = false;
    return undefined;
  }

  async restart(at: EntryId): Promise<void> {
    this.#enter();
    await this.#guarded(this.#restart(at));
  }

  async truncateFront(index: number): Promise<void> {
    let removable = 0;
    for (const [i, segment] of this.#segments.entries()) {
      if (i > 0 && segment.lowestIndex - 1 <= index) removable = i;
    }
    const drop = Math.min(index, this.#last.index) - this.#terms.first;
    if (drop > 0) this.#terms = { first: this.#terms.first + drop, list: this.#terms.list.slice(drop) };
    await this.#removeSegments(removable);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#markTimer?.cancel();
    await this.#witnessWrite?.catch((error: unknown) => this.#fail(error));
    await endAll([
      async () => {
        if (!this.#failure) await this.#writeWitness({ hardState: this.#hardState });
      },
      () => this.#writer.close(),
      () => this.#options.witness.close(),
    ]);
  }

  #enter(): void {
    assert(!this.#busy && !this.#closed, 'at most one write of the log is in flight');
    if (this.#failure) throw this.#failure;
    this.#busy = true;
  }

  async #guarded(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      throw this.#fail(error);
    } finally {
      this.#busy = false;
    }
  }

  #fail(error: unknown): Error {
    this.#failure ??= writeFailed(this.#options.directory, error);
    return this.#failure;
  }

  /**
   * Returns true if appending the batch only requires writing its records: no new segment, no truncation of synced
   * entries, and no new term or vote.
   */
  #isPlain({ entries, hardState }: LogBatch): boolean {
    return !this.#needsSegment && !this.#cutsSynced(entries?.[0]) && !this.#promises(hardState);
  }

  async #append(batch: LogBatch): Promise<void> {
    const { hardState = this.#hardState, entries } = batch;
    if (this.#needsSegment) await this.#beginSegment({ restart: false });
    const first = entries?.[0];
    if (first && this.#cutsSynced(first)) await this.#lowerMark(first.index);
    const written = this.#write(this.#recordsOf(batch));
    await (this.#promises(hardState) ? Promise.all([written, this.#writeWitness({ hardState })]) : written);
    this.#appended(batch);
  }

  #appended({ hardState = this.#hardState }: LogBatch): void {
    this.#hardState = hardState;
    this.#synced = this.#last;
    this.#startMarkTimer();
  }

  get #needsSegment(): boolean {
    return this.#writer.bytes >= this.#segmentBytes;
  }

  /** Whether entries from `first` on replace entries that were already synced. */
  #cutsSynced(first: EntryId | undefined): boolean {
    return first !== undefined && first.index <= this.#synced.index;
  }

  /** Returns true if the hard state has a new term or vote, which must also be written to the witness file. */
  #promises({ term, vote } = this.#hardState): boolean {
    return term !== this.#hardState.term || vote !== this.#hardState.vote;
  }

  async #restart(at: EntryId): Promise<void> {
    if (at.index < this.#synced.index) await this.#lowerMark(at.index + 1);
    this.#last = { index: at.index, term: at.term };
    this.#terms = { first: at.index, list: [at.term] };
    await this.#beginSegment({ restart: true });
    this.#synced = this.#last;
    await this.#writeWitness({ hardState: this.#hardState });
    await this.#removeSegments(this.#segments.length - 1);
  }

  #recordsOf({ hardState, entries = [], installing }: LogBatch): LogRecord[] {
    const records: LogRecord[] = [];
    const [first] = entries;
    if (hardState)
      records.push({ kind: 'hardState', ...hardState, commit: this.#commitAhead(hardState, first, installing) });
    if (first && first.index <= this.#last.index) records.push(this.#cutOff(first.index));
    for (const run of runsOfOneTerm(entries)) records.push({ kind: 'entries', entries: run });
    if (installing) records.push({ kind: 'installing', index: installing.index, term: installing.term });
    const last = entries.at(-1);
    if (last) {
      assert(first?.index === this.#last.index + 1, 'appended entries continue the log');
      for (const entry of entries) this.#terms.list.push(entry.term);
      this.#last = { index: last.index, term: last.term };
    }
    return records;
  }

  /**
   * Returns the commit index that is safe to write ahead of a batch's entries. A crash may persist the batch's hard
   * state but lose its entries, so that the old entries they replace survive. The commit index must not cover those old
   * entries. Example (index@term): the log is [1@1 2@1 3@1] with commit 1, and 2@2 and 3@2 arrive with commit 3. After
   * a torn write, commit 3 would wrongly mark 2@1 as committed.
   */
  #commitAhead({ commit }: HardState, first: EntryId | undefined, installing: EntryId | undefined): number {
    if (installing) return Math.min(commit, this.#hardState.commit);
    return first ? Math.min(commit, first.index - 1) : commit;
  }

  #cutOff(index: number): LogRecord {
    const position = index - 1 - this.#terms.first;
    const term = this.#terms.list[position];
    assert(term !== undefined, 'only a suffix above the compaction point is cut off');
    this.#terms.list.length = position + 1;
    this.#last = { index: index - 1, term };
    for (const segment of this.#segments) segment.lowestIndex = Math.min(segment.lowestIndex, index);
    return { kind: 'truncate', index, term };
  }

  /**
   * Writes and syncs records as one batch, retrying while the disk is full.
   * @returns undefined if the records are already durable, or else a promise that resolves when they are
   */
  #write(records: readonly LogRecord[], { mayBlock } = { mayBlock: false }): Promise<void> | undefined {
    if (records.length === 0) return undefined;
    const { clock, onSync } = this.#options;
    const began = clock.monotonicMs();
    const writer = this.#writer;
    const { bytes } = writer;
    const batch = writer.layOut(records);
    const done = (): void => onSync?.(clock.monotonicMs() - began, writer.bytes - bytes);
    const repeat = (error: unknown): Promise<void> => this.#diskSpace.repeat(error, () => writer.write(batch));
    try {
      if (!mayBlock || !writer.writeNow(batch)) return writer.write(batch).catch(repeat).then(done);
    } catch (error) {
      return repeat(error).then(done);
    }
    done();
    return undefined;
  }

  /**
   * Starts a new segment. Each segment begins with the hard state, so that older segments can be removed. Before the
   * segment is used, its number is recorded in a separate file, `witness`, so that recovery detects a missing segment.
   */
  async #beginSegment({ restart }: { readonly restart: boolean }): Promise<void> {
    const { files, directory, identity } = this.#options;
    const number = (this.#segments.at(-1)?.number ?? 0) + 1;
    const file = await this.#retryOnDiskFull(() => files.open(join(directory, segmentName(number)), 'create'));
    const { previousCrc, previousBatch } = this.#writer.last;
    const { writes, crc } = encodeSegmentStart(identity, {
      number,
      restart,
      firstIndex: this.#last.index + 1,
      previousTerm: this.#last.term,
      previousCrc,
      previousBatch,
    });
    await this.#retryOnDiskFull(() => file.write(writes));
    await files.syncDirectory(directory);
    await this.#writer.close();
    const tail = {
      offset: recordsOffset,
      size: recordsOffset,
      headerCrc: crc,
      nextMark: 0,
      crc,
      batch: previousBatch,
    } as const;
    this.#writer = new SegmentWriter(file, tail, { buffer: this.#buffer, segmentBytes: this.#segmentBytes });
    this.#segments.push({ number, lowestIndex: this.#last.index + 1 });
    await this.#writeWitness({ hardState: this.#hardState });
    await this.#write([{ kind: 'hardState', ...this.#hardState }]);
  }

  async #retryOnDiskFull<T>(write: () => Promise<T>): Promise<T> {
    try {
      return await write();
    } catch (error) {
      return await this.#diskSpace.repeat(error, write);
    }
  }

  async #removeSegments(count: number): Promise<void> {
    const { files, directory } = this.#options;
    const removed = this.#segments.splice(0, count);
    // Remove the oldest segment first, so that a crash midway still leaves a log without a gap.
    for (const { number } of removed) await files.remove(join(directory, segmentName(number)));
    if (removed.length > 0) await files.syncDirectory(directory);
  }

  /**
   * Lowers the synced index in the `witness` file, which records how far the log is durable. This must happen before
   * the entries from `firstIndex` on are truncated. Otherwise, after a crash, that file could claim entries that the
   * log no longer has.
   */
  async #lowerMark(firstIndex: number): Promise<void> {
    const term = this.#terms.list[firstIndex - 1 - this.#terms.first];
    assert(term !== undefined, 'only a suffix above the compaction point is cut off');
    this.#synced = { index: firstIndex - 1, term };
    await this.#writeWitness({ hardState: this.#hardState });
  }

  /**
   * Schedules an update of the witness file, a small file that records how far the log is synced. The update runs when
   * the log is idle, or after `lagMs` at the latest.
   * @param lagMs milliseconds for which the update may still be postponed
   */
  #startMarkTimer(lagMs = this.#witnessLagMs): void {
    if (this.#markTimer) return;
    const { index } = this.#synced;
    this.#markTimer = this.#options.clock.after(
      restMs,
      () => {
        this.#markTimer = undefined;
        const rests = this.#synced.index === index;
        if (rests || lagMs <= restMs) this.#mark();
        else this.#startMarkTimer(lagMs - restMs);
      },
      { unref: true },
    );
  }

  /** Writes the current synced index to the witness file in the background. */
  #mark(): void {
    const { mark } = this.#options.witness.state;
    if (this.#closed || this.#failure || mark.index === this.#synced.index) return;
    if (this.#witnessWrite) return this.#startMarkTimer();
    this.#writeWitness({ hardState: this.#hardState }).catch((error: unknown) => {
      this.#options.onFailure(this.#fail(error));
    });
  }

  async #writeWitness({ hardState }: { readonly hardState: HardState }): Promise<void> {
    while (this.#witnessWrite) await this.#witnessWrite;
    const next: WitnessState = {
      stage: 'complete',
      term: hardState.term,
      vote: hardState.vote,
      mark: this.#synced,
      segment: this.#segments.at(-1)?.number ?? 0,
    };
    this.#witnessWrite = this.#retryOnDiskFull(() => this.#options.witness.write(next)).finally(() => {
      this.#witnessWrite = undefined;
    });
    await this.#witnessWrite;
  }
}

function writeFailed(directory: string, error: unknown): Error {
  const message = `writing the log in ${directory} failed: ${errorMessageOf(error)}. Check the disk, then restart`;
  return new OperatingError('LOG_WRITE_FAILED', message, { cause: error });
}
