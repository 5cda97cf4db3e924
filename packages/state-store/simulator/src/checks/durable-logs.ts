/**
 * Tracks which entries are certainly on each member's disk, based on the syncs that the member saw complete. This
 * determines what a member may acknowledge, what it must find after a restart, and which entries may be considered
 * committed.
 */
import type { Config, Entry, EntryId, HardState, Message, NodeId, Ready } from '@flotilla/raft';
import type { Verdict } from './verdict.ts';

/** The log that a member found on its disk when it started. */
export interface FoundLog {
  readonly base: { readonly index: number; readonly term: number };
  readonly entries: readonly Entry[];
  readonly hardState: HardState | undefined;
}

interface DurableLog {
  readonly who: string;
  base: number;
  /** The term of each entry, starting with the entry at index `base`. */
  terms: number[];
  term: number;
  vote: NodeId;
  /** The first index that the pending write may have overwritten, or Infinity if it overwrites nothing. */
  replacedFrom: number;
}

export class DurableLogs {
  readonly #verdict: Verdict;
  readonly #logs = new Map<NodeId, DurableLog>();

  constructor(verdict: Verdict) {
    this.#verdict = verdict;
  }

  /**
   * Records the log that a member found at startup, and checks that it contains everything that the member had
   * acknowledged. A member with damaged files must refuse to start rather than start with less.
   */
  started(id: NodeId, who: string, { base, entries, hardState }: FoundLog): void {
    const { term = 0, vote = 0n } = hardState ?? {};
    const terms = [base.term, ...entries.map((entry) => entry.term)];
    const found = { who, base: base.index, terms, term, vote, replacedFrom: Infinity };
    const known = this.#logs.get(id);
    if (known) this.#compare(known, found);
    this.#logs.set(id, found);
  }

  /** Records that the member's disk was rolled back, so the member may have lost entries that it had acknowledged. */
  forget(id: NodeId): void {
    this.#logs.delete(id);
  }

  /** Returns the member's durable term and vote, as the string `term/vote`. */
  promiseOf(id: NodeId): string {
    const log = this.#logs.get(id);
    return `${log?.term}/${log?.vote}`;
  }

  /**
   * Returns true if all of `others` have durably stored every entry of member `id`. That member's disk can then be lost
   * safely.
   */
  isHeldByAll(id: NodeId, others: readonly NodeId[]): boolean {
    const log = this.#logs.get(id);
    if (!log) return false;
    const last = { index: lastOf(log), term: log.terms.at(-1) ?? 0 };
    return others.every((other) => this.#holds(other, last));
  }

  /** Records that a member has started the disk write for a Ready. */
  writes(id: NodeId, { snapshot, entries }: Ready): void {
    const log = this.#logs.get(id);
    if (log) log.replacedFrom = snapshot ? snapshot.index + 1 : (entries[0]?.index ?? Infinity);
  }

  /** Records that a member's disk write for a Ready has become durable. */
  synced(id: NodeId, { snapshot, entries, hardState }: Ready): void {
    const log = this.#logs.get(id);
    if (!log) return;
    if (snapshot) Object.assign(log, { base: snapshot.index, terms: [snapshot.term] });
    const [first] = entries;
    if (first) log.terms.length = first.index - log.base;
    for (const { term } of entries) log.terms.push(term);
    if (hardState) Object.assign(log, { term: hardState.term, vote: hardState.vote });
    log.replacedFrom = Infinity;
  }

  /** Checks outgoing messages: no vote or acknowledgement may depend on data that a crash could lose. */
  left(id: NodeId, messages: readonly Message[]): void {
    const log = this.#logs.get(id);
    if (!log) return;
    for (const message of messages) {
      const { who } = log;
      if (message.type === 'appendResponse' && !message.rejected && message.index > lastOf(log)) {
        this.#verdict.violate(
          `${who} acknowledges entry ${message.index}, but its log is durable only up to ${lastOf(log)}`,
        );
      }
      const isGrant = message.type === 'voteResponse' && message.granted;
      if ((isGrant || message.type === 'vote') && !this.#remembersVote(log, message)) {
        this.#verdict.violate(`${who} votes in term ${message.term}, before the vote is durable`);
      }
    }
  }

  /**
   * Checks that a majority has durably stored a committed entry, in at least one of the configurations that may be in
   * effect.
   */
  committed(who: string, entry: EntryId, configs: readonly Config[]): void {
    const missing = configs.map((config) => this.#missing(config, entry));
    if (missing.includes(undefined)) return;
    this.#verdict.violate(
      `${who} calls entry ${entry.index} of term ${entry.term} committed, but it is durable on only ${missing.at(-1)} disks`,
    );
  }

  /**
   * Checks a new leader: a majority of the voters has durably voted for it, or may have done so before moving to a
   * later term. In a joint configuration, this must hold for both the old and the new voters.
   */
  elected(id: NodeId, who: string, { term, config }: { readonly term: number; readonly config: Config }): void {
    const mayHaveVoted = (voter: NodeId): boolean => {
      const log = this.#logs.get(voter);
      return !log || log.term > term || (log.term === term && log.vote === id);
    };
    for (const half of [config.voters, config.votersOutgoing]) {
      const votes = half.filter(mayHaveVoted).length;
      if (half.length === 0 || 2 * votes > half.length) continue;
      this.#verdict.violate(`${who} leads term ${term} with ${votes} votes of ${half.length}`);
    }
  }

  /**
   * Checks whether a majority of the voters, and of any outgoing voters, has durably stored the entry. Returns
   * undefined if so, and otherwise the number that have it, as a text such as "2 of 5".
   */
  #missing({ voters, votersOutgoing }: Config, entry: EntryId): string | undefined {
    for (const half of [voters, votersOutgoing]) {
      const holders = half.filter((id) => this.#holds(id, entry));
      if (half.length > 0 && 2 * holders.length <= half.length) return `${holders.length} of ${half.length}`;
    }
    return undefined;
  }

  #remembersVote({ term, vote }: DurableLog, message: Message): boolean {
    const candidate = message.type === 'vote' ? message.from : message.to;
    return term > message.term || (term === message.term && vote === candidate);
  }

  #holds(id: NodeId, { index, term }: EntryId): boolean {
    const log = this.#logs.get(id);
    return log !== undefined && (index <= log.base || log.terms[index - log.base] === term);
  }

  #compare(known: DurableLog, found: DurableLog): void {
    const { who } = found;
    const last = Math.min(lastOf(known), known.replacedFrom - 1);
    if (lastOf(found) < last) {
      this.#verdict.violate(
        `${who} starts with a log that ends with ${lastOf(found)}, but it had acknowledged ${last}`,
      );
    } else if (last > found.base && last >= known.base && termAt(found, last) !== termAt(known, last)) {
      this.#verdict.violate(`${who} starts with a different entry ${last} than it had acknowledged`);
    }
    const isOlder =
      found.term < known.term || (found.term === known.term && known.vote > 0n && found.vote !== known.vote);
    if (isOlder)
      this.#verdict.violate(`${who} starts in term ${found.term}, and has forgotten its vote in ${known.term}`);
  }
}

function lastOf({ base, terms }: DurableLog): number {
  return base + terms.length - 1;
}

function termAt({ base, terms }: DurableLog, index: number): number | undefined {
  return terms[index - base];
}
