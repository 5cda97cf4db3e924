/**
 * The guard of `flotilla chaos` is a separate process that cleans up if the command is killed: it resumes a paused
 * process, stops the user's command and deletes the test data. `flotilla chaos` sends the guard each change that would
 * need undoing, and the guard cleans up when their IPC channel closes.
 */
import { once } from 'node:events';
import { OperatingError, type Timer, systemClock, timeoutSignal } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { type KnownProcess, packageFiles, signalProcess } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { withClient } from '../cluster-choice/with-client.ts';
import { deleteNamespace } from './namespace.ts';
import { deleteRegisters } from './register-clients.ts';
import { signalGroup } from './user-command.ts';

interface Leftovers {
  readonly paused?: (KnownProcess & { readonly limitMs: number }) | undefined;
  readonly namespace?:
    | { readonly kubeconfig: string; readonly uid: string; readonly store: Parameters<typeof openStoreClient>[0] }
    | undefined;
  readonly command?: KnownProcess;
}

export interface Guard {
  /**
   * Updates the set of things that the guard process would clean up, and resolves when the guard has acknowledged the
   * update.
   * @throws OperatingError `GUARD_ENDED` if the guard process has exited
   */
  update(change: Leftovers): Promise<void>;
  /** Disconnects from the guard process, which then cleans up anything that is left, and exits. */
  close(): void;
}

const cleanupTimeoutMs = 60_000;

export function startGuard(): Guard {
  // The cleanup process runs in a new session so that it does not receive signals meant for the command, such as
  // Ctrl-C.
  const child = spawn(process.execPath, [packageFiles.command, 'chaos-guard'], {
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  const ended = new Promise<undefined>((resolve) => {
    child.once('exit', () => resolve(undefined)).on('error', () => resolve(undefined));
  });
  // The child process's first message signals that it is ready to receive updates. Each later message acknowledges one
  // update.
  const nextMessage = (): Promise<true | undefined> =>
    Promise.race([new Promise<true>((resolve) => child.once('message', () => resolve(true))), ended]);
  const listening = nextMessage();
  let leftovers: Leftovers = {};
  return {
    async update(change) {
      leftovers = { ...leftovers, ...change };
      if (await listening) child.send(leftovers);
      if (await nextMessage()) return;
      throw new OperatingError('GUARD_ENDED', 'the process that would clean up after this command has ended');
    },
    close() {
      if (child.connected) child.disconnect();
    },
  };
}

/** Runs the guard process: waits until `flotilla chaos` disconnects, and cleans up. Returns the exit code. */
export async function runGuard(): Promise<number> {
  let leftovers: Leftovers = {};
  let limit: Timer | undefined;
  const resume = (): void => void (leftovers.paused && signalProcess(leftovers.paused, 'SIGCONT'));
  // Errors from `send` are ignored: they mean that the parent command has exited, which the `disconnect` event also
  // reports.
  const answer = (): void => void process.send?.('ok', undefined, {}, () => undefined);
  process.on('message', (message: Leftovers) => {
    leftovers = message;
    limit?.cancel();
    // Resume the paused process after a time limit, in case the user suspends `flotilla chaos` with Ctrl-Z during the
    // pause.
    limit = message.paused && systemClock.after(message.paused.limitMs, resume);
    answer();
  });
  answer();
  const stopRequested = new Promise((resolve) => process.on('SIGTERM', resolve).on('SIGINT', resolve));
  if (process.connected) await Promise.race([once(process, 'disconnect'), stopRequested]);
  resume();
  const { namespace, command } = leftovers;
  if (command) signalGroup(command, 'SIGTERM');
  if (namespace) {
    await withClient(namespace.kubeconfig, (api) =>
      deleteNamespace(api, namespace.uid, timeoutSignal(cleanupTimeoutMs)),
    );
    await deleteRegisters(openStoreClient(namespace.store).kv, namespace.uid, timeoutSignal(cleanupTimeoutMs));
  }
  return 0;
}
