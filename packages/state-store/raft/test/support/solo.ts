/** Helpers for testing a single Raft rule on one member, to which the test delivers handwritten messages. */
import {
  createRaft,
  encodeConfChange,
  type ConfChange,
  type Config,
  type Entry,
  type HardState,
  type InitialState,
  type MemberChange,
  type Message,
  type Raft,
  type RaftOptions,
  type Transition,
} from '@flotilla/raft';

const encoder = new TextEncoder();

export const three: Config = { voters: [1n, 2n, 3n], votersOutgoing: [], learners: [] };
export const five: Config = { voters: [1n, 2n, 3n, 4n, 5n], votersOutgoing: [], learners: [] };

/** Returns a log with one entry for each given term, starting at index 1. */
export function log(...terms: number[]): Entry[] {
  return terms.map((term, i) => entry({ term, index: i + 1 }));
}

export function entry({ term, index }: { term: number; index: number }): Entry {
  return { term, index, type: 'normal', data: encoder.encode(`${term}.${index}`) };
}

export interface SoloOptions extends Partial<Omit<RaftOptions, 'initial'>> {
  readonly entries?: readonly Entry[];
  readonly hardState?: HardState;
  /** The rest of the member's persisted state, apart from its entries and hard state. */
  readonly initial?: Omit<InitialState, 'entries' | 'hardState'>;
}

/**
 * Creates member 1 of a three-member cluster. By default, pre-vote and check quorum are off, and the election timeout
 * is 10 ticks.
 */
export function solo({ entries = [], hardState, initial = {}, ...options }: SoloOptions = {}): Raft {
  const term = entries.at(-1)?.term ?? initial.snapshot?.term ?? 0;
  return createRaft({
    id: 1n,
    config: three,
    electionTimeoutTicks: 10,
    random: () => 0,
    preVote: false,
    checkQuorum: false,
    ...options,
    initial: { ...initial, entries, hardState: hardState ?? { term, vote: 0n, commit: 0 } },
  });
}

/**
 * Processes the member's Readies until none is left. Returns the messages sent, in order, and the entries applied and
 * written.
 */
export function settle(raft: Raft): { sent: Message[]; applied: Entry[]; written: Entry[] } {
  const sent: Message[] = [];
  const applied: Entry[] = [];
  const written: Entry[] = [];
  for (let ready = raft.ready(); ready !== undefined; ready = raft.ready()) {
    sent.push(...ready.messages);
    written.push(...ready.entries);
    if (ready.mustSync) raft.synced(ready);
    sent.push(...ready.messagesAfterSync);
    applied.push(...ready.committed);
    for (const entry of ready.committed) {
      if (entry.type === 'confChange') raft.applyConfChange(entry);
      else raft.applied(entry.index);
    }
  }
  return { sent, applied, written };
}

/** Takes one Ready and acknowledges its disk write, without applying any committed entries. */
export function write(raft: Raft): void {
  const ready = raft.ready();
  if (ready?.mustSync === true) raft.synced(ready);
}

/**
 * Creates member 1 and has all other voters elect it leader. The messages that it sent during the election are
 * discarded.
 */
export function leader(options: SoloOptions = {}): Raft {
  const raft = solo(options);
  raft.campaign();
  settle(raft);
  for (const from of (options.config ?? three).voters) {
    if (from !== 1n) raft.step({ type: 'voteResponse', from, to: 1n, term: raft.term, granted: true });
  }
  settle(raft);
  return raft;
}

/** Delivers an append response in which the follower `from` acknowledges the leader's log up to `index`. */
export function confirm(raft: Raft, { from, index }: { from: bigint; index: number }): void {
  const accepted = { rejected: false, hintIndex: 0, hintTerm: 0 };
  raft.step({ type: 'appendResponse', from, to: 1n, term: raft.term, index, ...accepted });
}

/** Returns a configuration change of the given members, with an empty context. */
export function change(transition: Transition, ...list: MemberChange[]): ConfChange {
  return { kind: 'change', transition, members: list, context: new Uint8Array(0) };
}

export const voter = (id: bigint): MemberChange => ({ type: 'voter', id });
export const learner = (id: bigint): MemberChange => ({ type: 'learner', id });
export const remove = (id: bigint): MemberChange => ({ type: 'remove', id });
export const leave: ConfChange = { kind: 'leave', context: new Uint8Array(0) };

/** Returns a log entry that contains the given configuration change. */
export function changeEntry(place: { term: number; index: number }, what: ConfChange): Entry {
  return { ...place, type: 'confChange', data: encodeConfChange(what) };
}

export function data(...values: string[]): Uint8Array[] {
  return values.map((value) => encoder.encode(value));
}

export function ofType<T extends Message['type']>(messages: readonly Message[], type: T): (Message & { type: T })[] {
  return messages.filter((message): message is Message & { type: T } => message.type === type);
}
