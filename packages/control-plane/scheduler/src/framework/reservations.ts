/** Runs a profile's Reserve plugins, which set resources aside in the scheduler's memory for an assumed pod. */
import type { AnyPlugin, Placement } from './plugin.ts';
import type { Profile } from './profile.ts';
import type { Stopwatch } from './stopwatch.ts';

export class Reservations {
  readonly #reserving: readonly AnyPlugin[];
  readonly #unreserving: readonly AnyPlugin[];

  constructor(profile: Profile) {
    const plugins = profile.plugins.map(({ plugin }) => plugin);
    this.#reserving = plugins.filter((plugin) => plugin.reserve);
    this.#unreserving = plugins.filter((plugin) => plugin.unreserve).toReversed();
  }

  /**
   * Runs all Reserve plugins for the placement. If a plugin rejects it, all reservations are undone.
   * @returns the reason for the rejection, or undefined on success
   */
  reserve(placement: Placement, stopwatch?: Stopwatch): string | undefined {
    for (const plugin of this.#reserving) {
      stopwatch?.turnTo('Reserve');
      const rejection = plugin.reserve?.(placement);
      if (!rejection) continue;
      this.unreserve(placement, stopwatch);
      return rejection.reasons.join(', ');
    }
    stopwatch?.turnTo(undefined);
    return undefined;
  }

  unreserve(placement: Placement, stopwatch?: Stopwatch): void {
    for (const plugin of this.#unreserving) {
      stopwatch?.turnTo('Unreserve');
      plugin.unreserve?.(placement);
    }
  }
}
