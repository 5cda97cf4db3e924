/** Tests the disk guard on a simulated disk of 1,000 bytes with a threshold of 100. */
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { createManualClock, silentLogger } from '@flotilla/base';
import { listTrash, moveToTrash } from '@flotilla/linux';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import t, { type Test } from 'tap';
import { DiskGuard } from '../../dist/eviction/disk-guard.js';
import { createTrashPurge } from '../../dist/eviction/trash-purge.js';
import { openSuspensions } from '../../dist/volume/suspensions.js';
import { listVolumeDirectories } from '../../dist/volume/volume-files.js';

const { signal } = new AbortController();
const hang = () => new Promise<never>(() => undefined);
const nothing = async () => undefined;
const readSize = (path: string): number => statSync(join(path, 'file')).size;

function openGuard(t: Test, root = temporaryDirectory(t)) {
  const clock = createManualClock();
  const suspensions = openSuspensions(root);
  const readDisk = () => {
    const directories = readdirSync(root, { withFileTypes: true }).filter((one) => one.isDirectory());
    const used = directories.reduce((sum, { name }) => sum + readSize(join(root, name)), 0);
    return { device: 1, capacity: 1000, used, available: 1000 - used, inodes: 0, inodesFree: 0 };
  };
  const guard = new DiskGuard({
    root,
    clock,
    suspensions,
    readDisk,
    logger: silentLogger,
    trashMs: Infinity,
    reserveFile: join(root, 'reserve'),
    thresholds: [{ signal: 'nodefs.available', below: { units: 100 }, graceMs: 0, reclaim: { units: 0 } }],
    record: () => undefined,
    listDirectories: () => listVolumeDirectories(root),
    measure: async (path) => (path.endsWith('slow') ? hang() : readSize(path)),
    podsUsing: async () => [],
  });
  const relief = {
    readImageDisk: async () => readDisk(),
    removeUnusedImages: nothing,
    findLargestPod: nothing,
    evict: nothing,
  };
  return {
    root,
    clock,
    suspensions,
    relief,
    write(sizes: Record<string, number>) {
      for (const [name, size] of Object.entries(sizes)) {
        mkdirSync(join(root, name), { recursive: true });
        writeFileSync(join(root, name, 'file'), Buffer.alloc(size));
      }
    },
    discard: (name: string) => moveToTrash(join(root, name), '{}', clock.wallMs()),
    trash: () => listTrash(root).map(({ directory }) => directory.split('_').at(-1) ?? ''),
    handles: () => guard.handles(readDisk()),
    async check(elapsedMs = 0) {
      await Promise.all([guard.check(relief, signal), setImmediate().then(() => clock.advance(elapsedMs))]);
    },
  };
}

void t.test('while a claim is suspended, the trash is purged only below the lowered threshold', async (t) => {
  const { write, suspensions, discard, check, trash, handles } = openGuard(t);
  write({ pv_a_db: 5, pv_b_hog: 940 });
  suspensions.set('pv_b_hog', 'suspended');
  await discard('pv_a_db');
  await check();
  t.strictSame([trash(), handles()], [['db'], true]);
  write({ pv_b_hog: 990 });
  await check();
  t.strictSame([trash(), handles()], [[], false]);
});

for (const suspended of [['pv_b_hog'], ['pv_b_hog', 'pv_c_log']]) {
  void t.test(
    `one of ${suspended.length} suspended claims stays in the trash until others need its space`,
    async (t) => {
      const before = openGuard(t);
      before.write({ pv_a_db: 5, pv_b_hog: 900, pv_c_log: 40 });
      for (const name of suspended) before.suspensions.set(name, 'suspended');
      await before.check();
      for (const name of ['pv_a_db', 'pv_b_hog']) await before.discard(name);
      await before.check();
      const { write, check, trash, handles, suspensions } = openGuard(t, before.root);
      await check();
      t.strictSame([trash().sort(), handles()], [['db', 'hog'], true], 'even after a restart');
      write({ store: 40 });
      await check();
      t.strictSame([trash(), suspensions.get('pv_b_hog')], [['db'], undefined]);
    },
  );
}

void t.test('a hung measurement prevents neither purging, eviction nor the suspension of another claim', async (t) => {
  const { write, suspensions, discard, check, trash, handles } = openGuard(t);
  await check();
  write({ pv_a_slow: 5, pv_b_hog: 940, pv_c_db: 5 });
  await discard('pv_c_db');
  await check(10_000);
  t.strictSame([trash(), handles()], [[], false]);
  await check(110_000);
  await check(10_000);
  t.strictSame([suspensions.get('pv_a_slow'), suspensions.get('pv_b_hog')], [undefined, 'suspended']);
});

void t.test('an overdue check does not suppress eviction', async (t) => {
  const { write, check, handles, relief, clock } = openGuard(t);
  await check();
  write({ pv_b_hog: 940 });
  relief.removeUnusedImages = hang;
  void check();
  await setImmediate();
  t.ok(handles());
  await clock.advance(60_000);
  t.notOk(handles());
});

void t.test('the trash expires by running time, across restarts and whatever the date is', async (t) => {
  const { root, clock, write, discard, trash } = openGuard(t);
  const hourMs = 3_600_000;
  write({ pv_a_db: 5 });
  await discard('pv_a_db');
  const runNodes = async (daysAhead: number, hours: number) => {
    const wrong = { ...clock, wallMs: () => clock.wallMs() + daysAhead * 24 * hourMs };
    const options = { root, clock: wrong, trashMs: 3 * hourMs, logger: silentLogger, record: () => undefined };
    const nodes = [createTrashPurge(options), createTrashPurge(options)];
    for (let hour = 0; hour <= hours; hour++) {
      if (hour > 0) await clock.advance(hourMs);
      for (const node of nodes) await node.purgeExpired();
    }
    return trash();
  };
  t.strictSame([await runNodes(400, 2), await runNodes(-400, 1)], [['db'], []]);
});
