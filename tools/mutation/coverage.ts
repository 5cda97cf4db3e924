/**
 * The implementation of `make test COVERAGE=1`, which prints the lines that no test of `make test` executes. If `PACKAGE` is
 * set, only that package's tests run and only its sources are shown. `ONLY` selects different test files. Code that
 * runs inside the bundled `flotilla` command is not counted.
 */
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Report } from 'c8';
import { root } from '#support/runner/suites.js';
import { workspaces } from '#support/workspaces.js';
import { packageDirectory } from './package-directory.ts';

const { PACKAGE, ONLY } = process.env;
const directories = PACKAGE ? [packageDirectory(PACKAGE)] : [...workspaces.values()];
const only = ONLY || directories.map((directory) => `${directory}/test/`).join(' ');

process.chdir(root);
const profiles = mkdtempSync(join(tmpdir(), 'flotilla-coverage-'));
try {
  // Make the directory world-writable, because some tests run the code as another user.
  chmodSync(profiles, 0o777);
  const env = { ...process.env, ONLY: only, NODE_V8_COVERAGE: profiles };
  const tests = spawnSync(process.execPath, ['dist-test/run.js', 'short'], { stdio: 'inherit', env });
  const options = {
    tempDirectory: profiles,
    mergeAsync: true,
    all: true,
    src: directories.map((directory) => `${directory}/dist`),
    include: directories.map((directory) => `${directory}/dist/**`),
    exclude: ['**/dist/bundle/**', '**/*.d.{ts,cts}'],
    reportsDirectory: 'coverage',
    reporter: ['text', 'html'],
    // Remove the width limit, which would truncate the table's list of uncovered lines.
    reporterOptions: { text: { maxCols: 0, skipFull: true } },
  };
  await new Report(options).run();
  console.log('Open coverage/index.html to see the coverage of each line.');
  process.exitCode = tests.status ?? 1;
} finally {
  rmSync(profiles, { recursive: true, force: true });
}
