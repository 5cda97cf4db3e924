/** Decides which rules a shape's results break. */
import type { Cost } from './measure.ts';

/** The cost of a load, or why it has none: a server ended, lost its leadership, failed to restart or answered wrongly. */
export type Outcome = Cost | { readonly failure: string };

export interface Outcomes {
  usual?: Outcome;
  large?: Outcome;
}

export interface Miss {
  readonly rule: 'survival' | 'CPU time' | 'memory' | 'wait' | 'peer';
  readonly detail: string;
}

const growthMax = 15;
const waitMaxMs = 100;
/** A load is compared with the peer's if it costs the peer at least `leastMs`. */
export const besidePeer = { leastMs: 200, ratioMax: 1.5, meanMax: 0.5 };
/** Smaller costs can't be told from an idle server's, or from the timing of its garbage collector, and count as these. */
const resolution = { cpuMs: 10, growthMiB: 8 };

export const costOf = (outcome: Outcome | undefined): Cost | undefined =>
  outcome && 'cpuMs' in outcome ? outcome : undefined;

/** @param excuse the peer's results, if the load is one large write */
export function findMisses(outcomes: Outcomes, excuse: Outcomes = {}): readonly Miss[] {
  const misses: Miss[] = [];
  for (const size of ['usual', 'large'] as const) {
    const outcome = outcomes[size];
    const allowedMs = Math.max(waitMaxMs, costOf(excuse[size])?.cpuMs ?? 0);
    if (outcome && 'failure' in outcome) misses.push({ rule: 'survival', detail: `${size}: ${outcome.failure}` });
    else if (outcome && outcome.waitMs > allowedMs)
      misses.push({ rule: 'wait', detail: `${size}: ${outcome.waitMs.toFixed(0)} ms > ${allowedMs.toFixed(0)} ms` });
  }
  const [usual, large] = [costOf(outcomes.usual), costOf(outcomes.large)];
  if (!usual || !large) return misses;
  for (const [rule, quantity] of [
    ['CPU time', 'cpuMs'],
    ['memory', 'growthMiB'],
  ] as const) {
    const growth = large[quantity] / Math.max(usual[quantity], resolution[quantity]);
    if (growth > growthMax) misses.push({ rule, detail: `${growth.toFixed(1)} times for ten times the size` });
  }
  return misses;
}

/** Returns Flotilla's CPU time divided by the peer's at the large size, unless the load is too cheap to compare. */
export function ratioToPeer(ours: Outcomes, peer: Outcomes): number | undefined {
  const [own, other] = [costOf(ours.large), costOf(peer.large)];
  return own && other && other.cpuMs >= besidePeer.leastMs
    ? Math.max(own.cpuMs, resolution.cpuMs) / other.cpuMs
    : undefined;
}

export function findPeerMisses(ours: Outcomes, peer: Outcomes): readonly Miss[] {
  const ratio = ratioToPeer(ours, peer) ?? 0;
  return ratio > besidePeer.ratioMax ? [{ rule: 'peer', detail: `${ratio.toFixed(1)} times the peer's CPU time` }] : [];
}
