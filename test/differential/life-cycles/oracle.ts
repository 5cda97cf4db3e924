/** Runs life cycles on the real kubelet, and keeps the traces in a directory, so that no run is needed twice. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { programPath } from '../../support/programs.ts';
import { type LifeCycle, toPodSpec } from './life-cycle.ts';
import { type Testbed, actorSource } from './nodes.ts';
import { type Trace, playAll } from './play.ts';

/** The second run is more patient, in case the first took a slow step for the end. */
const quietSeconds = { first: 5, second: 10 };

export type Oracle = (
  lifeCycles: readonly LifeCycle[],
  run: keyof typeof quietSeconds,
) => Promise<ReadonlyMap<LifeCycle, Trace>>;

export function openOracle(testbed: Testbed, directory: string): Oracle {
  mkdirSync(directory, { recursive: true });
  const programs = [programPath('kubernetes'), readFileSync(actorSource, 'utf8')];
  return async (lifeCycles, run) => {
    const fileOf = (one: LifeCycle): string => {
      const hash = createHash('sha256').update(JSON.stringify([programs, one, toPodSpec(one, '')]));
      return join(directory, `${hash.digest('hex')}-${run}.json`);
    };
    const plays = lifeCycles
      .filter((one) => !existsSync(fileOf(one)))
      .map((lifeCycle) => ({
        lifeCycle,
        quietSeconds: quietSeconds[run],
        onEnd: (trace: Trace) => writeFileSync(fileOf(lifeCycle), JSON.stringify(trace)),
      }));
    if (plays.length > 0) await playAll(testbed, await testbed.node('real'), plays);
    return new Map(lifeCycles.map((one) => [one, JSON.parse(readFileSync(fileOf(one), 'utf8')) as Trace]));
  };
}
