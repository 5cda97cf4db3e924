/** Checks the scheduler's peak memory use for a very large cluster, which is loaded in a child process. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

t.test('the scheduler uses less than 1 GB of memory for 15,000 nodes and 150,000 pods', async (t) => {
  const program = fileURLToPath(new URL('support/many-pods-process.js', import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [program]);
  t.comment(`${stdout.trim()} MiB at most`);
  t.ok(Number(stdout) > 100);
  t.ok(Number(stdout) < 1_000_000_000 / 2 ** 20);
});
