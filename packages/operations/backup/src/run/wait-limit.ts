/**
 * Limits the total time that one run waits for what one namespace controls: hooks, disruption budgets and grace
 * periods. A limit for each hook would not do, because a tenant can create any number of pods.
 */
import { type Clock, OperatingError } from '@flotilla/base';

interface Wait {
  /** Aborted with OperatingError `WAIT_LIMIT` if the namespace's time runs out before `end` is called. */
  readonly signal: AbortSignal;
  /** May be called repeatedly. */
  readonly end: () => void;
}

export interface WaitLimit {
  /** Begins a wait, which gets `atLeastMs` even if less time is left. Waits must not overlap. */
  begin(atLeastMs?: number): Wait;
}

const slowMs = 5_000;

/** @param onSlow called once the waits have lasted so long that the next namespace should start beside this one */
export function createWaitLimit(clock: Clock, limitMs: number, onSlow: () => void): WaitLimit {
  const text = `the namespace has used up the ${limitMs / 1000} s that a backup waits for it (\`flotilla backup schedule --max-wait\`)`;
  let spentMs = 0;
  return {
    begin(atLeastMs = 0) {
      const [expiry, startMs] = [new AbortController(), clock.monotonicMs()];
      const leftMs = Math.max(atLeastMs, limitMs - spentMs);
      const expire = (): void => expiry.abort(new OperatingError('WAIT_LIMIT', text));
      if (leftMs === 0) expire();
      const timers = [clock.after(leftMs, expire), clock.after(Math.max(0, slowMs - spentMs), onSlow)];
      return {
        signal: expiry.signal,
        end() {
          if (timers.length > 0) spentMs += clock.monotonicMs() - startMs;
          for (const timer of timers.splice(0)) timer.cancel();
        },
      };
    },
  };
}
