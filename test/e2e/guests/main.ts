/**
 * A command-line tool that runs a command as root in an amd64 virtual machine (see `guest.ts`), in the repository's
 * directory, and exits with the command's status. Usage: `unshare --net node dist-test/e2e/guests/main.js COMMAND…`
 */
import { execFileSync } from 'node:child_process';
import { dirname, join } from 'node:path';
import { root } from '../../support/runner/suites.ts';
import { bootGuest, guestsUnsupported, shellWords } from './guest.ts';

const words = process.argv.slice(2);
const problem =
  words.length === 0 ? 'usage: unshare --net node dist-test/e2e/guests/main.js COMMAND…' : guestsUnsupported();
if (problem !== false) throw new Error(problem);
const builder = join(root, 'dist-tools/programs/build.js');
execFileSync(process.execPath, [builder, 'debian-qemu', 'debian-kernel-amd64'], { stdio: 'inherit' });

const teardowns: (() => Promise<void> | void)[] = [];
try {
  const guest = await bootGuest({ teardown: (end) => void teardowns.push(end) }, 'amd64');
  const script = `cd ${shellWords([root])} && PATH=${shellWords([dirname(guest.node)])}:$PATH ${shellWords(words)}`;
  process.exitCode = await guest.start(script, (text) => process.stdout.write(text)).exited;
} finally {
  for (const end of teardowns) await end();
}
