/**
 * The ledger is the simulator's record of what the cluster has committed. It holds each committed entry, as reported by
 * the first member that saw it committed, and the state that a model computes from those entries. Everything that
 * members and clients observe is compared with the ledger.
 */
import { crc32 } from 'node:zlib';
import type { Entry } from '@flotilla/raft';
import { decodeEntry } from '@flotilla/mvcc';
import {
  type EtcdInput,
  type EtcdOutput,
  type KeyInterval,
  type KeyRow,
  type KeyState,
  type KeyspaceState,
  emptyKeyspace,
  applyEtcdInput,
} from '@flotilla/linearizability';
import { type AuthModel, applyAuthEntry, authOff, mayAccess, mayApply } from './auth-model.ts';
import type { CommitPace } from './commit-pace.ts';
import { interpretEntry } from './entry-inputs.ts';
import { FenceChecks } from './fence-checks.ts';
import type { MembershipModel } from './membership-model.ts';
import type { Scheduler } from '../environment/scheduler.ts';
import type { Verdict } from './verdict.ts';

/** A change to one key in one revision. */
export interface KeyEvent {
  readonly key: string;
  /** The key's new state, or undefined if the key was deleted. */
  readonly row: KeyState | undefined;
  readonly previous: KeyState | undefined;
}

interface CommittedEntry {
  readonly term: number;
  readonly crc: number;
  /** The term in which the entry was first known to be committed. */
  readonly knownInTerm: number;
  /** The store's revision after the entry is applied. */
  readonly revision: number;
}

/**
 * A change to the keys that did not come from a `KeyClient` (a simulated client that records its calls), such as a
 * write of the lock service. It is therefore missing from the recorded history of calls.
 */
export interface ForeignChange {
  readonly input: EtcdInput;
  /** A logical timestamp (`Scheduler.stamp`) taken before any client could observe the change. */
  readonly stamp: number;
  readonly output: EtcdOutput;
}

type DecodedEntry = ReturnType<typeof decodeEntry>;

/** A committed grant or revocation of a lease. */
export interface LeaseChange {
  readonly kind: 'grant' | 'revoke';
  readonly lease: string;
  readonly atMs: number;
  /** A logical timestamp (`Scheduler.stamp`) taken before any client could observe the change. */
  readonly stamp: number;
  readonly revision: number;
  /** True if revoking the lease deleted keys. */
  readonly deletes: boolean;
}

export class Ledger {
  readonly #verdict: Verdict;
  readonly #time: Pick<Scheduler, 'nowMs' | 'stamp'>;
  readonly #pace: CommitPace;
  readonly #committed: CommittedEntry[] = [{ term: 0, crc: 0, knownInTerm: 0, revision: 1 }];
  readonly #states: KeyspaceState[] = [emptyKeyspace, emptyKeyspace];
  readonly #events: (readonly KeyEvent[])[] = [[], []];
  readonly leaseChanges: LeaseChange[] = [];
  readonly foreignChanges: ForeignChange[] = [];
  readonly leaseEnds = new Map<string, LeaseChange>();
  /**
   * The history of the permissions. Each item has the logical timestamp (`Scheduler.stamp`) at which it took effect.
   */
  readonly #auths: { readonly since: number; readonly auth: AuthModel }[] = [{ since: 0, auth: authOff }];
  readonly #fences: FenceChecks;
  /** The hexadecimal IDs of the members that have an active NOSPACE alarm. */
  readonly alarms = new Set<string>();
  readonly membership: MembershipModel;
  compactRevision = 0;

  constructor(options: {
    readonly verdict: Verdict;
    readonly time: Pick<Scheduler, 'nowMs' | 'stamp'>;
    readonly pace: CommitPace;
    readonly membership: MembershipModel;
  }) {
    const { verdict, time, pace, membership } = options;
    this.membership = membership;
    this.#verdict = verdict;
    this.#time = time;
    this.#pace = pace;
    this.#fences = new FenceChecks(verdict);
  }

  get auth(): AuthModel {
    return (this.#auths.at(-1) as { auth: AuthModel }).auth;
  }

  /**
   * Returns true if the user was allowed to read the key interval at any moment since `since`, a logical timestamp from
   * `Scheduler.stamp`.
   */
  mightRead(user: string, interval: KeyInterval, since: number): boolean {
    return this.#auths.some(({ auth }, i) => {
      const isOver = (this.#auths[i + 1]?.since ?? Infinity) < since;
      return !isOver && (!auth.enabled || mayAccess(auth, user, { ...interval, access: 'reads' }));
    });
  }

  get lastIndex(): number {
    return this.#committed.length - 1;
  }

  get revision(): number {
    return this.#states.length - 1;
  }

  /** Returns the model's keyspace at a revision, or undefined if the revision does not exist yet. */
  at(revision: number): KeyspaceState | undefined {
    return this.#states[revision];
  }

  /** Returns the key changes made in a revision, sorted by key. */
  eventsOf(revision: number): readonly KeyEvent[] {
    return this.#events[revision] ?? [];
  }

  termOf(index: number): number | undefined {
    return this.#committed[index]?.term;
  }

  /** Returns the term in which the entry at `index` was first known to be committed. */
  knownInTerm(index: number): number {
    return this.#committed[index]?.knownInTerm ?? 0;
  }

