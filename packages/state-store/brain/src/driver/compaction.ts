/**
 * Drops the old log, in memory and on disk, up to the durable state. Some entries are kept for members that lag. The
 * log is bounded by count, as etcd's is, and by size: 15,000 large values would fill the memory and the disk.
 * A member without peers keeps in memory only what its durable state lacks; one that joins it gets a snapshot.
 */
import type { Entry, Raft } from '@flotilla/raft';
import type { DurableLog } from '../log/durable-log.ts';
import type { StateMachine } from './state-machine.ts';

const mebibyte = 1024 ** 2;
/** At most this much is kept for members that lag. The log is trimmed when it has twice this size. */
const catchUpMebibytes = 64;

export interface CompactionOptions {
  readonly raft: Raft;
  readonly log: DurableLog;
  readonly machine: StateMachine;
  /** Entries between two compactions. */
  readonly snapshotCount: number;
  /** Entries kept for members that lag, unless they are large. */
  readonly catchUpEntries: number;
  /** While a member gets a snapshot, the entries that follow it are kept. */
  readonly keepsLog: () => boolean;
  readonly onFailure: (error: unknown) => void;
}

export class Compaction {
  readonly #options: CompactionOptions;
  #compacted: number;
  #flushing = false;
  /** For each mebibyte of applied entries in the log, the index at which it was complete. Ascending. */
  #marks: number[] = [];
  #unmarkedBytes = 0;

  constructor(options: CompactionOptions) {
    this.#options = options;
    this.#compacted = options.raft.status().compactedIndex;
  }

  /** The index up to which the log may be dropped once `applied` is reached. Later entries are kept for members that lag. */
  limit(applied: number): number {
    return Math.max(applied - this.#options.catchUpEntries, this.#marks.at(-1 - catchUpMebibytes) ?? -Infinity);
  }

  /** Call it after each run of entries, with the new applied index. */
  applied(index: number, entries: readonly Entry[]): void {
    const { raft, log, machine, snapshotCount, catchUpEntries, keepsLog, onFailure } = this.#options;
    const marksBefore = this.#marks.length;
    this.#measure(entries);
    if (this.#marks.length > marksBefore && !keepsLog()) this.#forgetIfAlone();
    const isDue =
      index - this.#compacted >= snapshotCount + catchUpEntries || this.#marks.length >= 2 * catchUpMebibytes;
    if (!isDue || keepsLog()) return;
    const wanted = this.limit(index);
    const target = Math.min(wanted, machine.state.durable.index);
    if (target < wanted) this.#flush();
    if (target <= this.#compacted) return;
    this.restarted(target);
    raft.compact(target);
    log.truncateFront(target).catch(onFailure);
  }

  /** The log now begins after `index`. */
  restarted(index: number): void {
    this.#compacted = Math.max(this.#compacted, index);
    this.#marks = this.#marks.filter((mark) => mark > index);
  }

  #forgetIfAlone(): void {
    const { raft, machine } = this.#options;
    const { config, applied, syncedIndex } = raft.status();
    const isAlone = [...config.voters, ...config.votersOutgoing, ...config.learners].every((id) => id === raft.id);
    if (isAlone) raft.compact(Math.min(machine.state.durable.index, applied, syncedIndex));
  }

  #measure(entries: readonly Entry[]): void {
    for (const { index, data } of entries) {
      this.#unmarkedBytes += data.length;
      for (; this.#unmarkedBytes >= mebibyte; this.#unmarkedBytes -= mebibyte) this.#marks.push(index);
    }
  }

  #flush(): void {
    if (this.#flushing) return;
    this.#flushing = true;
    this.#options.machine.state
      .flush()
      .catch(this.#options.onFailure)
      .finally(() => {
        this.#flushing = false;
      });
  }
}
