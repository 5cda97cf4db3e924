/**
 * Implements linearizable reads with Raft's ReadIndex. All reads that are waiting when a ReadIndex round begins share
 * that round. A read that arrives during a round waits for the next one, because only a round that begins after the
 * read proves that the result is current. On a follower, the round is forwarded to the leader. A round without a
 * response is retried under a new context, which is safe because reads have no side effects.
 */
import type { Clock, Randomness } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';
import { type StoreErrorCode, toRpcError } from '@flotilla/mvcc';

/** Milliseconds after which a ReadIndex round without a response is retried. */
const roundTimeoutMs = 500;
/** Maximum number of reads that wait for a round, for its response or for the applied index. */
const maxPending = 65_536;

export interface ReadsOptions {
  readonly self: bigint;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly requestTimeoutMs: number;
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
  readonly appliedIndex: () => number;
}

interface Reader {
  readonly startedMs: number;
  resolve(): void;
  reject(error: Error): void;
}

interface Round {
  readonly context: string;
  readonly sentMs: number;
  readonly readers: Reader[];
}

export class Reads {
  readonly #options: ReadsOptions;
  /** The prefix of this member's ReadIndex contexts. It is unique across members and across restarts. */
  readonly #prefix: string;
  #rounds = 0;
  #slowRounds = 0;
  #failedRounds = 0;
  #waiting: Reader[] = [];
  #round: Round | undefined;
  /**
   * Reads whose ReadIndex is confirmed and that wait for the applied index to reach it, in ascending order of index.
   */
  #confirmed: { readonly index: number; readonly readers: Reader[] }[] = [];
  /** The number of reads in `#confirmed`. */
  #confirmedCount = 0;

  constructor(options: ReadsOptions) {
    this.#options = options;
    const run = Buffer.from(options.randomness.bytes(8)).toString('hex');
    this.#prefix = `${options.self.toString(16)}/${run}/`;
  }

  /** Number of ReadIndex rounds whose response came too late, or whose reads timed out. */
  get slowRounds(): number {
    return this.#slowRounds;
  }

  /** Number of ReadIndex rounds that were abandoned because the leader changed. */
  get failedRounds(): number {
    return this.#failedRounds;
  }

  /**
   * Resolves when this member has applied every entry that was committed at the time of the call.
   * @throws RpcError (as a rejection) if that cannot be confirmed before the request timeout.
   */
  confirm(): Promise<void> {
    return new Promise((resolve, reject) => {
      const pendingCount = this.#waiting.length + (this.#round?.readers.length ?? 0) + this.#confirmedCount;
      if (pendingCount >= maxPending) return reject(toRpcError('busy'));
      this.#waiting.push({ startedMs: this.#options.clock.monotonicMs(), resolve, reject });
      this.#options.schedule();
    });
  }

  /** Starts a ReadIndex round if reads are waiting and no round is in flight. */
  flush(raft: Raft): void {
    if (this.#round || this.#waiting.length === 0) return;
    const context = `${this.#prefix}${this.#rounds}`;
    if (raft.readIndex(context) !== 'accepted') return;
    this.#rounds++;
    this.#round = { context, sentMs: this.#options.clock.monotonicMs(), readers: this.#waiting };
    this.#waiting = [];
  }

  /** Handles Raft's response to a ReadIndex round. The round's reads may be served once `index` is applied. */
  confirmedAt(context: string, index: number): void {
    if (this.#round?.context !== context) {
      this.#slowRounds++;
      return;
    }
    const { readers } = this.#round;
    this.#round = undefined;
    if (index <= this.#options.appliedIndex()) {
      for (const reader of readers) reader.resolve();
    } else {
      this.#confirmed.push({ index, readers });
      this.#confirmedCount += readers.length;
    }
    if (this.#waiting.length > 0) this.#options.schedule();
  }

  /** Resolves the confirmed reads whose read index is at most the newly applied `index`. */
  applied(index: number): void {
    while (this.#confirmed.length > 0 && (this.#confirmed[0]?.index ?? 0) <= index) {
      for (const reader of this.#takeConfirmed()) reader.resolve();
    }
  }

  /** Removes the confirmed reads with the lowest index, and returns them. */
  #takeConfirmed(): readonly Reader[] {
    const readers = this.#confirmed.shift()?.readers ?? [];
    this.#confirmedCount -= readers.length;
    return readers;
  }

  /**
   * Abandons the ReadIndex round in flight, because it was sent to the previous leader. Its reads join the next round.
   */
  leaderChanged(): void {
    if (this.#round) this.#failedRounds++;
    this.#abandonRound();
  }

  #abandonRound(): void {
    if (!this.#round) return;
    this.#waiting = [...this.#round.readers, ...this.#waiting];
    this.#round = undefined;
    this.#options.schedule();
  }

  /**
   * Fails the reads that have timed out, and retries a ReadIndex round that has had no response.
   * @param slowdown the factor by which starvation lengthens both timeouts
   */
  expire(nowMs: number, slowdown = 1): void {
    const requestTimeoutMs = slowdown * this.#options.requestTimeoutMs;
    const late = (reader: Reader | undefined): boolean =>
      reader !== undefined && reader.startedMs + requestTimeoutMs <= nowMs;
    if (this.#round && this.#round.sentMs + slowdown * roundTimeoutMs <= nowMs) this.#abandonRound();
    if (late(this.#waiting[0])) {
      this.#slowRounds++;
      for (const reader of this.#waiting.filter(late)) reader.reject(toRpcError('timeout'));
      this.#waiting = this.#waiting.filter((reader) => !late(reader));
    }
    while (late(this.#confirmed[0]?.readers[0])) {
      for (const reader of this.#takeConfirmed()) reader.reject(toRpcError('timeoutAppliedIndex'));
    }
  }

  failAll(code: StoreErrorCode): void {
    const readers = [...this.#waiting, ...(this.#round?.readers ?? []), ...this.#confirmed.flatMap((c) => c.readers)];
    this.#waiting = [];
    this.#round = undefined;
    this.#confirmed = [];
    this.#confirmedCount = 0;
    for (const reader of readers) reader.reject(toRpcError(code));
  }
}
