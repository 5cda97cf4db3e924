/** Runs the tests that follow the README against an installed package instead of the clone. */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { missingTools } from '#support/tools.js';
import { hostsMissing } from '#support/hosts/hosts.js';
import { root } from '#support/runner/suites.js';

const readmeTests = ['test/e2e/newcomer.test.ts', 'test/e2e/readme.long.test.ts'];

/** Returns what this machine lacks to run all of the README's examples, or false. */
export function examplesMissing(): string | false {
  return hostsMissing() || missingTools('etcdctl', 'make', 'curl', 'systemd-analyze');
}

export interface ExamplesOptions {
  readonly tarball: string;
  /** The path of the Node binary that runs Flotilla and the examples. */
  readonly node: string;
  /** The project in which the package is installed. It must not exist yet. */
  readonly directory: string;
}

/** Installs the tarball in an empty directory, and runs the README's examples there. @throws Error if one fails or is skipped */
export function runReadmeExamples({ tarball, node, directory }: ExamplesOptions): void {
  mkdirSync(directory);
  writeFileSync(join(directory, 'package.json'), '{ "private": true }');
  execFileSync('npm', ['install', '--offline', '--no-audit', '--no-fund', tarball], {
    cwd: directory,
    stdio: 'inherit',
  });
  const modules = join(directory, 'node_modules');
  // Copy the files that the README's commands refer to. The Makefile is copied too, so that `make up` works here and
  // starts the installed `flotilla`.
  for (const name of ['README.md', 'cluster-configs', 'examples', 'proto'])
    cpSync(join(modules, 'flotilla', name), join(directory, name), { recursive: true });
  cpSync(join(root, 'Makefile'), join(directory, 'Makefile'));
  // The README's gRPC example needs its own client library, so link it from the repository.
  symlinkSync(join(root, 'node_modules/@grpc'), join(modules, '@grpc'));
  const env = {
    ...process.env,
    PATH: [dirname(node), process.env['PATH']].join(delimiter),
    INSTALLED_PROJECT: directory,
    SIZE: 'full',
    // With `CI=true`, the test runner counts a skipped test as a failure.
    CI: 'true',
    TAP_GREP: undefined,
  };
  const { status } = spawnSync(node, ['dist-test/run.js', ...readmeTests], { cwd: root, env, stdio: 'inherit' });
  if (status !== 0) throw new Error(`the README's examples have failed on ${node}`);
}
