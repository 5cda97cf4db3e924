/**
 * Tests the simulated disk: what survives a kill, a power failure or a rollback, and that its database behaves like a
 * real one.
 */
import { seededRandomness } from '@flotilla/base';
import { stateDatabaseSuite } from '@flotilla/mvcc/test/support/state-database-suite';
import {
  Chance,
  Drive,
  Marks,
  Process,
  Scheduler,
  Volume,
  createDatabaseOpener,
  createSimulatedFiles,
} from '@flotilla/simulator';
import t from 'tap';

function machine(seed: number) {
  const scheduler = new Scheduler();
  const chance = new Chance(seededRandomness(seed));
  const drive = new Drive({ scheduler, chance: chance.fork(), speed: { writeMs: 1, syncMs: 5 } });
  const volume = new Volume();
  const start = (): Process => new Process({ name: 'm1', scheduler, pace: 1, iterationMs: 0 });
  return { scheduler, chance, drive, volume, start };
}

/** Advances simulated time until `work` settles, and returns its result. */
async function during<T>(scheduler: Scheduler, work: Promise<T>): Promise<T> {
  let isDone = false;
  const end = (): void => void (isDone = true);
  work.then(end, end);
  while (!isDone) await scheduler.run({ limitMs: scheduler.nowMs + 1000, done: () => isDone });
  return await work;
}

t.test('the simulated database passes the StateDatabase conformance suite', async (t) => {
  const { scheduler, chance, drive, volume, start } = machine(1);
  let isOver = false;
  const running = (async () => {
    while (!isOver) await scheduler.run({ limitMs: scheduler.nowMs + 1000, done: () => isOver });
  })();
  t.teardown(() => void (isOver = true));
  const open = createDatabaseOpener({ process: start(), volume, drive, marks: new Marks(), chance });
  await t.test('the simulated database behaves as the StateDatabase interface requires', (t) => {
    stateDatabaseSuite(t, { open, directory: (name) => `/${name}` });
    t.end();
  });
  isOver = true;
  await running;
});

t.test(
  'a simulated power failure keeps all synced bytes, while unsynced bytes may be kept, lost, torn or corrupted',
  async (t) => {
    const marks = new Marks();
    let kept = 0;
    let lost = 0;
    for (let seed = 1; seed <= 300; seed++) {
      const { scheduler, chance, drive, volume, start } = machine(seed);
      const process = start();
      const files = createSimulatedFiles({ process, volume, drive, onUse: () => undefined });
      const write = async (): Promise<void> => {
        const file = await files.open('/d/log', 'create');
        await file.write([{ position: 0, bytes: Buffer.alloc(1000, 'a') }]);
        await files.syncDirectory('/d');
        // This write is not awaited, because the power must fail before it returns.
        void file.write([{ position: 1000, bytes: Buffer.alloc(2000, 'b') }]);
      };
      await during(scheduler, write());
      await scheduler.run({ limitMs: scheduler.nowMs + 2.2, done: () => false });
      process.kill();
      volume.losePower(chance, marks);
      const after = createSimulatedFiles({ process: start(), volume, drive, onUse: () => undefined });
      const content = Buffer.from((await during(scheduler, after.read('/d/log'))) ?? []);
      t.ok(content.subarray(0, 1000).equals(Buffer.alloc(1000, 'a')), `seed ${seed}: what was synced is there`);
      if (content.subarray(1000).equals(Buffer.alloc(2000, 'b'))) kept++;
      if (content.length === 1000) lost++;
    }
    t.ok(kept > 0 && lost > 0);
    for (const name of ['unsynced bytes lost', 'unsynced bytes torn', 'unsynced bits flipped'] as const) {
      t.ok(marks.count(name) > 0, name);
    }
  },
);

t.test(
  'after a simulated power failure, a new file always exists if its directory was synced, and may be missing otherwise',
  async (t) => {
    const found = { covered: 0, uncovered: 0 };
    for (let seed = 1; seed <= 50; seed++) {
      const { scheduler, chance, drive, volume, start } = machine(seed);
      const files = createSimulatedFiles({ process: start(), volume, drive, onUse: () => undefined });
      const make = async (): Promise<void> => {
        await files.open('/d/covered', 'create');
        await files.syncDirectory('/d');
        await files.open('/d/uncovered', 'create');
      };
      await during(scheduler, make());
      volume.losePower(chance, new Marks());
      if (volume.files.has('/d/covered')) found.covered++;
      if (volume.files.has('/d/uncovered')) found.uncovered++;
    }
    t.equal(found.covered, 50);
    t.ok(found.uncovered > 0 && found.uncovered < 50, String(found.uncovered));
  },
);

t.test('killing a simulated process during a write leaves a partial write, and the write never resolves', async (t) => {
  const { scheduler, drive, volume, start } = machine(7);
  const process = start();
  const files = createSimulatedFiles({ process, volume, drive, onUse: () => undefined });
  const file = await during(scheduler, files.open('/log', 'create'));
  let isWritten = false;
  void file.write([{ position: 0, bytes: Buffer.alloc(100, 'x') }]).then(() => void (isWritten = true));
  process.kill();
  await scheduler.run({ limitMs: scheduler.nowMs + 100, done: () => false });
  t.equal(isWritten, false, 'nobody is told');
  t.equal(volume.files.get('/log')?.content.bytes.length, 50);
});

t.test('Volume.rollBack restores files and databases from an earlier copy and discards later changes', async (t) => {
  const { scheduler, chance, drive, volume, start } = machine(5);
  const files = createSimulatedFiles({ process: start(), volume, drive, onUse: () => undefined });
  const open = createDatabaseOpener({ process: start(), volume, drive, marks: new Marks(), chance });
  const key = Buffer.from('key');
  await during(
    scheduler,
    (async () => {
      await files.makeDirectory('/data');
      const file = await files.open('/data/file', 'create');
      await file.write([{ position: 0, bytes: Buffer.from('old') }]);
      const database = await open({ directory: '/data/state', createIfMissing: true });
      await database.batch([{ key, value: Buffer.from('old') }], { sync: true });
      const copy = volume.copy();
      await file.write([{ position: 0, bytes: Buffer.from('new') }]);
      await database.batch([{ key, value: Buffer.from('new') }], { sync: true });
      await files.open('/data/later', 'create');
      await database.close();
      volume.rollBack(copy);
      volume.losePower(chance, new Marks());
      t.equal(Buffer.from((await files.read('/data/file')) ?? []).toString(), 'old');
      t.equal(await files.read('/data/later'), undefined);
      const again = await open({ directory: '/data/state', createIfMissing: false });
      t.equal(Buffer.from(again.get(key) ?? []).toString(), 'old');
    })(),
  );
});
