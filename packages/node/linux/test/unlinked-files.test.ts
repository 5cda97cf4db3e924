import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { mountNamespacePeers, unlinkedFilesOf } from '@flotilla/linux';

const outliveMainThread = `import ctypes, sys, tempfile, threading
held = tempfile.TemporaryFile(buffering=0)
held.write(b'x' * 65536)
threading.Thread(target=sys.stdin.read).start()
print('ready', flush=True)
ctypes.CDLL(None).pthread_exit(None)`;

const skip = process.platform !== 'linux' && 'needs Linux';

t.test('a process whose main thread has exited is found, and so are its unlinked files', { skip }, async (t) => {
  const child = spawn('python3', ['-c', outliveMainThread], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => void child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  const { pid = 0 } = child;
  while (!readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ')) await setTimeout(10);
  t.ok(mountNamespacePeers()(process.pid).includes(pid));
  t.ok((await unlinkedFilesOf([pid])).some(({ bytes }) => bytes === 65_536));
});
