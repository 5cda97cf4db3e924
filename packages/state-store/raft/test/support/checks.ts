/**
 * Checks the properties that must hold in every run, regardless of faults: the four externally observable safety
 * properties from figure 3 of the Raft paper, and linearizability of reads. Each check compares an observation with all
 * earlier observations.
 */
import type { Config, Entry, HardState, Message } from '@flotilla/raft';
import type { Node } from './node.ts';
import { renderConfig } from './render.ts';

export class Checks {
  readonly #leaders = new Map<number, bigint>();
  readonly #votes = new Map<string, bigint>();
  readonly #previousTerms = new Map<string, number>();
  readonly #data = new Map<string, Uint8Array>();
  /** The term of each applied entry, by log index. Index 0 stands for the empty log. */
  readonly #applied: number[] = [0];
  /**
   * For each log index, the term that was current on the first member to apply the entry. The entry was committed in
   * that term or earlier.
   */
  readonly #appliedIn: number[] = [0];
  readonly #configs = new Map<number, string>();
  #lastConfChange = 0;

  /** The highest index that any member has applied: every read that starts now must see it. */
  get appliedIndex(): number {
    return this.#applied.length - 1;
  }

  /** The index of the latest configuration change that any member has applied. */
  get lastConfChange(): number {
    return this.#lastConfChange;
  }

  /**
   * Checks a newly elected leader for election safety (one leader per term) and leader completeness (its log contains
   * every entry that was committed in earlier terms).
   */
  elected(node: Node): void {
    const { term, commit } = node.raft;
    const other = this.#leaders.get(term) ?? node.id;
    expect(other === node.id, `${other} and ${node.id} both lead term ${term}`);
    this.#leaders.set(term, node.id);
    const { compacted, entries } = node.disk;
    for (let index = compacted.index + 1; index <= this.appliedIndex; index++) {
      // This check may run some time after the election, when newer entries are already committed. Skip them: a new
      // leader must have only the entries that were committed before its term.
      if ((this.#appliedIn[index] as number) >= term) break;
      const held = entries[index - compacted.index - 1]?.term;
      expect(held === this.#applied[index], `leader ${node.id} of term ${term} lacks applied entry ${index}`);
    }
    expect(commit >= compacted.index, 'a leader has committed what it compacted');
  }

  /**
   * Checks an outgoing vote: a member votes for only one candidate per term, and sends the vote only after it is on
   * disk.
   */
  sent(node: Node, message: Message): void {
    if (message.type !== 'voteResponse' || !message.granted) return;
    const key = `${node.id} ${message.term}`;
    const before = this.#votes.get(key) ?? message.to;
    expect(before === message.to, `${node.id} votes for ${before} and ${message.to} in term ${message.term}`);
    this.#votes.set(key, message.to);
    expect(node.disk.hardState.term >= message.term, `${node.id} sends a vote that is not yet durable`);
  }

  /**
   * Checks the log matching property: entries with the same index and term have the same data, and their predecessors
   * have the same term.
   */
  appended(entries: readonly Entry[], { previousTerm }: { previousTerm: number }): void {
    let previous = previousTerm;
    for (const { term, index, data } of entries) {
      const key = `${term}/${index}`;
      const seen = this.#data.get(key);
      if (seen === undefined) {
        this.#data.set(key, data);
        this.#previousTerms.set(key, previous);
      } else {
        expect(Buffer.compare(seen, data) === 0, `entry ${key} exists twice`);
        expect(this.#previousTerms.get(key) === previous, `entry ${key} follows different entries`);
      }
      previous = term;
    }
  }

  /** Checks state machine safety: all members apply the same entry at each index. */
  applied(node: Node, committed: readonly Entry[]): void {
    for (const { index, term, type } of committed) {
      if (type === 'confChange') this.#lastConfChange = Math.max(this.#lastConfChange, index);
      const before = this.#applied[index];
      if (before === undefined) expect(index === this.#applied.length, `${node.id} skips to entry ${index}`);
      else expect(before === term, `${node.id} applies ${term}/${index}, another applied ${before}/${index}`);
      this.#applied[index] = term;
      this.#appliedIn[index] ??= node.raft.term;
    }
    if (committed.length > 0) this.#configured(node);
  }

  /**
   * Checks that all members have the same configuration at the same index, and that Raft and the state machine agree on
   * the configuration.
   */
  #configured(node: Node): void {
    const { index, config } = node.state.meta;
    const text = formatConfig(config);
    const before = this.#configs.get(index) ?? text;
    expect(before === text, `${node.id} has "${text}" at ${index}, another has "${before}"`);
    expect(formatConfig(node.raft.config) === text, `${node.id} loses its configuration at ${index}`);
    this.#configs.set(index, text);
  }

  /**
   * Checks a disk write: a member's term never decreases and its vote never changes within a term, even across a crash.
   */
  persisted(node: Node, before: HardState): void {
    const { term, vote } = node.disk.hardState;
    if (term === before.term && vote === before.vote) return;
    expect(term >= before.term, `${node.id} falls back from term ${before.term} to ${term}`);
    const kept = term > before.term || before.vote === 0n || vote === before.vote;
    expect(kept, `${node.id} changes its vote in term ${term}`);
  }

  /** Checks that a read sees every entry that any member had applied when the read was requested. */
  read({ index, appliedAtStart }: { index: number; appliedAtStart: number }): void {
    expect(index >= appliedAtStart, `a read at ${index} misses ${appliedAtStart}`);
  }
}

const texts = new WeakMap<Config, string>();

/**
 * Formats a configuration as text. The result is cached, because configurations are compared after every entry but
 * rarely change.
 */
function formatConfig(config: Config): string {
  const text = texts.get(config) ?? renderConfig(config);
  texts.set(config, text);
  return text;
}

export function expect(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(message);
}
