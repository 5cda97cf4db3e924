/**
 * A cleanup hook removes what this process has created on the host, no matter how the process exits. The hook is a
 * shell that blocks on a pipe whose other end only this process holds, and that runs its script when the pipe closes.
 */
import { once } from 'node:events';
import { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { markHandled } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { type ServiceOptions, outsideService } from './service-cgroup.ts';
import { toolEnvironment } from './tools.ts';

export interface CleanupHook {
  /** The write end of the pipe on which the hook's shell blocks. The script runs once no process has this end open. */
  readonly lifeline: Writable;
  /** Runs the script now, and resolves when it has finished. Idempotent. */
  execute(): Promise<void>;
}

/** Runs a shell script when this process exits, even by `kill -9`, with `args` as $1, $2 and so on. */
export function registerCleanupHook(
  script: string,
  args: readonly string[],
  service: ServiceOptions = {},
): CleanupHook {
  // The shell ignores termination signals, because a service manager sends SIGTERM to all processes of a service at
  // once.
  const child = spawn('sh', ['-c', `trap '' HUP INT TERM\nread -r line\n${script}`, 'sh', ...args], {
    env: toolEnvironment(),
    ...outsideService(service),
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const exited = once(child, 'exit');
  markHandled(exited);
  child.unref();
  if (child.stdin instanceof Socket) child.stdin.unref();
  return {
    lifeline: child.stdin,
    async execute() {
      child.ref();
      child.stdin.destroy();
      await exited;
    },
  };
}
