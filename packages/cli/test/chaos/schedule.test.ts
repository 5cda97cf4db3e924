/** Tests which faults `flotilla chaos` plans. */
import { seededRandomness } from '@flotilla/base';
import t from 'tap';
import { choosePlan, scheduleSteps } from '../../dist/chaos/schedule.js';

const faults = ['kill', 'pause', 'partition'] as const;

t.test('a seed, a duration or a command selects all faults, unless some are named', async (t) => {
  const randomness = { ...seededRandomness(1), next: () => 0.5 };
  for (const [flags, plan] of [
    [{}, { faults: ['kill'], rounds: 1, seed: undefined }],
    [
      { pause: true, rounds: 2 },
      { faults: ['pause'], rounds: 2, seed: undefined },
    ],
    [{ seed: 0 }, { faults, rounds: 1, seed: 0 }],
    [
      { duration: 1, partition: true },
      { faults: ['partition'], rounds: Infinity, seed: 500_000 },
    ],
    [
      { hasCommand: true, seed: 7 },
      { faults, rounds: Infinity, seed: 7 },
    ],
  ] as const)
    t.strictSame(choosePlan({ hasCommand: false, ...flags }, randomness), plan);
});

t.test('a seed repeats its schedule, and each round has every fault that fits a component', async (t) => {
  const draw = (seed?: number) => [...scheduleSteps({ faults, rounds: 2, seed }, ['scheduler', 'store'])];
  const names = (seed?: number) => draw(seed).map(({ target, fault }) => `${target} ${fault}`);
  const round = ['scheduler kill', 'scheduler pause', 'store kill', 'store pause', 'store partition'];
  t.strictSame(names(), [...round, ...round]);
  t.ok(draw().every(({ holdMs, restMs }) => holdMs + restMs === 0));
  t.strictSame(draw(7), draw(7));
  t.notSame(names(7), names(8));
  t.strictSame(names(7).slice(5).sort(), round.toSorted());
});
