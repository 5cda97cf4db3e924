/** Tests `removeTree`, including very deep trees and a symlink race by a hostile container. */
import { once } from 'node:events';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { unshareCommand, removeTree } from '@flotilla/linux';
import { exchangeLoop } from './support/exchange-loop.ts';

const withPerl = needs('Linux', 'perl');
/** The fallback to rm(1) runs under this command, which an ordinary user may be forbidden. */
const canFallBack = spawnSync('env', [...unshareCommand(), 'true']).status === 0;
const names = Array.from({ length: 30 }, (_, index) => `file-${index}`);

function temporaryDirectory(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-remove-'));
  t.teardown(() => removeTree(directory));
  return directory;
}

function createFiles(directory: string): string {
  mkdirSync(directory, { recursive: true });
  for (const name of names) writeFileSync(join(directory, name), '');
  return directory;
}

void t.test('removeTree removes a tree, a file or a symlink, and keeps the target of a symlink', async (t) => {
  const directory = temporaryDirectory(t);
  const outside = createFiles(join(directory, 'outside'));
  createFiles(join(directory, 'tree/a/b'));
  for (const link of ['link', 'tree/a/link']) symlinkSync(outside, join(directory, link));
  writeFileSync(join(directory, 'file'), '');
  for (const name of ['tree', 'link', 'file', 'absent']) await removeTree(join(directory, name));
  t.same(readdirSync(directory), ['outside']);
  t.equal(readdirSync(outside).length, names.length);
});

void t.test(
  'removeTree removes very deep trees, directories of mode 000 and names that are not UTF-8',
  { skip: withPerl.skip || (!canFallBack && 'needs user namespaces') },
  async (t) => {
    const tree = createFiles(join(temporaryDirectory(t), 'tree'));
    writeFileSync(Buffer.from(join(tree, '\xff'), 'latin1'), '');
    execFileSync('perl', ['-e', 'mkdir "deep" and chdir "deep" or die for 1 .. 1000; mkdir "closed", 0'], {
      cwd: tree,
    });
    await removeTree(tree);
    t.notOk(existsSync(tree));
  },
);

void t.test(
  'removeTree deletes nothing outside the tree if a directory is swapped with a symlink during the removal',
  withPerl,
  async (t) => {
    const directory = temporaryDirectory(t);
    const outside = createFiles(join(directory, 'outside'));
    for (let round = 0; round < 20; round += 1) {
      const volume = join(directory, `volume-${round}`);
      const paths = Array.from({ length: 10 }, (_, index) => join(volume, `pair-${index}`)).flatMap((pair) => {
        createFiles(join(pair, 'way'));
        symlinkSync(outside, join(pair, 'link'));
        return [join(pair, 'way'), join(pair, 'link')];
      });
      const [file = '', ...args] = exchangeLoop(paths);
      const attacker = spawn(file, args);
      await once(attacker.stdout, 'data');
      // A failure is acceptable here: the removal may lose the race, and real callers then retry.
      await Promise.allSettled([removeTree(volume)]);
      attacker.kill();
      await once(attacker, 'exit');
      await removeTree(volume);
    }
    t.equal(readdirSync(outside).length, names.length);
    t.same(readdirSync(directory), ['outside']);
  },
);
