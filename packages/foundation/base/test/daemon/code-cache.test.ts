/**
 * Tests the V8 code cache: that its files are private to the user, and that scripts still run when the cache is damaged
 * or unavailable.
 */
import { execFile } from 'node:child_process';
import { chmod, mkdir, mkdtemp, readFile, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { createDirectory, override } from '../support/bench.ts';
import t, { type Test } from 'tap';
import { runBundled, saveCodeCache } from '@flotilla/base/program';

const run = promisify(execFile);
const loader = import.meta.resolve('@flotilla/base/program');
const uid = process.getuid?.() ?? 0;

/** Returns a bundle whose first chunk is the program `main`. The chunks are large enough to be cached. */
function formatBundle(digest: string, ...bodies: readonly string[]): string {
  const chunks = bodies.map((body) => `(function (require, url, loadChunk, keepCode) { ${body} })`.padEnd(20_000));
  const offsets = [0, ...chunks.map((_, i) => 20_000 * (i + 1))];
  return `${JSON.stringify({ digest, programs: { main: 0 }, offsets })}\n${chunks.join('')}`;
}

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
  const script = join(base, 'programs.chunks');
  const program = `import { runBundled } from '${loader}'; runBundled(${JSON.stringify(script)}, { program: 'main', use: 'test' });`;
  return {
    directory,
    async run(version, env = {}) {
      const body = `const greet = () => 'version ${version} at ' + require('url').fileURLToPath(url); console.log(greet()); keepCode();`;
      await writeFile(script, formatBundle(version.repeat(40), body));
      const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], {
        env: { ...process.env, TMPDIR: base, ...env },
      });
      return stdout.replace(script, 'there').trim();
    },
    kept: () => readdir(directory).catch(() => []),
  };
}

t.test(
  'runBundled saves compiled code in a file that only the user can access, and reuses it on the next run',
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

t.test('runBundled keeps a separate code cache file for each version of a script', async (t) => {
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

t.test('runBundled ignores a damaged code cache file and replaces it', async (t) => {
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

t.test('runBundled saves no code cache if NODE_DISABLE_COMPILE_CACHE is set', async (t) => {
  const place = await makePlace(t);
  t.equal(await place.run('a', { NODE_DISABLE_COMPILE_CACHE: '1' }), 'version a at there');
  t.strictSame(await place.kept(), []);
});

t.test('runBundled works without a code cache, and does not create TMPDIR, if TMPDIR is missing', async (t) => {
  const place = await makePlace(t);
  const missing = join(dirname(place.directory), 'missing');
  t.equal(await place.run('a', { TMPDIR: missing }), 'version a at there');
  await t.rejects(stat(missing), { code: 'ENOENT' });
});

t.test('runBundled does not use a code cache directory that other users can write to', async (t) => {
  const place = await makePlace(t);
  await mkdir(place.directory);
  await chmod(place.directory, 0o777);
  t.equal(await place.run('a'), 'version a at there');
  t.strictSame(await place.kept(), []);
});

t.test('runBundled works without a code cache if a regular file has the name of the cache directory', async (t) => {
  const place = await makePlace(t);
  await writeFile(place.directory, 'not a directory');
  t.equal(await place.run('a'), 'version a at there');
  t.equal(await readFile(place.directory, 'utf8'), 'not a directory');
});

t.test('a chunk is run once, when it is first asked for, even if the bundle has been replaced since', async (t) => {
  const main = 'globalThis.loadTestChunk = loadChunk';
  const base = createDirectory(t, {
    'neighbour.cjs': 'module.exports = "found"',
    bundle: formatBundle('a', main, 'return { word: require("./neighbour.cjs") }', 'throw new Error("third")'),
  });
  override(t, process.env, 'TMPDIR', base);
  override(t, globalThis, 'loadTestChunk', undefined);
  runBundled(join(base, 'bundle'), { program: 'main', use: 'test' });
  await rm(join(base, 'bundle'));
  const load = Reflect.get(globalThis, 'loadTestChunk') as (id: number) => unknown;
  t.strictSame(load(1), { word: 'found' });
  t.equal(load(1), load(1));
  t.throws(() => load(2), { message: 'third', stack: /bundle#2:1:/ });
});

t.test('saveCodeCache saves code when it runs in a bundled script, and does nothing otherwise', async (t) => {
  t.doesNotThrow(saveCodeCache);
  let saves = 0;
  override(t, globalThis, 'keepCode', () => saves++);
  saveCodeCache();
  t.equal(saves, 1);
});
