/**
 * Tests closing a member when a step of the shutdown fails: all other resources must still be released, and the caller
 * must get the error.
 */
import { connect as connectSocket } from 'node:net';
import { type Store, type StoreOptions, type Files, createSystemFiles } from '@flotilla/store-server';
import { openDiskDatabase } from '@flotilla/mvcc';
import t, { type Test } from 'tap';
import { type MemberPlan, planCluster, startMember } from './support/cluster.ts';

/** Controls a fake disk: `fails` selects the file that fails from now on, and `open` counts the open files. */
interface Disk {
  fails: 'witness' | 'state' | 'nothing';
  open: number;
}

const errorOf = (what: string): Error => Object.assign(new Error(`EIO: ${what}`), { code: 'EIO' });

function environmentOf(disk: Disk): Omit<StoreOptions, 'settings'> {
  const files: Files = createSystemFiles();
  return {
    files: {
      ...files,
      async open(path, mode) {
        const file = await files.open(path, mode);
        disk.open++;
        return {
          ...file,
          async write(writes) {
            if (disk.fails === 'witness' && path.endsWith('witness')) throw errorOf('the witness');
            await file.write(writes);
          },
          async close() {
            await file.close();
            disk.open--;
          },
        };
      },
    },
    async openDatabase(options) {
      const database = await openDiskDatabase(options);
      return {
        get: (key) => database.get(key),
        snapshot: () => database.snapshot(),
        compact: () => database.compact(),
        batch: (changes, how) => database.batch(changes, how),
        async close() {
          await database.close();
          if (disk.fails === 'state') throw errorOf('the state');
        },
      };
    },
  };
}

async function plannedMember(t: Test): Promise<MemberPlan> {
  const plan = await planCluster(1);
  t.teardown(() => plan.clean());
  const [member] = plan.members;
  if (!member) throw new Error('a cluster of one');
  return member;
}

async function serving(member: MemberPlan, disk: Disk): Promise<Store> {
  const store = await startMember(member, environmentOf(disk));
  await store.ready;
  return store;
}

/** Resolves to true if something accepts connections on the port. */
function answers(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectSocket({ host: '127.0.0.1', port });
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

for (const what of ['witness', 'state'] as const) {
  t.test(
    `when its ${what} fails during close, a member still closes all ports and files, and close() rejects with the error`,
    async (t) => {
      const member = await plannedMember(t);
      const disk: Disk = { fails: 'nothing', open: 0 };
      const store = await serving(member, disk);
      const stopped = t.rejects(store.stopped, { code: 'EIO', message: `EIO: the ${what}` });
      t.ok(disk.open > 0);
      disk.fails = what;
      await t.rejects(store.close(), { code: 'EIO', message: `EIO: the ${what}` });
      await stopped;
      for (const port of [member.clientPort, member.peerPort]) t.notOk(await answers(port), `port ${port}`);
      t.equal(disk.open, 0);
      // Starting again on the same ports and directory proves that they were released.
      const again = await serving(member, { fails: 'nothing', open: 0 });
      await again.close();
    },
  );
}
