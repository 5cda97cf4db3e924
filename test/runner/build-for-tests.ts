/**
 * Builds only what the test files selected by `ONLY` need, so that tests can run within seconds of an edit. Usage:
 * `build-for-tests.js short|all`. It compiles and type-checks the packages of those files, and bundles the `flotilla`
 * command only if one of them runs it.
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
