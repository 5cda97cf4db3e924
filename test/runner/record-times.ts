/** `make test-times`: copies the times that were measured in this clone into the committed tables. */
import { allTestFiles } from './suites.ts';
import { refreshTable } from './times.ts';

for (const size of ['small', 'full']) refreshTable(size, allTestFiles());
