/**
 * Ensures that the leader appends a forwarded proposal only once, although messages may be duplicated, delayed or
 * reordered.
 *
 * A follower sends a proposal to one leader, in one term, in one message that it never resends. So a message from an
 * earlier term can be dropped: its sender fails the client calls when it applies an entry of the later term. A leader
 * never keeps its term across a process restart, so the record of accepted messages need not be persisted.
 *
 * Dropping a proposal is always safe, because Raft may lose proposals without notice; appending one twice never is.
 * When the record is full, the oldest messages are forgotten and treated as already accepted.
 */
import type { ProposeMessage } from '@flotilla/raft';
import { proposalName } from '@flotilla/mvcc';

/**
 * Maximum number of accepted messages remembered for one run (process lifetime) of a member. Older messages are treated
 * as duplicates.
 */
const maxRemembered = 1024;
/**
 * Maximum number of member runs (process lifetimes) remembered in one term. The oldest run can safely be forgotten at
 * this limit, because by then it has no open connection left.
 */
const maxRuns = 1024;

interface Run {
  /** The first request id of each accepted message, in order of arrival. */
  readonly taken: Set<number>;
  /** All messages with a request id up to this value are treated as duplicates. */
  takenUpTo: number;
}

export class ForwardedProposals {
  #term = 0;
  /** The accepted messages, by proposal source. A source identifies one run (process lifetime) of a member. */
  #runs = new Map<string, Run>();

  /**
   * Returns true if a forwarded proposal message may be passed to Raft. Returns false for a duplicate, or for a message
   * from a term before `currentTerm`.
   */
  takes({ term, data }: Pick<ProposeMessage, 'term' | 'data'>, currentTerm: number): boolean {
    if (term < currentTerm) return false;
    if (term > this.#term) {
      this.#term = term;
      this.#runs.clear();
    }
    // The first proposal identifies the message, because each proposal is in only one message.
    const name = data[0] && proposalName(data[0]);
    if (!name) return false;
    const run = this.#runOf(name.source);
    if (name.requestId <= run.takenUpTo || run.taken.has(name.requestId)) return false;
    run.taken.add(name.requestId);
    if (run.taken.size > maxRemembered) forgetOldest(run);
    return true;
  }

  #runOf(source: string): Run {
    const known = this.#runs.get(source);
    if (known) return known;
    const run: Run = { taken: new Set(), takenUpTo: 0 };
    this.#runs.set(source, run);
    const [oldest] = this.#runs.keys();
    if (this.#runs.size > maxRuns && oldest !== undefined) this.#runs.delete(oldest);
    return run;
  }
}

function forgetOldest(run: Run): void {
  const [oldest = 0] = run.taken;
  run.taken.delete(oldest);
  run.takenUpTo = Math.max(run.takenUpTo, oldest);
}
