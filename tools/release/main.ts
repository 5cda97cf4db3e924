/**
 * `make release`: builds the npm packages of the present commit twice, compares the two builds, runs the README's examples against the
 * installed package, and writes the files of a release to `release/`. It publishes nothing. docs/internals/releasing.md
 * describes the procedure.
 *
 *     node dist-tools/release/main.js NODE…     the paths of the Node binaries on which the examples run
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { root } from '#support/runner/suites.js';
import { checkGitInstalls } from './git-install.ts';
import { type Tarballs, packCommit } from './pack-commit.ts';
import { examplesMissing, runReadmeExamples } from './readme-examples.ts';

const outputOf = (command: string, ...args: readonly string[]): string =>
  execFileSync(command, args, { cwd: root, encoding: 'utf8', maxBuffer: 64 << 20 });
const sha256 = (path: string): string => createHash('sha256').update(readFileSync(path)).digest('hex');
const report = (text: string): void => console.log(`release: ${text}`);

/** Builds the commit in two directories, time zones and locales. @returns the tarballs of one build @throws Error if they differ */
function buildTwice(commit: string, work: string): Tarballs {
  report('building the package in a fresh clone');
  const first = packCommit(commit, join(work, 'first'), { TZ: 'UTC', LC_ALL: 'C' });
  report('building it again in another clone');
  const second = packCommit(commit, join(work, 'second', 'clone'), { TZ: 'Asia/Tokyo', LC_ALL: 'C.UTF-8' });
  const differing = (['whole', 'store'] as const).find((name) => sha256(first[name]) !== sha256(second[name]));
  if (differing === undefined) return first;
  const compare = 'mkdir a b; tar -xzf "$0" -C a; tar -xzf "$1" -C b; diff -rq a b';
  const { stdout } = spawnSync('sh', ['-ec', compare, first[differing], second[differing]], {
    cwd: work,
    encoding: 'utf8',
  });
  throw new Error(`the two builds differ:\n${stdout || 'their files are equal, but their archives are not'}`);
}

function testStorePackage({ store }: Tarballs, node: string): void {
  const env = { ...process.env, STORE_TARBALL: store, CI: 'true', TAP_GREP: undefined };
  const argv = ['dist-test/run.js', 'test/integration/store-client/store-package.test.ts'];
  execFileSync(node, argv, { cwd: root, env, stdio: 'inherit' });
}

/** Writes the tarballs, the bill of materials, the licenses and their checksums to `directory`. */
function writeRelease({ whole: tarball, store }: Tarballs, directory: string): void {
  const fromBundle = (name: string): string =>
    outputOf('tar', '-xzOf', tarball, `package/packages/cli/dist/bundle/${name}`);
  const [packageName, billName] = [basename(tarball), basename(tarball).replace(/\.tgz$/, '.cdx.json')];
  mkdirSync(directory);
  copyFileSync(tarball, join(directory, packageName));
  copyFileSync(store, join(directory, basename(store)));
  writeFileSync(join(directory, billName), fromBundle('sbom.cdx.json'));
  writeFileSync(join(directory, 'LICENSES.txt'), fromBundle('LICENSES.txt'));
  const sums = [packageName, basename(store), billName, 'LICENSES.txt'].map(
    (name) => `${sha256(join(directory, name))}  ${name}\n`,
  );
  writeFileSync(join(directory, 'SHA256SUMS'), sums.join(''));
}

function release(nodes: readonly string[]): void {
  if (nodes.length === 0) throw new Error('name the Node binaries on which the examples run, as `make release` does');
  const changes = outputOf('git', 'status', '--porcelain');
  if (changes !== '') throw new Error(`a release is made of a commit. Commit or remove these changes:\n${changes}`);
  const missing = examplesMissing();
  if (missing) throw new Error(`the README's examples cannot run here: ${missing}. See docs/internals/releasing.md`);
  const commit = outputOf('git', 'rev-parse', 'HEAD').trim();
  const versions = nodes.map((node) => outputOf(node, '--version').trim());
  const target = join(root, 'release');
  // Delete the files of an earlier release first, so that they cannot be mistaken for this run's output if it fails.
  rmSync(target, { recursive: true, force: true });
  const work = mkdtempSync(join(tmpdir(), 'flotilla-release-'));
  // Make the directory readable by all, because the README's examples run as an ordinary user.
  chmodSync(work, 0o755);
  report(`working in ${work}, which is kept if a step fails`);

  const tarballs = buildTwice(commit, work);
  const tarball = tarballs.whole;
  report(`both builds have the SHA-256 checksum ${sha256(tarball)}`);
  for (const [index, node] of nodes.entries()) {
    report(`running the README's examples on Node ${versions[index]}`);
    runReadmeExamples({ tarball, node, directory: join(work, `project-${index}`) });
    testStorePackage(tarballs, node);
  }
  report('installing the commit from its Git URL');
  checkGitInstalls({ commit, tarball, directory: join(work, 'from-git') });
  writeRelease(tarballs, target);
  const tools = `Node ${outputOf('node', '--version').trim()} and npm ${outputOf('npm', '--version').trim()}`;
  const record = [
    `${basename(tarball)} was built twice from commit ${commit}, with ${tools}.`,
    `Both builds have the SHA-256 checksum ${sha256(tarball)}.`,
    `The README's examples passed on Node ${versions.join(' and ')}.`,
  ];
  writeFileSync(join(target, 'BUILD.txt'), `${record.join('\n')}\n`);
  rmSync(work, { recursive: true });
  [...record, 'The files are in release/. Nothing was published.'].forEach(report);
}

try {
  release(process.argv.slice(2).map((node) => resolve(node)));
} catch (error) {
  console.error(`release: ${errorMessageOf(error)}`);
  process.exitCode = 1;
}
