/**
 * Tests the features of the process runtime that poll /proc: resource usage, exceeded limits, and programs that listen
 * on a wildcard address.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';
import { identifyChild, openMemoryDirectory } from '@flotilla/linux';
import { openProcessRuntime } from '@flotilla/runtime';
import type { ContainerProcess } from '../../dist/process/container-process.js';
import type { ContainerExit } from '../../dist/process/container-record.js';
import type { Isolation } from '../../dist/process/isolation.js';
import { pollLimits } from '../../dist/process/polled-limits.js';
import { processNotices } from '../../dist/process/process-notices.js';
import { processStats } from '../../dist/process/process-stats.js';
import { machine, openContainers } from '../support/containers-bench.ts';
import {
  afterMainThreadExits,
  collect,
  directoryWith,
  onLinux,
  podConfig,
  podRecord,
  recordingLogger,
} from '../support/fixtures.ts';
import { containerConfig, createContainer, openBench } from '../support/runtime-bench.ts';
import { whereAllowed } from '../support/sandbox-bench.ts';

const mebibyte = 1 << 20;
const limited = (mebibytes: number) => ({ linux: { resources: { memory_limit_in_bytes: mebibytes * mebibyte } } });

/**
 * Starts `pollLimits` with a manual clock. The containers are real processes, but kills are only recorded in `kills`
 * instead of being carried out.
 */
function openLimits(t: Test, podMaxPids = Infinity, isolation: Isolation = machine) {
  const [clock, { logger, lines }] = [createManualClock(), recordingLogger()];
  const limits = pollLimits({ isolation, podMaxPids, clock, logger });
  t.teardown(() => limits.close());
  const kills: Record<string, ContainerExit> = {};
  return {
    clock,
    lines,
    limits,
    kills,
    async watch(
      name: string,
      script: string,
      more: Partial<ContainerConfig> & { pod?: string; controllers?: string[] } = {},
    ) {
      const child = spawn('sh', ['-c', `${script}\necho; read -r line`], { detached: true });
      t.teardown(() => void process.kill(-(child.pid ?? NaN), 'SIGKILL'));
      await once(child.stdout, 'data');
      const record = {
        config: containerConfig([], more),
        phase: { state: 'running', process: identifyChild(child.pid ?? 0) },
      };
      const kill = (exit: ContainerExit): void => {
        kills[name] = exit;
        record.phase.state = 'exited';
      };
      const container = {
        record,
        pod: podRecord({}, { id: more.pod ?? name }),
        cgroupControllers: more.controllers ?? [],
        kill,
      };
      limits.watch(container as unknown as ContainerProcess);
      return record;
    },
    async poll(): Promise<readonly string[]> {
      await clock.advance(1000);
      await until(() => clock.pending > 0);
      return Object.keys(kills);
    },
  };
}

t.test(
  'pollLimits kills the largest container of a pod with too many processes, unless a cgroup enforces the limit',
  onLinux,
  async (t) => {
    const { watch, poll, kills } = openLimits(t, 4);
    const sleepers = (count: number): string => 'sleep 3600 & '.repeat(count);
    await watch('small', sleepers(1), { pod: 'over' });
    await watch('large', sleepers(2), { pod: 'over' });
    await watch('at the limit', sleepers(3));
    await watch('in a cgroup', sleepers(4), { controllers: ['pids'] });
    await poll();
    t.strictSame(kills, {
      large: {
        exitCode: 137,
        reason: 'Error',
        message: 'The pod had 5 processes and threads; its limit is 4 (--pod-max-pids)',
      },
    });
  },
);

t.test(
  'pollLimits kills a container that exceeds its own process limit, unless a cgroup enforces the limit',
  onLinux,
  async (t) => {
    const { watch, poll, kills } = openLimits(t);
    await watch('over', 'sleep 3600 &', { max_pids: 1 });
    await watch('at the limit', 'sleep 3600 &', { max_pids: 2 });
    await watch('in a cgroup', 'sleep 3600 &', { max_pids: 1, controllers: ['pids'] });
    t.strictSame(await poll(), ['over']);
    t.equal(kills['over']?.message, 'The container had 2 processes and threads; its limit is 1');
  },
);

