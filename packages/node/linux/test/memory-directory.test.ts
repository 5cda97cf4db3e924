import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openMemoryDirectory, removeMemoryDirectoriesBelow } from '@flotilla/linux';
import t from 'tap';

const skip = process.platform !== 'linux' && 'needs Linux';

t.test("a cluster's memory directories are removed, and not those of its neighbor", { skip }, async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-memory-test-'));
  t.teardown(async () => {
    await removeMemoryDirectoriesBelow(root);
    rmSync(root, { recursive: true });
  });
  const paths = ['one/pods', 'one/containers', 'one-more/pods'].map((name) => {
    mkdirSync(join(root, name), { recursive: true });
    return openMemoryDirectory(join(root, name))?.path() ?? '';
  });
  await removeMemoryDirectoriesBelow(join(root, 'one'));
  t.same(paths.map(existsSync), [false, false, true]);
});
