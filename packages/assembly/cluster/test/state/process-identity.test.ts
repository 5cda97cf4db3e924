/** Tests how processes are identified, using /proc on Linux and `ps` on other systems. */
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { createDirectory, onLinux, override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import {
  childProcess,
  isBusy,
  isPaused,
  processIdentity,
  processOwner,
  signalProcess,
} from '../../dist/state/process-identity.js';

const missing = 2 ** 30;

void t.test('on Linux, processIdentity combines the PID, the start time and the boot ID', onLinux, async (t) => {
  t.match(processIdentity(process.pid), new RegExp(`^${process.pid}:\\d+:[\\da-f-]{36}$`));
  t.strictSame([isPaused(missing), childProcess({ pid: missing, parent: 1 })], [false, undefined]);
});

void t.test(
  'signalProcess returns false if the process exits just before the signal, and throws other errors',
  async (t) => {
    const own = { pid: process.pid, identity: processIdentity(process.pid) ?? '' };
    let code = 'ESRCH';
    override(t, process, 'kill', () => {
      throw Object.assign(new Error('kill failed'), { code });
    });
    t.equal(signalProcess(own, 'SIGCONT'), false);
    code = 'EPERM';
    t.throws(() => signalProcess(own, 'SIGCONT'), { code: 'EPERM' });
  },
);

void t.test('on systems without /proc, the identity, owner and state of a process are read from ps', async (t) => {
  const directory = createDirectory(t, {
    ps: `#!/bin/sh
case "$*" in
  '-o lstart= -p 7') echo ' Mon Jan  5 10:00:00 2026 ' ;;
  '-o uid= -p 7') echo '  501' ;;
  '-o state= -p 7') echo 'T+' ;;
  *' -p 6') echo 'U+' ;;
  '-o ppid= -p 7') echo '    3' ;;
  *' -p 8') ;;
  *) printf gone >&2; exit 1 ;;
esac
`,
  });
  chmodSync(join(directory, 'ps'), 0o755);
  override(t, process.env, 'PATH', directory);
  override(t, process, 'platform', 'darwin');
  t.strictSame(childProcess({ pid: 7, parent: 3 }), { pid: 7, identity: '7:Mon Jan  5 10:00:00 2026' });
  t.strictSame([processOwner(7), isPaused(7), isPaused(9)], [501, true, false]);
  t.strictSame([processIdentity(8), processIdentity(9)], [undefined, undefined]);
  t.strictSame([6, 7, 9].map(isBusy), [true, false, false]);
  t.throws(() => processOwner(9), { message: 'ps found no process 9: gone' });
});
