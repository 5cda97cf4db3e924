/** Runs the StateDatabase conformance suite against the on-disk and in-memory implementations. */
import { join } from 'node:path';
import t from 'tap';
import { createMemoryDatabases, openDiskDatabase } from '@flotilla/mvcc';
import { stateDatabaseSuite } from '../support/state-database-suite.ts';

t.test('the on-disk database passes the StateDatabase suite with small values, which stay in LevelDB', (t) => {
  const root = t.testdir();
  stateDatabaseSuite(t, { open: openDiskDatabase, directory: (name) => join(root, name) });
  t.end();
});

t.test('the on-disk database passes the StateDatabase suite with large values, which go to value files', (t) => {
  const root = t.testdir();
  stateDatabaseSuite(t, {
    open: openDiskDatabase,
    directory: (name) => join(root, name),
    paddingBytes: 100_000,
  });
  t.end();
});

t.test('the in-memory database passes the StateDatabase suite', (t) => {
  stateDatabaseSuite(t, { open: createMemoryDatabases().open, directory: (name) => name });
  t.end();
});

t.test(
  'the in-memory database passes the StateDatabase suite when it is configured to keep no history of write batches',
  (t) => {
    stateDatabaseSuite(t, { open: createMemoryDatabases({ keepsBatches: false }).open, directory: (name) => name });
    t.end();
  },
);
