/**
 * Tests the V8 flags and thread priorities that daemon processes set. The thread tests need Node 24 or later, which
 * names its threads. `make test` installs such a version.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { getPriority } from 'node:os';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

const run = promisify(execFile);
const engine = fileURLToPath(new URL('../../../foundation/base/dist/daemon/v8-flags.js', import.meta.url));

/** A script that tunes V8 as a store member does, and then prints the name and nice value of each of its threads. */
const program = `
  import { readFileSync, readdirSync } from 'node:fs';
  import { tuneForStore } from ${JSON.stringify(engine)};
  tuneForStore();
  for (const id of readdirSync('/proc/self/task')) {
    const [, name, rest] = /^\\d+ \\((.*)\\) (.*)/.exec(readFileSync('/proc/self/task/' + id + '/stat', 'latin1'));
    console.log(name, rest.split(' ')[16]);
  }`;

/** Returns the path of a Node binary that names its threads, or the reason to skip the tests that need one. */
function findNode(): { readonly node: string } | { readonly skip: string } {
  if (process.platform !== 'linux') return { skip: 'only Linux shows threads' };
  if (Number.parseInt(process.versions.node, 10) >= 24) return { node: process.execPath };
  const node = fileURLToPath(new URL('../../../../.node/24/bin/node', import.meta.url));
  return existsSync(node) || process.env['CI'] === 'true' ? { node } : { skip: 'make test has not brought Node 24' };
}

const found = findNode();
const node = 'node' in found ? found.node : '';

/** Runs the test script and returns the distinct nice values of its threads with the given name. */
async function nicenessOf(name: string, launcher: readonly string[] = []): Promise<readonly (string | undefined)[]> {
  const [file, ...args] = [...launcher, node, '--input-type=module', '-e', program];
  const { stdout } = await run(file, args);
  const threads = stdout
    .trim()
    .split('\n')
    .map((line) => line.split(' '));
  return [...new Set(threads.filter(([of]) => of === name).map(([, nice]) => nice))];
}

/** The priority of this process, which its children inherit. */
const own = getPriority();
const skip = 'skip' in found && found.skip;

t.test(
  "tuneForStore lowers the priority of V8's background threads, but not that of the main thread",
  { skip },
  async (t) => {
    t.strictSame(await nicenessOf('V8Worker'), [String(Math.max(own, 10))]);
    t.strictSame(await nicenessOf('MainThread'), [String(own)]);
  },
);

t.test(
  "tuneForStore does not raise the priority of V8's threads in a process that was started with a lower priority",
  { skip },
  async (t) => {
    t.strictSame(await nicenessOf('V8Worker', ['nice', '-n', '15']), [String(Math.max(10, Math.min(own + 15, 19)))]);
  },
);

