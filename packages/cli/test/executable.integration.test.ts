/** Tests the first lines of the `flotilla` executable. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import t from 'tap';

const executable = fileURLToPath(new URL('../bin/flotilla.js', import.meta.url));

await t.test("Node does not obey the file of Flotilla's --env-file", async (t) => {
  const cwd = t.testdir({
    env: 'NODE_OPTIONS=--require ./absent.js\nTAG=7\n',
    'compose.yaml': 'name: a\nservices: {web: {image: "web:$TAG"}}',
  });
  const args = ['compose', '--env-file', 'env', 'config', '--images'];
  const { stdout, stderr } = spawnSync(executable, args, {
    cwd,
    env: { PATH: process.env['PATH'], HOME: cwd },
    encoding: 'utf8',
  });
  t.strictSame([stdout, stderr], ['web:7\n', '']);
});
