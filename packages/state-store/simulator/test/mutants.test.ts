import { catchingSeeds, isMutantApplicable, mutants } from '@flotilla/simulator';
import t from 'tap';

void t.test('each known bug can still be put into the code; mutants.long.test.ts catches them', (t) => {
  t.ok(Object.keys(catchingSeeds).length >= 25, 'so many are caught');
  for (const mutant of mutants) t.ok(isMutantApplicable(mutant), `${mutant.name}: its place is still in the code`);
  t.end();
});
