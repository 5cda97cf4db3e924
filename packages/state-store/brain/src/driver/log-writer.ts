/**
 * Makes durable what raft asks for, one write at a time, and measures how long the disk has kept the current write
 * waiting. A snapshot is installed before the entries that follow it: announced in the log, made current, and the log
 * restarted behind it.
 */
import { type Clock, assert } from '@flotilla/base';
import type { Ready, SnapshotMeta } from '@flotilla/raft';
import type { DurableLog } from '../log/durable-log.ts';

export interface LogWriterOptions {
  readonly log: DurableLog;
  readonly clock: Clock;
  /** Whether a short write may block the member's event loop. */
  readonly mayBlock: () => boolean;
  /** Makes a received snapshot the state. */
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

  /** How long the write under way has taken so far, milliseconds; 0 when there is none. */
  get outstandingMs(): number {
    return this.#beganMs === undefined ? 0 : this.#options.clock.monotonicMs() - this.#beganMs;
  }

  /** How long the last write took that did not block and had no snapshot, in milliseconds. */
  get lastWriteMs(): number {
    return this.#lastWriteMs;
  }

  get busy(): boolean {
    return this.#beganMs !== undefined;
  }

  /** @returns true if the write blocked and is already durable; otherwise `onSynced` is called later */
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

  /** Resolves when no write is under way. */
  idle(): Promise<void> {
    return this.#current;
  }

  #write({ snapshot, entries, hardState }: Ready): Promise<void> | undefined {
    if (snapshot) return this.#install(snapshot, { entries, hardState });
    if (entries.length === 0 && !hardState) return undefined;
    // A single entry suggests a single client. Then the member has nothing else to do, and may block on the disk.
    const { log, mayBlock } = this.#options;
    const batch = { hardState, entries };
    return entries.length === 1 && mayBlock() ? log.appendNow(batch) : log.append(batch);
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