  revisionAfter(index: number): number | undefined {
    return this.#committed[index]?.revision;
  }

  /**
   * Records the entries that a member has seen committed, and checks that they match the entries reported earlier for
   * the same indexes. Returns the entries that no member had reported before.
   */
  commit(who: string, inTerm: number, entries: readonly Entry[]): readonly Entry[] {
    const news: Entry[] = [];
    for (const entry of entries) {
      const known = this.#committed[entry.index];
      const crc = crc32(entry.data);
      if (!known) {
        this.#append(who, entry, { crc, inTerm });
        news.push(entry);
      } else if (known.term !== entry.term || known.crc !== crc) {
        this.#verdict.violate(
          `${who} applies a different entry ${entry.index} (term ${entry.term}, not ${known.term})`,
        );
      }
    }
    return news;
  }

  /** Returns the rows that a range request at this revision must return. */
  rowsAt(revision: number, interval: { readonly key: string; readonly end: string | undefined }): readonly KeyRow[] {
    const state = this.#states[revision] ?? emptyKeyspace;
    const { answers } = applyEtcdInput(state, { kind: 'range', ...interval }).output;
    return answers[0]?.kind === 'range' ? answers[0].rows : [];
  }

  #leaseChanged(input: EtcdInput, before: KeyspaceState, { revision }: KeyspaceState): void {
    if (input.kind !== 'grant' && input.kind !== 'revoke') return;
    const deletes = revision > before.revision;
    const change = { ...input, revision, deletes, atMs: this.#time.nowMs, stamp: this.#time.stamp() };
    this.leaseChanges.push(change);
    if (input.kind === 'revoke') this.leaseEnds.set(input.lease, change);
  }

  /** Applies a non-empty entry to the model and returns the resulting keyspace. */
  #apply(entry: DecodedEntry, before: KeyspaceState): KeyspaceState {
    const meaning = interpretEntry(entry);
    switch (meaning.kind) {
      case 'input': {
        if (!this.#mayApply(entry, meaning.input, before)) return before;
        const { state: after, output } = applyEtcdInput(before, meaning.input);
        const isForeign = after.revision > before.revision && isOfLocks(meaning.input);
        if (isForeign) this.foreignChanges.push({ input: meaning.input, stamp: this.#time.stamp(), output });
        if (before.leases !== after.leases) this.#leaseChanged(meaning.input, before, after);
        this.#fences.applied(meaning.input, before, after);
        return after;
      }
      case 'compact':
        if (meaning.revision <= before.revision) {
          this.compactRevision = Math.max(this.compactRevision, meaning.revision);
        }
        return before;
      case 'alarm':
        if (meaning.active) this.alarms.add(meaning.member);
        else this.alarms.delete(meaning.member);
        return before;
      case 'other': {
        const auth = applyAuthEntry(this.auth, entry);
        if (auth !== this.auth) this.#auths.push({ since: this.#time.stamp(), auth });
        return before;
      }
    }
  }

  #mayApply({ caller }: DecodedEntry, input: EtcdInput, before: KeyspaceState): boolean {
    if (this.auth.enabled && !mayApply(this.auth, caller, input, before)) return false;
    return this.alarms.size === 0 || !needsSpace(input);
  }

  #append(who: string, entry: Entry, { crc, inTerm }: { crc: number; inTerm: number }): void {
    const { index, term, type, data } = entry;
    if (index !== this.#committed.length) {
      this.#verdict.violate(`${who} learns that entry ${index} is committed, but ${this.#committed.length} comes next`);
      return;
    }
    this.#pace.committed(`${index}/${term}`);
    const before = this.#states.at(-1) ?? emptyKeyspace;
    if (type === 'confChange') this.membership.apply(entry);
    const isForKeys = type === 'normal' && data.length > 0;
    const after = isForKeys ? this.#apply(decodeEntry(data), before) : before;
    if (after.revision === before.revision) {
      this.#states[this.#states.length - 1] = after;
    } else {
      this.#states.push(after);
      this.#events.push(eventsBetween(before, after));
    }
    this.#committed.push({ term, crc, knownInTerm: inTerm, revision: after.revision });
  }
}

/** Returns true if the input could make the database grow. Such inputs are rejected while a NOSPACE alarm is active. */
function needsSpace(input: EtcdInput): boolean {
  if (input.kind === 'txn') return [...input.success, ...input.failure].some(({ kind }) => kind === 'put');
  return input.kind === 'put' || input.kind === 'grant';
}

/**
 * Returns true if the input comes from the lock service or is a fenced write (one that succeeds only while its writer
 * holds a lock). The clients that send these inputs do not record a history.
 */
function isOfLocks(input: EtcdInput): boolean {
  if (input.kind === 'txn') return [...input.success, ...input.failure].some(isOfLocks);
  return (input.kind === 'put' || input.kind === 'delete') && !input.key.startsWith('k');
}

function eventsBetween(before: KeyspaceState, after: KeyspaceState): readonly KeyEvent[] {
  const events: KeyEvent[] = [];
  for (const [key, row] of after.keys) {
    if (row.modRevision === after.revision) events.push({ key, row, previous: before.keys.get(key) });
  }
  for (const [key, previous] of before.keys) {
    if (!after.keys.has(key)) events.push({ key, row: undefined, previous });
  }
  return events.sort((a, b) => (a.key < b.key ? -1 : 1));
}
