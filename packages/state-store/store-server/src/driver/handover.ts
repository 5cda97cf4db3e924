/**
 * Transfers leadership to another member. This happens before a leader stops, when an operator requests it, and when
 * the leader's disk has stalled. Except for a stalled disk, the leases' remaining TTLs are first checkpointed to the
 * log.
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
  /** Returns the factor by which starvation lengthens time limits. */
  readonly slowdown: () => number;
  readonly connected: (id: NodeId) => boolean;
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
}

export type HandoverResult = 'done' | 'notLeader' | 'badTransferee' | 'unreachable' | 'timedOut';

/** Milliseconds between checks, during a leadership transfer, that the transferee is still connected. */
const lookMs = 20;
/**
 * A disk counts as slow if a write takes at least this many milliseconds. On such a disk, a write that needs several
 * syncs can take an election timeout without being stalled.
 */
const slowWriteMs = 250;

export class Handover {
  readonly #options: HandoverOptions;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Transfers leadership to the member `to`, and waits up to `timeoutMs` until another member is the leader. */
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
        // A transfer to the leader itself cancels the pending transfer, so that Raft accepts proposals again.
        raft.transferLeadership(raft.id);
        return leftMs <= 0 ? 'timedOut' : 'unreachable';
      }
      await leadership.changed({ timeoutMs: Math.min(leftMs, lookMs) });
    }
  }

  /**
   * Transfers leadership to the most up-to-date voter, if there is one. Picks another voter if the first disconnects
   * during the transfer.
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

  /**
   * Transfers leadership if a log write has been stalled for an election timeout. A disk that is always slow is allowed
   * more time, and so is a starved process.
   */
  considerDisk(): void {
    const { raft, leadership, writer, electionTimeoutMs, slowdown, schedule } = this.#options;
    const allowanceMs = writer.lastWriteMs < slowWriteMs ? 0 : 4 * Math.min(writer.lastWriteMs, electionTimeoutMs);
    if (!leadership.leads || writer.outstandingMs < slowdown() * electionTimeoutMs + allowanceMs) return;
    const successor = this.#mostCaughtUp();
    if (successor === noNode || raft.status().transferee !== noNode) return;
    raft.transferLeadership(successor);
    schedule();
  }

  /**
   * Checkpoints the leases' remaining TTLs. Waits at most `atMostMs`, because the leadership transfer matters more than
   * the checkpoint.
   */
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
