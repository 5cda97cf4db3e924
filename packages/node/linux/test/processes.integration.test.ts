/**
 * Tests the functions that read processes from /proc and send signals. For states that are hard to reach, the test
 * bind-mounts its own files over a real process's /proc directory.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, coverFile, onOwnMachine, sh } from './support/own-machine.ts';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import t, { type Test } from 'tap';
import {
  adjustOomScore,
  listChildProcesses,
  listDescendants,
  exitCodeOfSignal,
  findMarked,
  identifyProcess,
  identifyChild,
  initOfNamespace,
  isRunning,
  killExiting,
  killMarked,
  machineSharedMemoryBytes,
  machineTaskCount,
  maxUnreclaimableBytes,
  measureUnreclaimableMemory,
  mountNamespacePeers,
  networkUsage,
  parseSignal,
  processUsage,
  readBootId,
  sendSignal,
  sharedTaskLimit,
  signalGroup,
} from '@flotilla/linux';
import { findExiting, listThreadIds } from '../dist/process-table.js';
import { type FileTable, createFiles, idleScript, override, startScript } from '@flotilla/base/test/support/bench';

const options = onOwnMachine();
const gonePid = 4_194_303;

/**
 * Returns a line of /proc/PID/stat, as proc(5) describes it. The process name contains `) Z (`, to trip a parser that
 * stops at the first parenthesis.
 */
function statLine({ state = 'S', group = 40, session = 41, flags = 0x40_00_00, threads = 7 } = {}): string {
  return `42 (a) Z (b) ${state} 1 ${group} ${session} 0 -1 ${flags} 9 9 9 9 100 20 3 4 20 0 ${threads} 0 987654 9 9\n`;
}

async function startDescribedProcess(t: Test, files: FileTable) {
  const child = await startScript(t, idleScript, { detached: true });
  coverDirectory(t, `/proc/${child.pid}`, files);
  return { child, pid: child.pid, describe: (changed: FileTable) => createFiles(`/proc/${child.pid}`, changed) };
}

t.test('identifyProcess identifies a process by its PID, its start time and the boot ID', options, async (t) => {
  coverFile(t, '/proc/sys/kernel/random/boot_id', 'first-boot\n');
  const { pid, describe } = await startDescribedProcess(t, { stat: statLine() });
  const identity = { pid, startTime: '987654', bootId: 'first-boot' };
  t.equal(readBootId(), 'first-boot');
  t.strictSame(identifyProcess(pid), identity);
  t.equal(isRunning(identity), true);
  t.equal(isRunning({ ...identity, startTime: '987653' }), false, 'its pid was reused');
  t.equal(isRunning({ ...identity, bootId: 'earlier-boot' }), false, 'the machine was restarted');
  for (const state of ['Z', 'X']) {
    describe({ stat: statLine({ state }) });
    t.strictSame([identifyProcess(pid), isRunning(identity)], [undefined, false], `it is gone in the state ${state}`);
    t.strictSame(identifyChild(pid), identity, 'its parent can still identify it');
  }
  describe({ stat: '42 (cut) S 1 40 41' });
  t.equal(identifyProcess(pid), undefined);
  t.equal(identifyProcess(gonePid), undefined);
  t.strictSame(identifyChild(gonePid), { pid: gonePid, startTime: '', bootId: 'first-boot' });
});

t.test('identifyProcess leaves no file descriptor open', options, async (t) => {
  const before = readdirSync('/proc/self/fd').length;
  identifyProcess(process.pid);
  t.equal(readdirSync('/proc/self/fd').length, before);
});

t.test(
  'on macOS, identifyProcess uses ps, and a search for processes by environment variable finds nothing',
  onOwnMachine('ps'),
  async (t) => {
    const { pid, stdin } = await startScript(t, idleScript, { env: { OWNER: 'node/a' } });
    override(t, process, 'platform', 'darwin');
    // Import a fresh instance of the module, because it reads `process.platform` when it is loaded.
    const url = new URL('../dist/process-table.js?darwin', import.meta.url).href;
    const table = (await import(url)) as typeof import('../dist/process-table.js');
    override(t, process.env, 'TZ', 'EST5');
    const startedAt = sh(`TZ=UTC0 ps -o lstart= -p ${pid}`);
    const identity = { pid, startTime: String(Date.parse(`${startedAt} UTC`)), bootId: 'unknown' };
    t.strictSame([table.identifyProcess(pid), table.identifyChild(pid)], [identity, identity]);
    t.strictSame(table.findMarked('OWNER', 'node/'), []);
    stdin.end();
    await until(() => identifyProcess(pid) === undefined);
    t.equal(table.identifyProcess(pid), undefined);
  },
);

