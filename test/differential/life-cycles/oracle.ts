/** Runs life cycles on the real kubelet, unless their traces are cached. */
import { readFileSync } from 'node:fs';
import { kubernetesDirectory } from '../../support/programs.ts';
import { readOrRecord } from '../oracle-cache.ts';
import { type LifeCycle, toPodSpec } from './life-cycle.ts';
import { type Testbed, actorSource } from './nodes.ts';
import { type Trace, playAll } from './play.ts';

/** The later runs are more patient, in case the first took a slow step for the end. */
const quietSeconds = { first: 5, second: 10, third: 10 };

export type Oracle = (
  lifeCycles: readonly LifeCycle[],
  run: keyof typeof quietSeconds,
) => Promise<ReadonlyMap<LifeCycle, Trace>>;

export function openOracle(testbed: Testbed, directory: string): Oracle {
  const programs = [kubernetesDirectory(), readFileSync(actorSource, 'utf8')];
  return (lifeCycles, run) =>
    readOrRecord<LifeCycle, Trace>(lifeCycles, {
      directory,
      keyOf: (one) => [programs, one, toPodSpec(one, ''), run],
      async record(missing, save) {
        const plays = missing.map((lifeCycle) => ({
          lifeCycle,
          quietSeconds: quietSeconds[run],
          onEnd: (trace: Trace) => save(lifeCycle, trace),
        }));
        await playAll(testbed, await testbed.node('real'), plays);
      },
    });
}
