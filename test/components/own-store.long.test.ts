/**
 * The API server's own tests, and those of its clients, run on a real etcd (`ETCD_PATH`). Here each runs on our store, started as they start
 * etcd: by the same flags.
 */
import { chmodSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { flotillaCommand } from '../e2e/support/cluster.ts';
import { spawnTests } from '../runner/spawn-tests.ts';
import { root } from '../runner/suites.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-own-store-'));
t.teardown(() => rmSync(directory, { recursive: true, force: true }));
const store = join(directory, 'store');
writeFileSync(store, `#!/bin/sh\nexec '${process.execPath}' '${flotillaCommand}' brain "$@"\n`);
chmodSync(store, 0o755);

const sources = [
  'packages/control-plane/apiserver/test',
  'test/components',
  'test/conformance/kubernetes/access/attacks',
]
  .flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  )
  .filter((file) => file.endsWith('.test.ts') && !file.endsWith('.long.test.ts'))
  .filter((file) => /start(?:Cluster|TestApiServer)\(/u.test(readFileSync(join(root, file), 'utf8')));

/** The small size keeps the files that lean most on the store: transactions and watches. */
const core = /\/(writes|watch-resume)\.test\.ts$/u;
const env = { ETCD_PATH: store };

t.test('on our store', async (t) => {
  const chosen = sources.filter((file) => core.test(file));
  t.ok(chosen.length >= 2, `${chosen.length} files`);
  await spawnTests(t, chosen, { env });
});

t.test('the other files, on our store', fullSizeOnly, async (t) => {
  const others = sources.filter((file) => !core.test(file));
  t.ok(others.length >= 19, `${others.length} files`);
  await spawnTests(t, others, { env });
});
