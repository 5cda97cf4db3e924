/** Faults that only newer releases of Node have. CI builds with the installed Node, but a user's `make up` builds with theirs. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { flotillaCommand, runCommand } from '../support/cluster.ts';
import { root } from '../support/readme.ts';
import { nodeBinaryPath } from '../support/tools.ts';

const node = nodeBinaryPath('26');
const skip = !existsSync(node) && process.env['CI'] !== 'true' && '`make other-nodes` installs the newest Node';

t.test('the newest Node bundles a command that runs', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-newest-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const bundle = join(directory, 'bundle');
  const bundled = await runCommand(node, [join(root, 'packages/cli/scripts/bundle.js'), '--for-up', '--into', bundle]);
  t.equal(bundled.code, 0, bundled.stderr);
  const { stdout, stderr } = await runCommand(node, [join(bundle, 'start.cjs'), 'dns', '--help']);
  t.match(stdout, /^flotilla dns: /, stderr);
});

t.test('the command collects garbage last, so that no compiler thread blocks its exit', { skip }, async (t) => {
  const { code, stdout } = await runCommand(node, ['--trace-gc', flotillaCommand, '--version']);
  t.equal(code, 0);
  // V8 gives `testing` as the reason for a collection that a script has asked for.
  t.match(stdout, /Mark-Compact.* testing/);
});
