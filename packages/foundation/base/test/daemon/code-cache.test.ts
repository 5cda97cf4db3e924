/**
 * Tests the V8 code cache: that its files are private to the user, and that scripts still run when the cache is damaged
 * or unavailable.
 */
import { execFile } from 'node:child_process';
import { chmod, mkdir, mkdtemp, readFile, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createDirectory, override } from '../support/bench.ts';
import t, { type Test } from 'tap';
import { runScript, saveCodeCache } from '../../dist/program/code-cache.js';

const run = promisify(execFile);
const codeCache = fileURLToPath(new URL('../../dist/program/code-cache.js', import.meta.url));
const uid = process.getuid?.() ?? 0;

interface Place {
  /** The code cache directory. It exists once a script has run. */
  readonly directory: string;
  /**
   * Writes the given version of the test script and runs it in a new process.
   * @returns the script's output
   */
  run(version: string, env?: Readonly<Record<string, string>>): Promise<string>;
  kept(): Promise<readonly string[]>;
}

async function makePlace(t: Test): Promise<Place> {
  const base = await mkdtemp(join(tmpdir(), 'flotilla-kept-'));
  t.teardown(() => rm(base, { recursive: true }));
  const directory = join(base, `flotilla-code-${uid}`);
  const script = join(base, 'some-process.cjs');
  const program = `import { runScript } from ${JSON.stringify(codeCache)}; runScript(${JSON.stringify(script)});`;
  return {
    directory,
    async run(version, env = {}) {
      const digest = version.repeat(40).slice(0, 40);
      const body = `const greet = () => 'version ${version} at ' + filename; console.log(greet()); keepCode();`;
      await writeFile(script, `//${digest}\n(function (require, filename, keepCode) { ${body} })`);
      const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], {
        env: { ...process.env, TMPDIR: base, ...env },
      });
      return stdout.replace(script, 'there').trim();
    },
    kept: () => readdir(directory).catch(() => []),
  };
}

t.test(
  'runScript saves compiled code in a file that only the user can access, and reuses it on the next run',
  async (t) => {
    const place = await makePlace(t);
    t.equal(await place.run('a'), 'version a at there');
    const [kept = ''] = await place.kept();
    t.equal((await stat(place.directory)).mode & 0o777, 0o700);
    const file = join(place.directory, kept);
    t.equal((await stat(file)).mode & 0o777, 0o600);
    const before = await stat(file);
    t.equal(await place.run('a'), 'version a at there');
    t.equal((await stat(file)).ino, before.ino, 'what was taken is not kept again');
    t.strictSame(await place.kept(), [kept], 'nothing else is left there');
  },
);

t.test('runScript keeps a separate code cache file for each version of a script', async (t) => {
  const place = await makePlace(t);
  await place.run('a');
  t.equal(await place.run('b'), 'version b at there');
  t.equal(await place.run('a'), 'version a at there');
  t.equal((await place.kept()).length, 2);
});

t.test('the code cache deletes its oldest file when it has more than 100 files', async (t) => {
  const place = await makePlace(t);
  await place.run('a');
  const [oldest = ''] = await place.kept();
  await utimes(join(place.directory, oldest), 0, 0);
  for (let i = 0; i < 99; i++) await writeFile(join(place.directory, `other-${i}`), '');
  await place.run('b');
  const kept = await place.kept();
  t.same([kept.length, kept.includes(oldest)], [100, false]);
});

t.test('runScript ignores a damaged code cache file and replaces it', async (t) => {
  const place = await makePlace(t);
  await place.run('a');
  const [kept = ''] = await place.kept();
  const file = join(place.directory, kept);
  const whole = await readFile(file);
  const flipped = Buffer.from(whole);
  const middle = whole.length >> 1;
  flipped.writeUInt8(flipped.readUInt8(middle) ^ 1, middle);
  for (const damaged of [Buffer.alloc(0), Buffer.from('no'), whole.subarray(0, middle), flipped]) {
    await writeFile(file, damaged);
    t.equal(await place.run('a'), 'version a at there');
    t.notSame(await readFile(file), damaged, `${damaged.length} bytes of ${whole.length}`);
  }
});

t.test('runScript saves no code cache if NODE_DISABLE_COMPILE_CACHE is set', async (t) => {
  const place = await makePlace(t);
  t.equal(await place.run('a', { NODE_DISABLE_COMPILE_CACHE: '1' }), 'version a at there');
  t.strictSame(await place.kept(), []);
});

t.test('runScript works without a code cache, and does not create TMPDIR, if TMPDIR is missing', async (t) => {
  const place = await makePlace(t);
  const missing = join(dirname(place.directory), 'missing');
  t.equal(await place.run('a', { TMPDIR: missing }), 'version a at there');
  await t.rejects(stat(missing), { code: 'ENOENT' });
});

t.test('runScript does not use a code cache directory that other users can write to', async (t) => {
  const place = await makePlace(t);
  await mkdir(place.directory);
  await chmod(place.directory, 0o777);
  t.equal(await place.run('a'), 'version a at there');
  t.strictSame(await place.kept(), []);
});

t.test('runScript works without a code cache if a regular file has the name of the cache directory', async (t) => {
  const place = await makePlace(t);
  await writeFile(place.directory, 'not a directory');
  t.equal(await place.run('a'), 'version a at there');
  t.equal(await readFile(place.directory, 'utf8'), 'not a directory');
});

t.test(
  "runScript puts the script's file name in stack traces, and resolves `require` relative to the script",
  async (t) => {
    const base = createDirectory(t, {
      'neighbour.cjs': 'module.exports = "found"',
      'script.cjs': '(function (require) { throw new Error(require("./neighbour.cjs")); })',
    });
    override(t, process.env, 'TMPDIR', base);
    t.throws(() => runScript(join(base, 'script.cjs')), { message: 'found', stack: /script\.cjs:1:/ });
  },
);

t.test(
  "runScript caches a script's compiled code only if the script's first line is a comment that contains just a 32-character digest",
  async (t) => {
    const base = createDirectory(t);
    override(t, process.env, 'TMPDIR', base);
    const digest = 'd'.repeat(32);
    for (const [use, firstLine] of [
      ['whole', `//${digest}`],
      ['short', `//${digest.slice(1)}`],
      ['indented', ` //${digest}`],
      ['continued', `//${digest} and more`],
    ]) {
      await writeFile(
        join(base, 'script.cjs'),
        `${firstLine}\n(function (require, filename, keepCode) { keepCode(); })`,
      );
      runScript(join(base, 'script.cjs'), use);
    }
    const kept = await readdir(join(base, `flotilla-code-${uid}`));
    t.strictSame(
      kept.map((name) => name.split('-').slice(0, 2)),
      [['whole', digest]],
    );
  },
);

t.test('saveCodeCache saves code when it runs in a bundled script, and does nothing otherwise', async (t) => {
  t.doesNotThrow(saveCodeCache);
  let saves = 0;
  override(t, globalThis, 'keepCode', () => saves++);
  saveCodeCache();
  t.equal(saves, 1);
});