t.test(
  'pollLimits kills a container that exceeds its memory limit, and counts deleted /dev/shm files that are still open toward that limit',
  onLinux,
  async (t) => {
    const { watch, poll, kills } = openLimits(t);
    const shared = mkdtempSync('/dev/shm/test-');
    t.teardown(() => rmSync(shared, { recursive: true }));
    const hog = `x=$(head -c ${5 * mebibyte} /dev/zero | tr '\\0' x)`;
    const hidden = (name: string): string =>
      `exec 3> ${shared}/${name}; rm ${shared}/${name}; head -c ${12 * mebibyte} /dev/zero >&3`;
    await watch('hog', hog, limited(4));
    await watch('within its limit', hog, limited(64));
    await watch('without a limit', hog, { linux: {} });
    await watch('in a cgroup', hog, { ...limited(4), controllers: ['memory'] });
    await watch('shares its pages', 'sleep 3600 & '.repeat(12), limited(10));
    await watch('hidden', hidden('a'), limited(8));
    await watch('hidden within its limit', hidden('b'), limited(16));
    t.strictSame(await poll(), ['hog', 'hidden']);
    t.match(kills['hidden'], {
      exitCode: 137,
      reason: 'OOMKilled',
      message: /^The container used 1[23] MiB of memory; its limit is 8 MiB$/,
    });
  },
);

t.test(
  'pollLimits counts the memory and the threads of a process whose main thread has exited',
  needs('Linux', 'Perl threads'),
  async (t) => {
    const { watch, poll } = openLimits(t);
    const script = afterMainThreadExits(`$x = "x"; $x x= ${16 * mebibyte}; syswrite STDOUT, "\\n"`);
    await watch('too many threads', script, { max_pids: 1 });
    await watch('too much memory', script, limited(8));
    await watch('within its limits', script, { ...limited(28), max_pids: 2 });
    t.strictSame(await poll(), ['too many threads', 'too much memory']);
  },
);

/** The system call numbers of mmap(2), madvise(2) and clone(2) on this architecture. */
const [mmap, madvise, clone] = process.arch === 'arm64' ? [222, 233, 220] : [9, 28, 56];

t.test(
  'pollLimits does not count memory that the kernel can reclaim, and counts shared pages only once',
  needs('Linux', 'perl'),
  async (t) => {
    const { watch, poll } = openLimits(t);
    const inMemory = mkdtempSync('/dev/shm/test-');
    t.teardown(() => rmSync(inMemory, { recursive: true }));
    // `t.testdir()` is used for the file on disk, because the system's temporary directory may be a tmpfs.
    const onDisk = t.testdir();
    const bytes = 24 * mebibyte;
    const perl = (name: string, program: string, limit: number) =>
      watch(name, `exec perl -e '$| = 1; sub ready { print "\\n"; sleep } ${program}; ready'`, limited(limit));
    // The mmap flags 0x8001 are MAP_POPULATE and MAP_SHARED. The flags 0x8022 are MAP_POPULATE, MAP_PRIVATE and
    // MAP_ANONYMOUS.
    const mapFile = (directory: string): string =>
      `open F, "+>${directory}/file"; truncate F, ${bytes}; syscall ${mmap}, 0, ${bytes}, 1, 0x8001, fileno F, 0`;
    const allocate = `$address = syscall ${mmap}, 0, ${bytes}, 3, 0x8022, -1, 0`;
    await perl('maps a file on a disk', mapFile(onDisk), 16);
    await perl('maps a file in memory', mapFile(inMemory), 16);
    await perl('allocates', allocate, 16);
    await perl('gives its pages back with MADV_FREE', `${allocate}; syscall ${madvise}, $address, ${bytes}, 8`, 16);
    await perl('forks', `${allocate}; fork or sleep for 1 .. 3`, 32);
    // The clone flags include CLONE_VM and CLONE_VFORK, so the child shares its parent's memory while the parent waits,
    // as in posix_spawn before the child calls exec.
    await perl('spawns', `${allocate}; syscall ${clone}, 0x4111, 0, 0, 0, 0`, 32);
    t.strictSame(await poll(), ['maps a file in memory', 'allocates']);
  },
);

t.test(
  "pollLimits kills a container that fills a memory-backed volume, unless the memory limits of the pod's other containers cover the excess",
  onLinux,
  async (t) => {
    const { watch, poll } = openLimits(t);
    const volume = openMemoryDirectory(directoryWith(t))?.path() ?? '';
    t.teardown(() => rmSync(volume, { recursive: true }));
    const mounting = (source: string, readonly = false) => ({
      ...limited(8),
      mounts: [{ container_path: '/data', host_path: source, readonly }],
    });
    await watch('writer', '', mounting(volume));
    await watch('reader', '', mounting(volume, true));
    await watch('on disk', '', mounting(directoryWith(t, { file: 'x'.repeat(12 * mebibyte) })));
    await watch('covered', '', { ...mounting(volume), pod: 'two' });
    await watch('sidecar', '', { ...limited(8), pod: 'two' });
    t.strictSame(await poll(), []);
    writeFileSync(join(volume, 'file'), Buffer.alloc(12 * mebibyte));
    // Poll up to 60 times. If another program frees shared memory at this moment, the machine's total shared memory
    // doesn't grow, and pollLimits may need a minute of polls to notice the new file.
    let killed: readonly string[] = [];
    for (let polls = 0; polls < 60 && killed.length === 0; polls++) killed = await poll();
    t.strictSame(killed, ['writer']);
  },
);

