/** Installs the npm package `flotilla-store` and uses it. `make release` passes its own tarball as `STORE_TARBALL`. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import * as wholeModule from 'flotilla/store';
import t from 'tap';
import { root } from '../../support/readme.ts';
import { startMembers } from './members.ts';

t.test('the package flotilla-store has the store, its client and its command in at most 8 MB', async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'flotilla-store-package-'));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  const run = async (command: string, ...args: readonly string[]) =>
    (await promisify(execFile)(command, args, { cwd })).stdout.trim();
  writeFileSync(join(cwd, 'package.json'), '{ "private": true }');
  const tarball =
    process.env['STORE_TARBALL'] ?? `./${await run('npm', 'pack', '--silent', join(root, 'packages/cli/dist-store'))}`;
  await run('npm', 'install', '--offline', '--no-audit', '--no-fund', tarball);
  const installedBytes = 1024 * parseInt(await run('du', '-sk', 'node_modules'), 10);
  t.ok(installedBytes <= 8_000_000, `it takes ${installedBytes} bytes on disk`);
  const exported = await run(process.execPath, '-p', "Object.keys(require('flotilla-store')).sort().join()");
  t.equal(
    exported,
    Object.keys(wholeModule)
      .filter((name) => !['default', 'module.exports'].includes(name))
      .join(),
  );

  const command = join(cwd, 'node_modules/.bin/flotilla-store');
  t.match(await run(command, 'restore', '--help'), '--data-dir');
  const { endpoints } = await startMembers(t, [process.execPath, command], 1);
  const [peerUrl, clientUrl] = (await reservePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  writeFileSync(
    join(cwd, 'program.mts'),
    `import { connect, startMember, startStore } from 'flotilla-store';
     await using store = await startStore({ dataDir: 'store' });
     await using member = await startMember({
       name: 'a', bootstrap: true, dataDir: 'member', peers: { a: '${peerUrl}' }, clientUrl: '${clientUrl}',
     });
     for (const endpoints of [${JSON.stringify(endpoints)}, store.endpoints, ['${clientUrl}']]) {
       await using client = await connect({ endpoints });
       await using lock = await client.lock('lock');
       console.log(await lock.json<number>().update('count', (count = 0) => count + 1));
       // @ts-expect-error: the values are numbers
       void (() => lock.json<number>().put('count', 'one'));
     }`,
  );
  const types = ['--types', 'node', '--typeRoots', join(root, 'node_modules/@types')];
  await run(
    join(root, 'node_modules/.bin/tsc'),
    '--strict',
    '--target',
    'es2022',
    '--module',
    'nodenext',
    ...types,
    'program.mts',
  );
  t.equal(await run(process.execPath, 'program.mjs'), '1\n1\n1');
});
