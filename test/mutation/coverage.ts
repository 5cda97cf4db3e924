/**
 * `make coverage`: prints the lines that no test of `make test` runs. With `PACKAGE`, only that package's tests run and only its sources
 * are shown; `ONLY` chooses other test files. Code that a test runs inside the bundled `flotilla` command is not counted.
 */
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Report } from 'c8';
import { root } from '../runner/suites.ts';
import { packageDirectory, workspaces } from '../workspaces.ts';

const { PACKAGE, ONLY } = process.env;
const directories = PACKAGE ? [packageDirectory(PACKAGE)] : [...workspaces.values()];
const only = ONLY || directories.map((directory) => `${directory}/test/`).join(' ');

process.chdir(root);
const profiles = mkdtempSync(join(tmpdir(), 'flotilla-coverage-'));
try {
  // Some tests run the code as another user.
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
    // With a limit on its width, the table would cut off the list of lines.
    reporterOptions: { text: { maxCols: 0, skipFull: true } },
  };
  await new Report(options).run();
  console.log('coverage/index.html shows each line.');
  process.exitCode = tests.status ?? 1;
} finally {
  rmSync(profiles, { recursive: true, force: true });
}
