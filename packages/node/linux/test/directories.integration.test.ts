/**
 * Tests the mount table, the kubelet's data directory, memory directories, and the measuring, removing and copying of
 * directory trees.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, hideProgram, onOwnMachine, sh, standIn } from './support/own-machine.ts';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import {
  addUsage,
  claimDirectory,
  measureDirectoryUsage,
  identifyProcess,
  isBelow,
  isInMemoryDirectory,
  lockDirectory,
  machineMounts,
  findContainingMount,
  openMemoryDirectory,
  removeMemoryDirectoriesBelow,
  removeTree,
  unmountBelow,
} from '@flotilla/linux';
import { parseMounts } from '../dist/machine-mounts.js';
import {
  createDirectory,
  createFiles,
  describeFailure,
  idleScript,
  override,
  startScript,
} from '@flotilla/base/test/support/bench';

const options = onOwnMachine();
const modeText = (path: string): string => (statSync(path).mode & 0o777).toString(8);

t.test('parseMounts parses mountinfo as proc(5) describes it', async (t) => {
  const table = `36 35 98:0 /a\\040b /mnt/x\\134y\\011z rw,noatime master:1 shared:2 - ext4 /dev/sda rw,errors=continue
37 35 0:5 / /proc ro - proc proc rw
`;
  t.strictSame(parseMounts(table), [
    {
      id: 36,
      root: '/a b',
      point: '/mnt/x\\y\tz',
      type: 'ext4',
      options: ['rw', 'noatime'],
      superOptions: ['rw', 'errors=continue'],
      isShared: true,
    },
    { id: 37, root: '/', point: '/proc', type: 'proc', options: ['ro'], superOptions: ['rw'], isShared: false },
  ]);
});

t.test('isBelow compares whole path components, not string prefixes', async (t) => {
  const cases = { '/a/b': true, '/a/b/c': true, '/a/b/..c': true, '/a/bc': false, '/a': false, '/a/b/../c': false };
  for (const [path, expected] of Object.entries(cases)) t.equal(isBelow(path, '/a/b'), expected, path);
});

t.test('findContainingMount returns the visible mount with the longest matching mount point', options, async (t) => {
  sh('mkdir -p /run/a/b /run/a/bc; mount -t tmpfs none /run/a/b; mount -t ramfs none /run/a/b');
  sh('mkdir /run/late; mount -t tmpfs none /run/late; mount --rbind /run /run');
  const describe = (path: string): string => `${findContainingMount(path)?.point} ${findContainingMount(path)?.type}`;
  t.strictSame(['/run/a/b', '/run/a/b/c', '/run/a/bc'].map(describe), [
    '/run/a/b ramfs',
    '/run/a/b ramfs',
    '/run tmpfs',
  ]);
  t.equal(findContainingMount('/no-such-directory')?.point, '/');
});

t.test('unmountBelow detaches all mounts at and below a directory, even while they are in use', options, async (t) => {
  sh(`mkdir /run/pod /run/pod-2; ln -s pod /run/link; cd /run
    for place in pod pod-2 pod/a pod/a; do mkdir -p $place; mount -t tmpfs none $place; done`);
  await startScript(t, idleScript, { cwd: '/run/pod/a' });
  const points = () => machineMounts().flatMap(({ point }) => (point.startsWith('/run/pod') ? point : []));
  await unmountBelow('/run/link');
  await unmountBelow('/run/absent');
  t.strictSame(points(), ['/run/pod-2']);
  standIn(t, 'umount', 'echo "permission denied" >&2; exit 32');
  const failure = await describeFailure(unmountBelow('/run/pod-2'));
  t.equal(failure, "UNMOUNT_FAILED: /run/pod-2 can't be unmounted: permission denied");
});

t.test('claimDirectory binds a data directory to the first node and cluster that claim it', async (t) => {
  const directory = join(createDirectory(t), 'new/data');
  const owner = { clusterId: 'c1', nodeName: 'one' };
  claimDirectory(directory, owner);
  claimDirectory(directory, owner);
  t.equal(statSync(directory).mode & 0o766, 0o700, 'others can neither list nor change it');
  t.throws(() => claimDirectory(directory, { clusterId: 'c1', nodeName: 'two' }), { code: 'DATA_DIR_FOREIGN' });
  t.throws(() => claimDirectory(directory, { clusterId: 'c2', nodeName: 'one' }), {
    message: `${directory} belongs to the node "one" of the cluster c1, but this kubelet is "one" of c2; give the kubelet another directory, or remove this one`,
  });
  for (const damaged of ['null', '{"clusterId":"c9"}', '{"nodeName":"nine"}']) {
    createFiles(directory, { 'owner.json': damaged });
    t.doesNotThrow(() => claimDirectory(directory, owner), damaged);
  }
});

t.test("lockDirectory refuses a locked data directory only while the lock's holder is running", options, async (t) => {
  const directory = join(createDirectory(t), 'new/data');
  const inUse = (pid: number) => ({
    code: 'DATA_DIR_IN_USE',
    message: `${directory} is in use by the kubelet with process id ${pid}; stop it, or use another data directory`,
  });
  const lock = lockDirectory(directory);
  t.equal(statSync(directory).mode & 0o766, 0o700);
  t.strictSame(JSON.parse(readFileSync(join(directory, 'lock.json'), 'utf8')), identifyProcess(process.pid));
  t.throws(() => lockDirectory(directory), inUse(process.pid));
  lock.release();
  t.strictSame(readdirSync(directory), []);

  const { pid } = await startScript(t, idleScript);
  createFiles(directory, { 'lock.json': JSON.stringify(identifyProcess(pid)) });
  lock.release();
  t.throws(() => lockDirectory(directory), inUse(pid), 'a second release does not remove the lock of another');
  for (const stale of [{ ...identifyProcess(pid), startTime: '1' }, identifyProcess(process.pid), { pid }, null]) {
    createFiles(directory, { 'lock.json': JSON.stringify(stale) });
    t.doesNotThrow(() => lockDirectory(directory).release());
  }
  const removed = lockDirectory(directory);
  rmSync(directory, { recursive: true });
  t.throws(() => lockDirectory(directory), inUse(process.pid), 'this process knows its lock without the file');
  t.doesNotThrow(() => removed.release());
});

function open(directory: string, mode?: number) {
  const opened = openMemoryDirectory(directory, mode);
  if (!opened) throw new Error('there is no /dev/shm');
  return opened;
}

function withEmptyMemory(t: Test): string {
  coverDirectory(t, '/dev/shm', {});
  return createDirectory(t, { 'one/pods/': '', 'one/containers/': '', 'one-more/pods/': '' });
}

t.test(
  'openMemoryDirectory creates a directory in /dev/shm on first use, reuses the directory on later calls, and removes it only if it is empty',
  options,
  async (t) => {
    const pods = join(withEmptyMemory(t), 'one/pods');
    const first = open(pods);
    first.removeIfEmpty();
    t.strictSame([first.entries(), readdirSync('/dev/shm')], [new Map(), []]);
    const path = first.path();
    t.match(path, /^\/dev\/shm\/flotilla-memory-[\da-f]{16}-\w{6}$/);
    t.strictSame([first.path(), modeText(path)], [path, '700']);
    t.strictSame([`${path}/secret`, '/dev/shm/other', pods].map(isInMemoryDirectory), [true, false, false]);
    writeFileSync(join(path, 'secret'), '');

    const second = open(pods, 0o711);
    second.removeIfEmpty();
    t.strictSame([second.entries(), modeText(path)], [new Map([['secret', `${path}/secret`]]), '711']);
    t.strictSame(open(join(pods, '../containers')).entries(), new Map());
    rmSync(join(path, 'secret'));
    second.removeIfEmpty();
    t.strictSame([readdirSync('/dev/shm'), first.entries()], [[], new Map()]);
    t.not(first.path(), path, 'it is created again after its removal');
  },
);

t.test("openMemoryDirectory does not reuse a symlink or another user's directory in /dev/shm", options, async (t) => {
  const pods = join(withEmptyMemory(t), 'one/pods');
  const path = open(pods).path();
  await t.test('openMemoryDirectory does not reuse a directory that another user owns', async (t) => {
    override(t, process, 'getuid', () => 1000);
    t.not(open(pods).path(), path);
  });
  sh('rm -r /dev/shm/*');
  symlinkSync(pods, path);
  t.not(open(pods).path(), path);
  override(t, process, 'platform', 'darwin');
  t.equal(openMemoryDirectory(pods), undefined);
});

t.test(
  'openMemoryDirectory removes a stale directory in /dev/shm once the process that owned it has exited and the corresponding directory on disk is gone',
  options,
  async (t) => {
    const root = withEmptyMemory(t);
    const dead = { process: { pid: 4_194_303, startTime: '1', bootId: '' } };
    const cases = [
      { name: 'process runs', owner: {} },
      { name: 'directory exists', owner: { ...dead, directory: root } },
      { name: 'other mount namespace', owner: { ...dead, mountNamespace: 'mnt:[1]' } },
      { name: 'abandoned', owner: dead },
    ];
    const made = cases.map(({ name, owner }) => {
      mkdirSync(join(root, name));
      return { name, owner, path: open(join(root, name)).path() };
    });
    for (const { name, owner, path } of made) {
      const before = JSON.parse(readFileSync(join(path, '.owner.json'), 'utf8')) as object;
      createFiles(path, { '.owner.json': JSON.stringify({ ...before, ...owner }) });
      rmSync(join(root, name), { recursive: true });
    }
    createFiles('/dev/shm', { 'flotilla-memory-without-owner/': '' });
    open(root);
    await until(() => !existsSync(made[3]?.path ?? ''));
    t.strictSame(
      made.map(({ path }) => existsSync(path)),
      [true, true, true, false],
    );
    await removeMemoryDirectoriesBelow(root);
    t.equal(readdirSync('/dev/shm').length, 4, 'a directory that is gone from the disk proves nothing about its owner');
  },
);

t.test(
  "removeMemoryDirectoriesBelow removes one cluster's directories in /dev/shm, and not those of another cluster",
  options,
  async (t) => {
    const root = withEmptyMemory(t);
    const paths = ['one/pods', 'one/containers', 'one-more/pods'].map((name) => open(join(root, name)).path());
    // Simulate the memory directory of another machine that shares /dev/shm and has its own on-disk directory at the same
    // path.
    sh(`cp -a ${paths[0]} /dev/shm/flotilla-memory-0123456789abcdef-abcdef`);
    await removeMemoryDirectoriesBelow(join(root, 'one'));
    t.strictSame([...paths, '/dev/shm/flotilla-memory-0123456789abcdef-abcdef'].map(existsSync), [
      false,
      false,
      true,
      true,
    ]);
  },
);

function runDu(path: string, flags = '') {
  const total = (unit: string): number => Number.parseInt(sh(`du -s ${unit} ${flags} '${path}'`), 10);
  return { bytes: total('-B1'), inodes: total('--inodes') };
}

t.test('measureDirectoryUsage agrees with du, and does not follow symlinks', options, async (t) => {
  const directory = createDirectory(t, { file: 'x'.repeat(10_000), 'a/b/file': 'x', 'skipped/file': 'x' });
  writeFileSync(Buffer.from(join(directory, '\xff'), 'latin1'), 'not UTF-8');
  symlinkSync('/usr', join(directory, 'link'));
  const skipped = join(directory, 'skipped');
  t.strictSame(await measureDirectoryUsage(directory), { ...runDu(directory), inodes: 9 });
  t.strictSame(await measureDirectoryUsage(directory, skipped), {
    ...runDu(directory, '--exclude=skipped'),
    inodes: 7,
  });
  symlinkSync('loop', join(directory, 'loop'));
  for (const name of ['absent', 'file/below', 'loop/below'])
    t.strictSame(await measureDirectoryUsage(join(directory, name)), { bytes: 0, inodes: 0 }, name);
  await t.rejects(measureDirectoryUsage('a\0b'), { code: 'ERR_INVALID_ARG_VALUE' });
  t.strictSame(addUsage({ bytes: 5, inodes: 1 }, { bytes: 7, inodes: 2 }), { bytes: 12, inodes: 3 });
});

t.test('measureDirectoryUsage agrees with du for a tree whose paths exceed PATH_MAX', options, async (t) => {
  createFiles('/run/deep', { file: 'x', 'skipped/file': 'x' });
  sh(`cd /run/deep; perl -e 'mkdir "d" x 250 and chdir "d" x 250 or die for 1 .. 20'`);
  const expected = { ...runDu('/run/deep', '--exclude=skipped'), inodes: 22 };
  t.strictSame(await measureDirectoryUsage('/run/deep', '/run/deep/skipped'), expected);
});

t.test('removeTree names the path in its error if a tree cannot be removed', options, async (t) => {
  sh('mkdir -p /run/stuck/mounted; mount -t tmpfs none /run/stuck/mounted');
  sh('touch /run/stuck/mounted/file; mount -o remount,bind,ro /run/stuck/mounted');
  const file = '/run/stuck/mounted/file';
  await t.rejects(removeTree(file), { code: 'EROFS', message: `failed to remove ${file}: EROFS` });
});

t.test(
  'removeTree removes an ordinary tree with many entries without starting a program or leaking descriptors',
  options,
  async (t) => {
    hideProgram(t, 'unshare');
    const names = Array.from({ length: 150 }, (_, index) => `${index % 2 === 0 ? '' : 'a/b/'}file-${index}`);
    createFiles('/run/wide', Object.fromEntries(names.map((name) => [name, ''])));
    const descriptors = readdirSync('/proc/self/fd').length;
    await Promise.all([removeTree('/run/wide'), removeTree('/run/wide'), removeTree('/run/absent')]);
    t.strictSame([existsSync('/run/wide'), readdirSync('/proc/self/fd').length], [false, descriptors]);
    override(t, process, 'platform', 'darwin');
    createFiles('/run/wide', { 'a/file': '' });
    for (const path of ['/run/wide', '/run/absent']) await removeTree(path);
    t.notOk(existsSync('/run/wide'), 'also on macOS');
  },
);
