/** Tests `findUnlinkedFiles`, which finds deleted files that processes still hold open or mapped. */
import { readFileSync, readdirSync, readlinkSync, statSync } from 'node:fs';
import { machineHas, needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { mountNamespacePeers, findUnlinkedFiles } from '@flotilla/linux';
import { createDirectory, idleScript, startScript } from '@flotilla/base/test/support/bench';

const outliveMainThread = `import ctypes, sys, tempfile, threading
held = tempfile.TemporaryFile(buffering=0)
held.write(b'x' * 65536)
threading.Thread(target=sys.stdin.read).start()
print('ready', flush=True)
ctypes.CDLL(None).pthread_exit(None)`;

function isOpenHere(path: string): boolean {
  const links = readdirSync('/proc/self/fd').map((fd) => `/proc/self/fd/${fd}`);
  // `readlinkSync` can fail, because the list includes the descriptor that `readdirSync` used and has closed since.
  return links.some((link) => {
    try {
      return readlinkSync(link) === path;
    } catch {
      return false;
    }
  });
}

t.test(
  'mountNamespacePeers and findUnlinkedFiles still see a process whose main thread has exited',
  needs('Linux', 'python3'),
  async (t) => {
    const env = { ...process.env, PROGRAM: outliveMainThread };
    const { pid } = await startScript(t, 'exec python3 -c "$PROGRAM"', { env });
    await until(() => readFileSync(`/proc/${pid}/stat`, 'utf8'), { includes: ') Z ' });
    t.ok(mountNamespacePeers()(process.pid).includes(pid));
    t.ok((await findUnlinkedFiles([pid])).some(({ bytes }) => bytes === 65_536));
  },
);

t.test(
  'findUnlinkedFiles lists each deleted open file once, with its size, former path and mount',
  needs('Linux'),
  async (t) => {
    const name = `/dev/shm/flotilla-test-${process.pid}`;
    const script = `head -c 8192 /dev/zero > ${name}; exec 3< ${name} 4< ${name} 5< kept 6< gone; rm -r ${name} gone`;
    const cwd = createDirectory(t, { kept: 'has a name', 'gone/': '' });
    const { pid } = await startScript(t, `${script}; ${idleScript}`, { cwd });
    const { dev, ino } = statSync(`/proc/${pid}/fd/3`);
    const files = await findUnlinkedFiles([pid, 4_194_303]);
    t.strictSame(
      files.map((file) => ({ ...file, mount: file.mount?.type })),
      [
        {
          id: `${dev}:${ino}`,
          bytes: 8192,
          isInMemory: true,
          isSegment: false,
          path: `${name} (deleted)`,
          mount: 'tmpfs',
        },
      ],
    );
    t.notOk(isOpenHere(`${name} (deleted)`), 'the search leaves the file closed');
  },
);

/**
 * A Python program that hides two memfds: one is only mapped, and the other is open in a thread that has its own
 * descriptor table through `unshare(CLONE_FILES)`.
 */
const hideFiles = `import ctypes, os, sys, threading
libc = ctypes.CDLL(None)
def create(name):
    fd = os.memfd_create(name)
    os.write(fd, b'x' * 4096)
    return fd
mapped = create('mapped')
libc.mmap(None, ctypes.c_size_t(4096), 1, 1, mapped, ctypes.c_long(0))
os.close(mapped)
def hide():
    libc.unshare(0x400)
    create('in a thread')
    print(flush=True)
    sys.stdin.read()
threading.Thread(target=hide).start()`;

t.test(
  'findUnlinkedFiles finds deleted files that only one thread has open and, when run as root, deleted files that are only memory-mapped',
  needs('Linux', 'python3'),
  async (t) => {
    const { pid } = await startScript(t, 'exec python3 -c "$PROGRAM"', { env: { ...process.env, PROGRAM: hideFiles } });
    const files = await findUnlinkedFiles([pid]);
    const names = [...(machineHas('other users') && machineHas('the right to mount') ? ['mapped'] : []), 'in a thread'];
    t.strictSame(
      files.map(({ path, bytes, isInMemory, mount }) => ({ path, bytes, isInMemory, mount })),
      names.map((name) => ({ path: `/memfd:${name} (deleted)`, bytes: 4096, isInMemory: true, mount: undefined })),
    );
  },
);

/**
 * A Python program that holds a real System V shared memory segment and a file that imitates one. The file is on a
 * tmpfs that has been unmounted. Like a real segment, it therefore appears as `/SYSV00000000` and belongs to no visible
 * mount.
 */
const imitateSegment = `import ctypes, os, sys
libc = ctypes.CDLL(None)
segment = libc.shmget(0, ctypes.c_size_t(4096), 0o600)
libc.shmat(segment, None, 0)
libc.shmctl(segment, 0, None)
os.system('mount -t tmpfs none /dev/shm')
fd = os.open('/dev/shm/SYSV00000000', os.O_CREAT | os.O_WRONLY)
os.write(fd, b'x' * 4096)
os.system('rm /dev/shm/SYSV00000000; umount --lazy /dev/shm')
print(flush=True)
sys.stdin.read()`;

t.test(
  'findUnlinkedFiles does not mistake a file that is named like a System V segment for a segment',
  needs('other users', 'the right to mount', 'python3'),
  async (t) => {
    const env = { ...process.env, PROGRAM: imitateSegment };
    const { pid } = await startScript(t, 'exec unshare --mount python3 -c "$PROGRAM"', { env });
    const path = '/SYSV00000000 (deleted)';
    t.match(await findUnlinkedFiles([pid]), [
      { path, bytes: 4096, isSegment: false },
      { path, bytes: 0, isSegment: true },
    ]);
  },
);
