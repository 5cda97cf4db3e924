/**
 * Moves a write-heavy client to the leader. A follower forwards each write to the leader and waits to learn that it is
 * committed, which doubles the number of messages per write.
 *
 * A leader that hangs would then stall all such clients. So a client whose writes get no response also searches for the
 * leader, and drops its connection if the other members have elected a new one.
 */
import { type Clock, type Timer, assert } from '@flotilla/base';
import { RpcError, type etcdserverpb, toId, toSafeInteger } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';

/**
 * Number of writes to one endpoint in one term after which the client searches for the leader. It searches again each
 * time the count doubles.
 */
const writesUntilSearch = 32;
/**
 * Milliseconds without any write response after which the client searches for a new leader. It is also the timeout of
 * each Status call in that search.
 */
const silenceMs = 500;

/** The part of a write's response that the client needs in order to track the leader: the header with the Raft term. */
export interface Written {
  readonly header?: etcdserverpb.ResponseHeader.$Properties | null;
}

/** A member's role as it reports it. A deposed leader may still claim to lead, but with an older term. */
interface Role {
  readonly endpoint: Endpoint;
  readonly term: number;
  readonly leads: boolean;
}

/** Counts the consecutive write responses from one endpoint in one term. */
interface Streak {
  readonly endpoint: Endpoint | undefined;
  readonly term: number;
  writes: number;
}

/** A period in which an endpoint has writes awaiting a response. Each response starts a new period. */
interface Silence {
  unanswered: number;
  /** The latest Raft term that the client had seen when the period began, or 0 if it had seen none. */
  readonly term: number;
  readonly timer: Timer;
}

export class LeaderFollowing {
  readonly #endpoints: Endpoints;
  readonly #clock: Clock;
  #streak: Streak = { endpoint: undefined, term: 0, writes: 0 };
  readonly #silences = new Map<Endpoint, Silence>();

  constructor(endpoints: Endpoints, clock: Clock) {
    this.#endpoints = endpoints;
    this.#clock = clock;
  }

  /** Observes one attempt of a write, and returns its outcome. */
  async observe<Res extends Written>(endpoint: Endpoint, attempt: Promise<Res>): Promise<Res> {
    (this.#silences.get(endpoint) ?? this.#beginSilence(endpoint, 0)).unanswered++;
    try {
      const answer = await attempt;
      this.#count(endpoint, toSafeInteger(answer.header?.raft_term));
      return answer;
    } finally {
      this.#endSilence(endpoint);
    }
  }

  #count(endpoint: Endpoint, term: number): void {
    if (this.#streak.endpoint !== endpoint || this.#streak.term !== term) this.#streak = { endpoint, term, writes: 0 };
    const writes = ++this.#streak.writes;
    if (writes >= writesUntilSearch && Number.isInteger(Math.log2(writes / writesUntilSearch))) void this.#join();
  }

  #beginSilence(endpoint: Endpoint, unanswered: number): Silence {
    const timer = this.#clock.every(silenceMs, () => void this.#escape(endpoint));
    const silence = { unanswered, term: this.#streak.term, timer };
    this.#silences.set(endpoint, silence);
    return silence;
  }

  #endSilence(endpoint: Endpoint): void {
    const silence = this.#silences.get(endpoint);
    assert(silence !== undefined, 'a write that ends was counted');
    silence.timer.cancel();
    if (silence.unanswered > 1) this.#beginSilence(endpoint, silence.unanswered - 1);
    else this.#silences.delete(endpoint);
  }

  async #join(): Promise<void> {
    const leader = leaderAmong(await this.#roles());
    if (leader && leader.term >= this.#streak.term) this.#endpoints.moveTo(leader.endpoint, 'it leads');
  }

  /**
   * Called when an endpoint's writes have had no response for a while. If another member leads a newer term than the
   * silent endpoint knows, switches to that leader and disconnects from the silent endpoint. An endpoint that knows the
   * leader's term is merely slow, and may still respond.
   */
  async #escape(silent: Endpoint): Promise<void> {
    const silence = this.#silences.get(silent);
    const roles = await this.#roles();
    const leader = leaderAmong(roles);
    const knownTerm = roles.find(({ endpoint }) => endpoint === silent)?.term ?? silence?.term ?? 0;
    if (this.#silences.get(silent) !== silence || !leader || knownTerm === 0 || leader.term <= knownTerm) return;
    this.#endpoints.moveTo(leader.endpoint, 'it was elected');
    silent.disconnect('the member is unresponsive, and another one was elected');
  }

  /** Queries all endpoints for their role. Endpoints that do not respond in time are omitted. */
  async #roles(): Promise<readonly Role[]> {
    const { all, closed } = this.#endpoints;
    const roles = await Promise.all(all.map((endpoint) => roleOf(endpoint, closed)));
    return roles.filter((role) => role !== undefined);
  }
}

function leaderAmong(roles: readonly Role[]): Role | undefined {
  const newest = Math.max(...roles.map(({ term }) => term));
  return roles.find(({ leads, term }) => leads && term === newest);
}

async function roleOf(endpoint: Endpoint, signal: AbortSignal): Promise<Role | undefined> {
  try {
    const { header, leader, raftTerm } = await endpoint.maintenance.Status({}, { timeoutMs: silenceMs, signal });
    return { endpoint, term: toSafeInteger(raftTerm), leads: toId(leader) === toId(header?.member_id) };
  } catch (error) {
    if (error instanceof RpcError) return undefined;
    throw error;
  }
}
