/**
 * Tests the node's log process, which writes container output to log files, with real containers: the CRI log format,
 * rotation, and recovery from crashes, kubelet restarts and a full disk.
 */
import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { closedLogFiles, parseEntry } from '@flotilla/cri';
import {
  containerConfig,
  createContainer,
  logTexts,
  openBench,
  processRuns,
  sandboxConfig,
} from '../support/runtime-bench.ts';

/**
 * Opens a process runtime with one pod. A container's script can call the shell function `gate` to block until the test
 * calls `open()`.
 */
async function openPod(t: Test) {
  const bench = openBench();
  t.teardown(() => bench.close());
  const { pod_sandbox_id: pod } = await bench.runtime.runPodSandbox({ config: sandboxConfig(bench) });
  const gate = join(bench.directory, 'gate');
  const statusOf = async (id: string) => (await bench.runtime.containerStatus({ container_id: id })).status;
  return {
    bench,
    logPath: join(bench.logDirectory, 'pod/main/0.log'),
    open: () => writeFileSync(gate, ''),
    async start(program: string): Promise<string> {
      const script = `gate() { until [ -e ${gate} ]; do sleep 0.02; done; }; ${program}`;
      const id = await createContainer(bench.runtime, pod, containerConfig(['/bin/sh', '-c', script]));
      await bench.runtime.startContainer({ container_id: id });
      return id;
    },
    async exitCodeOf(id: string): Promise<number> {
      await until(async () => (await statusOf(id)).state, { equals: 'CONTAINER_EXITED' });
      return (await statusOf(id)).exit_code;
    },
    logProcesses: () => processesWith(join(bench.directory, 'runtime/log.sock')),
  };
}

function processesWith(argument: string): number[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(argument);
    } catch {
      // The process has exited.
      return false;
    }
  });
}

const numbers = (count: number): string => Array.from({ length: count }, (_, i) => i + 1).join();

t.test(
  'the log process writes one entry per line, and marks pieces of long lines and an unfinished last line as partial',
  async (t) => {
    const { start, exitCodeOf, logPath } = await openPod(t);
    await exitCodeOf(await start(`printf 'one\\n\\n%020000d\\n\\377\\nrest' 0`));
    const lines = readFileSync(logPath, 'latin1').trimEnd().split('\n');
    const entries = lines.map((line) => parseEntry(Buffer.from(line, 'latin1')));
    t.same(
      entries.map((entry) => `${entry?.full} ${entry?.text.length}`),
      ['true 3', 'true 0', 'false 16384', 'true 3616', 'true 1', 'false 4'],
    );
  },
);

t.test('the log process loses no line across log rotations while a container writes at full speed', async (t) => {
  const { start, exitCodeOf, logPath } = await openPod(t);
  const count = 500_000;
  await exitCodeOf(await start(`seq ${count}`));
  const files = [...closedLogFiles(logPath), logPath];
  t.equal(files.length, 3);
  t.ok(files.every((file) => statSync(file).size <= 10 << 20));
  t.ok(files.flatMap(logTexts).join() === numbers(count));
});

t.test(
  'a log process that dies is restarted, and its containers get no SIGPIPE and lose no output',
  needs('Linux'),
  async (t) => {
    const { start, exitCodeOf, logPath, logProcesses, open } = await openPod(t);
    const id = await start('set -e; echo 1; gate; seq 2 50000');
    await until(() => logTexts(logPath).length, { equals: 1 });
    t.equal(logProcesses().length, 1);
    for (const pid of logProcesses()) process.kill(pid, 'SIGKILL');
    open();
    t.equal(await exitCodeOf(id), 0);
    t.ok(logTexts(logPath).join() === numbers(50_000));
  },
);

t.test(
  'while neither a kubelet nor a log process runs, a container blocks on its output and loses no line',
  needs('Linux'),
  async (t) => {
    const { bench, start, exitCodeOf, logPath, logProcesses, open } = await openPod(t);
    const wrote = join(bench.directory, 'wrote');
    const id = await start(`set -e; echo 1; gate; echo 2; : > ${wrote}; seq 3 50000`);
    await until(() => logTexts(logPath).length, { equals: 1 });
    await bench.detach();
    for (const pid of logProcesses()) process.kill(pid, 'SIGKILL');
    await until(() => logProcesses().length, { equals: 0 });
    writeFileSync(logPath, '2026-11-2', { flag: 'a' });
    open();
    await until(() => statSync(wrote, { throwIfNoEntry: false }));
    bench.reopen();
    t.equal(await exitCodeOf(id), 0);
    t.ok(logTexts(logPath).filter(Boolean).join() === numbers(50_000), 'a torn entry does not spoil the next');
  },
);

t.test(
  'the log process outlives the kubelet, serves the next kubelet, and exits when it has no client and no container',
  needs('Linux'),
  async (t) => {
    const { bench, start, logPath, logProcesses, open } = await openPod(t);
    await start('echo 1; gate; seq 2 50000');
    await until(() => logTexts(logPath).length, { equals: 1 });
    const [pid = 0] = logProcesses();
    await bench.detach();
    bench.reopen();
    await bench.detach();
    t.same(logProcesses(), [pid]);
    open();
    await until(() => !processRuns(pid));
    t.ok(logTexts(logPath).join() === numbers(50_000));
    bench.reopen();
  },
);

t.test('a full disk does not block a container, and its log says that lines are missing', async (t) => {
  const { bench, start, exitCodeOf, logPath, open } = await openPod(t);
  const wrote = join(bench.directory, 'wrote');
  mkdirSync(dirname(logPath), { recursive: true });
  symlinkSync('/dev/full', logPath);
  const id = await start(`seq 50000; : > ${wrote}; gate; echo last`);
  await until(() => statSync(wrote, { throwIfNoEntry: false }));
  rmSync(logPath);
  open();
  t.equal(await exitCodeOf(id), 0);
  const texts = logTexts(logPath);
  t.strictSame(
    texts.filter((text) => !/^\d+$/.test(text)),
    ['[flotilla] Lines are missing here: the log could not be written, because the disk was full.', 'last'],
  );
});
