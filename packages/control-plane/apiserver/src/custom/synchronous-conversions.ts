/**
 * Makes webhook conversions available to synchronous code, such as server-side apply. When that code needs a conversion
 * that is not available yet, it is aborted with an exception and run again after the webhook has responded. Each
 * operation keeps its own conversion results, so concurrent writes do not interfere with each other.
 */
import { stringifyExactJson } from '@flotilla/base';
import type { Conversion, Kind, KubeObject } from '@flotilla/api';

type Convert = (objects: readonly KubeObject[], kind: Kind) => Promise<readonly KubeObject[]>;

/** The results of conversions, keyed by the target API version and the JSON of the object. */
type Outcomes = Map<string, PromiseSettledResult<readonly KubeObject[]>>;

/**
 * Maximum number of conversions that one write needs for each API version. Two convert the old and the new object.
 * Server-side apply needs eight more to prune the fields that its field manager no longer owns.
 */
const conversionsPerVersionMax = 10;

class ConversionNeeded extends Error {
  readonly object: KubeObject;
  readonly kind: Kind;

  constructor(object: KubeObject, kind: Kind) {
    super(`${object.apiVersion} is needed as ${kind.apiVersion}`);
    this.object = object;
    this.kind = kind;
  }
}

const keyOf = (object: KubeObject, { apiVersion }: Kind): string => `${apiVersion} ${stringifyExactJson(object)}`;

export function synchronousConversions(
  convert: Convert,
  versions: readonly Kind[],
): Pick<Conversion, 'now' | 'during'> {
  /**
   * The webhook conversion results for the `during` callback that is currently running. Undefined while no callback is
   * running.
   */
  let outcomesOfRun: Outcomes | undefined;

  const runWith = <T>(outcomes: Outcomes, compute: () => T): T => {
    outcomesOfRun = outcomes;
    try {
      return compute();
    } finally {
      outcomesOfRun = undefined;
    }
  };

  return {
    now(object, kind) {
      const outcome = outcomesOfRun?.get(keyOf(object, kind));
      if (!outcome) throw new ConversionNeeded(object, kind);
      if (outcome.status === 'rejected') throw outcome.reason;
      return outcome.value[0] ?? object;
    },
    async during(compute) {
      const outcomes: Outcomes = new Map();
      for (let left = conversionsPerVersionMax * versions.length; ; left--) {
        try {
          return runWith(outcomes, compute);
        } catch (error) {
          if (!(error instanceof ConversionNeeded) || left === 0) throw error;
          const [outcome] = await Promise.allSettled([convert([error.object], error.kind)]);
          outcomes.set(keyOf(error.object, error.kind), outcome);
        }
      }
    },
  };
}
