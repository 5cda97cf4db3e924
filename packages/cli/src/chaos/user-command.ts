/** Runs the COMMAND of `flotilla chaos -- COMMAND` in a process group of its own, so that its children end with it. */
import { OperatingError, errorMessageOf, systemClock, tolerate } from '@flotilla/base';
import { spawnConfirmed } from '@flotilla/base/child-process';
import { type KnownProcess, processIdentity } from '@flotilla/cluster';

export interface CommandSpec {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The descriptor of this process that receives the command's standard output. */
  readonly outputFd: 1 | 2;
}

export interface UserCommand {
  readonly process: KnownProcess;
  /** Resolves with the exit code, or with the name of the signal that ended the command. */
  readonly exited: Promise<number | string>;
  /** Sends SIGTERM, and SIGKILL after a grace period. Does nothing if the command has exited. */
  stop(): void;
}

const stopGraceMs = 30_000;

/** @throws OperatingError `COMMAND_FAILED` if the program can't be started */
export async function startCommand({ argv: [file = '', ...args], env, outputFd }: CommandSpec): Promise<UserCommand> {
  const { child, started } = spawnConfirmed(file, args, { env, detached: true, stdio: ['ignore', outputFd, 2] });
  const exited = new Promise<number | string>((resolve) => {
    child.once('exit', (code, signal) => resolve(code ?? String(signal)));
  });
  await started.catch((error: unknown) => {
    throw new OperatingError('COMMAND_FAILED', `${file} can't be started: ${errorMessageOf(error)}`, { cause: error });
  });
  const { pid = 0 } = child;
  const leader = { pid, identity: processIdentity(pid) ?? '' };
  return {
    process: leader,
    exited,
    stop() {
      signalGroup(leader, 'SIGTERM');
      const timer = systemClock.after(stopGraceMs, () => signalGroup(leader, 'SIGKILL'));
      void exited.then(() => timer.cancel());
    },
  };
}

/** Signals a process group, unless its leader has exited. */
export function signalGroup({ pid, identity }: KnownProcess, signal: NodeJS.Signals): void {
  if (processIdentity(pid) === identity) tolerate(['ESRCH'], () => process.kill(-pid, signal));
}
