/**
 * Checks that every mutant still matches the code that it patches. `mutants.long.test.ts` checks that the simulator
 * catches them.
 */
import { catchingSeeds, isMutantApplicable, mutants } from '@flotilla/simulator';
import t from 'tap';

void t.test(
  "each patch that injects a bug for the simulator's mutation tests still applies to the compiled sources",
  (t) => {
    t.ok(Object.keys(catchingSeeds).length >= 25, 'so many are caught');
    for (const mutant of mutants) t.ok(isMutantApplicable(mutant), `${mutant.name}: its place is still in the code`);
    t.end();
  },
);
