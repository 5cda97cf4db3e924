/**
 * Tests for problems that occur only on newer Node.js releases. CI builds with the installed Node.js, but a user's
 * `make up` builds with whatever version the user has.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { testCore } from '../core.ts';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { root } from '../../support/readme.ts';
import { nodeBinaryPath } from '../../support/tools.ts';

const node = nodeBinaryPath('26');
const skip = !existsSync(node) && process.env['CI'] !== 'true' && '`make other-nodes` installs the newest Node';

t.test('the core works on the newest supported Node.js', { skip }, (t) => testCore(t, node));

t.test('the flotilla command works when its bundle is built and run with the newest Node.js', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-newest-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const bundle = join(directory, 'bundle');
  const bundled = await runCommand(node, [join(root, 'packages/cli/scripts/bundle.js'), '--for-up', '--into', bundle]);
  t.equal(bundled.code, 0, bundled.stderr);
  const { stdout, stderr } = await runCommand(node, [join(bundle, 'start.cjs'), 'dns', '--help']);
  t.match(stdout, /^flotilla dns: /, stderr);
});

t.test(
  'the flotilla command runs a garbage collection before it exits, so that no compiler thread blocks the exit',
  { skip },
  async (t) => {
    // The flag `--version` is answered before the program starts, so this runs the command.
    const { code, stdout } = await runCommand(node, ['--trace-gc', flotillaCommand, 'version']);
    t.equal(code, 0);
    // V8 logs `testing` as the reason for a garbage collection that a script requested.
    t.match(stdout, /Mark-Compact.* testing/);
  },
);
