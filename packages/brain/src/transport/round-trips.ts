/**
 * Measures the round-trip time to each other member, for a metric. It uses a ping on the existing stream, which is
 * nearly free. A call would take milliseconds on both members, and delay writes.
 */
import type { Clock } from '@flotilla/base';
import type { NodeId } from '@flotilla/raft';

/** Servers count pings that come sooner than 5 s after each other. */
const periodMs = 6_000;

export interface RoundTripsOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Returns the members that are reachable now. */
  readonly connected: () => readonly NodeId[];
  readonly ping: (to: NodeId, onAnswer: () => void) => void;
  readonly onRoundTrip: (to: NodeId, seconds: number) => void;
}

/** Runs until the signal is aborted. An unreachable member is reported by its link, not here. */
export function measureRoundTrips({ clock, signal, connected, ping, onRoundTrip }: RoundTripsOptions): void {
  const measure = (to: NodeId): void => {
    const beganMs = clock.monotonicMs();
    ping(to, () => onRoundTrip(to, (clock.monotonicMs() - beganMs) / 1000));
  };
  const timer = clock.every(periodMs, () => connected().forEach(measure), { unref: true });
  signal.addEventListener('abort', () => timer.cancel(), { once: true });
}
