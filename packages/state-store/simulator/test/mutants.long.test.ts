import { sampled } from '@flotilla/base/test/support/test-run';
import { catchingSeeds, mutants, seedsFor, startHunter } from '@flotilla/simulator';
import t from 'tap';

/** A change of the code makes another run of a recorded seed: then one that catches the bug is looked for among so many. */
const seedsMore = 12;

const hunter = startHunter();
t.teardown(() => hunter.close());

t.test('each known bug is caught by the seed that is recorded for it, or by another', async (t) => {
  for (const mutant of sampled(mutants, 12)) {
    const { name } = mutant;
    const known = catchingSeeds[name];
    if (known === undefined) continue;
    const caught = await hunter.hunt(mutant, [known, ...seedsFor(mutant, 1, seedsMore)]);
    t.ok(caught, `${name}: seed ${known} does not catch it any more, nor do others; see make mutants`);
    if (caught && caught.seed !== known) t.comment(`${name}: now seed ${caught.seed}; make mutants records that`);
  }
});

t.test('no bug stays behind in the process that ran them all', async (t) => {
  t.equal(await hunter.hunt(undefined, [1, 2]), undefined);
});
