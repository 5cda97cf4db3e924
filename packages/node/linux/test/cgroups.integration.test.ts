/**
 * Tests the cgroup functions for v1 and v2. The hierarchies are simulated with ordinary directories, so that both
 * versions can be tested on any machine.
 */
import { coverDirectory, coverFile, onOwnMachine, sh } from './support/own-machine.ts';
import { existsSync, mkdirSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import {
  type Cgroup,
  readBlockIo,
  cgroupJoinFiles,
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  cgroupControllers,
  createCgroup,
  createParentCgroup,
  delegatedCgroup,
  moveToCgroup,
  outsideService,
  processesInCgroup,
  readCgroupFile,
  registerCleanupHook,
  removeCgroup,
  writeCgroupFile,
} from '@flotilla/linux';
import { type FileTable, createDirectory, createFiles } from '@flotilla/base/test/support/bench';

const options = onOwnMachine();

/**
 * Simulates cgroup hierarchies in a temporary directory by bind-mounting fake files over this process's /proc files.
 * The returned `enter` function sets the lines of its /proc/PID/cgroup.
 */
function mountHierarchies(t: Test, files: FileTable) {
  const top = createDirectory(t, files);
  const mounts = [
    `1 0 0:1 / ${top}/covered rw - cgroup cgroup rw,memory`,
    `2 0 0:1 / ${top}/memory rw - cgroup cgroup rw,memory`,
    `3 0 0:2 / ${top}/cpu rw - cgroup cgroup rw,cpu,cpuacct`,
    `4 0 0:3 /docker/1 ${top}/pids rw - cgroup cgroup rw,pids`,
    `5 0 0:4 / ${top}/cpuset rw - cgroup cgroup rw,cpuset`,
    `6 0 0:5 / ${top}/unified rw - cgroup2 cgroup2 rw`,
    `7 0 0:6 / ${top}/other rw - tmpfs none rw,memory`,
  ];
  coverFile(t, `/proc/${process.pid}/mountinfo`, `${mounts.join('\n')}\n`);
  const setLines = coverFile(t, `/proc/${process.pid}/cgroup`, '');
  const enter = (...lines: readonly string[]): void => setLines(`${lines.join('\n')}\n`);
  return { top, enter, paths: (cgroup: Cgroup) => cgroup.map(({ path }) => path.slice(top.length)) };
}

t.test(
  "readProcessCgroup returns a directory for each mounted hierarchy that contains the process's cgroup",
  options,
  async (t) => {
    const { top, enter } = mountHierarchies(t, { 'unified/a/cgroup.controllers': 'cpu  io memory\n' });
    enter('12:memory:/a/b:c', '4:cpu,cpuacct:/', '3:pids:/docker/1/x', '2:freezer:/a', '1:cpuset,hugetlb:/', '0::/a');
    t.strictSame(readProcessCgroup('self'), [
      { version: 1, controllers: ['memory'], mountPoint: `${top}/memory`, path: `${top}/memory/a/b:c` },
      { version: 1, controllers: ['cpu', 'cpuacct'], mountPoint: `${top}/cpu`, path: `${top}/cpu` },
      { version: 1, controllers: ['pids'], mountPoint: `${top}/pids`, path: `${top}/pids/x` },
      { version: 2, controllers: ['cpu', 'io', 'memory'], mountPoint: `${top}/unified`, path: `${top}/unified/a` },
    ]);
    enter('3:pids:/docker/2', '0::/../sibling');
    t.strictSame(readProcessCgroup(process.pid), [], 'a cgroup outside the mount or the cgroup namespace is left out');
    t.strictSame(readProcessCgroup(4_194_303), [], 'a process that is gone has none');
  },
);

t.test(
  "on cgroup v1, delegatedCgroup returns the process's own cgroup, or the parent of its systemd service",
  options,
  async (t) => {
    const writable = [
      'memory/shell',
      'memory/system.slice',
      'memory/system.slice/f.service',
      'cpuset/a',
      'cpu/u/f.service',
    ];
    const { enter, paths } = mountHierarchies(
      t,
      Object.fromEntries(writable.map((one) => [`${one}/cgroup.procs`, ''])),
    );
    const cases = {
      '1:memory:/shell': ['/memory/shell'],
      '1:memory:/system.slice/f.service': ['/memory/system.slice'],
      '1:memory:/system.slice/f.service/worker': ['/memory/system.slice'],
      // Here the service's own cgroup is used, because the user may not manage its parent.
      '1:cpu,cpuacct:/u/f.service': ['/cpu/u/f.service'],
      '1:memory:/foreign': [],
      '1:cpuset:/a': [],
    };
    for (const [line, expected] of Object.entries(cases)) {
      enter(line);
      t.strictSame(paths(delegatedCgroup()), expected, line);
    }
  },
);

t.test(
  'on cgroup v2, delegatedCgroup returns the highest writable ancestor that enables the memory controller',
  options,
  async (t) => {
    const { top, enter, paths } = mountHierarchies(t, {
      'unified/cgroup.subtree_control': 'cpu memory pids\n',
      'unified/user/cgroup.subtree_control': 'pids\n',
      'unified/user/cgroup.procs': '',
      'unified/user/manager/cgroup.subtree_control': 'memory pids\n',
      'unified/user/manager/cgroup.procs': '',
      'unified/user/manager/app/cgroup.subtree_control': 'memory\n',
      'unified/user/manager/app/cgroup.procs': '',
    });
    enter('0::/user/manager/app/shell');
    t.strictSame(delegatedCgroup(), [
      {
        version: 2,
        controllers: ['memory', 'pids'],
        mountPoint: `${top}/unified`,
        path: `${top}/unified/user/manager`,
      },
    ]);
    enter('0::/user/session');
    t.strictSame(delegatedCgroup(), []);
    createFiles(top, { 'unified/cgroup.procs': '' });
    t.strictSame(paths(delegatedCgroup()), ['/unified'], 'root gets the top');
  },
);

t.test(
  "outsideService puts a process that must outlive a systemd service into a sibling of the service's cgroup",
  options,
  async (t) => {
    const files = { 'memory/s/cgroup.procs': '', 'cpuset/s/cgroup.procs': '', 'unified/s/cgroup.procs': '' };
    const { top, enter } = mountHierarchies(t, { ...files, 'unified/s/flotilla.service/cgroup.controllers': 'cpuset' });
    enter(...['3:memory:', '2:cpuset:', '1:cpu,cpuacct:', '0::'].map((start) => `${start}/s/flotilla.service`));
    t.strictSame(
      [outsideService({}), outsideService({ leavesService: false })],
      [{ cgroupFiles: [] }, { cgroupFiles: [] }],
    );
    t.notOk(existsSync(`${top}/memory/s/flotilla-pods`));
    const cgroupFiles = [`${top}/memory/s/flotilla-pods/tasks`, `${top}/unified/s/flotilla-pods/cgroup.procs`];
    t.strictSame(outsideService({ leavesService: true }), { cgroupFiles });
    t.ok(existsSync(`${top}/memory/s/flotilla-pods`));

    createFiles(top, { 'memory/s/flotilla-pods/tasks': '' });
    enter('3:memory:/s/flotilla.service/worker');
    await registerCleanupHook(':', [], { leavesService: true }).execute();
    t.match(readFileSync(`${top}/memory/s/flotilla-pods/tasks`, 'utf8'), /^0\n?$/, 'so does a cleanup hook');
    for (const name of ['session.scope', 'flotilla.services']) {
      enter(`3:memory:/s/${name}`);
      t.strictSame(outsideService({ leavesService: true }), { cgroupFiles: [] }, name);
    }
  },
);

/** Creates a simulated cgroup with one v1 directory and one v2 directory. */
function createHybrid(t: Test, files: FileTable = {}) {
  const top = createDirectory(t, { 'one/': '', 'two/': '', ...files });
  const cgroup: Cgroup = [
    { version: 1, controllers: ['cpu', 'cpuacct', 'cpuset', 'blkio'], mountPoint: top, path: join(top, 'one') },
    { version: 2, controllers: ['hugetlb', 'io', 'memory', 'pids'], mountPoint: top, path: join(top, 'two') },
  ];
  return { top, cgroup, read: (name: string) => readFileSync(join(top, name), 'utf8') };
}

t.test('createCgroup creates a cgroup in all its hierarchies, and fails if the parent no longer exists', async (t) => {
  const { top, cgroup } = createHybrid(t, { 'one/only-here/': '', 'two/cgroup.procs': '' });
  const pod = childCgroup(cgroup, 'pod');
  createCgroup(pod);
  createCgroup(pod);
  t.strictSame(childCgroupNames(cgroup), ['only-here', 'pod']);
  t.strictSame(cgroupJoinFiles(pod), [`${top}/one/pod/tasks`, `${top}/two/pod/cgroup.procs`]);
  t.strictSame(cgroupControllers(pod), ['cpu', 'cpuacct', 'blkio', 'io', 'memory', 'pids']);
  t.throws(() => createCgroup(childCgroup(cgroup, 'gone/container')), { code: 'ENOENT' });
  t.strictSame(childCgroupNames(childCgroup(cgroup, 'gone')), []);
});

t.test('on cgroup v2, createParentCgroup enables only the controllers that pods use for its children', async (t) => {
  const { top, cgroup, read } = createHybrid(t, { 'two/pods/cgroup.controllers': 'cpuset cpu io memory rdma pids\n' });
  createParentCgroup(childCgroup(cgroup, 'pods'));
  t.equal(read('two/pods/cgroup.subtree_control'), '+cpuset +cpu +io +memory +pids');
  t.strictSame(readdirSync(join(top, 'one/pods')), []);
});

t.test('moveToCgroup writes to every hierarchy, and processesInCgroup lists each process once', async (t) => {
  const { cgroup, read } = createHybrid(t, { 'one/cgroup.procs': '7\n8\n', 'two/cgroup.procs': '0\n8\n1\n' });
  t.strictSame(processesInCgroup(cgroup), [7, 8, 1], 'those of other PID namespaces are left out');
  moveToCgroup(cgroup, 42);
  t.strictSame([read('one/cgroup.procs'), read('two/cgroup.procs')], ['42', '42']);
});

t.test('readCgroupFile and writeCgroupFile use only the hierarchies in which the control file exists', async (t) => {
  const { top, cgroup } = createHybrid(t, { 'two/memory.max': 'max\n', 'one/child/': '' });
  t.strictSame([readCgroupFile(cgroup, 'memory.max'), readCgroupFile(cgroup, 'absent')], ['max\n', '']);
  writeCgroupFile(cgroup, 'memory.max', 4096);
  t.strictSame([readCgroupFile(cgroup, 'memory.max'), existsSync(join(top, 'one/memory.max'))], ['4096', false]);
  t.throws(() => readCgroupFile(cgroup, 'child'), { code: 'EISDIR' });
});

t.test('removeCgroup removes a cgroup with its descendants, and returns false if it is busy', options, async (t) => {
  const { top, cgroup } = createHybrid(t, { 'one/pod/a/b/': '', 'two/pod/c/': '', 'one/odd/file': '' });
  const pod = childCgroup(cgroup, 'pod');
  t.strictSame([removeCgroup(pod), childCgroupNames(cgroup), removeCgroup(pod)], [true, ['odd'], true]);
  t.throws(() => removeCgroup(childCgroup(cgroup, 'odd')), { code: 'ENOTEMPTY' });
  for (const name of ['one/pod', 'two/pod']) mkdirSync(join(top, name));
  // A mount point simulates a cgroup that has processes, because removing either one fails with EBUSY.
  sh(`mount -t tmpfs none '${top}/one/pod'`);
  t.strictSame([removeCgroup(pod), existsSync(join(top, 'two/pod'))], [false, false]);
  sh(`umount '${top}/one/pod'`);
});

const counted = { device: '4000:1', reads: 1, writes: 2, readBytes: 512, writtenBytes: 8192 };
const other = { device: '4000:16', reads: 7, writes: 0, readBytes: 7, writtenBytes: 0 };
const v1 = (read: number, write: number): string =>
  `4000:16 Read 7\n4000:16 Write 0\n4000:1 Read ${read}\n4000:1 Write ${write}\n4000:1 Sync 9\nTotal 9\n`;
const counters = {
  1: { 'blkio.throttle.io_serviced_recursive': v1(1, 2), 'blkio.throttle.io_service_bytes_recursive': v1(512, 8192) },
  // The `7:0` is deliberate: some kernels print a device without counters on the same line as the next device.
  2: {
    'io.stat': '4000:16 rbytes=7 wbytes=0 rios=7 wios=0\n7:0 4000:1 rbytes=512 wbytes=8192 rios=1 wios=2 dbytes=9\n',
  },
};

for (const version of [1, 2] as const) {
  t.test(`readBlockIo reads the I/O counters of each block device on cgroup v${version}`, async (t) => {
    const path = createDirectory(t, counters[version]);
    t.strictSame(readBlockIo([{ version, controllers: [], mountPoint: path, path }]), [other, counted]);
  });
}

t.test("readBlockIo takes a device's name from sysfs, and reports a missing counter as 0", options, async (t) => {
  coverDirectory(t, '/sys/dev/block', { '8:0/uevent': 'MAJOR=8\nOLD_DEVNAME=hda\nDEVNAME=sda\nDEVTYPE=disk\n' });
  const path = createDirectory(t, { 'io.stat': '8:0 rbytes=512 rios=1\n' });
  t.strictSame(readBlockIo([{ version: 2, controllers: [], mountPoint: path, path }]), [
    { device: '/dev/sda', reads: 1, writes: 0, readBytes: 512, writtenBytes: 0 },
  ]);
  t.strictSame(readBlockIo([]), []);
});