t.test('listDescendants lists processes depth first, each before its children', options, async (t) => {
  const script = `exec 3<&0; cat <&3 & a=$!; sh -c 'cat <&3 & b=$!; cat <&3 & echo $0 $$ $b $!; wait' $a & wait`;
  const { pid, stdout } = await startScript(t, script);
  const [first = 0, second, third, fourth] = String(stdout.read()).trim().split(' ').map(Number);
  t.strictSame(listChildProcesses(pid), [first, second]);
  t.strictSame(listDescendants(pid), [first, second, third, fourth]);
  t.strictSame([listChildProcesses(first), listChildProcesses(gonePid), listDescendants(gonePid)], [[], [], []]);
});

t.test('initOfNamespace returns the first descendant that is nested two PID namespaces deep', options, async (t) => {
  const nested = 'unshare --pid --kill-child';
  const container = await startScript(t, `exec ${nested} ${nested} sh -c '${idleScript}'`);
  t.equal(initOfNamespace(identifyChild(container.pid)), listDescendants(container.pid)[1]);
  const cluster = await startScript(t, `exec ${nested} sh -c '${idleScript}'`);
  t.equal(initOfNamespace(identifyChild(cluster.pid)), undefined);
});

t.test('mountNamespacePeers groups processes by their mount namespace', options, async (t) => {
  const { pid } = await startScript(t, `exec unshare --mount sh -c 'exec 3<&0; cat <&3 & echo; wait'`);
  const peers = mountNamespacePeers();
  t.strictSame(peers(pid), [pid, ...listChildProcesses(pid)]);
  t.strictSame([peers(process.pid).includes(1), peers(process.pid).includes(pid)], [true, false]);
  const hidden = await startDescribedProcess(t, { stat: statLine() });
  t.strictSame([mountNamespacePeers()(hidden.pid), peers(gonePid)], [[], []]);
});

t.test('listThreadIds lists the main thread first', options, async (t) => {
  const { pid, describe } = await startDescribedProcess(t, { 'task/1/': '' });
  describe({ [`task/${pid}/`]: '' });
  t.strictSame([listThreadIds(pid), listThreadIds(gonePid)], [[pid, 1], []]);
});

t.test(
  "findMarked and killMarked select processes by the prefix of an environment variable's value",
  options,
  async (t) => {
    const start = (env: NodeJS.ProcessEnv, detached = false) => startScript(t, idleScript, { env, detached });
    const leader = await start({ FIRST: '1', OWNER: 'node-1/web' }, true);
    const member = await start({ OWNER: 'node-1/db' });
    const others = [await start({ OWNER: 'node-10/web' }), await start({ FORMER_OWNER: 'node-1/web' })];
    t.strictSame(findMarked('OWNER', 'node-1/'), [
      { identity: identifyProcess(leader.pid), marker: 'node-1/web', leader: true },
      { identity: identifyProcess(member.pid), marker: 'node-1/db', leader: false },
    ]);
    t.equal(killMarked({ variable: 'OWNER', prefix: 'node-1/' }), false);
    await Promise.all([once(leader, 'exit'), once(member, 'exit')]);
    t.strictSame([leader.signalCode, member.signalCode], ['SIGKILL', 'SIGKILL']);
    t.equal(killMarked({ variable: 'OWNER', prefix: 'node-1/' }), true);
    t.ok(others.every(({ pid }) => identifyProcess(pid)));
  },
);

t.test(
  "the search for processes by environment variable skips zombies, and reads only the first 128 KiB of a container process's environment",
  options,
  async (t) => {
    const environ = `LARGE=${'x'.repeat(200_000)}\0OWNER=node-2/a\0`;
    const { describe } = await startDescribedProcess(t, { stat: statLine(), environ, status: 'NSpid:\t42\t7\n' });
    const count = (): number => findMarked('OWNER', 'node-2/').length;
    t.equal(count(), 1);
    describe({ status: 'Name:\tsh\nNSpid:\t42\t17\t1\n' });
    t.equal(count(), 0);
    describe({ environ: `LARGE=${'x'.repeat(100_000)}\0OWNER=node-2/a\0` });
    t.equal(count(), 1, "the first 128 KiB of a container's environment are read");
    for (const stat of [statLine({ state: 'Z' }), statLine({ state: 'X' }), '']) {
      describe({ stat });
      t.equal(count(), 0);
    }
  },
);