t.test("a burst of work does not make a kubelet's young generation grow", async (t) => {
  const component = new URL('../dist/programs/kubelet.js', import.meta.url).href;
  const burst = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { daemon as kubelet } from '${component}';
    const young = () => getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size;
    kubelet.tuneProcess();
    const before = young();
    const kept = Array.from({ length: 500_000 }, (_, index) => ({ index, list: [index] }));
    console.log(young() <= before, kept.length);`;
  const { stdout, stderr } = await run(process.execPath, ['--input-type=module', '-e', burst]);
  t.equal(stdout, 'true 500000\n');
  t.equal(stderr, '', 'V8 knows each flag');
});

/**
 * Returns a script that calls every `tuneFor…` function and prints the flags passed to V8. If `version` is given, the
 * script pretends to run on that V8 version.
 */
const tuneEverything = (version?: string): string => `
  import v8 from 'node:v8';
  import { syncBuiltinESMExports } from 'node:module';
  const { setFlagsFromString } = v8;
  v8.setFlagsFromString = (flag) => (console.log(flag), setFlagsFromString(flag));
  syncBuiltinESMExports();
  Object.defineProperty(process.versions, 'v8', { value: ${JSON.stringify(version)} ?? process.versions.v8 });
  process.env.FLOTILLA_OPTIMIZE_LATE = '1';
  const tuning = await import(${JSON.stringify(engine)});
  for (const [name, tune] of Object.entries(tuning)) if (/^(tuneFor|optimizeLate)/.test(name)) tune();
  for (const isStarved of [true, false]) tuning.pauseOptimizerIfStarved(isStarved);`;

t.test('each supported Node release recognizes all the V8 flags that Flotilla sets', async (t) => {
  const brought = ['22', '24', '26'].map((release) =>
    fileURLToPath(new URL(`../../../../.node/${release}/bin/node`, import.meta.url)),
  );
  // CI must have all of these Node releases. Elsewhere, the test uses only those that `make` has installed.
  for (const binary of [
    process.execPath,
    ...brought.filter((path) => process.env['CI'] === 'true' || existsSync(path)),
  ]) {
    const { stdout, stderr } = await run(binary, ['--input-type=module', '-e', tuneEverything()]);
    t.match(stdout, '--optimize-for-size', binary);
    t.equal(stderr, '', binary);
  }
});

t.test('no V8 flags are set on a V8 version newer than the newest one tested', async (t) => {
  const { stdout, stderr } = await run(process.execPath, ['--input-type=module', '-e', tuneEverything('99.0.0')]);
  t.strictSame({ stdout, stderr }, { stdout: '', stderr: '' });
});

t.test('setting a flag that V8 does not recognize prints a warning but does not crash the process', async (t) => {
  // Pretend to be another V8 version so that an unknown flag gets set: Node 20 lacks one of Node 24's flags, and later
  // releases lack one of Node 20's.
  const claimed = process.versions.node.startsWith('20.') ? '13.0.0' : '11.0.0';
  const { stdout, stderr } = await run(process.execPath, [
    '--input-type=module',
    '-e',
    `${tuneEverything(claimed)} console.log('alive');`,
  ]);
  t.match(stderr, 'unrecognized flag');
  t.match(stdout, /alive\n$/);
});

/**
 * Runs a process tuned like a controller manager, which keeps `liveMebibytes` of data alive while replacing it piece by
 * piece. The measurement ends when V8 next starts marking. Objects allocated during marking survive that collection and
 * count as live, which on a busy machine can make a small process look large.
 * @returns the peak size of the young generation until marking starts, and the size of the old generation at that
 *   moment, in MiB
 */
async function churn(liveMebibytes: number): Promise<{ young: number; old: number; stderr: string }> {
  const work = `
    import { setImmediate } from 'node:timers/promises';
    import { GCProfiler } from 'node:v8';
    import { tuneForServer } from ${JSON.stringify(engine)};
    tuneForServer();
    // Allocates half a MiB, which is kept alive long enough to be promoted to V8's old generation.
    const part = () => Array.from({ length: 8 }, () => new Array(8192).fill(0));
    const kept = [];
    while (kept.length < ${2 * liveMebibytes}) kept.push(await setImmediate(part()));
    // Collect garbage twice. After the first collection, the tuning code adjusts V8's heap growth flags. In the second,
    // V8 computes its next heap limit from those flags.
    for (const step of [gc, setImmediate, setImmediate, setImmediate, gc]) await step();
    const profiler = new GCProfiler();
    profiler.start();
    for (let i = 0; i < 240; i++) kept[i % kept.length] = await setImmediate(part());
    const all = profiler.stop().statistics;
    const used = ({ beforeGC }, name) => beforeGC.heapSpaceStatistics.find((one) => one.spaceName === name).spaceUsedSize / 2 ** 20;
    const marking = all.findIndex((one) => one.gcType !== 'Scavenge');
    const scavenges = marking === -1 ? all : all.slice(0, marking);
    const young = Math.max(...scavenges.map((one) => used(one, 'new_space')));
    const old = used(all.at(marking), 'old_space');
    console.log(JSON.stringify({ young, old }));`;
  const sizeAndRun = `
    import { execFileSync } from 'node:child_process';
    import { sizedEnvironment } from ${JSON.stringify(engine)};
    // With pretenuring, V8 sometimes allocates all parts in the old generation, and then collects nothing.
    const args = ['--expose-gc', '--no-allocation-site-pretenuring', '--input-type=module', '-e', ${JSON.stringify(work)}];
    execFileSync(process.execPath, args, { env: sizedEnvironment('controllers', {}), stdio: 'inherit' });`;
  const { stdout, stderr } = await run(node, ['--input-type=module', '-e', sizeAndRun]);
  return { ...(JSON.parse(stdout) as { young: number; old: number }), stderr };
}

t.test("a controller manager's heap is sized according to its amount of live data", { skip }, async (t) => {
  const [small, large] = await Promise.all([churn(24), churn(80)]);
  t.ok(small.young > 0 && small.young <= 9 && small.old < 70, JSON.stringify(small));
  t.ok(large.young > 9, JSON.stringify(large));
  t.equal(small.stderr, '', 'V8 knows each flag');
});
