/**
 * The loop that drives the Raft core. Every event schedules one _pass_ through the loop. A pass hands
 * all messages, proposals and reads that have arrived to Raft, and then handles Raft's Ready: it sends messages, starts
 * one log write, and applies committed entries.
 *
 * A pass never awaits anything. An exception in a pass means a bug or a broken disk, and stops the member.
 */
import type { Clock } from '@flotilla/base';
import type { Message, Raft, Ready } from '@flotilla/raft';
import type { PeerTransport } from '../transport/transport.ts';
import type { Applier } from './applier.ts';
import type { BackPressure } from './back-pressure.ts';
import { CommitNotifier } from './commit-notifier.ts';
import { ForwardedProposals } from './forwarded-proposals.ts';
import type { Leadership } from './leadership.ts';
import type { LogWriter } from './log-writer.ts';
import type { Proposals } from './proposals.ts';
import type { Reads } from './reads.ts';
import type { SnapshotReceiver, SnapshotSender } from './snapshots.ts';
import type { Ticking } from './ticking.ts';
import { Passes, type PassesOptions } from './passes.ts';

/**
 * Maximum delays, in milliseconds, of the work that may lag behind the Raft log: updating the witness file (which
 * records how far the log is synced), flushing the applied state, and announcing commits.
 */
export interface Lag {
  readonly witnessMs: number;
  readonly stateMs: number;
  /** Maximum time in milliseconds for which the leader delays sending a new commit index to the other members. */
  readonly newsMs: number;
}

export interface DriverParts {
  readonly raft: Raft;
  readonly transport: PeerTransport;
  readonly writer: LogWriter;
  readonly applier: Applier;
  readonly backPressure: BackPressure;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly leadership: Leadership;
  readonly snapshotSender: SnapshotSender;
  readonly snapshotReceiver: SnapshotReceiver;
  readonly ticking: Ticking;
}

export interface DriverOptions extends Pick<PassesOptions, 'endOfIteration' | 'soon'> {
  readonly clock: Clock;
  readonly lag?: Pick<Lag, 'newsMs'>;
  readonly onFailure: (error: unknown) => void;
}

export class Driver {
  readonly #options: DriverOptions;
  #parts: DriverParts | undefined;
  #stopped = false;
  #inbox: Message[] = [];
  #outbox: Message[] = [];
  readonly #passes: Passes;
  readonly #news: CommitNotifier;
  readonly #forwarded = new ForwardedProposals();

  constructor(options: DriverOptions) {
    this.#options = options;
    const release = (messages: readonly Message[]): void => this.#guarded(({ transport }) => transport.send(messages));
    this.#news = new CommitNotifier({ clock: options.clock, delayMs: options.lag?.newsMs, release });
    const { endOfIteration, soon } = options;
    const pass = (): void => this.#guarded((parts) => this.#pass(parts));
    this.#passes = new Passes({ endOfIteration, soon, isCalm: () => this.#isCalm(), pass });
  }

  /**
   * Starts the driver; nothing runs before this call. The components that it drives (`parts`) are passed here and not
   * to the constructor, because they need the driver's `schedule` when they are created.
   */
  start(parts: DriverParts): void {
    this.#parts = parts;
    this.schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#news.stop();
    this.#parts?.backPressure.stop();
  }

  /** Schedules a pass of the driver's loop. */
  readonly schedule = (): void => {
    if (this.#runs) this.#passes.schedule();
  };

  /**
   * Schedules a pass for a new entry or commit index. To cut latency, the pass
   * runs earlier than usual if no other entry is awaiting commit.
   */
  readonly hurry = (): void => {
    if (this.#runs) this.#passes.hurry();
  };

  /**
   * Queues Raft messages received from other members, and schedules an iteration of the driver's loop to process them.
   */
  receive(messages: readonly Message[]): void {
    if (messages.some(({ type }) => type === 'heartbeat')) this.#parts?.ticking.heard();
    for (const message of messages) this.#inbox.push(message);
    if (messages.length === 1 && messages[0] && isOfEntries(messages[0])) this.hurry();
    else this.schedule();
  }

  /**
   * Called when the log write for `ready` is durable. Immediately sends the messages and does the work that waited for
   * the write.
   */
  synced(ready: Ready): void {
    this.#guarded((parts) => {
      this.#confirm(parts, ready);
      this.#process(parts);
      if (ready.snapshot) this.schedule();
    });
  }

