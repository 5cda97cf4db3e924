/**
 * Builds only what the test files that `ONLY` chooses need, so that an edit reaches its tests in seconds: `build-for-tests.js short|all`.
 * Their packages are compiled and type-checked. The command is bundled only if one of the files runs it.
 */
import { spawnSync } from 'node:child_process';
import { needsBundle, needsWholeBundle } from './needs-bundle.ts';
import { allTestFiles, root, selectFiles } from './suites.ts';

const files = selectFiles(allTestFiles(), {
  suite: process.argv[2] === 'all' ? 'all' : 'short',
  only: process.env['ONLY'],
});
const projects = new Set(files.map((file) => file.replace(/(^|\/)test\/.*/, '$1test')));

function run(program: string, ...args: readonly string[]): void {
  const { status } = spawnSync(program, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

if (files.some(needsBundle)) run('make', '--no-print-directory', files.some(needsWholeBundle) ? 'bundle' : 'command');
run('node_modules/.bin/tsc', '-b', ...projects);
