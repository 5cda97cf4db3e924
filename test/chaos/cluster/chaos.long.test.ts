/**
 * Runs `make chaos-cluster` as a test, and tests its checkers. Outside `make test-long`, it runs only one round, with
 * the default runtime.
 */
import { fullSizeOnlyUnless, inThisPart, seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { lostRows } from './database.ts';
import { runtimes } from './fleet.ts';
import { duplicates } from './instances.ts';
import { faultKinds, faultKindForSeed, planRound } from './plan.ts';
import { chaosMissing, runRounds } from './rounds.ts';
import { type Observation, unnamedCauses } from './sickness.ts';
import { deposedWrites } from './writers.ts';

void t.test('deposedWrites detects a write that a leader made after its successor was elected', (t) => {
  const successor = { fence: 5, electedRevision: 20, atMs: 0, lastWrite: 30 };
  t.same(deposedWrites([{ fence: 3, electedRevision: 3, atMs: 0, lastWrite: 19 }, successor]), []);
  t.match(deposedWrites([{ fence: 3, electedRevision: 3, atMs: 0, lastWrite: 21 }, successor]), [
    /leader 3 wrote at 21/,
  ]);
  t.end();
});

void t.test(
  'the chaos check lostRows detects a missing committed database row, unless that row is among those allowed to be lost',
  (t) => {
    const [stored, mayBeLost] = [new Set(['a', 'unacknowledged']), new Set(['c'])];
    t.same(lostRows(['a', 'c'], { stored, mayBeLost }), []);
    t.same(lostRows(['a', 'b', 'c'], { stored, mayBeLost }), ['row 2 of 3 (b) is missing']);
    t.end();
  },
);

void t.test(
  'planRound returns the same plan for the same seed, and consecutive seeds cover every kind of fault',
  (t) => {
    const seeds = faultKinds.map((_, index) => 4711 + index);
    t.same(seeds.map(planRound), seeds.map(planRound));
    t.same(seeds.map(faultKindForSeed).toSorted(), faultKinds.toSorted());
    t.end();
  },
);

void t.test('the chaos check for duplicates detects a pod that runs on two machines at the same time', (t) => {
  const once = [
    { pod: 'db-0', machine: 'a' },
    { pod: 'db-1', machine: 'a' },
  ];
  t.same(duplicates(once), []);
  t.same(duplicates([...once, { pod: 'db-0', machine: 'w' }]), ['db-0 runs on a and on w']);
  t.end();
});

void t.test(
  'the chaos check unnamedCauses detects when flotilla status does not report the injected fault in time',
  (t) => {
    const finding = (code: 'disk-full' | 'workload-down', subject: string) => ({
      code,
      subject,
      cause: code,
      remedy: '',
    });
    const named = [finding('disk-full', 'node/w')];
    const at = (seconds: number, isWorkloadFailing: boolean, findings?: Observation['findings']): Observation => ({
      atMs: seconds * 1_000,
      isWorkloadFailing,
      findings,
    });
    const check = (...observations: readonly Observation[]) =>
      unnamedCauses({ kind: 'full', machine: 'w' }, observations);
    t.same(check(at(0, true), at(29, true, []), at(30, true, named), at(45, true, named)), []);
    t.same(check(at(0, true), at(10, false), at(20, true), at(40, true, []), at(45, true, named)), []);
    const start = 'it does not report disk-full of node/w';
    t.same(check(at(0, true), at(30, true, []), at(32, true), at(45, true, named)), [
      `after 30 s ${start}: all is well`,
      `after 32 s ${start}: it was not run`,
    ]);
    const others = [finding('disk-full', 'node/v'), finding('workload-down', 'node/w')];
    t.same(check(at(0, false), at(45, false, others)), [`after 45 s ${start}: disk-full; workload-down`]);
    t.end();
  },
);

const roundsPerRuntime = sized({ small: 1, full: 50 });
const rounds = inThisPart(
  runtimes.flatMap((runtime, index) =>
    Array.from({ length: roundsPerRuntime }, (_, round) => ({ runtime, seed: seed + 50 * index + round })),
  ),
);

for (const runtime of new Set(rounds.map((round) => round.runtime))) {
  const seeds = rounds.filter((round) => round.runtime === runtime).map((round) => round.seed);
  const skip = fullSizeOnlyUnless(runtime === runtimes[0]).skip || chaosMissing();
  void t.test(
    `a five-machine cluster with the ${runtime} runtime passes all checks in every chaos round`,
    { skip },
    async (t) => {
      await runRounds({ seeds, runtime, onRound: (summary, failure) => void t.same(failure, [], summary) });
    },
  );
}