/** Allocates memory in a new mount namespace. pollLimits finds a sandboxed container's processes by that namespace. */
const sandboxedHog = `exec unshare --map-root-user --mount perl -e '$| = 1; $x = "x" x ${8 * mebibyte}; print "\\n"; sleep'`;

t.test(
  "pollLimits warns once about a container whose System V segments it cannot measure, and still limits the container's other memory",
  whereAllowed,
  async (t) => {
    const isolation: Isolation = { ...machine, initOf: ({ pid }) => pid, enterUser: ['--user=/no-such-namespace'] };
    const { watch, poll, lines } = openLimits(t, Infinity, isolation);
    const record = await watch('hog', sandboxedHog, limited(4));
    t.strictSame(await poll(), ['hog']);
    // Mark the container as running again, so that the next poll measures it a second time.
    record.phase.state = 'running';
    await poll();
    t.equal(record.phase.state, 'exited');
    t.equal(lines.length, 1);
    t.match(lines[0], ['warn', /System V segments/, { container: 'main', reason: /no-such-namespace/ }]);
  },
);

t.test('pollLimits does not warn if a container loses its namespaces during a measurement', whereAllowed, async (t) => {
  // After the container's processes have been listed, its init process gets a PID that Linux never assigns.
  let lookups = 0;
  const isolation: Isolation = { ...machine, initOf: ({ pid }) => (lookups++ === 0 ? pid : 2 ** 22) };
  const { watch, poll, lines } = openLimits(t, Infinity, isolation);
  await watch('hog', sandboxedHog, limited(4));
  t.strictSame(await poll(), ['hog']);
  t.strictSame(lines, []);
});

t.test(
  'pollLimits runs a single timer only while containers run, and keeps polling after a failure',
  onLinux,
  async (t) => {
    const initOf = (): never => {
      throw new Error('no /proc');
    };
    const { watch, poll, clock, lines, limits } = openLimits(t, Infinity, { ...machine, initOf });
    const records = [await watch('a', '', limited(8)), await watch('b', '')];
    t.equal(clock.pending, 1);
    await poll();
    t.strictSame(lines, [['warn', 'failed to check resource limits', { reason: 'no /proc' }]]);
    for (const { phase } of records) phase.state = 'exited';
    await clock.advance(1000);
    t.equal(clock.pending, 0);
    await watch('c', '');
    t.equal(clock.pending, 1);
    limits.close();
    t.equal(clock.pending, 0);
  },
);

t.test(
  "processStats sums usage over a container's processes, and counts a persistent writable layer as disk usage",
  onLinux,
  async (t) => {
    const { containers, start, create, clock, config } = await openContainers(t);
    const stats = processStats(containers, { clock, podsHaveNetworks: false });
    const { pod_sandbox_id: other } = await containers.runPodSandbox({ config });
    const keptLayer = directoryWith(t, { file: 'x'.repeat(mebibyte) });
    const marks = { labels: { app: 'web' }, annotations: { a: '1' } };
    const [a, b, waiting] = [
      await start('sleep 3600 & exec sleep 3600', marks),
      await start('exec sleep 3600', { kept_layer: keptLayer }, other),
      await create(''),
    ];
    const list = async (filter = {}) => (await stats.listContainerStats({ filter })).stats;
    const first = await until(async () =>
      (await list({ id: a })).find(({ process_count: count }) => count.value === 3),
    );
    t.strictSame(
      [first.attributes, first.cpu.timestamp, first.interfaces],
      [{ id: a, metadata: { name: 'main', attempt: 0 }, ...marks }, 1_000_000_000n, undefined],
    );
    t.ok(first.memory.rss_bytes.value > 0 && first.memory.rss_bytes.value === first.memory.working_set_bytes.value);
    const cases = [
      [{}, [a, b]],
      [{ id: b }, [b]],
      [{ pod_sandbox_id: other }, [b]],
      [{ label_selector: marks.labels }, [a]],
    ] as const;
    for (const [filter, ids] of cases)
      t.strictSame((await list(filter)).map(({ attributes }) => attributes.id).sort(), ids.toSorted());
    t.strictSame(
      [a, waiting, 'unknown'].map((id) => stats.processesOf({ container_id: id }).length),
      [3, 0, 0],
    );
    const sizes = await Promise.all([a, b, 'unknown'].map((id) => stats.writableLayer({ container_id: id })));
    t.strictSame(
      sizes.map(({ bytes }) => Math.floor(bytes / mebibyte)),
      [0, 1, 0],
    );
  },
);

