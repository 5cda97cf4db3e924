/**
 * Starts elections without waiting for Raft's election timeout. When a member knows no leader (it has just started, or
 * saw the leader's process die) and can reach a majority, it requests pre-votes. The voter with the lowest id does so
 * after 5 ms. Each further reachable voter waits 15 ms longer, so the first has usually won before the second begins.
 * If no leader is elected, a member retries after a random delay, because two members that reach different voters may
 * have campaigned simultaneously. A pre-vote is harmless, because a voter that is still in contact with a leader
 * rejects it.
 *
 * An election needs two disk syncs in a row: the candidate's and a voter's. On slow disks, each new campaign would
 * begin before the votes of the previous one arrive, and no election would ever finish. So after three terms without a
 * leader, a member backs off: it allows each election the time of several syncs, and suspends Raft's own election
 * timeout meanwhile.
 *
 * A starved member lengthens these delays, because every message of an election waits for two stalled processes.
 *
 * Once an election has begun, this module starts no campaign while the member is writing to its log. The write may hold
 * a vote that is about to elect a leader. A new term would depose that leader, and fail its clients' writes.
 */
import type { Clock, Randomness, Timer } from '@flotilla/base';
import { type NodeId, type Raft, isVoter, noNode, voteResult } from '@flotilla/raft';

const minDelayMs = 5;
const staggerMs = 15;
/** Maximum random delay, in milliseconds, added to the wait before a member's first campaign. */
const jitterMs = 3;
/**
 * Maximum random delay before the second campaign attempt, in milliseconds. It doubles with each further attempt, up to
 * `maxSpreadMs`.
 */
const firstSpreadMs = 50;
const maxSpreadMs = 400;
/** Milliseconds to wait before campaigning after seeing a new term, so that the election of that term can finish. */
const electionMs = 100;
/** Milliseconds that an election may take longer for each unit by which a starved member's slowdown exceeds 1. */
const starvedElectionMs = 400;
const termsUntilBackoff = 3;
/**
 * The backoff between elections assumes that another member's disk sync takes this many milliseconds. The value doubles
 * with each further term without a leader, from `first` up to `longest`.
 */
const assumedSyncMs = { first: 50, longest: 500 };
/**
 * Cap on the measured sync time used for backoff, in milliseconds. A longer sync was a stall, and does not predict the
 * next sync.
 */
const longestSyncMs = 5_000;

export interface CampaigningOptions {
  readonly raft: Raft;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly connected: (id: NodeId) => boolean;
  /** Returns how long this member's last write to its log took. */
  readonly lastWriteMs: () => number;
  /** Returns true while a write to this member's log is in progress. */
  readonly isWriting: () => boolean;
  /** Returns the factor by which starvation lengthens time limits. Default: 1. */
  readonly slowdown?: () => number;
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
}

export class Campaigning {
  readonly #options: CampaigningOptions;
  #timer: Timer | undefined;
  #attempts = 0;
  /** The Raft term when `consider` last looked at it. */
  #term: number;
  /** The number of terms that this member has seen begin since it last knew a leader. */
  #leaderlessTerms = 0;
  #stopped = false;

  constructor(options: CampaigningOptions) {
    this.#options = options;
    this.#term = options.raft.term;
  }

  /**
   * True while this member is backing off after repeated failed elections. The caller must not tick Raft then, so that
   * Raft's own election timeout starts no campaign.
   */
  get isBackingOff(): boolean {
    return (
      this.#leaderlessTerms >= termsUntilBackoff && this.#options.raft.leader === noNode && this.#timer !== undefined
    );
  }

  /**
   * Handles the death of another member's process. If that member was the leader, this member may immediately vote for
   * a new leader.
   */
  peerDied(id: NodeId): void {
    this.#options.raft.releaseLeader(id);
    this.#options.schedule();
    this.consider();
  }

  /**
   * Schedules a campaign if there is no leader, and either a quorum is reachable or this member must back off. Call
   * this when the leader is lost, when a member connects, and on every tick.
   */
  consider(): void {
    const { raft, randomness } = this.#options;
    if (raft.leader !== noNode) {
      this.#attempts = 0;
      this.#leaderlessTerms = 0;
      this.#term = raft.term;
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    // A candidate's backoff begins with its term. If a voter's began later, the same candidate would be first each time,
    // even one whose log is too old to win.
    if (this.isBackingOff && raft.term !== this.#term) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    const isNewTerm = raft.term !== this.#term;
    // Without pre-vote, Raft's election timeout raises the term even if no quorum is in reach. Such a member must back off
    // too, because each of its terms restarts the backoff of a member that could win.
    const mayDisturb = isNewTerm && (raft.role === 'candidate' || this.#leaderlessTerms >= termsUntilBackoff);
    if (this.#timer || this.#stopped || !(mayDisturb || this.#quorumConnected())) return;
    if (isNewTerm) this.#leaderlessTerms++;
    const slowdown = this.#options.slowdown?.() ?? 1;
    const least = isNewTerm ? electionMs + starvedElectionMs * (slowdown - 1) + this.#backoffMs() : minDelayMs;
    this.#term = raft.term;
    // A single voter has no rival, so it needs no delay.
    const delayMs = this.#voters().length === 1 ? 0 : least + slowdown * this.#delayMs(randomness.next());
    this.#campaignAfter(delayMs);
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /**
   * Campaigns after `delayMs`, unless a leader is known or a new term has begun by then. During an election, a log write
   * in progress postpones the campaign.
   */
  #campaignAfter(delayMs: number): void {
    const { raft, clock, isWriting, schedule } = this.#options;
    this.#timer = clock.after(delayMs, () => {
      this.#timer = undefined;
      if (raft.leader !== noNode) return;
      if (raft.term === this.#term) {
        const hasElectionBegun = this.#leaderlessTerms > 0;
        if (hasElectionBegun && isWriting()) return this.#campaignAfter(electionMs);
        this.#attempts++;
        raft.campaign();
        schedule();
      }
      this.consider();
    });
  }

  /**
   * Returns the extra delay before the next campaign after repeated failed elections. It allows for four syncs, because
   * each of an election's two syncs may queue behind a write in progress. A random factor keeps the members' campaigns
   * apart.
   */
  #backoffMs(): number {
    const { lastWriteMs, randomness } = this.#options;
    const excess = this.#leaderlessTerms - termsUntilBackoff;
    if (excess < 0) return 0;
    const assumedMs = Math.min(assumedSyncMs.first * 2 ** excess, assumedSyncMs.longest);
    return Math.max(assumedMs, Math.min(lastWriteMs(), longestSyncMs)) * 4 * (1 + randomness.next());
  }

  /**
   * Returns the delay in milliseconds that staggers this member's campaign: by member id on the first attempt, and
   * randomly on retries.
   * @param random a random number from 0 to 1
   */
  #delayMs(random: number): number {
    if (this.#attempts > 0) return random * Math.min(maxSpreadMs, firstSpreadMs * 2 ** (this.#attempts - 1));
    const { raft, connected } = this.#options;
    const before = this.#voters().filter((id) => id < raft.id && connected(id));
    return before.length * staggerMs + random * jitterMs;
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