  get #runs(): boolean {
    return this.#parts !== undefined && !this.#stopped;
  }

  /** Returns true if at most one log entry is not yet committed. */
  #isCalm(): boolean {
    const raft = this.#parts?.raft;
    return raft !== undefined && raft.lastIndex - raft.commit <= 1;
  }

  #guarded(act: (parts: DriverParts) => void): void {
    if (this.#stopped || !this.#parts) return;
    try {
      act(this.#parts);
    } catch (error) {
      this.#stopped = true;
      this.#options.onFailure(error);
    }
  }

  #pass(parts: DriverParts): void {
    const { raft, proposals, reads, snapshotReceiver, backPressure } = parts;
    const messages = backPressure.admit(this.#inbox);
    this.#inbox = [];
    for (const message of messages) {
      this.#news.received(message);
      if (message.type === 'propose' && !this.#forwarded.takes(message, raft.term)) continue;
      if (message.type === 'preVote' || message.type === 'vote') parts.ticking.askedToVote();
      raft.step(message);
    }
    snapshotReceiver.stepped();
    if (canAsk(parts)) {
      backPressure.spend(proposals.flush(raft, backPressure.allowanceBytes));
      reads.flush(raft);
    }
    this.#process(parts);
  }

  #process(parts: DriverParts): void {
    const { raft, writer, snapshotReceiver } = parts;
    for (let ready = raft.ready(); ready; ready = raft.ready()) this.#handle(parts, ready);
    this.#sendQueued(parts);
    if (snapshotReceiver.undecided && !writer.busy)
      snapshotReceiver.discard().then(this.schedule, this.#options.onFailure);
  }

  #handle(parts: DriverParts, ready: Ready): void {
    const { writer, applier, reads, leadership, ticking } = parts;
    this.#queue(parts, ready.messages);
    if (ready.snapshot) applier.pause();
    if (ready.mustSync) {
      // Send before writing, so that the followers start their own disk sync as early as possible.
      this.#sendQueued(parts);
      if (writer.write(ready)) {
        // The write was synchronous and is already durable. Report that to Raft now, so that reads are confirmed before
        // any entry is applied.
        this.#confirm(parts, ready);
        this.#sendQueued(parts);
      }
    }
    if (ready.softState) {
      leadership.update(ready.softState);
      ticking.leaderChanged();
      reads.leaderChanged();
      this.schedule();
    }
    applier.apply(ready.committed);
    for (const { context, index } of ready.readStates) reads.confirmedAt(context, index);
  }

  #confirm(parts: DriverParts, ready: Ready): void {
    parts.raft.synced(ready);
    this.#queue(parts, ready.messagesAfterSync);
  }

  #sendQueued({ transport }: DriverParts): void {
    if (this.#outbox.length === 0) return;
    const messages = this.#outbox;
    this.#outbox = [];
    transport.send(messages);
  }

  #queue({ snapshotSender }: DriverParts, messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.type === 'snapshot') snapshotSender.send(message);
      else if (this.#news.leaves(message)) this.#outbox.push(message);
    }
  }
}

function isOfEntries({ type }: Message): boolean {
  return type === 'append' || type === 'appendResponse' || type === 'propose';
}

/**
 * Returns true if queued proposals and reads can be passed to Raft now. A follower forwards a proposal only once, so
 * proposals wait while the connection to the leader is down. They also wait until an incoming snapshot is installed,
 * because this member would not learn the outcome of a proposal that the snapshot covers.
 */
function canAsk({ raft, transport, applier, snapshotReceiver }: DriverParts): boolean {
  if (raft.role === 'leader') return true;
  const waitsForSnapshot = snapshotReceiver.undecided || applier.isPaused || raft.config.voters.length === 0;
  return !waitsForSnapshot && transport.connected(raft.leader);
}
