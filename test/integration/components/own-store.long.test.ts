/**
 * Runs the tests of the API server and of its clients against Flotilla's store. Those tests normally start a real etcd
 * from `ETCD_PATH`. Here `ETCD_PATH` points to a wrapper that starts the store with the same flags.
 */
import { chmodSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { flotillaCommand } from '../../support/cluster.ts';
import { commandFor } from '../../support/runner/command.ts';
import { root } from '../../support/runner/suites.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-own-store-'));
t.teardown(() => rmSync(directory, { recursive: true, force: true }));
const store = join(directory, 'store');
writeFileSync(store, `#!/bin/sh\nexec '${process.execPath}' '${flotillaCommand}' store "$@"\n`);
chmodSync(store, 0o755);

const sources = [
  'packages/control-plane/apiserver/test',
  'test/integration/components',
  'test/conformance/kubernetes/access/attacks',
]
  .flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  )
  .filter((file) => file.endsWith('.test.ts') && !file.endsWith('.long.test.ts'))
  .filter((file) => /start(?:Cluster|TestApiServer)\(/u.test(readFileSync(join(root, file), 'utf8')));

/**
 * Matches the test files that are included in every test run, not only in a full-size one. They depend most on the
 * store, because they cover transactions and watches.
 */
const core = /\/(writes|watch-resume)\.test\.ts$/u;

async function runOnOwnStore(t: Test, files: readonly string[]): Promise<void> {
  for (const file of files) {
    const [program, ...args] = commandFor([file]);
    await t.spawn(program, args, { name: file, env: { ...process.env, ETCD_PATH: store } });
  }
}

t.test("the API server's write and watch-resume tests pass with Flotilla's store in place of etcd", async (t) => {
  const chosen = sources.filter((file) => core.test(file));
  t.ok(chosen.length >= 2, `${chosen.length} files`);
  await runOnOwnStore(t, chosen);
});

t.test(
  "the API server and client tests, other than the write and watch-resume tests, pass with Flotilla's store in place of etcd",
  fullSizeOnly,
  async (t) => {
    const others = sources.filter((file) => !core.test(file));
    t.ok(others.length >= 19, `${others.length} files`);
    await runOnOwnStore(t, others);
  },
);
