/**
 * Conversions by a webhook for code that can't wait, such as server-side apply. That code is stopped at a conversion that is missing, and
 * runs again when the webhook has answered. Each run has its own answers, so concurrent writes do not displace each other's.
 */
import type { Conversion, Kind, KubeObject } from '@flotilla/api';

type Convert = (objects: readonly KubeObject[], kind: Kind) => Promise<readonly KubeObject[]>;

/** A key names the wanted version and the content of the object. */
type Outcomes = Map<string, PromiseSettledResult<readonly KubeObject[]>>;

/** A version needs the objects before and after a write, and four more for the fields that an apply gives up. */
const conversionsPerVersionMax = 6;

class ConversionNeeded extends Error {
  readonly object: KubeObject;
  readonly kind: Kind;

  constructor(object: KubeObject, kind: Kind) {
    super(`${object.apiVersion} is needed as ${kind.apiVersion}`);
    this.object = object;
    this.kind = kind;
  }
}

const keyOf = (object: KubeObject, { apiVersion }: Kind): string => `${apiVersion} ${JSON.stringify(object)}`;

export function synchronousConversions(
  convert: Convert,
  versions: readonly Kind[],
): Pick<Conversion, 'now' | 'during'> {
  /** The outcomes of the function that is running; undefined between two runs. */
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
