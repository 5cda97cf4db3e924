/**
 * The entry point of `make chaos-cluster`. It runs `ROUNDS` rounds (default: 24, one for each kind of fault) with
 * consecutive seeds starting at `SEED`, or one round for each seed in the comma-separated list `SEEDS`. `RUNTIME` is
 * `sandbox` or `containerd`. A seed determines the faults, but not their exact timing.
 */
import { endWithScopes } from '../../support/scope.ts';
import { runtimes } from './fleet.ts';
import { faultKinds } from './plan.ts';
import { chaosMissing, runRounds } from './rounds.ts';

const say = (line: string): void => void process.stdout.write(`${line}\n`);

function refuse(problem: string): never {
  process.stderr.write(`chaos-cluster: ${problem}\n`);
  process.exit(2);
}

const { ROUNDS = `${faultKinds.length}`, SEED = `${Date.now() % 1_000_000}`, SEEDS, RUNTIME = 'sandbox' } = process.env;
if (!/^[1-9]\d{0,5}$/.test(ROUNDS) || !/^\d+$/.test(SEED) || !/^\d+(,\d+)*$/.test(SEEDS ?? '0'))
  refuse('ROUNDS, SEED and SEEDS take whole numbers');
const runtime = runtimes.find((name) => name === RUNTIME) ?? refuse(`RUNTIME is ${runtimes.join(' or ')}`);
const missing = chaosMissing();
if (missing !== false) refuse(missing);
const seeds =
  SEEDS?.split(',').map(Number) ?? Array.from({ length: Number(ROUNDS) }, (_, round) => Number(SEED) + round);

endWithScopes(say);
say(`three servers and two workers with the ${runtime} runtime`);
let held = 0;
await runRounds({
  seeds,
  runtime,
  onRound(summary, failure) {
    say([summary, ...failure].join('\n').replaceAll('\n', '\n    '));
    if (failure.length === 0) held++;
  },
});
say(`${held} of ${seeds.length} rounds passed`);
// Exit explicitly, because clients may still be waiting for hosts that no longer exist.
process.exit(held === seeds.length ? 0 : 1);
