/**
 * Delays appends that carry only a new commit index (_news_). Such an append costs a message and its answer. The next
 * append with entries carries the commit index anyway, so the empty one waits a moment, and is dropped if another
 * follows.
 *
 * It is sent at once to a member whose clients wait for it: a member that has just forwarded a proposal or a read. No
 * other message waits. Safety does not depend on this, because raft allows any message to be late.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { Message, NodeId } from '@flotilla/raft';

/**
 * The longest wait for entries, in milliseconds. It is longer than a put takes, so that even sequential puts carry the
 * news.
 */
const defaultDelayMs = 2;
/** After a member has forwarded a request, it gets its news without delay for this long. */
const interestMs = 100;

export interface CommitNotifierOptions {
  readonly clock: Clock;
  /** How long news wait, milliseconds. Default: 2. */
  readonly delayMs?: number | undefined;
  /** Sends what has waited long enough. */
  readonly release: (messages: readonly Message[]) => void;
}

export class CommitNotifier {
  readonly #options: CommitNotifierOptions;
  readonly #held = new Map<NodeId, Message>();
  readonly #interestedUntilMs = new Map<NodeId, number>();
  #timer: Timer | undefined;

  constructor(options: CommitNotifierOptions) {
    this.#options = options;
  }

  /** Records a message from another member. If it is a forwarded request, that member's clients are waiting for the commit. */
  received({ type, from }: Message): void {
    if (type !== 'propose' && type !== 'readIndex') return;
    this.#interestedUntilMs.set(from, this.#options.clock.monotonicMs() + interestMs);
  }

  /** Whether a message is sent now. A held message is sent later, unless a newer one to the same member replaces it. */
  leaves(message: Message): boolean {
    if (message.type !== 'append') return true;
    const { to } = message;
    this.#held.delete(to);
    if (message.entries.length > 0 || this.#isInterested(to)) return true;
    this.#held.set(to, message);
    const { clock, delayMs = defaultDelayMs } = this.#options;
    this.#timer ??= clock.after(delayMs, () => this.#release());
    return false;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#held.clear();
  }

  #isInterested(id: NodeId): boolean {
    const untilMs = this.#interestedUntilMs.get(id);
    return untilMs !== undefined && this.#options.clock.monotonicMs() < untilMs;
  }

  #release(): void {
    this.#timer = undefined;
    if (this.#held.size === 0) return;
    const messages = [...this.#held.values()];
    this.#held.clear();
    this.#options.release(messages);
  }
}
