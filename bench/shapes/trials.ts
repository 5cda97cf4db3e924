/** Runs shapes on one side at both sizes, on as few sets of servers as their states allow. */
import { errorMessageOf } from '@flotilla/base';
import { withScope } from '#support/scope.js';
import { measure } from './measure.ts';
import { limitMemory } from './memory-limit.ts';
import type { Factor, Shape, Side, Target } from './target.ts';
import type { Outcome, Outcomes } from './verdicts.ts';

/** One run of a shape. */
export interface Trial {
  readonly id: string;
  readonly target: Target;
  readonly shape: Shape;
  /** True if the shape gets servers of its own, so that their failure can only be its fault. */
  readonly isAlone: boolean;
  readonly outcomes: Readonly<Record<Side, Outcomes>>;
}

/** The formula for the limit is Flotilla's. This limit only protects the machine. */
const peerLimitMiB = 8192;

export type OnOutcome = (trial: Trial, at: { readonly side: Side; readonly factor: Factor }, outcome: Outcome) => void;

/** Fills in the `outcomes` of the trials for one side. */
export async function runTrials(trials: readonly Trial[], side: Side, onOutcome: OnOutcome): Promise<void> {
  for (const factor of [1, 10] as const) {
    const record = (trial: Trial, outcome: Outcome): void => {
      trial.outcomes[side][factor === 1 ? 'usual' : 'large'] = outcome;
      onOutcome(trial, { side, factor }, outcome);
    };
    const limitOf = ({ shape }: Trial): number => (side === 'peer' ? peerLimitMiB : shape.memoryLimitMiB(factor));
    const sharesServers = (a: Trial, b: Trial): boolean =>
      a === b ||
      (!a.isAlone &&
        !b.isAlone &&
        a.target === b.target &&
        a.shape.state.name === b.shape.state.name &&
        limitOf(a) === limitOf(b));
    let left = trials.toSorted((a, b) => Number(a.shape.spoilsState ?? false) - Number(b.shape.spoilsState ?? false));
    for (let [first] = left; first; [first] = left) {
      const group = left.filter(sharesServers.bind(undefined, first));
      const done = await runOnOneSite(first, group, { side, factor, limitMiB: limitOf(first), record });
      left = left.filter((trial) => !done.includes(trial));
    }
  }
}

interface SiteRun {
  readonly side: Side;
  readonly factor: Factor;
  readonly limitMiB: number;
  record(trial: Trial, outcome: Outcome): void;
}

/** Runs trials until one of them spoils the state or fails, and returns those that have run. */
function runOnOneSite(first: Trial, group: readonly Trial[], run: SiteRun): Promise<readonly Trial[]> {
  const { side, factor, limitMiB, record } = run;
  return withScope(async (scope) => {
    const site = await first.target.start(scope, { side, launcherFor: limitMemory(scope, limitMiB) });
    const done: Trial[] = [];
    let step = { name: 'fill', suspects: group };
    try {
      await first.shape.state.fill(site, factor);
      for (const trial of group) {
        done.push(trial);
        step = { name: 'load', suspects: [trial] };
        const cost = await measure(site, trial.shape, factor);
        await site.check();
        record(trial, cost);
        if (trial.shape.spoilsState === true) break;
      }
      step = { name: 'restart', suspects: done };
      if (side === 'flotilla') await site.restart();
    } catch (error) {
      for (const trial of step.suspects) record(trial, { failure: `${step.name}: ${errorMessageOf(error)}` });
    }
    return done.length > 0 ? done : group;
  });
}
