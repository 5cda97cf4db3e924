/**
 * A _last will_ removes everything that a process has made on the machine, however the process ends. A shell waits at a
 * pipe whose other end only this process holds, and runs its script when the pipe closes.
 */
import { once } from 'node:events';
import { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { markHandled } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

export interface CleanupHook {
  /** The script runs when no process holds this pipe any more. */
  readonly lifeline: Writable;
  /** Runs the script now, and resolves at its end. Idempotent. */
  execute(): Promise<void>;
}

/** The script finds `args` in $1, $2 and so on. */
export function registerCleanupHook(script: string, args: readonly string[]): CleanupHook {
  // A service manager sends SIGTERM to all processes of a service at once.
  const child = spawn('sh', ['-c', `trap '' HUP INT TERM\nread -r line\n${script}`, 'sh', ...args], {
    env: toolEnvironment(),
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
