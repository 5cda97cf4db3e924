/**
 * Persists the entries, hard state and snapshot of each Raft Ready, one write at a time, and measures how long the
 * current write has been pending. A snapshot is installed before the entries that follow it: the log records the
 * pending install, the snapshot replaces the state, and the log restarts after the snapshot's index.
 */
import { type Clock, assert } from '@flotilla/base';
import type { Ready, SnapshotMeta } from '@flotilla/raft';
import type { DurableLog } from '../log/durable-log.ts';

export interface LogWriterOptions {
  readonly log: DurableLog;
  readonly clock: Clock;
  /** Whether a short write may block the member's event loop. */
  readonly mayBlock: () => boolean;
  readonly isStarved: () => boolean;
  readonly onBlocked: (durationMs: number) => void;
  /** Replaces the applied state with a received snapshot. */
  readonly install: (snapshot: SnapshotMeta) => Promise<void>;
  readonly onSynced: (ready: Ready) => void;
  readonly onFailure: (error: unknown) => void;
}

export class LogWriter {
  readonly #options: LogWriterOptions;
  #beganMs: number | undefined;
  #lastWriteMs = 0;
  #current: Promise<void> = Promise.resolve();

  constructor(options: LogWriterOptions) {
    this.#options = options;
  }

  /** Milliseconds for which the current write has been in progress, or 0 if there is none. */
  get outstandingMs(): number {
    return this.#beganMs === undefined ? 0 : this.#options.clock.monotonicMs() - this.#beganMs;
  }

  /** Duration in milliseconds of the last asynchronous write that did not install a snapshot. */
  get lastWriteMs(): number {
    return this.#lastWriteMs;
  }

  get busy(): boolean {
    return this.#beganMs !== undefined;
  }

  /**
   * Starts writing a Ready to disk.
   * @returns true if the write was synchronous and is already durable; otherwise `onSynced` is called later
   */
  write(ready: Ready): boolean {
    assert(this.#beganMs === undefined, 'raft asks for one write at a time');
    this.#beganMs = this.#options.clock.monotonicMs();
    const written = this.#write(ready);
    if (!written) {
      this.#beganMs = undefined;
      return true;
    }
    this.#current = written.then(
      () => {
        if (!ready.snapshot) this.#lastWriteMs = this.outstandingMs;
        this.#beganMs = undefined;
        this.#options.onSynced(ready);
      },
      (error: unknown) => {
        this.#beganMs = undefined;
        this.#options.onFailure(error);
      },
    );
    return false;
  }

  /** Resolves when the write in progress, if any, has finished. */
  idle(): Promise<void> {
    return this.#current;
  }

  #write({ snapshot, entries, hardState }: Ready): Promise<void> | undefined {
    if (snapshot) return this.#install(snapshot, { entries, hardState });
    if (entries.length === 0 && !hardState) return undefined;
    // A batch of one entry suggests a single client. The member then has nothing else to do, so it may write
    // synchronously and block the event loop. A starved member would wait for a CPU twice more if it used the thread.
    const { log, clock, mayBlock, isStarved, onBlocked } = this.#options;
    const batch = { hardState, entries };
    if (!((entries.length === 1 || isStarved()) && mayBlock())) return log.append(batch);
    const beganMs = clock.monotonicMs();
    const written = log.appendNow(batch);
    onBlocked(clock.monotonicMs() - beganMs);
    return written;
  }

  async #install(snapshot: SnapshotMeta, { entries, hardState }: Pick<Ready, 'entries' | 'hardState'>): Promise<void> {
    const { log, install } = this.#options;
    const at = { index: snapshot.index, term: snapshot.term };
    await log.append({ hardState, installing: at });
    await install(snapshot);
    await log.restart(at);
    if (entries.length > 0) await log.append({ entries });
  }
}
