/** `flotilla up --detach`: starts the foreground command in a session of its own, and returns when it is ready. */
import { closeSync, openSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { type ChildProcess, spawn } from '@flotilla/base/child-process';
import { type StateDirectory, prepareStateDirectory } from '@flotilla/cluster';
import { clusterEnvironment } from '@flotilla/local-cluster';

/** Set in the environment of the background process: it means that the parent waits for messages. */
export const detachedVariable = 'FLOTILLA_DETACHED';

type DetachedMessage =
  | { readonly type: 'output'; readonly text: string }
  | { readonly type: 'ready' }
  | { readonly type: 'failed'; readonly message: string };

/** @throws OperatingError `UP_FAILED` with the error message of the background process */
export async function upDetached(state: StateDirectory, write: (text: string) => void): Promise<void> {
  prepareStateDirectory(state);
  // With the path that the user ran, so that the background process's hints name it too.
  const args = process.argv.slice(1).filter((word) => word !== '--detach');
  const log = openSync(state.log('up'), 'a', 0o600);
  const child = spawn(process.execPath, args, {
    detached: true,
    stdio: ['ignore', log, log, 'ipc'],
    env: { ...clusterEnvironment(process.env), [detachedVariable]: '1' },
  });
  closeSync(log);
  await untilReady(child, { write, log: state.log('up') });
  child.disconnect();
  child.unref();
}

function untilReady(
  child: ChildProcess,
  { write, log }: { write: (text: string) => void; log: string },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (message: string): void => reject(new OperatingError('UP_FAILED', message));
    child.on('message', (value) => {
      const message = value as DetachedMessage;
      if (message.type === 'output') write(message.text);
      else if (message.type === 'ready') resolve();
      else fail(message.message);
    });
    child.on('error', (error) => fail(`the background process could not be started: ${error.message}`));
    child.on('exit', () => fail(`the background process ended before the cluster was ready; see ${log}`));
  });
}

/** Sends a message to the parent process, if the parent still listens. */
export function tellParent(message: DetachedMessage): Promise<void> {
  return new Promise((resolve) => {
    if (process.env[detachedVariable] === undefined || !process.send || !process.connected) return resolve();
    // Errors are ignored: the parent may be gone.
    process.send(message, undefined, {}, () => resolve());
  });
}
