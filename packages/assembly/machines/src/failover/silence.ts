/**
 * Decides that a whole server is dead or frozen, and not merely slow. Its store member is pinged every 2 s. When a
 * ping stays unanswered, the server's other processes get a knock (`knock.ts`), and any answer ends the suspicion:
 *
 *        0 ms  a ping is sent
 *      400 ms  it is unanswered: first knock
 *    1,000 ms  all are silent: confirm that this server belongs to a quorum, and knock again
 *    1,200 ms  the server is silent
 *
 * The verdict is a guess, and safety never depends on it. See docs/internals/decisions/silent-servers-lose-their-terms.md.
 */
import { type Clock, type NextRound, poll, repeat, untilSharedMoment, within } from '@flotilla/base';
import type { Knock } from './knock.ts';

export interface SilenceOptions {
  /** Resolves when the server's store member responds. */
  readonly ping: () => Promise<unknown>;
  /** Knocks at each of the server's other processes. */
  readonly knock: (signal: AbortSignal) => readonly Knock[];
  /** Resolves when a quorum of the store has responded, which shows that this server is not the one that is cut off. */
  readonly confirmQuorum: () => Promise<unknown>;
  /** Called at the first response. A server that has never responded is not suspected: a firewall may hide it. */
  readonly onHeard: () => void;
  /** How long a server that has been responding quickly may be silent. */
  readonly silenceMs: number;
  /** Two watchers alternate: 0 pings in the even seconds of the wall clock, and 1 in the odd ones. */
  readonly parity: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** With two watchers, the leader gets one ping a second. Twice as many would add about a tenth to its idle CPU time. */
const pingPeriodMs = 2_000;
const firstKnockAfterMs = 400;
/** Silence is counted in steps of this length. A late step counts no more, so a stall of this process is no silence. */
const stepMs = 100;
/** How long the second knock waits for an answer. */
const lastKnockMs = 200;
/** The number of response times that are remembered, which covers at least 30 s. */
const maxDelays = 15;
/** With fewer response times than this, a frozen server can't be told from a slow one. */
const minDelays = 3;
const silencePerDelay = 20;

interface Ping {
  state: 'pending' | 'answered' | 'failed';
  /** Resolves when the ping is no longer pending. */
  readonly settled: Promise<unknown>;
}

interface Suspicion {
  readonly ping: Ping;
  /** How long the server has been silent so far. */
  readonly waitedMs: number;
  /** The recent response times of the server's store member. */
  readonly delaysMs: readonly number[];
}

/**
 * Resolves when the server is silent, or when the signal is aborted.
 * @throws the error of `confirmQuorum`
 */
export function untilSilent(options: SilenceOptions): Promise<void> {
  const { clock, signal } = options;
  const shiftedClock = { ...clock, wallMs: () => clock.wallMs() + (options.parity * pingPeriodMs) / 2 };
  const delaysMs: number[] = [];
  const send = (): Ping => {
    const sentMs = clock.monotonicMs();
    const onAnswer = (): void => {
      ping.state = 'answered';
      if (delaysMs.length === 0) options.onHeard();
      if (delaysMs.push(clock.monotonicMs() - sentMs) > maxDelays) delaysMs.shift();
    };
    const ping: Ping = { state: 'pending', settled: options.ping().then(onAnswer, () => (ping.state = 'failed')) };
    return ping;
  };
  let last: Ping | undefined;
  const round = async (): Promise<NextRound> => {
    const ping = (last = last?.state === 'pending' ? last : send());
    await within(ping.settled, { clock, signal, timeoutMs: firstKnockAfterMs });
    if (ping.state !== 'answered' && delaysMs.length > 0) {
      const waitedMs = ping.state === 'pending' ? firstKnockAfterMs : 0;
      if (await staysSilent({ ping, waitedMs, delaysMs }, options)) return 'stop';
    }
    return { delayMs: untilSharedMoment(shiftedClock, pingPeriodMs) };
  };
  return repeat(round, { clock, signal, periodMs: pingPeriodMs });
}

/** Returns true if no process of the server responds in the time that the server is allowed. */
async function staysSilent({ ping, waitedMs, delaysMs }: Suspicion, options: SilenceOptions): Promise<boolean> {
  const { silenceMs, clock, signal } = options;
  const ended = new AbortController();
  const knocks = [...options.knock(ended.signal)];
  const hasAnswered = (): boolean => [ping, ...knocks].some(({ state }) => state === 'answered');
  // A lack of CPU time delays processes, but not the kernel.
  const allowedMs = (): number =>
    knocks.some(({ state }) => state === 'accepted') ? Math.max(silenceMs, slowSilenceMs(delaysMs)) : silenceMs;
  let silentMs = waitedMs;
  const listenUntil = async (limitMs: () => number): Promise<void> => {
    silentMs -= stepMs;
    await poll(() => hasAnswered() || (silentMs += stepMs) >= limitMs(), { clock, signal, interval: stepMs });
  };
  try {
    await listenUntil(() => allowedMs() - lastKnockMs);
    if (hasAnswered()) return false;
    await options.confirmQuorum();
    // If this server was cut off until now, the earlier packets were lost, and TCP may not resend them for seconds.
    knocks.push(...options.knock(ended.signal));
    const earliestMs = silentMs + lastKnockMs;
    await listenUntil(() => Math.max(earliestMs, allowedMs()));
    return !hasAnswered();
  } finally {
    ended.abort();
  }
}

/**
 * Returns how long a server with these response times may be silent because it is slow. It uses the second-longest
 * time, because a single long one indicates a pause and not a slow machine.
 */
function slowSilenceMs(delaysMs: readonly number[]): number {
  const [, delayMs = 0] = delaysMs.toSorted((a, b) => b - a);
  return delaysMs.length < minDelays ? Infinity : silencePerDelay * delayMs;
}
