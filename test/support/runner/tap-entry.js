/**
 * The `tap` command starts this script with the path of a test's TypeScript source (see `.taprc`). It builds what the
 * test needs, and starts the test with the same command and environment as `make test` does.
 */
import { spawnSync } from 'node:child_process';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const file = relative(root, process.argv[2]);

// The `tap` command passes its coverage hooks to every descendant in this variable, including pods and processes of
// other users, which can't load them.
delete process.env.NODE_OPTIONS;

function make(target) {
  const { status } = spawnSync('make', ['-s', target], { cwd: root, stdio: [0, 2, 2] });
  if (status !== 0) process.exit(1);
}

make('testable');
const { isShort, sizeAndSeed } = await import('../../../dist-test/support/runner/suites.js');
if (!isShort(file)) make('build');
const { commandFor } = await import('../../../dist-test/support/runner/command.js');
const { testEnvironment, withStateHome } = await import('../../../dist-test/support/runner/test-environment.js');

const [program, ...args] = commandFor([file]);
const environment = testEnvironment(sizeAndSeed(undefined, process.env));
const { status } = await withStateHome(environment, async (env) => spawnSync(program, args, { env, stdio: 'inherit' }));
process.exitCode = status ?? 1;
