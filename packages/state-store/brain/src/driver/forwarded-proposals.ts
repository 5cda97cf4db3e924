/**
 * Makes sure that a forwarded proposal is appended only once, although messages may be repeated, late or reordered.
 *
 * A follower sends a proposal to one leader, in one term, in one message that it never sends again. So a message of an
 * earlier term can be dropped: its sender fails the calls when it applies an entry of the later term. A leader leads a
 * term within one run of its process, so this record need not be saved.
 *
 * Dropping is always safe (a proposal may be lost without notice); appending twice never is. When the record is full,
 * the oldest messages are forgotten and count as taken.
 */
import type { ProposeMessage } from '@flotilla/raft';
import { proposalName } from '@flotilla/store';

/** Messages of one run that are remembered one by one; older ones count as taken. */
const maxRemembered = 1024;
/**
 * The most runs of members that are remembered in one term. A run older than all of these has no open connection left.
 */
const maxRuns = 1024;

interface Run {
  /** First request ids of messages, in order of arrival. */
  readonly taken: Set<number>;
  /** All up to this one count as taken. */
  takenUpTo: number;
}

export class ForwardedProposals {
  #term = 0;
  /** The run of each source. */
  #runs = new Map<string, Run>();

  /** Whether a message may be passed to raft, which is in `term`; true once per message. */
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
