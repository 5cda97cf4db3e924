/** Tests the in-memory state directory with the path functions of Windows. */
import { execFileSync } from 'node:child_process';
import t from 'tap';

const program = `const { join, sep } = path.win32;
import(process.argv[1]).then(async ({ createMemoryDatabases, createMemoryStateDirectory }) => {
  Object.assign(path, { join, sep });
  require('node:module').syncBuiltinESMExports();
  const databases = createMemoryDatabases();
  await databases.open({ directory: join('/state', 'generation-000001'), createIfMissing: true });
  console.log(...(await createMemoryStateDirectory(join('/state'), databases).generations()));
})`;

t.test('an in-memory state directory finds its generations if paths have backslashes', async (t) => {
  const store = new URL('../../dist/index.js', import.meta.url).href;
  t.equal(execFileSync(process.execPath, ['-e', program, store], { encoding: 'utf8' }), 'generation-000001\n');
});