const listen =
  'exec perl -MIO::Socket::INET -e \'$| = 1; $s = IO::Socket::INET->new(Listen => 1); print $s->sockport, "\\n"; sleep\'';

t.test(
  'the process runtime warns once about a container that listens on all addresses, and once about a CPU limit that is not enforced',
  needs('Linux', 'perl'),
  async (t) => {
    let ownAddress = true;
    const bench = await openContainers(t, { openPod: async () => ({ address: '127.0.0.1', ownAddress }) });
    const { containers, start, config } = bench;
    const [clock, stop] = [createManualClock(), new AbortController()];
    const read = (portsAreShared: boolean, limitsCpu: boolean) =>
      collect(processNotices(containers, { clock, signal: stop.signal, portsAreShared, limitsCpu }));
    const [all, none] = [read(true, false), read(false, true)];
    const late = await start(`read -r line; ${listen}`, { stdin: true, log_path: 'late.log', linux: {} });
    ownAddress = false;
    const onNode = await start(
      listen,
      { log_path: 'node.log' },
      (await containers.runPodSandbox({ config })).pod_sandbox_id,
    );
    await bench.logged(onNode);
    // The scans for listeners run at 5, 10, 20 and 40 s, so a listener that starts after 20 s is found at 40 s.
    await clock.advance(20_000);
    containers.find(late).stdio.write()?.end('\n');
    const [port] = await bench.logged(late);
    await clock.advance(15_000);
    t.strictSame(all.items, []);
    await clock.advance(5000);
    const warning = { pod: config.metadata, type: 'Warning' };
    const message = `container main listens on port ${port} of all addresses of the machine: no other pod can use that port; let it listen on the address in $POD_IP`;
    t.strictSame(all.items.splice(0), [{ ...warning, reason: 'ListensOnAllAddresses', message }]);

    const quota = { linux: { resources: { cpu_quota: 50_000 } } };
    await start('exec sleep 3600', quota);
    await bench.logged(await start(listen, { ...quota, log_path: 'new.log' }));
    await clock.advance(5000);
    t.strictSame(
      all.items.map(({ reason }) => reason),
      ['ListensOnAllAddresses', 'CPULimitNotEnforced'],
      'a new container is checked at once',
    );
    t.match(all.items[1], {
      ...warning,
      message:
        /^CPU limits are not enforced on this node: .*"flotilla doctor" says how to get them; memory limits are checked/,
    });
    await clock.advance(20_000);
    stop.abort();
    await Promise.all([all.ended, none.ended]);
    t.strictSame([all.items.length, none.items], [2, []]);
  },
);

t.test(
  'the process runtime reports its features and its warnings about pods, and releases the lock on its data directory if it fails to start',
  needs('Linux', 'perl'),
  async (t) => {
    const bench = openBench();
    t.teardown(() => bench.close());
    const { node, runtime } = bench;
    t.hasStrict(node, { podsHaveOwnPorts: false, plainProcesses: { user: process.getuid?.() } });
    t.strictSame([node.hasProgram?.('anything'), node.images], [true, undefined]);
    const { pod_sandbox_id: pod } = await runtime.runPodSandbox({
      config: podConfig({ log_directory: bench.logDirectory }),
    });
    const id = await createContainer(
      runtime,
      pod,
      containerConfig(['sh', '-c', listen], { linux: { resources: { cpu_quota: 1000 } } }),
    );
    await runtime.startContainer({ container_id: id });
    const reasons = await until(async () => {
      const stop = new AbortController();
      const { items, ended } = collect(node.notices({ signal: stop.signal }));
      stop.abort();
      await ended;
      return items.length === 2 && items.map(({ reason }) => reason);
    });
    t.strictSame(reasons, ['ListensOnAllAddresses', 'CPULimitNotEnforced']);
    t.equal((await node.stats.listContainerStats({})).stats[0]?.interfaces, undefined);

    const directory = directoryWith(t);
    const options = {
      directory,
      owner: { clusterId: 'test', nodeName: 'a' },
      podCidr: undefined,
      hostAddress: '192.0.2.1',
      clock: systemClock,
      logger: silentLogger,
    };
    await openProcessRuntime({ ...options, endsWhenKilled: true }).close();
    t.throws(() => openProcessRuntime({ ...options, owner: { clusterId: 'test', nodeName: 'b' } }), {
      code: 'DATA_DIR_FOREIGN',
    });
    rmSync(join(directory, 'containers'), { recursive: true });
    writeFileSync(join(directory, 'containers'), '');
    for (let times = 0; times < 2; times++) t.throws(() => openProcessRuntime(options), { code: 'EEXIST' });
  },
);
