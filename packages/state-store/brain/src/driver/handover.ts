/**
 * Leadership is handed over before a leader stops, when an operator asks, and when the leader's disk has stalled.
 * Unless the disk is the reason, the remaining times of leases are first written to the log.
 */
import type { Clock } from '@flotilla/base';
import { type NodeId, type Raft, isVoter, noNode } from '@flotilla/raft';
import type { Leadership } from './leadership.ts';
import type { LeaseCheckpoints } from './lease-checkpoints.ts';
import type { LogWriter } from './log-writer.ts';

export interface HandoverOptions {
  readonly raft: Raft;
  readonly leadership: Leadership;
  readonly writer: LogWriter;
  readonly checkpoints: Pick<LeaseCheckpoints, 'lowerAll'>;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly connected: (id: NodeId) => boolean;
  /** Schedules a turn of the driver. */
  readonly schedule: () => void;
}

export type HandoverResult = 'done' | 'notLeader' | 'badTransferee' | 'unreachable' | 'timedOut';

/** How often a leader looks whether its successor is still there. */
const lookMs = 20;
/** On a disk whose writes take this long, one that needs a few syncs in a row lasts an election timeout without a stall. */
const slowWriteMs = 250;

export class Handover {
  readonly #options: HandoverOptions;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Hands leadership to `to` and waits until another member leads, at most `timeoutMs`. */
  async to(to: NodeId, timeoutMs: number): Promise<HandoverResult> {
    const { raft, leadership, clock, connected, schedule } = this.#options;
    if (!leadership.leads) return 'notLeader';
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    await this.#writeLeases(timeoutMs / 2);
    const accepted = raft.transferLeadership(to);
    if (accepted !== 'accepted') return accepted === 'notLeader' ? 'notLeader' : 'badTransferee';
    schedule();
    for (;;) {
      if (!leadership.leads && leadership.known) return 'done';
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0 || !connected(to)) {
        // Naming the leader itself calls the hand-over off: proposals go on.
        raft.transferLeadership(raft.id);
        return leftMs <= 0 ? 'timedOut' : 'unreachable';
      }
      await leadership.changed({ timeoutMs: Math.min(leftMs, lookMs) });
    }
  }

  /**
   * Hands leadership to the voter that is most caught up, if there is one. Picks another if that voter disappears
   * meanwhile.
   */
  async away(timeoutMs: number): Promise<HandoverResult> {
    const deadlineMs = this.#options.clock.monotonicMs() + timeoutMs;
    for (;;) {
      const successor = this.#mostCaughtUp();
      if (successor === noNode) return 'badTransferee';
      const result = await this.to(successor, deadlineMs - this.#options.clock.monotonicMs());
      if (result !== 'unreachable') return result;
    }
  }

  /** Hands leadership over when the disk has blocked a write for an election timeout, or for longer if that disk is always slow. */
  considerDisk(): void {
    const { raft, leadership, writer, electionTimeoutMs, schedule } = this.#options;
    const allowanceMs = writer.lastWriteMs < slowWriteMs ? 0 : 4 * Math.min(writer.lastWriteMs, electionTimeoutMs);
    if (!leadership.leads || writer.outstandingMs < electionTimeoutMs + allowanceMs) return;
    const successor = this.#mostCaughtUp();
    if (successor === noNode || raft.status().transferee !== noNode) return;
    raft.transferLeadership(successor);
    schedule();
  }

  /** Writes the leases' remaining times, but waits at most `atMostMs`: the handover matters more. */
  #writeLeases(atMostMs: number): Promise<void> {
    const { clock, checkpoints } = this.#options;
    return new Promise((resolve, reject) => {
      const timer = clock.after(atMostMs, resolve);
      const written = checkpoints.lowerAll().finally(() => timer.cancel());
      written.then(resolve, reject);
    });
  }

  #mostCaughtUp(): NodeId {
    const { raft, connected } = this.#options;
    let best: NodeId = noNode;
    let bestMatch = -1;
    for (const [id, { match, recentActive }] of raft.status().progress) {
      if (id === raft.id || !recentActive || !connected(id) || match <= bestMatch) continue;
      if (!isVoter(raft.config, id)) continue;
      best = id;
      bestMatch = match;
    }
    return best;
  }
}
