/**
 * Tests the cgroup limits of pods and containers, using plain directories in place of cgroups. Also tests small modules
 * that all runtimes share.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { createAsyncQueue, createManualClock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import type { RuntimeNotice } from '@flotilla/cri';
import type { UserNamespace } from '@flotilla/linux';
import { findIgnoredFields, findRejectedFields } from '@flotilla/runtime';
import { fileOwners } from '../dist/file-owners.js';
import { createNoticeQueue } from '../dist/notice-queue.js';
import { cgroupTimer, fittedLimits, podLimits } from '../dist/pod-cgroup.js';
import { containerCgroup } from '../dist/process/container-cgroup.js';
import {
  collect,
  directoryWith,
  emptyFiles,
  plainCgroup,
  podConfig,
  readFiles,
  writeFiles,
} from './support/fixtures.ts';

const mebibyte = 1 << 20;

t.test("podLimits sets a process limit, and a memory limit that is 16 MiB above the containers' total", async (t) => {
  for (const more of [{}, { linux: {} }, { linux: { resources: { memory_limit_in_bytes: 0 } } }])
    t.strictSame(podLimits(podConfig(more), 100), [['pids.max', 100]]);
  t.strictSame(podLimits(podConfig({ linux: { resources: { memory_limit_in_bytes: 48 * mebibyte } } }), Infinity), [
    ['pids.max', 'max'],
    ['memory.max', 64 * mebibyte],
    ['memory.limit_in_bytes', 64 * mebibyte],
  ]);
});

t.test("fittedLimits leaves a pod's CPU weight alone, and never lowers its memory limit", async (t) => {
  const cases = [
    [{}, []],
    [{ 'a/cpu.weight': '100', 'b/cpu.shares': '2' }, []],
    [
      { 'memory.max': '16777245', 'a/memory.max': '10', 'b/memory.max': '20', 'c/memory.max': 'max' },
      [['memory.max', 16_777_246]],
    ],
    [{ 'memory.max': '16777246', 'a/memory.max': '30' }, []],
    [{ 'memory.max': 'max', 'a/memory.max': '30' }, []],
    [
      { 'memory.limit_in_bytes': '1', 'a/memory.limit_in_bytes': '9223372036854771712' },
      [['memory.limit_in_bytes', 16_777_216]],
    ],
  ] as const;
  for (const [files, expected] of cases)
    t.strictSame(fittedLimits(plainCgroup(directoryWith(t, files))), expected, JSON.stringify(files));
});

t.test("a container's resources are written to the control files of both cgroup v1 and v2", async (t) => {
  const v1 = [
    'memory.limit_in_bytes',
    'memory.memsw.limit_in_bytes',
    'cpu.cfs_quota_us',
    'cpu.cfs_period_us',
    'cpu.shares',
  ];
  const v2 = ['memory.max', 'cpu.max', 'cpu.weight', 'memory.swap.max', 'memory.oom.group'];
  const cases = [
    [{}, '-1,-1,-1,100000,1024', 'max,max 100000,,0,1'],
    [
      { memory_limit_in_bytes: 4096, cpu_quota: 25_000, cpu_period: 50_000, cpu_shares: 1024 },
      '4096,4096,25000,50000,1024',
      '4096,25000 50000,39,0,1',
    ],
    [{ cpu_quota: 1, cpu_shares: 2 }, '-1,-1,1000,100000,2', 'max,1000 100000,1,0,1'],
    [{ cpu_quota: -1, cpu_shares: 1 }, '-1,-1,-1,100000,1024', 'max,max 100000,,0,1'],
    [{ cpu_shares: 999_999 }, '-1,-1,-1,100000,262144', 'max,max 100000,10000,0,1'],
  ] as const;
  for (const [resources, ...expected] of cases) {
    const written = ([1, 2] as const).map((version) => {
      const names = version === 1 ? v1 : v2;
      const pod = directoryWith(t, emptyFiles(...names.map((name) => `c1/${name}`)));
      containerCgroup(plainCgroup(pod, version), 'c1').limit(resources);
      return names.map((name) => readFiles(join(pod, 'c1'))[name]).join();
    });
    t.strictSame(written, expected, JSON.stringify(resources));
  }
  const pod = directoryWith(t, emptyFiles('cpu.weight', 'c1/cpu.weight'));
  for (const id of ['c1', 'c2']) containerCgroup(plainCgroup(pod), id).limit({ cpu_shares: 1024 });
  t.strictSame([readFiles(pod), existsSync(join(pod, 'c2'))], [{ 'cpu.weight': '' }, true]);
});

t.test(
  "a container's pids.max is its process limit plus two for helper processes, and does not change when the container is resized",
  async (t) => {
    const pod = directoryWith(t, emptyFiles('c1/pids.max'));
    const cgroup = containerCgroup(plainCgroup(pod), 'c1');
    cgroup.limit({}, 9);
    cgroup.limit({});
    t.strictSame(readFiles(join(pod, 'c1')), { 'pids.max': '11' });
  },
);

t.test("a container's program runs only after it has joined the container's cgroup", async (t) => {
  const pod = directoryWith(t, { 'c1/': '' });
  const run = (id: string): string => {
    const program = { file: 'echo', args: ['--', 'two  blanks'], launch: { cwd: '/', env: {} } };
    const { file, args } = containerCgroup([...plainCgroup(pod, 1), ...plainCgroup(pod, 2)], id).enter(program);
    return spawnSync(file, args, { encoding: 'utf8' }).stdout;
  };
  t.strictSame([run('c1'), run('gone')], ['-- two  blanks\n', '']);
  t.strictSame(readFiles(join(pod, 'c1')), { tasks: '0\n', 'cgroup.procs': '0\n' });
});

t.test('wasOomKilled reads the OOM kill counter of both cgroup v1 and v2', async (t) => {
  const cases = [
    [{}, false],
    [{ 'c1/memory.events': 'oom 3\noom_kill 0\ngroup_oom_kill 1\n' }, false],
    [{ 'c1/memory.events': 'oom 3\noom_kill 10\n' }, true],
    [{ 'c1/memory.oom_control': 'oom_kill_disable 0\noom_kill 1\n' }, true],
  ] as const;
  for (const [files, expected] of cases)
    t.equal(containerCgroup(plainCgroup(directoryWith(t, files)), 'c1').wasOomKilled(), expected);
});

t.test("the remaining processes in a container's cgroup are killed before the cgroup is removed", async (t) => {
  const left = spawn('sleep', ['3600']);
  const [v1, v2] = [
    directoryWith(t, { 'c1/cgroup.procs': String(left.pid) }),
    directoryWith(t, emptyFiles('c1/cgroup.kill')),
  ];
  const cgroup = containerCgroup([...plainCgroup(v1, 1), ...plainCgroup(v2, 2)], 'c1');
  // The first removal fails because, unlike a real cgroup, a plain directory cannot be removed while it contains files.
  t.throws(() => cgroup.remove(), { code: 'ENOTEMPTY' });
  t.strictSame([await once(left, 'exit'), readFiles(join(v2, 'c1'))], [[null, 'SIGKILL'], { 'cgroup.kill': '1' }]);
  for (const file of [join(v1, 'c1/cgroup.procs'), join(v2, 'c1/cgroup.kill')]) rmSync(file);
  t.strictSame([cgroup.remove(), existsSync(join(v1, 'c1'))], [true, false]);
});

t.test('cgroupTimer records the duration of an operation in kubelet_cgroup_manager_duration_seconds', async (t) => {
  const [metrics, clock] = [new Metrics(), createManualClock()];
  await clock.advance(1000);
  await cgroupTimer(metrics, clock)('create', () => clock.advance(250));
  t.match(await metrics.text(), 'kubelet_cgroup_manager_duration_seconds_sum{operation_type="create"} 0.25\n');
});

t.test(
  "fileOwners runs a command in the containers' user namespace, and reports a failure as MOUNT_FAILED",
  async (t) => {
    const directory = directoryWith(t);
    writeFiles(directory, { wrapper: 'echo "$* $LC_ALL" > "${0%/*}/ran"' });
    const checked: unknown[] = [];
    const users = {
      checkIds: (ids) => void checked.push(ids),
      command: (argv) => ['sh', join(directory, 'wrapper'), ...argv],
    } satisfies Partial<UserNamespace>;
    await fileOwners({ id: 'test', hasOtherUsers: true, ...users }).run(['chgrp', '7'], 7);
    t.strictSame([checked, readFiles(directory)['ran']], [[[7]], 'chgrp 7 C\n']);
    await t.rejects(fileOwners().run(['sh', '-c', 'echo denied >&2; exit 1'], 7), {
      code: 'MOUNT_FAILED',
      message: /^denied$/,
    });
    await t.rejects(fileOwners().run(['sh', '-c', 'exit 3'], 7), { message: 'sh exited with code 3' });
  },
);

t.test(
  "the runtime's warning queue merges directly reported warnings with those from a poller, and passes the poller's error on to the reader",
  async (t) => {
    const notice = (reason: string) => ({ reason }) as RuntimeNotice;
    const [queue, stop] = [createNoticeQueue(), new AbortController()];
    const [ending, failing] = [createAsyncQueue<RuntimeNotice>(1), createAsyncQueue<RuntimeNotice>(1)];
    queue.tell(notice('Early'));
    const [plain, merged, broken] = [
      collect(queue.read(stop.signal)),
      collect(queue.read(stop.signal, ending)),
      collect(queue.read(stop.signal, failing)),
    ];
    queue.tell(notice('Told'));
    ending.push(notice('Found'));
    ending.end();
    failing.fail(new Error('no /proc'));
    await Promise.all([t.rejects(broken.ended, { message: 'no /proc' }), merged.ended]);
    stop.abort();
    await plain.ended;
    t.strictSame([plain.items, merged.items], [[notice('Told')], [notice('Told'), notice('Found')]]);
  },
);

t.test(
  'each Pod field that a runtime does not support is listed once, as Struct.field, either as ignored or as rejected',
  async (t) => {
    for (const name of ['containerd', 'sandbox', 'process'] as const) {
      const fields = [...findIgnoredFields[name], ...findRejectedFields[name]];
      t.strictSame(
        fields.filter((field) => !/^[A-Z]\w+\.[a-z]\w+$/.test(field)),
        [],
        name,
      );
      t.equal(new Set(fields).size, fields.length);
      t.ok(
        findRejectedFields[name].includes('Container.volumeDevices') &&
          findIgnoredFields[name].includes('SecurityContext.seLinuxOptions'),
      );
      t.equal(findIgnoredFields[name].includes('SecurityContext.privileged'), name === 'process');
      t.equal(findRejectedFields[name].includes('PodSecurityContext.sysctls'), name === 'process');
      for (const field of ['PodSecurityContext.fsGroup', 'SecurityContext.seccompProfile', 'VolumeMount.readOnly'])
        t.equal(findIgnoredFields[name].includes(field), name === 'process');
    }
  },
);

t.test('a pod with pod-level resources gets exactly those, whatever its containers have', async (t) => {
  const resources = { memory_limit_in_bytes: 100, cpu_quota: 5000, cpu_shares: 2 };
  const config = podConfig({ annotations: { 'flotilla.pod.shares-limits': 'true' }, linux: { resources } });
  t.has(Object.fromEntries(podLimits(config, 1)), {
    'memory.max': 100,
    'cpu.max': 5000,
    'cpu.shares': 2,
    'cpu.weight': 1,
  });
  t.strictSame(fittedLimits(plainCgroup(directoryWith(t, { 'memory.max': '1', 'a/memory.max': '9' })), config), []);
});

t.test("a pod gets the CPU weight that Kubernetes' kubelet gives it", async (t) => {
  for (const [shares, weight] of [
    [2, 1],
    [102, 4],
    [1024, 39],
    [4096, 157],
    [999_999, 10_000],
  ] as const) {
    const limits = podLimits(podConfig({ linux: { resources: { cpu_shares: shares } } }), 1);
    t.equal(Object.fromEntries(limits)['cpu.weight'], weight);
  }
});