t.test('findExiting reports an exiting process of a group until its last thread has exited', options, async (t) => {
  const { child, pid, describe } = await startDescribedProcess(t, {});
  const exiting = { group: pid, flags: 0x40_00_04 };
  const cases = [
    ['it is exiting', { ...exiting, threads: 1 }, [pid]],
    ['it is in another group', { ...exiting, group: gonePid }, []],
    ['it is a zombie with a thread that still runs', { ...exiting, state: 'Z', threads: 2 }, [pid]],
    ['it is a zombie', { ...exiting, state: 'Z', threads: 1 }, []],
    ['it runs', { group: pid }, []],
  ] as const;
  for (const [title, stat, expected] of cases) {
    describe({ stat: statLine(stat) });
    t.strictSame(findExiting(pid), expected, title);
  }
  t.strictSame([killExiting(pid), killExiting(gonePid)], [true, true]);
  describe({ stat: statLine(exiting) });
  t.equal(killExiting(pid), false);
  t.strictSame(await once(child, 'exit'), [null, 'SIGKILL']);
});

t.test("processUsage includes the CPU time of a process's reaped children", options, async (t) => {
  const status = 'Name:\tVmRSS: 1 kB\nVmHWM:\t    9000 kB\nVmRSS:\t    2048 kB\n';
  const { pid, describe } = await startDescribedProcess(t, { stat: statLine(), status });
  t.strictSame(processUsage(pid), { cpuNs: 1_270_000_000n, residentBytes: 2_097_152, threads: 7 });
  describe({ status: 'Name:\tzombie\n' });
  t.strictSame([processUsage(pid), processUsage(gonePid)], [undefined, undefined]);
});

t.test('measureUnreclaimableMemory counts only memory that the kernel cannot reclaim', options, async (t) => {
  const inKibibytes = (fields: Readonly<Record<string, number>>): string =>
    Object.entries(fields)
      .map(([name, value]) => `${name}:\t  ${value} kB\n`)
      .join('');
  const status = inKibibytes({ RssAnon: 400, RssFile: 9000, RssShmem: 60, VmSwap: 20, VmPTE: 1, VmLck: 7 });
  const { pid, describe } = await startDescribedProcess(t, { status });
  t.equal(maxUnreclaimableBytes(pid), 488 * 1024);
  t.strictSame(measureUnreclaimableMemory(pid), { totalBytes: 481 * 1024, sharedBytes: 60 * 1024 }, 'without smaps');
  const forked = { Pss: 9100, Pss_Anon: 100, Pss_File: 9000, Anonymous: 400 };
  const cases = [
    ['mapped files do not count, and pages shared after a fork count in part', forked, 101, 0],
    ['shared memory counts', { ...forked, Pss_Shmem: 30 }, 131, 30],
    ['swap counts', { ...forked, Swap: 20, SwapPss: 5 }, 106, 0],
    ['pages that were given back with MADV_FREE do not count', { ...forked, LazyFree: 200 }, 51, 0],
    ['locked files count', { ...forked, Locked: 5000 }, 5001, 0],
    ['before Linux 5.3, the resident sizes stand in', { Pss: 9100 }, 481, 60],
    ['but never for more than the proportional set size', { Pss: 200, SwapPss: 5 }, 206, 60],
  ] as const;
  for (const [title, fields, total, shared] of cases) {
    describe({ smaps_rollup: inKibibytes(fields) });
    t.strictSame(measureUnreclaimableMemory(pid), { totalBytes: total * 1024, sharedBytes: shared * 1024 }, title);
  }
  t.strictSame(measureUnreclaimableMemory(gonePid), { totalBytes: 0, sharedBytes: 0 });
});

