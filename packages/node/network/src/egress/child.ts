/** Starts the process of an egress provider in the user namespace that owns the gateway's network namespace. */
import { type ChildProcess, type StdioOptions, spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import type { RunningProvider } from './provider.ts';

export interface ProviderChild extends RunningProvider {
  readonly child: ChildProcess;
  /** Waits for `ready`. Rejects with the end of the process's stderr if it exits first. */
  unlessEnded<T>(ready: Promise<T>): Promise<T>;
}

const stderrMaxLength = 500;

/**
 * Starts a program that forwards the pods' outbound traffic, such as slirp4netns or pasta.
 * @param enter the `nsenter` arguments; if empty, the program is started directly
 * @param stdio must have a pipe for stderr
 */
export function startChild(enter: readonly string[], argv: readonly string[], stdio: StdioOptions): ProviderChild {
  const [file = '', ...args] = enter.length > 0 ? ['nsenter', ...enter, ...argv] : argv;
  // The process is detached so that Ctrl-C does not kill it, and pods still have egress while they terminate.
  const child = spawn(file, args, { env: toolEnvironment(), stdio, detached: true });
  let stderr = '';
  child.stderr?.on('data', (bytes: Buffer) => (stderr = (stderr + bytes.toString()).slice(-stderrMaxLength)));
  const ended = new Promise<string>((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('close', (code, signal) => resolve(signal ?? (stderr.trim() || `exit code ${code}`)));
  });
  return {
    child,
    ended,
    unlessEnded: (ready) => Promise.race([ready, ended.then((reason) => Promise.reject(new Error(reason)))]),
    async close() {
      child.kill('SIGKILL');
      await ended;
    },
  };
}
