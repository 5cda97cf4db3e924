import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

t.test('15,000 nodes and 150,000 pods take less than 1 GB', async (t) => {
  const program = fileURLToPath(new URL('support/many-pods-process.js', import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [program]);
  t.comment(`${stdout.trim()} MiB at most`);
  t.ok(Number(stdout) > 100);
  t.ok(Number(stdout) < 1_000_000_000 / 2 ** 20);
});
