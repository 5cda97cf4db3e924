/**
 * Re-executes `flotilla up` without the Node.js options from the user's environment, because those options cannot be
 * undone once a process has started with them.
 */
import { once } from 'node:events';
import { constants } from 'node:os';
import { spawn } from '@flotilla/base/child-process';
import { clusterEnvironment, isClusterEnvironment } from '@flotilla/local-cluster';

/**
 * An environment variable that is set for a supervisor whose parent is only a wrapper process. Such a supervisor exits
 * when its parent does.
 */
const standInVariable = 'FLOTILLA_STAND_IN';

/** The flags with which `flotilla up` does not become the cluster's supervisor, and so needs no restart. */
const withoutSupervisor = ['--detach', '--service', '--help', '-h'];

/**
 * Re-executes `flotilla up` in a clean environment if this process would otherwise become a supervisor with the user's
 * Node.js options. Node before 22.15 has no `process.execve`. There, this process spawns the supervisor as a child and
 * forwards signals to it, and the child exits if this process is killed.
 * @param args the arguments after `flotilla up`
 * @returns the supervisor's exit code, or undefined if no restart is needed and this process should run the command
 *   itself
 */
export async function restartInClusterEnvironment(args: readonly string[]): Promise<number | undefined> {
  if (args.some((word) => withoutSupervisor.includes(word))) return undefined;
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