t.test('networkUsage returns the traffic counters of each interface except loopback', options, async (t) => {
  const dev = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0       0          0
  eth0:    1234      10    2    3   91    92         93        94     5678      20    4    5   95    96      97         98
long-name-1:12345678901 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0
`;
  const { pid } = await startDescribedProcess(t, { 'net/dev': dev });
  const [first, second, ...others] = networkUsage(pid);
  t.strictSame(first, {
    name: 'eth0',
    rx_bytes: { value: 1234 },
    rx_packets: { value: 10 },
    rx_errors: { value: 2 },
    rx_dropped: { value: 3 },
    tx_bytes: { value: 5678 },
    tx_packets: { value: 20 },
    tx_errors: { value: 4 },
    tx_dropped: { value: 5 },
  });
  t.has(second, { name: 'long-name-1', rx_bytes: { value: 12_345_678_901 }, tx_bytes: { value: 7 } });
  t.strictSame([others, networkUsage(gonePid)], [[], []]);
});

t.test('machineSharedMemoryBytes and machineTaskCount read their values from /proc', options, async (t) => {
  coverFile(t, '/proc/meminfo', 'MemTotal:  8000 kB\nShmem:      300 kB\nShmemHugePages:  4 kB\n');
  coverFile(t, '/proc/loadavg', '0.20 0.18 0.12 1/803 11206\n');
  t.strictSame([machineSharedMemoryBytes(), machineTaskCount()], [307_200, 803]);
});

t.test(
  "sharedTaskLimit is three quarters of the lowest of pid_max, threads-max and the user's process limit",
  options,
  async (t) => {
    const setPids = coverFile(t, '/proc/sys/kernel/pid_max', '');
    const setThreads = coverFile(t, '/proc/sys/kernel/threads-max', '');
    const setLimits = coverFile(t, `/proc/${process.pid}/limits`, '');
    for (const [pids, threads, ofUser, expected] of [
      [32_768, 60_000, 'unlimited', 24_576],
      [32_768, 1001, '5000', 750],
      [32_768, 60_000, '4000', 3000],
    ] as const) {
      setPids(`${pids}\n`);
      setThreads(`${threads}\n`);
      setLimits(`Max open files      1024    4096    files\nMax processes       ${ofUser}    9000    processes\n`);
      t.equal(sharedTaskLimit(), expected);
    }
  },
);

t.test('adjustOomScore sets the score of a process and of its existing descendants', options, async (t) => {
  const { pid } = await startScript(t, `exec 3<&0; sh -c 'cat <&3 & echo; wait' & wait`);
  const scores = () => [pid, ...listDescendants(pid)].map((id) => Number(readFileSync(`/proc/${id}/oom_score_adj`)));
  adjustOomScore(pid, 997);
  t.strictSame(scores(), [997, 997, 997]);
  t.doesNotThrow(() => adjustOomScore(pid, -1000), 'lowering it may be forbidden');
  t.doesNotThrow(() => adjustOomScore(gonePid, 997));
  t.throws(() => adjustOomScore(pid, 1001), { code: 'EINVAL' });
  sh(`mount --bind -o ro /proc/${pid} /proc/${pid}`);
  t.doesNotThrow(() => adjustOomScore(pid, 998), '/proc may be read-only');
});

t.test(
  "signalGroup signals the leader's whole process group, but not a process that has reused the leader's PID",
  options,
  async (t) => {
    const child = await startScript(t, 'exec 3<&0; cat <&3 & echo; wait', { detached: true });
    const [leader, member] = [identifyChild(child.pid), identifyChild(listChildProcesses(child.pid)[0] ?? 0)];
    const exited = once(child, 'exit');
    signalGroup({ ...leader, startTime: '1' }, 'SIGKILL');
    signalGroup(leader, 'SIGTERM');
    // Busy-wait without yielding. In a later iteration of the event loop Node.js closes the stdin of the process group's
    // leader, which would end its child `member` even without the signal.
    while (isRunning(member));
    t.strictSame(await exited, [null, 'SIGTERM']);
  },
);

t.test(
  'sendSignal returns false for a process that has exited or may not be signaled, and throws for an invalid signal',
  options,
  async (t) => {
    t.strictSame([sendSignal(process.pid, 0), sendSignal(gonePid, 'SIGTERM')], [true, false]);
    t.throws(() => sendSignal(process.pid, 999), { code: 'EINVAL' });
    override(t, process, 'kill', () => {
      throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' });
    });
    t.equal(sendSignal(1, 'SIGTERM'), false);
  },
);

t.test('parseSignal accepts a signal name or number, and falls back to SIGTERM for anything else', async (t) => {
  const cases = {
    SIGQUIT: 'SIGQUIT',
    QUIT: 'SIGQUIT',
    USR1: 'SIGUSR1',
    '1': 1,
    '15': 15,
    '64': 64,
    SIGRTMIN: 34,
    'SIGRTMIN+3': 37,
    'RTMIN+30': 64,
    'RTMIN+31': 'SIGTERM',
    '0': 'SIGTERM',
    '65': 'SIGTERM',
    '': 'SIGTERM',
    SIGNOPE: 'SIGTERM',
    '-QUIT': 'SIGTERM',
    'QUIT now': 'SIGTERM',
  };
  for (const [text, expected] of Object.entries(cases)) t.equal(parseSignal(text), expected, `"${text}"`);
  t.strictSame([exitCodeOfSignal('SIGKILL'), exitCodeOfSignal('SIGTERM')], [137, 143]);
});
