/**
 * Runs several test files in this process, one after another, so that their modules are loaded only once. Usage:
 * `shared-process.js FILE…`.
 *
 * Each file becomes a subtest. While it runs, the tests and hooks that it registers on tap's root go to that subtest,
 * so that its teardown runs before the next file starts. A comment after it gives its CPU time.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import root from 'tap';
import { takeChildCpuSeconds } from './cpu-time.ts';
import { compiledPath, root as repository } from './suites.ts';

const perFile = ['test', 'before', 'beforeEach', 'afterEach', 'teardown', 'testdir', 'intercept', 'capture'] as const;
const runSubtest = root.test.bind(root);

for (const file of process.argv.slice(2)) {
  // tap would name the fixture directory after all arguments of this process.
  const testdir = join(repository, '.tap/fixtures', file);
  const before = process.cpuUsage();
  await runSubtest(file, { testdir }, async (t) => {
    for (const name of perFile) Object.assign(root, { [name]: t[name].bind(t) });
    await import(pathToFileURL(compiledPath(file)).href);
  });
  const { user, system } = process.cpuUsage(before);
  root.comment(`CPU: ${((user + system) / 1e6).toFixed(1)} s, children ${takeChildCpuSeconds().toFixed(1)} s: ${file}`);
}

// A failed test may have left a server open, which would hide its failure until the runner's timeout.
if (!root.passing()) setTimeout(() => process.exit(1), 5000).unref();
