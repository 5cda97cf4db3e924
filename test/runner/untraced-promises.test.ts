/**
 * Tests that an uncaught error still fails the running test when `untraced-promises.ts` has replaced tap's async hook.
 */
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { runCommand } from '../e2e/support/cluster.ts';

const program = `
  import t from 'tap';
  const forEver = (t, fail) => new Promise(() => (t.teardown(() => t.parent.comment('torn down')), fail()));
  t.test('timer', (t) => forEver(t, () => setTimeout(() => { throw new Error('thrown'); })));
  t.test('promise', (t) => forEver(t, () => Promise.reject(new Error('rejected'))));
  t.test('sound', async (t) => t.pass());
`;

t.test(
  'with untraced-promises loaded, an uncaught error causes the running test to fail and be torn down, and later tests still run',
  async (t) => {
    const preload = new URL('untraced-promises.js', import.meta.url);
    const args = ['--import', preload.href, '--input-type=module', '-e', program];
    const { code, stdout } = await runCommand(process.execPath, args, { cwd: fileURLToPath(new URL('..', preload)) });
    t.equal(code, 1);
    t.match(
      stdout,
      /not ok 1 - thrown[^]*^not ok 1 - timer[^]*not ok 1 - rejected[^]*^not ok 2 - promise[^]*^ok 3 - sound/m,
    );
    t.equal(stdout.match(/^# torn down$/gm)?.length, 2);
  },
);
