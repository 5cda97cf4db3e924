/**
 * The `tap` command starts this script with the path of a test's TypeScript source (see `.taprc`). It builds what the
 * test needs, and starts the test with the same command and environment as `make test` does.
 */
import { spawnSync } from 'node:child_process';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const file = relative(root, process.argv[2]);

// The `tap` command patches `spawn` to pass its coverage hooks to every descendant in NODE_OPTIONS. The compiler, pods
// and processes of other users can't load them.
const run = (command, options) => spawnSync('env', ['-u', 'NODE_OPTIONS', ...command], options);

function make(target) {
  const { status } = run(['make', '-s', target], { cwd: root, stdio: [0, 2, 2] });
  if (status !== 0) process.exit(1);
}

make('testable');
const { isShort, sizeAndSeed } = await import('../../../dist-test/support/runner/suites.js');
if (!isShort(file)) make('build');
const { commandFor } = await import('../../../dist-test/support/runner/command.js');
const { testEnvironment, useUsualDefaults, withStateHome } =
  await import('../../../dist-test/support/runner/test-environment.js');
const { collectInvalidWrites } = await import('../../../dist-test/support/runner/invalid-writes.js');

useUsualDefaults();
const invalidWrites = collectInvalidWrites();
const environment = { ...testEnvironment(sizeAndSeed(undefined, process.env)), ...invalidWrites.env };
const command = commandFor([file], ['--enable-source-maps']);
const { status } = await withStateHome(environment, async (env) => run(command, { env, stdio: 'inherit' }));
const failures = invalidWrites.close();
for (const failure of failures) console.error(failure);
process.exitCode = failures.length > 0 ? 1 : (status ?? 1);
