/** The settings that the process of a member or a kubelet gives V8 and its threads, on the Node whose threads have names: `make test` brings one. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { getPriority } from 'node:os';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

const run = promisify(execFile);
const engine = fileURLToPath(new URL('../dist/components/v8-flags.js', import.meta.url));

/** Prints name and niceness of each thread of a process that runs a store. */
const program = `
  import { readFileSync, readdirSync } from 'node:fs';
  import { tuneForStore } from ${JSON.stringify(engine)};
  tuneForStore();
  for (const id of readdirSync('/proc/self/task')) {
    const [, name, rest] = /^\\d+ \\((.*)\\) (.*)/.exec(readFileSync('/proc/self/task/' + id + '/stat', 'latin1'));
    console.log(name, rest.split(' ')[16]);
  }`;

/** A Node whose threads have names, or why there is none. */
function findNode(): { readonly node: string } | { readonly skip: string } {
  if (process.platform !== 'linux') return { skip: 'only Linux shows threads' };
  if (Number.parseInt(process.versions.node, 10) >= 24) return { node: process.execPath };
  const node = fileURLToPath(new URL('../../../../.node/24/bin/node', import.meta.url));
  return existsSync(node) || process.env['CI'] === 'true' ? { node } : { skip: 'make test has not brought Node 24' };
}

const found = findNode();
const node = 'node' in found ? found.node : '';

/** Niceness of the threads of a name, each once. */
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

t.test("V8's own threads get what the others leave", { skip }, async (t) => {
  t.strictSame(await nicenessOf('V8Worker'), [String(Math.max(own, 10))]);
  t.strictSame(await nicenessOf('MainThread'), [String(own)]);
});

t.test('threads of a process that was begun with less keep that', { skip }, async (t) => {
  t.strictSame(await nicenessOf('V8Worker', ['nice', '-n', '15']), [String(Math.max(10, Math.min(own + 15, 19)))]);
});

t.test("a burst of work does not make a kubelet's young generation grow", async (t) => {
  const component = new URL('../dist/components/node/kubelet.js', import.meta.url).href;
  const burst = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { kubelet } from '${component}';
    const young = () => getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size;
    kubelet.tuneProcess();
    const before = young();
    const kept = Array.from({ length: 500_000 }, (_, index) => ({ index, list: [index] }));
    console.log(young() <= before, kept.length);`;
  const { stdout, stderr } = await run(process.execPath, ['--input-type=module', '-e', burst]);
  t.equal(stdout, 'true 500000\n');
  t.equal(stderr, '', 'V8 knows each flag');
});

/** Applies the settings of every kind of process, in a Node that claims to have the V8 `version`. Prints the flags that V8 was given. */
const tuneEverything = (version?: string): string => `
  import v8 from 'node:v8';
  import { syncBuiltinESMExports } from 'node:module';
  const { setFlagsFromString } = v8;
  v8.setFlagsFromString = (flag) => (console.log(flag), setFlagsFromString(flag));
  syncBuiltinESMExports();
  Object.defineProperty(process.versions, 'v8', { value: ${JSON.stringify(version)} ?? process.versions.v8 });
  for (const [name, tune] of Object.entries(await import(${JSON.stringify(engine)}))) if (name.startsWith('tuneFor')) tune();`;

t.test('each supported release of Node knows all flags that it is given', async (t) => {
  const brought = ['22', '24', '26'].map((release) =>
    fileURLToPath(new URL(`../../../../.node/${release}/bin/node`, import.meta.url)),
  );
  // CI has all of these releases. Elsewhere the test takes those that `make` has brought.
  for (const binary of [
    process.execPath,
    ...brought.filter((path) => process.env['CI'] === 'true' || existsSync(path)),
  ]) {
    const { stdout, stderr } = await run(binary, ['--input-type=module', '-e', tuneEverything()]);
    t.match(stdout, '--optimize-for-size', binary);
    t.equal(stderr, '', binary);
  }
});

t.test('a V8 that is newer than those we have checked is given no internal flag', async (t) => {
  const { stdout, stderr } = await run(process.execPath, ['--input-type=module', '-e', tuneEverything('99.0.0')]);
  t.strictSame({ stdout, stderr }, { stdout: '', stderr: '' });
});

t.test('a flag that V8 does not know does not end the process', async (t) => {
  // Node 20 lacks a flag of Node 24, and later releases lack one of Node 20.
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
 * Keeps this much alive in a controller manager's process, and replaces it part by part.
 * It measures only until V8 next starts marking. What is allocated while V8 marks survives that collection and counts as live, and on a
 * busy machine that can be enough to make a small process look large.
 * @returns the peak of the young generation until then, and the size of the old one at that moment, MiB
 */
async function churn(liveMebibytes: number): Promise<{ young: number; old: number; stderr: string }> {
  const work = `
    import { setImmediate } from 'node:timers/promises';
    import { GCProfiler } from 'node:v8';
    import { tuneForServer } from ${JSON.stringify(engine)};
    tuneForServer();
    // Half a MiB, which lives long enough to be promoted.
    const part = () => Array.from({ length: 8 }, () => new Array(8192).fill(0));
    const kept = [];
    while (kept.length < ${2 * liveMebibytes}) kept.push(await setImmediate(part()));
    // The first collection changes the flags, and the second one sets its limit by them.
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
    const args = ['--expose-gc', '--input-type=module', '-e', ${JSON.stringify(work)}];
    execFileSync(process.execPath, args, { env: sizedEnvironment('controllers', {}), stdio: 'inherit' });`;
  const { stdout, stderr } = await run(node, ['--input-type=module', '-e', sizeAndRun]);
  return { ...(JSON.parse(stdout) as { young: number; old: number }), stderr };
}

t.test("a controller manager's heap follows its live data", { skip }, async (t) => {
  const [small, large] = await Promise.all([churn(24), churn(80)]);
  t.ok(small.young > 0 && small.young <= 9 && small.old < 70, JSON.stringify(small));
  t.ok(large.young > 9, JSON.stringify(large));
  t.equal(small.stderr, '', 'V8 knows each flag');
});
