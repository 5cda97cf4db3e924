/**
 * Implements `flotilla up --detach`, which runs `flotilla up` as a background process in a new session, and returns
 * when the cluster is ready.
 */
import { closeSync, openSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { type ChildProcess, spawn } from '@flotilla/base/child-process';
import { type StateDirectory, prepareStateDirectory } from '@flotilla/cluster';
import { clusterEnvironment } from '@flotilla/local-cluster';
import { type DetachedMessage, detachedVariable } from '../terminal/parent.ts';

interface DetachedOptions {
  /** The arguments after `flotilla`. */
  readonly args: readonly string[];
  readonly cwd?: string;
  /** Stops the background process, unless the cluster is ready. Default: the start can't be aborted. */
  readonly signal?: AbortSignal;
  readonly write: (text: string) => void;
}

/**
 * Starts `flotilla up` as a background process, and passes its output to `write` until the cluster is ready.
 * @throws OperatingError `UP_FAILED` with the background process's error message, if the start fails
 */
export async function upDetached(state: StateDirectory, { args, cwd, signal, write }: DetachedOptions): Promise<void> {
  signal?.throwIfAborted();
  prepareStateDirectory(state);
  // Reuse the script path that the user ran (`argv[1]`), so that commands suggested by the background process show the
  // same path.
  const argv = [...process.argv.slice(1, 2), ...args];
  const log = openSync(state.log('up'), 'a', 0o600);
  const child = spawn(process.execPath, argv, {
    ...(cwd !== undefined && { cwd }),
    detached: true,
    stdio: ['ignore', log, log, 'ipc'],
    env: { ...clusterEnvironment(process.env), [detachedVariable]: '1' },
  });
  closeSync(log);
  const stop = (): void => void child.kill('SIGTERM');
  signal?.addEventListener('abort', stop);
  await untilReady(child, { write, log: state.log('up') }).finally(() => signal?.removeEventListener('abort', stop));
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
