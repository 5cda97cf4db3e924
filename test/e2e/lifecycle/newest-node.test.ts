/** CI builds with the installed Node. A user who types `make up` builds with their own, which may be the newest. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { runCommand } from '../support/cluster.ts';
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
