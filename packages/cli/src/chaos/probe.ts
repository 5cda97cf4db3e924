/**
 * A probe repeats one operation while faults are injected, and records when it last succeeded and how long it took. The
 * writers of `test/chaos/cluster` are probes too.
 */
import { type Clock, type NextRound, errorMessageOf, repeat } from '@flotilla/base';

/**
 * One attempt at a probe's operation. Each attempt gets a new number for its object's name, so that a retry never
 * conflicts with an object from an attempt whose response was lost. `stop` ends the run, and is no success.
 */
export type Operation = (number: number, signal: AbortSignal) => Promise<'stop' | void>;

interface ProbeOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly periodMs: number;
  /** The pause after a failed attempt. Default: the period. */
  readonly failurePauseMs?: number;
  /** Called with the time that an operation took, including its failed attempts. */
  readonly onLatency?: (tookMs: number) => void;
}

export class Probe {
  /** The monotonic times of the last successful attempt. */
  lastSuccess = { beganMs: -Infinity, endedMs: -Infinity };
  lastError: string | undefined;

  run(operation: Operation, options: ProbeOptions): Promise<void> {
    const { clock, signal, periodMs, failurePauseMs = periodMs, onLatency } = options;
    let number = 0;
    let firstAttemptMs: number | undefined;
    const attempt = async (): Promise<NextRound> => {
      const beganMs = clock.monotonicMs();
      firstAttemptMs ??= beganMs;
      try {
        if ((await operation(++number, signal)) === 'stop') return 'stop';
        this.lastSuccess = { beganMs, endedMs: clock.monotonicMs() };
        onLatency?.(this.lastSuccess.endedMs - firstAttemptMs);
        this.lastError = firstAttemptMs = undefined;
        return undefined;
      } catch (error) {
        this.lastError = errorMessageOf(error);
        return { delayMs: failurePauseMs };
      }
    };
    return repeat(attempt, { clock, signal, periodMs });
  }
}
