/**
 * The implementation of `make test-times`. It copies the test durations that were measured in this clone into the
 * committed tables in `test/runner/times`.
 */
import { splitIntoParts } from './parts.ts';
import { allTestFiles } from './suites.ts';
import { refreshTable } from './times.ts';

const files = allTestFiles();
refreshTable('small', files);
refreshTable(
  'full',
  files.flatMap(splitIntoParts).map(({ name }) => name),
);
