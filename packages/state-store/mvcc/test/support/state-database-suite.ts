/** The conformance suite that every implementation of StateDatabase must pass. */
import type { Test } from 'tap';
import type { OpenDatabase, Row, StateDatabase } from '@flotilla/mvcc';

const bytes = (text: string): Uint8Array => Buffer.from(text);

export interface SuiteOptions {
  readonly open: OpenDatabase;
  readonly directory: (name: string) => string;
  /**
   * The number of bytes appended to each value. It lets the suite test databases that store large values separately.
   */
  readonly paddingBytes?: number;
}

export function stateDatabaseSuite(t: Test, { open, directory, paddingBytes = 0 }: SuiteOptions): void {
  const padding = Buffer.alloc(paddingBytes, '.');
  const change = (key: string, value?: string) => ({
    key: bytes(key),
    value: value === undefined ? undefined : Buffer.concat([bytes(value), padding]),
  });
  const valueOf = (value: Uint8Array): string => {
    t.ok(padding.equals(value.subarray(value.length - paddingBytes)), 'its end is as it was written');
    return Buffer.from(value.subarray(0, value.length - paddingBytes)).toString();
  };
  const collect = async (rows: AsyncIterable<Row>): Promise<string[]> => {
    const found: string[] = [];
    for await (const { key, value } of rows) found.push(`${Buffer.from(key).toString()}=${valueOf(value)}`);
    return found;
  };
  const rowsOf = async (database: StateDatabase): Promise<string[]> => {
    const snapshot = database.snapshot();
    const rows = await collect(snapshot.rows());
    await snapshot.close();
    return rows;
  };

  t.test('opening a missing StateDatabase fails if createIfMissing is false', async (t) => {
    await t.rejects(open({ directory: directory('missing'), createIfMissing: false }), { code: 'STATE_DAMAGED' });
  });

  t.test('opening a StateDatabase that is already open fails with STATE_LOCKED', async (t) => {
    const options = { directory: directory('locked'), createIfMissing: true };
    const database = await open(options);
    await t.rejects(open(options), { code: 'STATE_LOCKED' }, 'it says that it is locked');
    await database.close();
  });

  t.test('a StateDatabase returns the written rows in key order, also after it is reopened', async (t) => {
    const options = { directory: directory('rows'), createIfMissing: true };
    const database = await open(options);
    await database.batch([change('b', '2'), change('a', '1'), change('c', '3')], { sync: false });
    await database.batch([change('b'), change('a', 'one'), change('d', '')], { sync: true });
    t.equal(valueOf(database.get(bytes('a')) ?? padding), 'one');
    t.equal(database.get(bytes('b')), undefined);
    t.same(await rowsOf(database), ['a=one', 'c=3', 'd=']);
    await database.close();
    const again = await open({ ...options, createIfMissing: false });
    t.same(await rowsOf(again), ['a=one', 'c=3', 'd=']);
    await again.close();
  });

  t.test("a StateDatabase is unaffected if the caller reuses a batch's buffers after the write", async (t) => {
    const options = { directory: directory('memory'), createIfMissing: true };
    const database = await open(options);
    const changes = [change('a', '1'), change('b', '2')];
    await database.batch(changes, { sync: true });
    for (const { key, value } of changes) {
      key.fill(0x7a);
      value?.fill(0x7a);
    }
    t.same(await rowsOf(database), ['a=1', 'b=2']);
    await database.close();
    const again = await open({ ...options, createIfMissing: false });
    t.same(await rowsOf(again), ['a=1', 'b=2']);
    await again.close();
  });

  t.test('a closed StateDatabase rejects reads, snapshots and batches', async (t) => {
    const database = await open({ directory: directory('closed'), createIfMissing: true });
    await database.close();
    t.throws(() => database.get(bytes('a')), /not open/);
    t.throws(() => database.snapshot(), /not open/);
    await t.rejects(database.batch([change('a', '1')], { sync: false }), /not open/);
  });

  t.test('a StateDatabase snapshot is unaffected by later batches', async (t) => {
    const database = await open({ directory: directory('snapshot'), createIfMissing: true });
    await database.batch([change('a', '1'), change('b', '1')], { sync: false });
    const snapshot = database.snapshot();
    await database.batch([change('a', '2'), change('b'), change('c', '2')], { sync: false });
    t.equal(valueOf(snapshot.get(bytes('a')) ?? padding), '1');
    t.equal(snapshot.get(bytes('c')), undefined);
    t.same(await collect(snapshot.rows()), ['a=1', 'b=1']);
    await snapshot.close();
    t.same(await rowsOf(database), ['a=2', 'c=2']);
    await database.close();
  });
}
