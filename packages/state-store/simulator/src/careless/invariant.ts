/**
 * What must hold whatever the operator does: the store never destroys the last copy of an acknowledged write, and
 * members with different histories never serve as one cluster. The checks look at keys and Raft messages, and never at
 * the identities by which the store itself decides.
 *
 * The one exception is a stale directory that takes part before it has met a witness: a process that has received a vote
 * or an acknowledgement from its later state. Until the remedies are complete, that excuses a lost write or a forked
 * history, and nothing else.
 */
import type { Message, NodeId } from '@flotilla/raft';
import type { Verdict } from '../checks/verdict.ts';
import type { Marks } from '../environment/marks.ts';
import type { Directory } from './directory.ts';

/** One process of a member, as the checks see it. */
export interface Participant {
  readonly name: string;
  readonly directory: Directory;
  /** The latest acknowledgement that this process has received from each peer. */
  readonly acknowledgements: Map<NodeId, { readonly term: number; readonly index: number }>;
  /** The version that each directory had at the latest vote or acknowledgement that this process received from it. */
  readonly witnessed: Map<Directory, number>;
  position(): { readonly term: number; readonly index: number };
  /** Returns the applied keys, in the order of their revisions. */
  keys(): readonly string[];
}

export class Invariant {
  /** All directories that exist, including those that were moved aside. */
  readonly directories = new Set<Directory>();
  acknowledged = 0;
  isExcused = false;
  readonly #verdict: Verdict;
  readonly #marks: Marks;
  /** The acknowledged writes, except those whose last copy the operator has destroyed. */
  #owed: string[] = [];
  /** The stale directories that have voted, acknowledged or led, and whether their first peer was a witness. */
  readonly #staleMembers = new Map<Directory, 'seen' | 'unseen'>();

  constructor(verdict: Verdict, marks: Marks) {
    this.#verdict = verdict;
    this.#marks = marks;
  }

  /** True if a member may have a reason to stop with `LOG_DIVERGED`. */
  get hasStaleMember(): boolean {
    return this.#staleMembers.size > 0;
  }

  violate(text: string): void {
    if (!this.isExcused) this.#verdict.violate(text);
  }

  /** Ends the exception, once all hosts serve as one cluster again. */
  recovered(): void {
    this.checkCopies();
    this.#staleMembers.clear();
    for (const { sources } of this.directories) sources.clear();
  }

  acknowledge(key: string): void {
    this.acknowledged++;
    // The operator may have wiped the followers that had the write while their acknowledgements were in flight.
    if ([...this.directories].some(({ durableKeys }) => durableKeys.includes(key))) this.#owed.push(key);
  }

  checkCopies(): void {
    const held = this.#heldKeys();
    const lost = this.#owed.find((key) => !held.has(key));
    if (lost !== undefined) this.#violateUnlessExcused(`the store destroyed the last copy of the acknowledged ${lost}`);
  }

  /** Records that the operator has destroyed a directory. */
  destroy(directory: Directory): void {
    this.checkCopies();
    this.directories.delete(directory);
    const held = this.#heldKeys();
    this.#owed = this.#owed.filter((key) => held.has(key));
  }

  checkStart(member: Participant): void {
    const keys = member.keys();
    if (member.directory.restoredKeys.every((key, i) => keys[i] === key)) return;
    this.violate(`${member.name} started from an unfinished restore, with ${keys.length} keys`);
  }

  checkDelivery(message: Message, { from, to }: { readonly from: Participant; readonly to: Participant }): void {
    const acknowledges = message.type === 'appendResponse' && !message.rejected;
    const isPromise = acknowledges || (message.type === 'voteResponse' && message.granted);
    if (from.directory.isStale && (isPromise || message.type === 'append' || message.type === 'heartbeat')) {
      const [seen, now] = [to.acknowledgements.get(message.from), from.position()];
      if (seen && (now.term - seen.term || now.index - seen.index) < 0) {
        this.violate(`${to.name} has seen a later state of the rolled-back ${from.name}, and still listens to it`);
      }
      this.#noteStaleMember(from.directory, to);
    }
    if (!isPromise) return;
    to.witnessed.set(from.directory, from.directory.version);
    if (acknowledges) {
      to.acknowledgements.set(message.from, message);
      const [ours, theirs] = [to.keys(), from.keys()];
      if (ours.some((key, i) => key !== (theirs[i] ?? key))) {
        this.#violateUnlessExcused(`${from.name} follows ${to.name}, although they have different histories`);
      }
    }
    const { original } = from.directory;
    if ((to.directory.promisers.get(message.from) ?? original) !== original) {
      this.violate(`${from.name} has lost its data, and votes or acknowledges to ${to.name} under its old id`);
    }
    to.directory.promisers.set(message.from, original);
  }

  #noteStaleMember(directory: Directory, { witnessed }: Participant): void {
    if (this.#staleMembers.has(directory)) return;
    const isSeen = [...directory.sources].some(([source, version]) => (witnessed.get(source) ?? 0) > version);
    this.#staleMembers.set(directory, isSeen ? 'seen' : 'unseen');
    if (!isSeen) this.#marks.hit('rollback unseen');
  }

  #violateUnlessExcused(text: string): void {
    if (![...this.#staleMembers.values()].includes('unseen')) return this.violate(text);
    if (!this.isExcused) this.#marks.hit('violation excused by an unseen rollback');
    this.isExcused = true;
  }

  #heldKeys(): ReadonlySet<string> {
    return new Set([...this.directories].flatMap(({ durableKeys }) => durableKeys));
  }
}
