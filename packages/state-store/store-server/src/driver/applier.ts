/**
 * Applies committed entries in order, and notifies Raft and the waiting client calls. While a snapshot is being
 * installed, entries are queued, because they come after the snapshot.
 *
 * A conf change takes effect at its position in the log: the store accepts or rejects the membership change, Raft
 * computes the next configuration, and the store persists that configuration. All members reach the same decision,
 * because it depends only on the entry and the state.
 */
import type { Clock } from '@flotilla/base';
import type { Tally } from '@flotilla/base/metrics';
import { type Entry, type Raft, decodeConfChange, encodeConfig } from '@flotilla/raft';
import type { Applied } from '@flotilla/mvcc';
import type { RequestDurations } from '../metrics/request-durations.ts';
import type { Proposals } from './proposals.ts';
import type { Reads } from './reads.ts';
import type { Reconfiguration } from './reconfiguration.ts';
import type { StateMachine } from './state-machine.ts';

/**
 * Milliseconds after which an apply counts as slow. etcd uses this limit per request; here it covers a whole batch of
 * entries that were committed together.
 */
const slowApplyMs = 100;

export interface ApplierOptions {
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'applied' | 'syncedIndex' | 'applyConfChange' | 'rejectConfChange'>;
  readonly proposals: Proposals;
  readonly reconfiguration: Reconfiguration;
  readonly reads: Reads;
  readonly clock: Clock;
  /** Counts the batches of entries that took longer than `slowApplyMs` to apply. */
  readonly slowApplies: Tally;
  readonly durations: Pick<RequestDurations, 'add'>;
  /** Called after each conf change. */
  readonly onReconfigured: () => void;
  /** Called after each batch of entries is applied, with the new applied index. */
  readonly onApplied: (index: number, entries: readonly Entry[]) => void;
}

export class Applier {
  readonly #options: ApplierOptions;
  #term = 0;
  #paused = false;
  #held: (readonly Entry[])[] = [];

  constructor(options: ApplierOptions) {
    this.#options = options;
    this.#term = options.machine.store.appliedTerm;
  }

  apply(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    if (this.#paused) this.#held.push(entries);
    else this.#apply(entries);
  }

  /** True while applying is paused because a snapshot is being installed. */
  get isPaused(): boolean {
    return this.#paused;
  }

  /** Pauses applying, because a snapshot is about to replace the state. New entries are queued until `resume`. */
  pause(): void {
    this.#paused = true;
  }

  /** Resumes after a snapshot has been installed, and applies the queued entries. */
  resume(): void {
    const { machine, proposals, reconfiguration, reads } = this.#options;
    this.#paused = false;
    this.#term = machine.store.appliedTerm;
    proposals.skipped();
    reconfiguration.skipped();
    reads.applied(machine.store.appliedIndex);
    const held = this.#held;
    this.#held = [];
    for (const entries of held) this.#apply(entries);
  }

  #apply(entries: readonly Entry[]): void {
    const { machine, raft, reads, onApplied } = this.#options;
    // Before applying, tell the on-disk state the last log index that is synced. That index may have dropped, because
    // these entries may have replaced synced ones. Example (index@term): the log [1@1 2@1] is synced, and then 2@2
    // arrives, already committed.
    machine.state.logSyncedTo(raft.syncedIndex);
    for (let from = 0; from < entries.length;) {
      const at = entries.findIndex(({ type }, i) => i >= from && type === 'confChange');
      const to = at < 0 ? entries.length : at;
      this.#applyNormal(from === 0 && to === entries.length ? entries : entries.slice(from, to));
      const confChange = entries[to];
      if (confChange) this.#applyConfChange(confChange);
      from = to + 1;
    }
    const { appliedIndex } = machine.store;
    raft.applied(appliedIndex);
    reads.applied(appliedIndex);
    onApplied(appliedIndex, entries);
  }

  #applyNormal(entries: readonly Entry[]): void {
    const { machine, proposals, clock, slowApplies } = this.#options;
    const beganMs = clock.monotonicMs();
    const outcomes = machine.store.apply(entries, proposals.hasCaller);
    const tookMs = clock.monotonicMs() - beganMs;
    if (tookMs > slowApplyMs) slowApplies.add(1);
    for (const [i, entry] of entries.entries()) {
      this.#reached(entry.term);
      const applied = outcomes[i];
      if (!applied) continue;
      this.#measure(applied, tookMs / entries.length);
      proposals.applied(entry.data, applied);
    }
  }

  #measure({ type, outcome }: Applied, ms: number): void {
    if (type === 'noop') return;
    // As in etcd, the metrics count a request that hit an already compacted revision as a success.
    const success = outcome.ok || outcome.error.code === 'compacted';
    this.#options.durations.add(type, { success, ms });
  }

  #applyConfChange(entry: Entry): void {
    const { machine, raft, reconfiguration, onReconfigured } = this.#options;
    const { context } = decodeConfChange(entry.data);
    const applied = machine.store.applyConfChange({ ...entry, data: context }, (isAccepted) =>
      encodeConfig(isAccepted ? raft.applyConfChange(entry) : raft.rejectConfChange(entry)),
    );
    this.#reached(entry.term);
    onReconfigured();
    reconfiguration.applied(context, applied);
  }

  #reached(term: number): void {
    if (term === this.#term) return;
    this.#term = term;
    this.#options.proposals.reachedTerm(term);
    this.#options.reconfiguration.reachedTerm(term);
  }
}
