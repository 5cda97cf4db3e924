/** Checks that the simulator catches the mutants, which are deliberate bugs in the production code. */
import { sampled } from '@flotilla/base/test/support/test-run';
import { catchingSeeds, mutants, seedsFor, startHunter } from '@flotilla/simulator';
import t from 'tap';

/**
 * The number of additional seeds to try if the recorded seed no longer catches a mutant, which can happen after any
 * code change.
 */
const seedsMore = 12;

const hunter = startHunter();
t.teardown(() => hunter.close());

t.test(
  'the simulator catches each deliberately injected bug that has a recorded seed, with that seed or with one of a few others',
  async (t) => {
    for (const mutant of sampled(mutants, 12)) {
      const { name } = mutant;
      const known = catchingSeeds[name];
      if (known === undefined) continue;
      const caught = await hunter.hunt(mutant, [known, ...seedsFor(mutant, 1, seedsMore)]);
      t.ok(caught, `${name}: seed ${known} does not catch it any more, nor do others; see make sim PLANT_BUGS=1`);
      if (caught && caught.seed !== known)
        t.comment(`${name}: now seed ${caught.seed}; make sim PLANT_BUGS=1 records that`);
    }
  },
);

t.test("after the simulator's mutation tests, no injected bug stays active in the process that ran them", async (t) => {
  t.equal(await hunter.hunt(undefined, [1, 2]), undefined);
});
