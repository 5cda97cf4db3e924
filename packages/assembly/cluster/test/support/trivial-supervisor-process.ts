/**
 * A minimal supervisor for tests. It runs one child (the script in argument 1, with the log file in argument 2) and
 * prints the child's PID when the child is ready.
 */
import { systemClock, systemRandomness } from '@flotilla/base';
import { startSupervisedProcess } from '@flotilla/base/daemon';

const [child = '', logFile = ''] = process.argv.slice(2);
const supervised = startSupervisedProcess({
  spec: { name: 'child', command: process.execPath, args: [child, 'ready'], env: process.env, logFile },
  clock: systemClock,
  randomness: systemRandomness,
  onEvent: () => undefined,
});
await supervised.ready;
process.stdout.write(`${supervised.pid}\n`);
