/** Runs a test daemon whose behavior is selected with `--mode`. It prints each lifecycle call that it receives. */
import { OperatingError } from '@flotilla/base';
import { type Daemon, runDaemon } from '@flotilla/base/daemon';

const say = (text: string): Promise<void> => Promise.resolve(void process.stdout.write(`${text} `));
const never = new Promise<void>(() => undefined);
const daemon: Daemon = {
  flags: { mode: { kind: 'string', placeholder: 'MODE', help: '' } },
  tuneProcess: () => void say('tuned'),
  start({ mode }) {
    if (mode === 'refuses') throw new OperatingError('PORT', 'the port is in use');
    const stopped = mode === 'fails' ? Promise.reject(new Error('the disk is full')) : never;
    return Promise.resolve({
      stopped,
      ready: mode === 'fails' ? never : undefined,
      prepareToClose: () => say('prepared').then(() => (mode === 'slow' ? never : undefined)),
      close: () => say('closed'),
    });
  },
};
setInterval(() => undefined, 1_000);
process.exit(await runDaemon('toy', daemon, process.argv.slice(2)));
