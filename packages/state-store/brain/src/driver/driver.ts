/**
 * The loop around raft. Every event schedules a _turn_. A turn gives raft all messages, proposals and reads that have
 * arrived, and then handles raft's Ready: it sends messages, starts one write, and applies committed entries.
 *
 * A turn never waits. A failure in it is a bug or a broken disk: the member stops.
 */
import type { Clock } from '@flotilla/base';
import type { Message, Raft, Ready } from '@flotilla/raft';
import type { PeerTransport } from '../transport/transport.ts';
import type { Applier } from './applier.ts';
import { CommitNotifier } from './commit-notifier.ts';
import { ForwardedProposals } from './forwarded-proposals.ts';
import type { Leadership } from './leadership.ts';
import type { LogWriter } from './log-writer.ts';
import type { Proposals } from './proposals.ts';
import type { Reads } from './reads.ts';
import type { SnapshotReceiver, SnapshotSender } from './snapshots.ts';
import type { Ticking } from './ticking.ts';
import { Turns, type TurnsOptions } from './turns.ts';

/** The longest delays of the work that follows the log, in milliseconds. */
export interface Lag {
  readonly witnessMs: number;
  readonly stateMs: number;
  /** The delay of a new commit index on its way to the other members. */
  readonly newsMs: number;
}

export interface DriverParts {
  readonly raft: Raft;
  readonly transport: PeerTransport;
  readonly writer: LogWriter;
  readonly applier: Applier;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly leadership: Leadership;
  readonly snapshotSender: SnapshotSender;
  readonly snapshotReceiver: SnapshotReceiver;
  readonly ticking: Ticking;
}

export interface DriverOptions extends Pick<TurnsOptions, 'endOfTurn' | 'soon'> {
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
  readonly #turns: Turns;
  readonly #news: CommitNotifier;
  readonly #forwarded = new ForwardedProposals();

  constructor(options: DriverOptions) {
    this.#options = options;
    const release = (messages: readonly Message[]): void => this.#guarded(({ transport }) => transport.send(messages));
    this.#news = new CommitNotifier({ clock: options.clock, delayMs: options.lag?.newsMs, release });
    const { endOfTurn, soon } = options;
    const turn = (): void => this.#guarded((parts) => this.#turn(parts));
    this.#turns = new Turns({ endOfTurn, soon, isCalm: () => this.#isCalm(), turn });
  }

  /**
   * Starts the driver. The parts are created after the driver because they schedule turns. Nothing runs before this
   * call.
   */
  start(parts: DriverParts): void {
    this.#parts = parts;
    this.schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#news.stop();
  }

  /** Schedules a turn. */
  readonly schedule = (): void => {
    if (this.#runs) this.#turns.schedule();
  };

  /** Schedules a turn for a new entry or commit index. It runs early if no other entry is in progress. */
  readonly hurry = (): void => {
    if (this.#runs) this.#turns.hurry();
  };

  /** Messages of other members arrived. */
  receive(messages: readonly Message[]): void {
    if (messages.some(({ type }) => type === 'heartbeat')) this.#parts?.ticking.heard();
    for (const message of messages) this.#inbox.push(message);
    if (messages.length === 1 && messages[0] && isOfEntries(messages[0])) this.hurry();
    else this.schedule();
  }

  /** The write of `ready` is durable: what waited for it goes on at once. */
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

  /** At most one entry is under way. */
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

  #turn(parts: DriverParts): void {
    const { raft, proposals, reads, snapshotReceiver } = parts;
    const messages = this.#inbox;
    this.#inbox = [];
    for (const message of messages) {
      this.#news.received(message);
      if (message.type === 'propose' && !this.#forwarded.takes(message, raft.term)) continue;
      raft.step(message);
    }
    snapshotReceiver.stepped();
    if (canAsk(parts)) {
      proposals.flush(raft);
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
      // Send first, so that the followers start their sync as early as possible.
      this.#sendQueued(parts);
      if (writer.write(ready)) {
        // Reads learn of their confirmation before anything is applied.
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
 * Whether proposals can be given to raft now. A proposal is forwarded only once, so it waits while the connection to
 * the leader is broken. It also waits for an incoming snapshot, which would hide the proposal's outcome.
 */
function canAsk({ raft, transport, applier, snapshotReceiver }: DriverParts): boolean {
  if (raft.role === 'leader') return true;
  const waitsForSnapshot = snapshotReceiver.undecided || applier.isPaused || raft.config.voters.length === 0;
  return !waitsForSnapshot && transport.connected(raft.leader);
}
