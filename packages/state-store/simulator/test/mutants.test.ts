/**
 * Checks that every mutant still matches the code that it patches. `mutants.long.test.ts` checks that the simulator
 * catches them.
 */
import { catchingSeeds, isMutantApplicable, mutants } from '@flotilla/simulator';
import t from 'tap';

void t.test("the code that each of the simulator's injected bugs patches still exists in the compiled sources", (t) => {
  t.ok(Object.keys(catchingSeeds).length >= 25, 'so many are caught');
  for (const mutant of mutants) t.ok(isMutantApplicable(mutant), `${mutant.name}: its place is still in the code`);
  t.end();
});
