/** Runs `flotilla up` again without the Node.js options of the user's shell, which can't be undone in a process that has started with them. */
import { once } from 'node:events';
import { constants } from 'node:os';
import { spawn } from '@flotilla/base/child-process';
import { clusterEnvironment, isClusterEnvironment } from '@flotilla/local-cluster';

/** Set for a supervisor whose parent only stands in for it. */
const standInVariable = 'FLOTILLA_STAND_IN';

/** With these flags, this process does not become the supervisor. */
const withoutSupervisor = ['--detach', '--service', '--help', '-h'];

/**
 * Replaces this process if it would become a supervisor with such options. Node before 22.15 can't do that. There this process starts
 * the supervisor, passes signals on, and takes it along when it is killed.
 * @param args the words after `flotilla`
 * @returns the supervisor's exit code, or undefined if this process may run the command itself
 */
export async function restartInClusterEnvironment(args: readonly string[]): Promise<number | undefined> {
  if (args[0] !== 'up' || args.some((word) => withoutSupervisor.includes(word))) return undefined;
  if (process.env[standInVariable] !== undefined) endWithParent();
  if (isClusterEnvironment(process.env)) return undefined;
  const [env, argv] = [clusterEnvironment(process.env), process.argv.slice(1)];
  const { execve } = process as { execve?: (file: string, argv: readonly string[], env: object) => never };
  execve?.(process.execPath, [process.execPath, ...argv], env);
  const child = spawn(process.execPath, argv, {
    env: { ...env, [standInVariable]: '1' },
    stdio: ['inherit', 'inherit', 'inherit', 'ipc'],
  });
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => child.kill(name));
  await once(child, 'exit');
  return child.exitCode ?? 128 + constants.signals[child.signalCode ?? 'SIGKILL'];
}

function endWithParent(): void {
  delete process.env[standInVariable];
  const end = (): void => void process.kill(process.pid, 'SIGKILL');
  process.once('disconnect', end);
  if (process.send && !process.connected) end();
}
