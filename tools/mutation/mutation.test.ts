/**
 * Tests the parts of `make mutation` that its score and the machine's safety depend on: switching mutants on, and
 * isolating the tests that run them.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { missingTools } from '#support/tools.js';
import { root } from '#support/runner/suites.js';
import { compileInto } from './copy.ts';
import { findMutants, plantMutants } from './mutants.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-mutation-test-'));
t.teardown(() => rmSync(directory, { recursive: true }));

t.test(
  'an inserted mutant changes the program only while it is active, and is recorded when its code is reached',
  async (t) => {
    const content = 'const unused = (n: number) => n - 1;\nconsole.log(((n: number) => n + 1)(3));';
    const sources = [{ name: 'example/src/main.ts', content }];
    const sample = (await findMutants(sources)).filter(({ mutatorName }) => mutatorName === 'ArithmeticOperator');
    const { files, mutants } = await plantMutants(sample, { sources, controlDirectory: directory });
    mkdirSync(join(directory, 'example/dist'), { recursive: true });
    compileInto(directory, files);
    const [unreached = '', reached = ''] = mutants.map(({ id }) => id);
    const printed = ['', unreached, reached].map((active) => {
      writeFileSync(join(directory, 'active'), active);
      return execFileSync(process.execPath, [join(directory, 'example/dist/main.js')], { encoding: 'utf8' });
    });
    t.strictSame(printed, ['4\n', '4\n', '2\n']);
    const noted = readFileSync(join(directory, 'reached'), 'utf8').split('\n');
    t.strictSame([noted.includes(unreached), noted.includes(reached)], [false, true]);
  },
);

const isolate = join(root, 'tools/mutation/isolate.sh');
const lacksNamespaces = spawnSync('unshare', ['--map-current-user', 'true']).status !== 0 && 'needs user namespaces';

t.test(
  'a command run by isolate.sh can write only to its own directory, and cannot see other processes',
  { skip: missingTools('ip') || lacksNamespaces },
  (t) => {
    const outside = join(root, 'dist-test/written-by-a-mutant');
    const script = `touch "$0/inside"; touch "$1" || echo read-only; kill -0 ${process.pid} || echo alone`;
    const { stdout } = spawnSync(isolate, [directory, 'sh', '-c', script, directory, outside], {
      cwd: directory,
      encoding: 'utf8',
    });
    t.equal(stdout, 'read-only\nalone\n');
    t.strictSame([existsSync(join(directory, 'inside')), existsSync(outside)], [true, false]);
    t.end();
  },
);
