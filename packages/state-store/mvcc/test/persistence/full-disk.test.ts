/**
 * Tests the store's state database when the disk fills up while a batch is being written. The write must wait, reads
 * must continue, and nothing may be lost once there is space again.
 */
import { appendFileSync, closeSync, mkdirSync, openSync, readdirSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { markHandled } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import {
  type OpenDatabase,
  type OpenStateOptions,
  type OpenedState,
  type StateDatabase,
  type DiskSpacePolicy,
  createMemoryDatabases,
  createMemoryStateDirectory,
  hashState,
  isDiskFull,
  openDiskDatabase,
  openState,
  stateSpentError,
} from '@flotilla/mvcc';
import t from 'tap';
import { openOn, puts, listValueFiles } from '../support/disk-harness.ts';
import { runRange } from '../support/kv-harness.ts';
import { applyAll, applyAndFlush, finished, optionsFor, put } from '../support/persistence-harness.ts';

/** A fake disk that wraps state databases, and that a test can fill up and free. */
class TestDisk {
  isFull = false;
  /**
   * If true, a batch that fails on the full disk is written anyway. A real caller cannot tell whether that has
   * happened.
   */
  writesAnyhow = false;
  /** The number of operations, including attempts to open a database, that have failed because the disk was full. */
  rejections = 0;
  /** The callbacks that resume the writes waiting for disk space. */
  readonly #waiting: (() => void)[] = [];
  #isOver = false;

  get waits(): boolean {
    return this.#waiting.length > 0;
  }

  /**
   * Wraps a database opener so that its databases behave like LevelDB on a full disk: after one batch has failed, all
   * later batches fail too.
   */
  over(open: OpenDatabase): OpenDatabase {
    return async (options) => {
      if (this.isFull) throw this.#rejection();
      const database = await open(options);
      let failure: Error | undefined;
      const held: StateDatabase = {
        get: (key) => database.get(key),
        snapshot: () => database.snapshot(),
        compact: () => (failure || this.isFull ? Promise.reject((failure ??= this.#rejection())) : database.compact()),
        close: () => database.close(),
        batch: async (changes, how) => {
          if (failure) throw failure;
          if (!this.isFull) return await database.batch(changes, how);
          failure = this.#rejection();
          if (this.writesAnyhow) await database.batch(changes, how);
          throw failure;
        },
      };
      return held;
    };
  }

  readonly diskSpace: DiskSpacePolicy = {
    repeat: async (failed, write) => {
      for (let error = failed; ;) {
        if (this.#isOver || !isDiskFull(error)) throw error as Error;
        await new Promise<void>((resolve) => this.#waiting.push(resolve));
        try {
          return await write();
        } catch (next) {
          error = next;
        }
      }
    },
  };

  /** Makes all waiting writes retry. */
  retry(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  makeSpace(): void {
    this.isFull = false;
    this.retry();
  }

  giveUp(): void {
    this.#isOver = true;
    this.retry();
  }

  /** Resolves when a write is waiting for disk space. */
  async waiting(): Promise<void> {
    while (!this.waits) await nextTurn();
  }

  #rejection(): Error {
    this.rejections++;
    return stateSpentError('a test', new Error('no space left on device'));
  }
}

/** Returns puts with enough large values that their batch uses a value file. */
const entriesOf = (round: number): Uint8Array[] =>
  Array.from({ length: 40 }, (_, i) => put(`k${i % 10}`, `${round}/${i}|`.padEnd(4000, String(round))));

interface TestState {
  readonly options: OpenStateOptions;
  readonly failures: unknown[];
  generations(): readonly string[];
}

function onLevel(directory: string, disk: TestDisk): TestState {
  const failures: unknown[] = [];
  const onFailure = (error: unknown): void => void failures.push(error);
  mkdirSync(directory, { recursive: true });
  const options = optionsFor(directory, {
    openDatabase: disk.over(openDiskDatabase),
    diskSpace: disk.diskSpace,
    onFailure,
  });
  const generations = (): string[] => readdirSync(directory).filter((name) => name.startsWith('generation'));
  return { options, failures, generations };
}

function inMemory(_directory: string, disk: TestDisk): TestState {
  const failures: unknown[] = [];
  const databases = createMemoryDatabases();
  const directory = createMemoryStateDirectory('/state', databases);
  const options = optionsFor('/state', {
    openDatabase: disk.over(databases.open),
    openDirectory: () => directory,
    diskSpace: disk.diskSpace,
    onFailure: (error) => void failures.push(error),
  });
  const generations = (): string[] => [...databases.batches.keys()].map((path) => path.slice('/state/'.length));
  return { options, failures, generations };
}

const kinds = { onLevel, inMemory };

for (const [kind, stateIn] of Object.entries(kinds)) {
  for (const writesAnyhow of [false, true]) {
    const which = `${kind}, ${writesAnyhow ? 'written all the same' : 'nothing written'}`;
    t.test(
      `a write to the state database that hits a full disk completes once there is space, and reads continue meanwhile (${which})`,
      async (t) => {
        const disk = new TestDisk();
        disk.writesAnyhow = writesAnyhow;
        const { options, failures, generations } = stateIn(t.testdir(), disk);
        const opened = await openState(options);
        const { store, state } = opened;
        await applyAndFlush(opened, entriesOf(0));
        const before = store.revision;
        for (let round = 1; round <= 4; round++) {
          const durable = state.durable.index;
          const snapshot = state.exportSnapshot();
          disk.isFull = true;
          applyAll(store, entriesOf(round));
          state.logSyncedTo(store.appliedIndex);
          let isWritten = false;
          const written = state.flush().then(() => (isWritten = true));
          await disk.waiting();
          const expected = { keys: 'k3', count: 1, more: false };
          t.same(runRange(store, { key: Buffer.from('k3'), revision: before }), expected, 'the past can be read');
          disk.retry();
          await disk.waiting();
          t.notOk(isWritten);
          t.equal(state.durable.index, durable, 'the log keeps what is not on disk');
          disk.makeSpace();
          await written;
          t.equal(state.durable.index, store.appliedIndex);
          t.same(runRange(store, { key: Buffer.from('k3'), revision: before }), expected);
          let bytes = 0;
          for await (const chunk of snapshot.chunks) bytes += chunk.length;
          t.equal(bytes, snapshot.sizeBytes, 'who reads a snapshot of before reads on');
          t.equal(snapshot.index, durable);
          await snapshot.close();
          await until(() => generations().length, { equals: 1 });
          const hash = await state.hash({ upTo: store.revision });
          t.ok(hash.ok, 'what is stored can be hashed');
        }
        const expected = hashState(store);
        await state.close();
        t.same(failures, []);
        const again = await openState(options);
        t.equal(hashState(again.store), expected);
        t.equal(again.store.appliedIndex, store.appliedIndex);
        await again.state.close();
        t.equal(generations().length, 1);
      },
    );
  }

  t.test(
    `a store that is waiting for disk space can be closed, and reopens with the data that it last wrote (${kind})`,
    async (t) => {
      const disk = new TestDisk();
      const { options, failures, generations } = stateIn(t.testdir(), disk);
      const { store, state } = await openState(options);
      await applyAndFlush({ store, state }, entriesOf(0));
      const expected = hashState(store);
      const index = store.appliedIndex;
      disk.isFull = true;
      applyAll(store, entriesOf(1));
      state.logSyncedTo(store.appliedIndex);
      const flushed = state.flush();
      markHandled(flushed);
      await disk.waiting();
      disk.giveUp();
      await state.close();
      await t.rejects(flushed, { code: 'STATE_SPENT' });
      t.match(failures, [{ code: 'STATE_SPENT', message: /free some space/ }], 'who does not wait is told');
      await t.rejects(openState(options), { code: 'STATE_SPENT' }, 'a start without room is refused');
      disk.isFull = false;
      const again = await openState(options);
      t.equal(hashState(again.store), expected);
      t.equal(again.store.appliedIndex, index);
      await again.state.close();
      t.equal(generations().length, 1);
    },
  );

  t.test(
    `a store with a full disk installs a received snapshot once space is freed, even if an earlier write is still pending (${kind})`,
    async (t) => {
      const disk = new TestDisk();
      const source = await openState(stateIn(join(t.testdir(), 'source'), new TestDisk()).options);
      await applyAndFlush(source, [...entriesOf(1), ...entriesOf(2), ...entriesOf(3)]);
      const { options, failures, generations } = stateIn(join(t.testdirName, 'target'), disk);
      const target = await openState(options);
      await applyAndFlush(target, entriesOf(1));
      const { incoming, flushed } = await receiveBeforeBlockedFlush({ source, target, disk });
      const rejections = disk.rejections;
      const installed: Promise<OpenedState> = finished(incoming);
      await until(() => disk.rejections > rejections);
      disk.makeSpace();
      while (!(await Promise.race([installed.then(() => true), nextTurn(false)]))) disk.retry();
      const received = await installed;
      await t.resolves(flushed);
      t.equal(hashState(received.store), hashState(source.store));
      t.same(failures, []);
      await applyAndFlush(received, entriesOf(4));
      const expected = hashState(received.store);
      await received.state.close();
      await source.state.close();
      t.equal(generations().length, 1);
      const again = await openState(options);
      t.equal(hashState(again.store), expected);
      await again.state.close();
    },
  );

  t.test(`a defragmentation that hits a full disk resumes once there is space (${kind})`, async (t) => {
    const disk = new TestDisk();
    const { options, failures } = stateIn(t.testdir(), disk);
    const opened = await openState(options);
    await applyAndFlush(opened, entriesOf(0));
    disk.isFull = true;
    const defragmented = opened.state.defragment();
    await disk.waiting();
    disk.makeSpace();
    await defragmented;
    await applyAndFlush(opened, entriesOf(1));
    const expected = hashState(opened.store);
    await opened.state.close();
    t.same(failures, []);
    const again = await openState(options);
    t.equal(hashState(again.store), expected);
    await again.state.close();
  });
}

t.test(
  'a flush that is waiting for disk space does not fail when the store installs a received snapshot',
  async (t) => {
    const source = await openState(inMemory('', new TestDisk()).options);
    await applyAndFlush(source, entriesOf(1));
    const disk = new TestDisk();
    const { options, failures } = inMemory('', disk);
    const target = await openState(options);
    const { incoming, flushed } = await receiveBeforeBlockedFlush({ source, target, disk });
    // Free disk space without waking the write that is waiting for it, so that the incoming snapshot replaces and
    // closes the old state before that write retries.
    disk.isFull = false;
    const installed: Promise<OpenedState> = finished(incoming);
    for (let turn = 0; turn < 1000; turn++) await nextTurn();
    disk.retry();
    const received = await installed;
    await t.resolves(flushed);
    t.equal(hashState(received.store), hashState(source.store));
    t.same(failures, []);
    await received.state.close();
    await source.state.close();
  },
);

t.test(
  'if writes are lost while the store copies its database to recover from a full disk, the store fails and tells the user to restart',
  async (t) => {
    const disk = new TestDisk();
    const databases = createMemoryDatabases();
    const directory = createMemoryStateDirectory('/state', databases);
    const failures: unknown[] = [];
    const forgetful = {
      ...directory,
      async copyGeneration(name: string, copy: string) {
        await directory.copyGeneration(name, copy);
        databases.batches.get(`/state/${copy}`)?.pop();
        return true;
      },
    };
    const { store, state } = await openState(
      optionsFor('/state', {
        openDatabase: disk.over(databases.open),
        openDirectory: () => forgetful,
        diskSpace: disk.diskSpace,
        onFailure: (error) => void failures.push(error),
      }),
    );
    await applyAndFlush({ store, state }, entriesOf(0));
    disk.isFull = true;
    applyAll(store, entriesOf(1));
    state.logSyncedTo(store.appliedIndex);
    const flushed = state.flush();
    await disk.waiting();
    disk.makeSpace();
    await t.rejects(flushed, { code: 'STATE_WRITE_FAILED', message: /lost batches.*restart/ });
    t.equal(failures.length, 1);
    await t.rejects(state.close(), { code: 'STATE_WRITE_FAILED' });
    t.same([...databases.batches.keys()], ['/state/generation-000001'], 'the copy does not count');
  },
);

t.test(
  'if a full disk keeps the store from switching to a new copy of its database, the store retries the switch without copying again',
  async (t) => {
    const disk = new TestDisk();
    const databases = createMemoryDatabases();
    const directory = createMemoryStateDirectory('/state', databases);
    let recordsFail = 0;
    const openDirectory: OpenStateOptions['openDirectory'] = () => ({
      ...directory,
      async writeCurrent(record) {
        await directory.writeCurrent(record);
        // Simulate a partial failure: the file that names the current database has been renamed into place, but its
        // sync then fails on the full disk.
        if (recordsFail-- > 0) throw Object.assign(new Error('a test'), { code: 'ENOSPC' });
      },
    });
    const options = optionsFor('/state', {
      openDatabase: disk.over(databases.open),
      openDirectory,
      diskSpace: disk.diskSpace,
    });
    const { store, state } = await openState(options);
    disk.isFull = true;
    applyAll(store, [put('a')]);
    state.logSyncedTo(store.appliedIndex);
    const flushed = state.flush();
    await disk.waiting();
    recordsFail = 2;
    disk.makeSpace();
    for (let i = 0; i < 2; i++) {
      await disk.waiting();
      t.equal(databases.batches.size, 2, 'both stay while nobody knows which counts');
      disk.retry();
    }
    await flushed;
    t.equal(state.durable.index, 1);
    const expected = hashState(store);
    await state.close();
    t.same([...databases.batches.keys()], ['/state/generation-000002'], 'no third one was made');
    const again = await openState(options);
    t.equal(hashState(again.store), expected);
    await again.state.close();
  },
);

t.test('repeatedly failing writes on a full disk leave no extra value files behind', async (t) => {
  const directory = join(t.testdir(), 'database');
  let isFull = false;
  const database = await openOn(directory, {
    createFile: (path) => {
      const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
      const descriptor = openSync(path, 'wx');
      return Promise.resolve({
        append(values) {
          appendFileSync(descriptor, Buffer.concat(values).subarray(0, isFull ? 5 : undefined));
          return isFull ? Promise.reject(full) : Promise.resolve();
        },
        close: () => Promise.resolve(closeSync(descriptor)),
      });
    },
  });
  await database.batch(puts({ a: 1, b: 1 }), { sync: true });
  isFull = true;
  for (let i = 0; i < 20; i++)
    await t.rejects(database.batch(puts({ a: 2, b: 2 }), { sync: true }), { code: 'ENOSPC' });
  t.equal(listValueFiles(directory).length, 1);
  isFull = false;
  await database.batch(puts({ a: 3, b: 3 }), { sync: true });
  t.equal((await readdir(join(directory, 'values'))).length, 1, 'what it put out of use is removed');
  await database.close();
});

/** Sends the chunks of a snapshot to `target`, and then leaves a flush of `target` waiting for disk space. */
async function receiveBeforeBlockedFlush({
  source,
  target,
  disk,
}: {
  source: OpenedState;
  target: OpenedState;
  disk: TestDisk;
}) {
  const snapshot = source.state.exportSnapshot();
  const incoming = await target.state.receiveSnapshot(snapshot);
  for await (const chunk of snapshot.chunks) await incoming.write(chunk);
  await snapshot.close();
  disk.isFull = true;
  applyAll(target.store, entriesOf(2));
  target.state.logSyncedTo(target.store.appliedIndex);
  const flushed = target.state.flush();
  markHandled(flushed);
  await disk.waiting();
  return { incoming, flushed };
}
