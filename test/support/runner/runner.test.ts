/** Tests the test runner: how it schedules files, applies timeouts, counts results and checks skips. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, readlinkSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { timeoutSignal } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { journeys } from '../../journeys.ts';
import { skipsWithoutBuild, toolsNeededBy } from '../programs.ts';
import { allowedSkips, sampledFiles } from './allowed-skips.ts';
import { findStaleEntries, findUnlistedSkips, pathEndsWith } from './check-skips.ts';
import { commandFor, mayIsolate } from './command.ts';
import { type Job, groupIntoJobs, ownProcess } from './jobs.ts';
import { nextJob, runQueue } from './queue.ts';
import { type Outcome, runFile } from './run-file.ts';
import { allTestFiles, folderOf, root, selectFiles, sizeAndSeed } from './suites.ts';
import { testEnvironment } from './test-environment.ts';

const job = (name: string): Job => ({ name, files: [name] });
const runFixtures = (...names: readonly string[]): Promise<Outcome> =>
  runFile(commandFor(names.map((name) => `test/support/runner/fixtures/${name}.ts`)), {
    env: process.env,
    timeoutSeconds: () => Infinity,
  });

function runScript(script: string, timeoutSeconds = (): number => Infinity, signal?: AbortSignal): Promise<Outcome> {
  const program = `import t from '${import.meta.resolve('tap')}'; ${script}`;
  const options = { env: process.env, timeoutSeconds, ...(signal && { signal }) };
  return runFile([process.execPath, '--input-type=module', '-e', program], options);
}

const [unit, long, cluster] = [job('a.test.ts'), job('b.long.test.ts'), job('test/e2e/c.test.ts')];
const chaos = job('test/chaos/cluster/chaos.long.test.ts');

t.test('runQueue runs each job once, the heaviest first', async (t) => {
  const started: Job[] = [];
  await runQueue([unit, long, cluster, chaos], 1, async (job) => void started.push(job));
  t.strictSame(started, [chaos, cluster, long, unit]);
});

t.test('more jobs than cores run only while the machine is idle', async (t) => {
  const next = (running: readonly Job[], idleSamples: number, cores = 2) =>
    nextJob([cluster, unit], { running, idleSamples, cores });
  t.equal(next([unit], 0), cluster);
  t.equal(next([unit, unit], 0), undefined);
  t.equal(next([unit, unit], 1), cluster);
  t.equal(next([cluster, unit, unit, unit], 2), undefined, 'two jobs for each core beside a cluster');
  t.equal(next([cluster, cluster, unit, unit], 5), unit, 'unless the machine stays idle');
  t.equal(next([cluster, cluster, unit, unit, unit, unit], 50), undefined);
  t.equal(next([unit, unit, unit, unit], 2), cluster);
  t.equal(next([unit, unit, unit, unit, unit, unit], 2), undefined, 'three jobs for each core at most');
  t.equal(next([cluster, cluster], 1), unit, 'one cluster for each core at most');
  t.equal(next([chaos], 2), undefined, 'a job that needs two cores runs alone');
  t.equal(next([chaos], 2, 4), cluster);
});

t.test("only a package's unit tests share a process", async (t) => {
  const files = ['a', 'deep/b', 'c.integration', 'd.long'].map((name) => `packages/cli/test/${name}.test.ts`);
  t.strictSame(groupIntoJobs(files), [{ name: 'packages/cli', files: files.slice(0, 2) }, ...files.slice(2).map(job)]);
});

t.test('the unit tests of a large package are spread over several processes', async (t) => {
  const folder = 'packages/control-plane/apiserver';
  const files = Array.from({ length: 60 }, (_, index) => `${folder}/test/${index}.test.ts`);
  const jobs = groupIntoJobs(files);
  t.strictSame(
    jobs.map(({ name }) => folderOf(name)),
    [folder, folder, folder],
  );
  t.strictSame(jobs.flatMap((one) => one.files).toSorted(), files.toSorted());
});

t.test(
  "runFile measures the CPU time of a test's children",
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const burn = 'while (process.cpuUsage().user < 1e6);';
    const { cpuSeconds } = await runFile(['sh', '-c', '"$0" -e "$1"; true', process.execPath, burn], {
      env: process.env,
      timeoutSeconds: () => Infinity,
    });
    t.ok(cpuSeconds >= 0.9, `${cpuSeconds} s`);
  },
);

t.test(
  'files that share a process fail and tear down separately, and a failure names its TypeScript line',
  async (t) => {
    const { passed, failures, stdout } = await runFixtures('failing', 'missing', 'skipping');
    t.match(failures, [
      /failing.ts > asserts > wrong$/,
      /failing.ts > throws later > uncaught$/,
      /failing.ts > rejects unobserved > unhandled$/,
      /missing.ts > Cannot find/,
    ]);
    t.equal(passed, 1);
    t.match(stdout, /\(test\/support\/runner\/fixtures\/failing.ts:12:\d+\)/, 'and so does a stack');
    t.match(
      stdout,
      /fileName: test\/support\/runner\/fixtures\/failing.ts\s+lineNumber: 7\n[^]*torn down[^]*Subtest: outer/,
    );
  },
);

t.test('a shared process ends although a failed test has left something open', async (t) => {
  t.match((await runFixtures('leaking', 'skipping')).failures, [/leaking.ts > leaks > wrong$/]);
});

t.test('runFile counts assertions, failures and skips at any depth', async (t) => {
  const outcome = await runScript(`
    t.test('a', async (t) => {
      t.pass('fine');
      await t.test('b', { buffered: true }, async (t) => {
        t.fail('wrong');
        t.pass('c', { skip: 'no sandbox' });
        t.fail('d', { todo: true });
      });
      await t.test('e', (t) => t.plan(0, 'nothing here'));
    });
    t.test('f', async (t) => t.pass());`);
  t.equal(outcome.passed, 2);
  t.same(outcome.failures, ['a > b > wrong']);
  t.same(
    new Set(outcome.skips.map(({ test, reason }) => `${test}: ${reason}`)),
    new Set(['a > b > c: no sandbox', 'a > b > d: ', 'a > e: nothing here']),
  );
});

t.test('runFile reports a file that skips itself, stops early or exits with an error', async (t) => {
  t.same((await runScript(`t.plan(0, 'no sandbox')`)).skips, [{ test: '', reason: 'no sandbox' }]);
  const run = (script: string) => runFile(['sh', '-c', script], { env: process.env, timeoutSeconds: () => Infinity });
  t.same((await run('true')).failures, ['ended before all its tests had run']);
  t.same((await run('echo 1..2; echo ok 1')).failures, ['ended before all its tests had run']);
  t.same((await run('echo ok 1; echo 1..1; exit 3')).failures, ['exited with 3']);
});

t.test(
  'on a timeout, runFile names the hanging test and kills all processes that it started',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const pidFile = join(t.testdir({ pids: '' }), 'pids');
    const pids = (): readonly string[] => readFileSync(pidFile, 'utf8').match(/\d+/g) ?? [];
    const { failures } = await runScript(
      `import { spawn } from 'node:child_process';
      const start = (script, env) => spawn('sh', ['-c', script, ${JSON.stringify(pidFile)}], { env, detached: true, stdio: 'ignore' });
      t.test('hangs', () => new Promise(() => {
        start('sleep 600 & echo $! >>"$0"', process.env); // an orphan
        start('echo $$ >>"$0"; exec sleep 600', { PATH: process.env.PATH }); // a child without the marker
      }));`,
      () => (pids().length === 2 ? 0 : Infinity),
    );
    t.match(failures, [/^timed out after \d+ s$/, /^hangs/]);
    // A killed process may remain as a zombie, which can be recognized by its empty command line.
    const isGone = (pid: string): boolean => spawnSync('cat', [`/proc/${pid}/cmdline`]).stdout.length === 0;
    await until(() => pids().every(isGone));
  },
);

t.test("runFile stops a file when its signal aborts, even if the file's thread is stuck in a loop", async (t) => {
  const { failures } = await runScript('for (;;);', undefined, AbortSignal.abort());
  t.equal(failures[0], 'interrupted');
});

t.test(
  'when a test file is interrupted, runFile reports the earlier failed assertions, but not those caused by the interruption',
  async (t) => {
    const marker = join(t.testdir(), 'has-failed');
    const interruption = new AbortController();
    let sightings = 0;
    // The runner polls this function to get the test's timeout. Abort only at the second poll that finds the marker
    // file, because by then the runner has read the failed test's output.
    const abortAfterFailure = (): number => {
      if (existsSync(marker) && ++sightings === 2) interruption.abort();
      return Infinity;
    };
    const { failures } = await runScript(
      `import { writeFileSync } from 'node:fs';
    await t.test('early', async (t) => t.fail('wrong'));
    t.test('hangs', () => new Promise(() => setInterval(() => writeFileSync(${JSON.stringify(marker)}, ''), 50)));`,
      abortAfterFailure,
      interruption.signal,
    );
    t.strictSame(failures, ['interrupted', 'early > wrong']);
  },
);

t.test('runFile does not report a file as skipped if it was interrupted before its first test', async (t) => {
  const { failures, skips } = await runScript('setInterval(() => {}, 1000);', undefined, timeoutSignal(50));
  t.strictSame({ failures, skips }, { failures: ['interrupted'], skips: [] });
});

t.test(
  'the test runner passes the suite size and seed to tests, and a skip missing from allowed-skips.ts fails the run only when CI=true',
  async (t) => {
    const run = (env: NodeJS.ProcessEnv) =>
      spawnSync(process.execPath, [join(root, 'dist-test/run.js'), 'test/support/runner/fixtures/skipping.ts'], {
        env: { PATH: process.env['PATH'], ...env },
        encoding: 'utf8',
      });
    t.match(run({}), { status: 0, stdout: /\nskipped 1: no sandbox\n.*\n1 passed, 0 failed\n$/ });
    t.match(run({ CI: 'true', SIZE: 'full', SEED: '7' }), {
      status: 1,
      stdout: /"no sandbox" is not in .*: outer > inner\n.*SEED=7.*\n1 passed, 1 failed\n$/,
    });
    t.match(
      readFileSync(join(root, '.tap/test-results/test/support/runner/fixtures/skipping.ts.tap'), 'utf8'),
      'size 200, seed 7',
    );
  },
);

t.test(
  'an integration test gets its own mount and network namespaces',
  { skip: !mayIsolate() && 'needs root' },
  async (t) => {
    const { stdout } = await runFixtures('namespaces');
    t.match(stdout, /mnt:\S+ net:/);
    for (const kind of ['mnt', 'net']) t.notMatch(stdout, readlinkSync(`/proc/self/ns/${kind}`));
  },
);

t.test('findUnlistedSkips allows a skip only if its file, title and reason all match an entry', async (t) => {
  const [file, listed] = [
    'test/integration/interop/envtest.test.ts',
    {
      test: "an operator's envtest suite passes on flotilla envtest, whether the built-in controllers are disabled, partly enabled or all enabled",
      reason: skipsWithoutBuild,
    },
  ];
  t.strictSame(findUnlistedSkips(file, [listed, { ...listed, test: `outer > ${listed.test}` }]), []);
  const others = [
    { ...listed, reason: 'no sandbox' },
    { ...listed, test: `not ${listed.test}` },
    { ...listed, test: '' },
  ];
  t.equal(findUnlistedSkips(file, others).length, 3);
  t.equal(findUnlistedSkips('test/integration/interop/helm.test.ts', [listed]).length, 1);
});

t.test(
  'the test runner allows the skip reason "not in the sample" only in files that are listed as running a sample of their cases',
  async (t) => {
    const skips = [{ test: 'any case', reason: 'not in the sample: make test-long' }];
    t.strictSame(findUnlistedSkips('test/differential/build/buildah.long.test.ts', skips), []);
    t.equal(findUnlistedSkips('test/integration/interop/helm.test.ts', skips).length, 1);
  },
);

t.test(
  'the test runner reports an entry of allowed-skips.ts whose test was not skipped, unless that skip depends on the machine',
  async (t) => {
    const file = 'test/integration/interop/envtest.test.ts';
    t.strictSame(
      findStaleEntries(file, [
        {
          test: "an operator's envtest suite passes on flotilla envtest, whether the built-in controllers are disabled, partly enabled or all enabled",
          reason: skipsWithoutBuild,
        },
      ]),
      [],
    );
    t.strictSame(findStaleEntries(file, []), [
      "test/support/runner/allowed-skips.ts lists a skip that did not happen: an operator's envtest suite passes on flotilla envtest, whether the built-in controllers are disabled, partly enabled or all enabled",
    ]);
    t.equal(findStaleEntries('test/differential/build/buildah.long.test.ts', []).length, 1);
    t.strictSame(findStaleEntries('test/integration/components/dataplanes.test.ts', []), []);
  },
);

t.test('each path in the lists of skips, journeys and unshared tests matches exactly one test file', async (t) => {
  const files = allTestFiles();
  const ends = [
    ...Object.values(journeys),
    ...ownProcess,
    ...sampledFiles,
    ...allowedSkips.flatMap(({ tests }) => Object.keys(tests)),
  ];
  t.strictSame(
    ends.filter((end) => files.filter((file) => pathEndsWith(file, end)).length !== 1),
    [],
  );
});

t.test(
  'selectFiles picks test files by suite and ONLY, and toolsNeededBy finds the tools that they need',
  async (t) => {
    const files = [
      'packages/state-store/raft/test/a.test.ts',
      'packages/state-store/raft/test/b.long.test.ts',
      'test/chaos/c.test.ts',
    ];
    t.same(selectFiles(files, { suite: 'short' }), files.slice(0, 1));
    t.same(selectFiles(files, { suite: 'integration' }), files.slice(2));
    t.same(selectFiles(files, { suite: 'all' }), files);
    t.same(selectFiles(files, { suite: 'full', only: 'chaos, b.long' }), files.slice(1));
    t.throws(() => selectFiles(files, { suite: 'full', only: 'raft kaos' }), /"kaos" in its path$/);
    t.throws(() => selectFiles(files, { suite: 'short', only: 'b.long' }), /test-all/);
    t.same(toolsNeededBy(['test/integration/interop/helm.test.ts', 'test/integration/interop/envtest.test.ts']), [
      'envtest',
      'kubernetes',
    ]);
    const short = selectFiles(allTestFiles(), { suite: 'short' });
    t.same(toolsNeededBy(short), [], 'make test needs no tools');
  },
);

t.test('sizeAndSeed picks a random seed only for the full suite, and SEED overrides it', async (t) => {
  t.same(sizeAndSeed('all', {}), { SIZE: 'small', SEED: '1' });
  t.same(sizeAndSeed('full', { SEED: '42' }), { SIZE: 'full', SEED: '42' });
  t.ok(new Set([1, 2, 3, 4].map(() => sizeAndSeed('full', {}).SEED)).size > 1);
  t.throws(() => sizeAndSeed('all', { SEED: 'abc' }), /whole number/);
});

t.test("tests don't inherit the shell variables that point to the contributor's own cluster", async (t) => {
  const dropped = { KUBECONFIG: 'a', ETCDCTL_ENDPOINTS: 'b', FLOTILLA_API_CERT: 'c', FLOTILLA_STORE_ENDPOINT: 'd' };
  t.intercept(process, 'env', { value: { ...process.env, ...dropped, ETCDCTL_PATH: '/opt/etcdctl' } });
  const env = testEnvironment({ SIZE: 'small', SEED: '1' });
  for (const name of Object.keys(dropped)) t.equal(env[name], undefined, name);
  t.equal(env['ETCDCTL_PATH'], '/opt/etcdctl');
});

t.test("tests don't inherit the contributor's settings for Compose and etcd", async (t) => {
  const value = { COMPOSE_FILE: 'a', ETCD_NAME: 'b', COMPOSE_HISTORIES: '9', ETCD_PATH: '/opt/etcd' };
  t.intercept(process, 'env', { value });
  const env = testEnvironment({ SIZE: 'small', SEED: '1' });
  const inherited = Object.keys(value).filter((name) => name in env);
  t.same(inherited, ['COMPOSE_HISTORIES', 'ETCD_PATH']);
});

t.test('tests get a temporary directory whose path has no symlink, as /tmp has on macOS', async (t) => {
  const directory = mkdtempSync('/tmp/t');
  t.teardown(() => rmSync(directory, { recursive: true }));
  symlinkSync('.', `${directory}/link`);
  const module = new URL('test-environment.js', import.meta.url).href;
  const script = `(await import(${JSON.stringify(module)})).useUsualDefaults(); console.log(process.env.TMPDIR)`;
  const options = { env: { ...process.env, TMPDIR: `${directory}/link` }, encoding: 'utf8' } as const;
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', script], options);
  t.equal(stdout, `${realpathSync(directory)}\n`);
});

t.test('a test file fails if a component gets an unexpected 422, although all its assertions pass', async (t) => {
  const rejected = 'kubelet PATCH pods/status in default: Pod "web" is invalid:';
  const [frozen, replaced] = ['status: Forbidden', 'metadata.uid: Invalid value: "1": field is immutable'];
  const lines = [frozen, replaced, frozen].map((cause) => `${rejected} ${cause}`);
  const script = 'echo "$0" >>"$FLOTILLA_INVALID_WRITES"; echo ok 1; echo 1..1';
  const options = { env: process.env, timeoutSeconds: () => Infinity };
  const { failures } = await runFile(['sh', '-c', script, lines.join('\n')], options);
  t.strictSame(failures, [`unexpected 422: ${rejected} ${frozen}`]);
});
