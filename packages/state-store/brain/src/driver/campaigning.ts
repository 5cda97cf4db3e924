/**
 * Starts elections without waiting for a timeout. When no leader is known (this member just started, or saw the
 * leader's process die) and a majority is reachable, the member asks for pre-votes. The voter with the lowest id asks
 * after 5 ms. Each other voter asks 15 ms after the reachable voter before it, so the first has usually won before the
 * second begins. If no leader results, a member asks again after a random time, because two members that see different
 * voters may have asked at once. A pre-vote does no harm: a voter that still hears a leader refuses it.
 *
 * An election needs two syncs in a row, the candidate's and a voter's. On slow disks the next campaign would begin before the votes
 * arrive, for ever. So after three terms without a leader a member backs off: it gives each election the time of several syncs, and
 * raft's own election timeout rests meanwhile.
 */
import type { Clock, Randomness, Timer } from '@flotilla/base';
import { type NodeId, type Raft, isVoter, noNode, voteResult } from '@flotilla/raft';

const minDelayMs = 5;
const turnMs = 15;
/** The largest random delay that is added to a member's waiting time. */
const jitterMs = 3;
/** The second attempt comes up to this much later, each further one up to twice as much as the one before. */
const firstSpreadMs = 50;
const maxSpreadMs = 400;
/** A new term means that an election is running. It gets this much time to choose a leader. */
const electionMs = 100;
const termsUntilBackoff = 3;
/** The assumed duration of the other members' syncs. It doubles with each further term that has no leader. */
const assumedSyncMs = { first: 50, longest: 500 };
/** A sync that took longer was a stall, and says nothing about the next one. */
const longestSyncMs = 5_000;

export interface CampaigningOptions {
  readonly raft: Raft;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly connected: (id: NodeId) => boolean;
  /** Returns how long this member's last write to its log took. */
  readonly lastWriteMs: () => number;
  /** Schedules a turn of the driver. */
  readonly schedule: () => void;
}

export class Campaigning {
  readonly #options: CampaigningOptions;
  #timer: Timer | undefined;
  #attempts = 0;
  /** The term at the last check. */
  #term: number;
  /** The number of terms that this member has seen begin since it last knew a leader. */
  #leaderlessTerms = 0;
  #stopped = false;

  constructor(options: CampaigningOptions) {
    this.#options = options;
    this.#term = options.raft.term;
  }

  /** True while only this class starts campaigns. Raft must then get no ticks. */
  get isBackingOff(): boolean {
    return (
      this.#leaderlessTerms >= termsUntilBackoff && this.#options.raft.leader === noNode && this.#timer !== undefined
    );
  }

  /** Called when a member's process is dead. If it was the leader, this member may vote for another at once. */
  peerDied(id: NodeId): void {
    this.#options.raft.releaseLeader(id);
    this.#options.schedule();
    this.consider();
  }

  /** Checks whether a campaign is due. Call it when a leader is lost, when a member connects, and on every tick. */
  consider(): void {
    const { raft, clock, randomness } = this.#options;
    if (raft.leader !== noNode) {
      this.#attempts = 0;
      this.#leaderlessTerms = 0;
      this.#term = raft.term;
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    if (this.#timer || this.#stopped || !this.#quorumConnected()) return;
    const isNewTerm = raft.term !== this.#term;
    if (isNewTerm) this.#leaderlessTerms++;
    const least = isNewTerm ? electionMs + this.#backoffMs() : minDelayMs;
    this.#term = raft.term;
    // A single voter has no rival, so it needs no delay.
    const delayMs = this.#voters().length === 1 ? 0 : least + this.#delayMs(randomness.next());
    this.#timer = clock.after(delayMs, () => {
      this.#timer = undefined;
      if (raft.leader !== noNode) return;
      if (raft.term === this.#term) {
        this.#attempts++;
        raft.campaign();
        this.#options.schedule();
      }
      this.consider();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Each of an election's two syncs may wait for a write that is under way. The random part keeps the next campaigns apart. */
  #backoffMs(): number {
    const { lastWriteMs, randomness } = this.#options;
    const excess = this.#leaderlessTerms - termsUntilBackoff;
    if (excess < 0) return 0;
    const assumedMs = Math.min(assumedSyncMs.first * 2 ** excess, assumedSyncMs.longest);
    return Math.max(assumedMs, Math.min(lastWriteMs(), longestSyncMs)) * 4 * (1 + randomness.next());
  }

  /** @param random from 0 to 1 */
  #delayMs(random: number): number {
    if (this.#attempts > 0) return random * Math.min(maxSpreadMs, firstSpreadMs * 2 ** (this.#attempts - 1));
    const { raft, connected } = this.#options;
    const before = this.#voters().filter((id) => id < raft.id && connected(id));
    return before.length * turnMs + random * jitterMs;
  }

  #voters(): readonly NodeId[] {
    const { voters, votersOutgoing } = this.#options.raft.config;
    return [...new Set([...voters, ...votersOutgoing])];
  }

  #quorumConnected(): boolean {
    const { raft, connected } = this.#options;
    if (!isVoter(raft.config, raft.id)) return false;
    return voteResult(raft.config, (id) => id === raft.id || connected(id) || undefined) === 'won';
  }
}
