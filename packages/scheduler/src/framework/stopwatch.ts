/**
 * The time that one attempt spends at each extension point. Few attempts are timed: those get a profile of their own, so the
 * others pay nothing.
 */
import type { Clock } from '@flotilla/base';
import type { AnyPlugin, PostFilterResult, UnschedulablePod } from './plugin.ts';

/** The names are the values of kube-scheduler's label `extension_point`. */
type TimedPoint =
  | 'PreFilter'
  | 'Filter'
  | 'PostFilter'
  | 'PreScore'
  | 'Score'
  | 'Reserve'
  | 'Unreserve'
  | 'Permit'
  | 'PreBind'
  | 'Bind'
  | 'PostBind';

export class Stopwatch {
  readonly #clock: Clock;
  readonly #spentMs = new Map<TimedPoint, number>();
  #running: TimedPoint | undefined;
  #sinceMs = 0;
  #hasNominated = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a postFilter has found a node on which to make room. */
  get hasNominated(): boolean {
    return this.#hasNominated;
  }

  /** Ends the attempt. @returns the milliseconds at each point, in the order of the points' last turns */
  stop(): ReadonlyMap<TimedPoint, number> {
    this.turnTo(undefined);
    return this.#spentMs;
  }

  /** From now on the time counts for this point; with undefined for none. @returns the point for which the time counted so far */
  turnTo(point: TimedPoint | undefined): TimedPoint | undefined {
    const [before, nowMs] = [this.#running, this.#clock.monotonicMs()];
    if (before !== undefined) {
      const sumMs = (this.#spentMs.get(before) ?? 0) + nowMs - this.#sinceMs;
      this.#spentMs.delete(before);
      this.#spentMs.set(before, sumMs);
    }
    this.#running = point;
    this.#sinceMs = nowMs;
    return before;
  }

  /** A stand-in for the plugin after the scheduling cycle. The cycle times its own points. */
  timed(plugin: AnyPlugin): AnyPlugin {
    const { name, postFilter, reserve, unreserve, permit, preBind, bind, postBind } = plugin;
    return {
      name,
      ...(postFilter && { postFilter: this.#aroundPostFilter(postFilter.bind(plugin)) }),
      ...(reserve && { reserve: this.#around('Reserve', reserve.bind(plugin)) }),
      ...(unreserve && { unreserve: this.#around('Unreserve', unreserve.bind(plugin)) }),
      ...(permit && { permit: this.#around('Permit', permit.bind(plugin)) }),
      ...(preBind && { preBind: this.#aroundAsync('PreBind', preBind.bind(plugin)) }),
      ...(bind && { bind: this.#aroundAsync('Bind', bind.bind(plugin)) }),
      ...(postBind && { postBind: this.#around('PostBind', postBind.bind(plugin)) }),
    };
  }

  #around<A, R>(point: TimedPoint, work: (argument: A) => R): (argument: A) => R {
    return (argument) => {
      this.turnTo(point);
      const result = work(argument);
      this.turnTo(undefined);
      return result;
    };
  }

  #aroundPostFilter(work: (pod: UnschedulablePod) => PostFilterResult): (pod: UnschedulablePod) => PostFilterResult {
    return this.#around('PostFilter', (pod) => {
      const result = work(pod);
      this.#hasNominated ||= result.outcome === 'nominate';
      return result;
    });
  }

  #aroundAsync<A extends unknown[]>(
    point: TimedPoint,
    work: (...all: A) => Promise<void>,
  ): (...all: A) => Promise<void> {
    return async (...all) => {
      this.turnTo(point);
      await work(...all);
      this.turnTo(undefined);
    };
  }
}
