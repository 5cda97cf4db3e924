/**
 * The guard of `flotilla chaos`: a process that undoes what the command leaves behind if it is killed. The command tells
 * the guard of each change, and the guard acts when their IPC channel closes.
 */
import { once } from 'node:events';
import { OperatingError, type Timer, systemClock, timeoutSignal } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { type KnownProcess, packageFiles, signalProcess } from '@flotilla/cluster';
import { withClient } from '../cluster-choice/with-client.ts';
import { deleteNamespace } from './namespace.ts';

interface Leftovers {
  readonly paused?: (KnownProcess & { readonly limitMs: number }) | undefined;
  readonly namespace?: { readonly kubeconfig: string; readonly uid: string } | undefined;
}

export interface Guard {
  /** Changes what the guard would undo, and resolves once the guard knows. @throws OperatingError `GUARD_ENDED` */
  update(change: Leftovers): Promise<void>;
  /** Lets the guard undo what is left, and exit. */
  close(): void;
}

const cleanupTimeoutMs = 60_000;

export function startGuard(): Guard {
  // In a session of its own, the guard gets none of the signals that are meant for the command.
  const child = spawn(process.execPath, [packageFiles.command, 'chaos-guard'], {
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  const ended = new Promise<undefined>((resolve) => {
    child.once('exit', () => resolve(undefined)).on('error', () => resolve(undefined));
  });
  // The guard's first message says that it listens, and each further one acknowledges an update.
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

/** The guard's own process. @returns the exit code */
export async function runGuard(): Promise<number> {
  let leftovers: Leftovers = {};
  let limit: Timer | undefined;
  const resume = (): void => void (leftovers.paused && signalProcess(leftovers.paused, 'SIGCONT'));
  // A failure to send means that the command is gone, which `disconnect` reports.
  const answer = (): void => void process.send?.('ok', undefined, {}, () => undefined);
  process.on('message', (message: Leftovers) => {
    leftovers = message;
    limit?.cancel();
    // The command may be suspended with Ctrl-Z, and never get to resume the process.
    limit = message.paused && systemClock.after(message.paused.limitMs, resume);
    answer();
  });
  answer();
  const stopRequested = new Promise((resolve) => process.on('SIGTERM', resolve).on('SIGINT', resolve));
  if (process.connected) await Promise.race([once(process, 'disconnect'), stopRequested]);
  resume();
  const { namespace } = leftovers;
  if (namespace) {
    await withClient(namespace.kubeconfig, (api) =>
      deleteNamespace(api, namespace.uid, timeoutSignal(cleanupTimeoutMs)),
    );
  }
  return 0;
}
