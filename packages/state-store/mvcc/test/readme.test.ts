/** Runs the code example in the store package's README. */
import { execFile } from 'node:child_process';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

t.test("the example in the store package's README prints the output that its comments show", async (t) => {
  const readme = await readFile(new URL('../README.md', import.meta.url), 'utf8');
  const example = /```ts\n(.*?)```/s.exec(readme)?.[1] ?? '';
  const promised = [...example.matchAll(/console\.log\(.*\); \/\/ (.*)/g)].map((match) => match[1]);
  // The example is written inside the test folder, so that its package imports resolve.
  const path = new URL('./readme-example.mjs', import.meta.url);
  await writeFile(path, example);
  t.teardown(() => rm(path));
  const { stdout } = await promisify(execFile)(process.execPath, [fileURLToPath(path)]);
  t.same(stdout.trim().split('\n'), promised);
  t.ok(promised.length > 0);
});
