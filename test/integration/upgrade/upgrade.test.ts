/** Tests which data directories a store member opens with all their contents, and which it refuses. */
import { spawnSync } from 'node:child_process';
import { readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { crc32, silentLogger } from '@flotilla/base';
import { restoreMember, storeSettings } from '@flotilla/store-server';
import { connect, planCluster, startAll } from '@flotilla/store-server/test/support/cluster';
import { openDiskDatabase } from '@flotilla/mvcc';
import {
  type Contents,
  type RecordedStore,
  type RecordedStores,
  describeStore,
  readStoreContents,
  listFixtures,
  fixturePath,
  formatVersion,
  withMember,
} from './fixture.ts';

/** Unpacks a fixture into a temporary directory, and returns that directory. */
function unpacked(t: Test, name: string): string {
  const parent = t.testdir();
  const { status } = spawnSync('tar', ['-xzf', fixturePath(name, 'tar.gz'), '-C', parent], { stdio: 'inherit' });
  t.equal(status, 0);
  return parent;
}

/** Returns every path below a directory, with the content of each file. */
function readTree(directory: string): unknown {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => join(directory, name))
    .map((path) => [path, statSync(path).isFile() && readFileSync(path, 'base64')]);
}

for (const name of listFixtures('data-directory')) {
  t.test(`a store member reads all of the fixture ${name} and can write to it`, async (t) => {
    const directory = join(unpacked(t, name), 'data');
    const expected = JSON.parse(readFileSync(fixturePath(name, 'json'), 'utf8')) as Contents;
    t.strictSame(await withMember(directory, readStoreContents), expected);
    const written = await withMember(directory, async (client) => {
      await client.kv.Put({ key: Buffer.from('later'), value: Buffer.from('written') });
      return readStoreContents(client);
    });
    t.equal(written.revision, String(Number(expected.revision) + 1));
    t.strictSame(await withMember(directory, readStoreContents), written, 'it goes on from there');
  });
}

/** Starts the members in `directory` with their recorded flags but at new ports, and returns what each one serves. */
async function describeMembers(directory: string, flags: RecordedStore['flags']): Promise<readonly unknown[]> {
  const names = Object.keys(flags);
  const plan = await planCluster(names.length);
  const moved = plan.members.map(({ peerPort }, i) => `${names[i]}=http://127.0.0.1:${peerPort}`).join();
  const members = plan.members.map((member, i) => {
    const name = names[i] ?? '';
    const own = { ...flags[name], name, 'data-dir': join(directory, name), 'peer-url-overrides': moved };
    return { ...member, options: { ...member.options, ...own } };
  });
  const stores = await startAll({ ...plan, members });
  const clients = plan.endpoints.map(connect);
  try {
    return await Promise.all(clients.map(describeStore));
  } finally {
    for (const client of clients) client.close();
    await Promise.all(stores.map((store) => store.close()));
    await plan.clean();
  }
}

for (const name of listFixtures('store')) {
  const recorded = JSON.parse(readFileSync(fixturePath(name, 'json'), 'utf8')) as RecordedStores;
  for (const [store, { flags, ...expected }] of Object.entries(recorded)) {
    t.test(`each member of the store of ${store} in the fixture ${name} serves all that it held`, async (t) => {
      const directory = join(unpacked(t, name), store);
      const fromEach = Object.keys(flags).map(() => expected);
      t.strictSame(await describeMembers(directory, flags), fromEach);
      t.strictSame(await describeMembers(directory, flags), fromEach, 'and again after a restart');
    });
  }

  t.test(`the snapshot in the fixture ${name} is restored with all that it held`, async (t) => {
    const directory = unpacked(t, name);
    const { flags, ...expected } = recorded.one;
    const settings = storeSettings({ ...flags['m1'], name: 'm1', 'data-dir': join(directory, 'm1') });
    await restoreMember(settings, { file: join(directory, 'snapshot.db'), logger: silentLogger });
    t.strictSame(await describeMembers(directory, flags), [expected]);
  });
}

/**
 * A function that edits one file in a data directory so that it claims the next format version, with a valid checksum.
 */
type Ageing = (directory: string) => Promise<void> | void;

const nextVersion = formatVersion + 1;

function patchChecked(path: string, places: readonly number[], bytes: number): void {
  const content = readFileSync(path);
  for (const at of places) {
    const part = content.subarray(at, at + bytes);
    part.writeUInt32LE(nextVersion, 8);
    part.writeUInt32LE(crc32(part.subarray(0, bytes - 4)), bytes - 4);
  }
  writeFileSync(path, content);
}

const later: Readonly<Record<string, Ageing>> = {
  'a segment of the log': (directory) => {
    const log = join(directory, 'log');
    patchChecked(join(log, readdirSync(log).sort()[0] ?? ''), [0], 80);
  },
  'the witness': (directory) => patchChecked(join(directory, 'witness'), [0, 4096], 96),
  'the record of the current generation': (directory) => {
    const text = `flotilla-state 1${nextVersion}\ngeneration 1 ready\n`;
    writeFileSync(
      join(directory, 'state', 'current'),
      `${text}checksum ${crc32(Buffer.from(text)).toString(16).padStart(8, '0')}\n`,
    );
  },
  async 'the database'(directory) {
    const state = join(directory, 'state');
    const generation = readdirSync(state).find((name) => name.startsWith('generation-')) ?? '';
    const database = await openDiskDatabase({ directory: join(state, generation), createIfMissing: false });
    const key = Buffer.from('F');
    const value = Buffer.from(database.get(key) ?? []);
    value[0] = nextVersion;
    const content = value.subarray(0, -4);
    value.writeUInt32BE(crc32(content, crc32(key)), content.length);
    await database.batch([{ key, value }], { sync: true });
    await database.close();
  },
};

for (const [what, age] of Object.entries(later)) {
  t.test(`a store member refuses to start if ${what} has a later format version`, async (t) => {
    const directory = join(unpacked(t, 'data-directory-0.1.0'), 'data');
    await age(directory);
    const opened = withMember(directory, () => Promise.resolve());
    await t.rejects(opened, { code: /^(DATA|STATE)_FORMAT$/, message: /start the version that wrote it/ });
    await opened.catch((error: unknown) => t.match((error as Error).message, directory, 'it names the file'));
  });
}

t.test('a store member changes nothing in a directory of a later format', async (t) => {
  const directory = join(unpacked(t, 'data-directory-0.1.0'), 'data');
  await later['the witness']?.(directory);
  const before = readTree(directory);
  await t.rejects(withMember(directory, readStoreContents), { code: 'DATA_FORMAT' });
  t.strictSame(readTree(directory), before);
});

t.test('a store member refuses a state from before format 0, keeps its data, and names the detour', async (t) => {
  const directory = join(unpacked(t, 'refused-before-3f4961ad'), 'data');
  const read = () => [
    readdirSync(directory),
    readFileSync(join(directory, 'witness')),
    readTree(join(directory, 'log')),
  ];
  const before = read();
  await t.rejects(withMember(directory, readStoreContents), { code: 'STATE_FORMAT', message: /commit 3678cf01 once/ });
  t.strictSame(read(), before);
});
