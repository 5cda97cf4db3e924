/**
 * Provides `until`, with which all tests poll for a state that has no event to wait on. It goes by real time, even
 * while a test has replaced the global timers or clocks.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { inspect } from 'node:util';

/** The deadline of waits in tests. Only a real failure reaches it, even on an overloaded machine. */
export const timeoutMs = 180_000;

const nowMs = performance.now.bind(performance);

let defaultTimeoutMs = timeoutMs;

/** Sets the deadline of all later `until` calls in this process, for tests on a slow or emulated machine. */
export function extendWaits(ms: number): void {
  defaultTimeoutMs = ms;
}

type Probe<T> = () => T | Promise<T>;

interface Polling {
  /** The shortest pause between two probes. Default: it grows from 2 ms to 50 ms as the wait goes on. */
  readonly pauseMs?: number;
  /** The limit of the longer pauses that follow a slow probe, such as one that runs kubectl. Default: 1.2 s. */
  readonly maxPauseMs?: number;
  /** Says which errors of the probe mean "not yet". Default: every error ends the wait. */
  readonly retryOn?: (error: unknown) => boolean;
  readonly timeoutMs?: number;
}

/** Prefer these to a comparison inside the probe, which leaves only `false` to report. */
interface Expectation<T> {
  /** Waits for this value. */
  readonly equals?: NoInfer<T> & (string | number | boolean);
  /** Waits for a text or a list that includes this string. */
  readonly includes?: string;
}

type Options<T> = Polling & Expectation<T>;

/**
 * Calls `probe` until its value is truthy, or else meets the expectation in `options`. A running probe is never
 * interrupted, so a call that may hang needs a timeout of its own.
 * @param what completes the message "timed out waiting until …". Default: the source of the probe.
 * @throws if a probe that began after the deadline fails too. The message shows that probe's value or error.
 */
export function until(probe: Probe<boolean>, options?: Polling): Promise<void>;
export function until<T>(probe: Probe<T | false>, options?: Polling): Promise<NonNullable<T>>;
export function until<T>(probe: Probe<T>, options: Options<T>): Promise<void>;
export function until<T>(what: string, probe: Probe<T>, options?: Options<T>): Promise<void>;
export function until(
  first: string | Probe<unknown>,
  second?: Probe<unknown> | Options<unknown>,
  third?: Options<unknown>,
): Promise<unknown> {
  if (typeof first === 'string') return poll(first, second as Probe<unknown>, third);
  return poll(String(first), first, second as Options<unknown> | undefined);
}

async function poll(what: string, probe: Probe<unknown>, options: Options<unknown> = {}): Promise<unknown> {
  const { pauseMs, maxPauseMs = 1_200, retryOn, timeoutMs = defaultTimeoutMs } = options;
  const startMs = nowMs();
  for (;;) {
    const askedMs = nowMs();
    let last: unknown;
    try {
      last = await probe();
      if (isExpected(last, options)) return last;
    } catch (error) {
      if (!retryOn?.(error)) throw error;
      last = error;
    }
    if (askedMs - startMs > timeoutMs) {
      const wanted = options.equals ?? options.includes;
      const expectation = wanted === undefined ? '' : `; wanted: ${inspect(wanted)}`;
      throw new Error(`timed out waiting until ${what}${expectation}; last seen: ${inspect(last)}`);
    }
    const [tookMs, waitedMs] = [nowMs() - askedMs, nowMs() - startMs];
    const shortestMs = pauseMs ?? Math.min(2 + waitedMs / 10, 50);
    await delay(Math.max(shortestMs, Math.min(4 * tookMs, waitedMs, maxPauseMs)));
  }
}

function isExpected(value: unknown, { equals, includes }: Expectation<unknown>): boolean {
  if (equals !== undefined) return value === equals;
  if (includes !== undefined) return (typeof value === 'string' || Array.isArray(value)) && value.includes(includes);
  return Boolean(value);
}
