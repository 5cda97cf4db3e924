/**
 * Delays append messages that carry no entries, only a new commit index (called _news_ in the code). Each such append
 * costs a message and a response. The next append with entries carries the commit index anyway, so the empty append is
 * held briefly and dropped if another append follows.
 *
 * The empty append is sent immediately to a member that has recently forwarded a proposal or a read, because that
 * member's clients are waiting for the commit. No other message type is delayed. The delay cannot affect safety,
 * because Raft tolerates late messages.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { Message, NodeId } from '@flotilla/raft';

/**
 * Default time in milliseconds for which the leader holds back an append message that carries only a new commit index.
 * It is longer than a put takes, so that even with sequential puts the next append carries the commit index.
 */
const defaultDelayMs = 2;
/**
 * After a member forwards a request, the leader sends it new commit indexes without delay for this many milliseconds.
 */
const interestMs = 100;

export interface CommitNotifierOptions {
  readonly clock: Clock;
  /** Milliseconds for which an append without entries is held. Default: 2. */
  readonly delayMs?: number | undefined;
  /** Sends the held messages once their delay has passed. */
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

  /**
   * Returns true if the message should be sent now. Otherwise the message is held and sent later, unless a newer append
   * to the same member replaces it.
   */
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
