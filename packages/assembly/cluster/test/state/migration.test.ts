/** Tests the migration of a state directory's files. test/integration/upgrade/ opens the state of real builds. */
import fs, { chmodSync, existsSync, readFileSync, readdirSync, statSync, symlinkSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { type StateDirectory, checkStateFormat, migrateState, stateDirectoryAt } from '@flotilla/cluster';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';

const local = {
  'pki/store/': '',
  'brain/brain-1/witness': 'one',
  'brain/brain-2/witness': 'two',
  'members.json': '["brain-1","brain-2"]',
  'first-ports.json': '{"brain-1":1,"brain-2":2}',
  'drawn.json': '{"brain.members[0].peerPort":1,"frontDoor.port":3}',
};
const server = {
  'pki/store/': '',
  'machine.json': '{}',
  'addresses.json': '{}',
  'brain/a/witness': 'one',
  'accepted-config/config.json': '{"brain":{"electionTimeoutMs":1500}}',
};

function createState(t: Test, files: Readonly<Record<string, string>>): StateDirectory {
  const state = stateDirectoryAt(createDirectory(t, files));
  for (const directory of [state.root, state.pki]) chmodSync(directory, 0o700);
  return state;
}

function readFiles({ root }: StateDirectory, folder = ''): Record<string, string> {
  const entries = readdirSync(join(root, folder)).flatMap((name) => {
    const path = join(folder, name);
    return statSync(join(root, path)).isFile()
      ? [[path, readFileSync(join(root, path), 'utf8')] as const]
      : Object.entries(readFiles(stateDirectoryAt(root), path));
  });
  return Object.fromEntries(entries);
}

void t.test("a local cluster's members get the names that its config gives them", async (t) => {
  const state = createState(t, local);
  await migrateState(state, ['store-1', 'brain-2']);
  t.strictSame(readFiles(state), {
    format: '1\n',
    'store/store-1/witness': 'one',
    'store/brain-2/witness': 'two',
    'members.json': '["brain-2","store-1"]',
    'first-ports.json': '{"store-1":1,"brain-2":2}',
    'drawn.json': '{"store.members[0].peerPort":1,"apiLoadBalancer.port":3}',
  });
});

/** Migrates, and fails the rename after the first `count` ones. Every step of the migration ends with a rename. */
async function migrateUntil(state: StateDirectory, count: number): Promise<'finished' | 'interrupted'> {
  const { renameSync } = fs;
  let left = count;
  fs.renameSync = (from, to) => {
    if (left-- === 0) throw new Error('interrupted');
    renameSync(from, to);
  };
  syncBuiltinESMExports();
  const [result] = await Promise.allSettled([migrateState(state, ['store-1', 'store-2'])]);
  fs.renameSync = renameSync;
  syncBuiltinESMExports();
  return result.status === 'fulfilled' ? 'finished' : 'interrupted';
}

for (const [kind, files] of Object.entries({ 'local cluster': local, server })) {
  void t.test(`the migration of a ${kind} can be interrupted at each step and repeated`, async (t) => {
    const whole = createState(t, files);
    await migrateState(whole, ['store-1', 'store-2']);
    let count = 0;
    for (let state = createState(t, files); (await migrateUntil(state, count)) === 'interrupted'; count++) {
      t.throws(() => checkStateFormat(state), { code: 'STATE_NOT_MIGRATED' });
      await migrateState(state, ['store-1', 'store-2']);
      t.strictSame(readFiles(state), readFiles(whole), `after ${count} renames`);
      state = createState(t, files);
    }
    t.ok(count >= 3, 'several steps were interrupted');
  });
}

void t.test("a server's store and config get their new names, and no link keeps the former one", async (t) => {
  const state = createState(t, server);
  await migrateState(state);
  t.equal(readFileSync(join(state.store('a'), 'witness'), 'utf8'), 'one');
  t.match(readFileSync(join(state.acceptedConfig, 'config.json'), 'utf8'), /^\{"store":/);
  t.notOk(existsSync(join(state.root, 'brain')));
  symlinkSync('store', join(state.root, 'brain'));
  await migrateState(state);
  t.notOk(existsSync(join(state.root, 'brain')), 'the link that 0.2.0 left is removed');
  t.ok(existsSync(join(state.store('a'), 'witness')));
});

void t.test('older and newer state is left as it is', async (t) => {
  const { 'addresses.json': _, ...olderServer } = server;
  for (const files of [olderServer, { ...local, 'nodes/node-1/pods/': '' }, { ...local, format: '2\n' }]) {
    const state = createState(t, files);
    const before = readFiles(state);
    await migrateState(state, ['store-1', 'store-2']);
    t.strictSame(readFiles(state), before);
    t.throws(() => checkStateFormat(state), { code: /^STATE_TOO_(OLD|NEW)$/ });
  }
});
