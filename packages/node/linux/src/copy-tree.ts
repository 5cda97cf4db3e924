/**
 * Copies and compares trees of files that containers wrote. The system's programs run as root in a user namespace with the
 * cluster's mapping, so they enter directories of mode 000 and preserve the owners of subordinate ids.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { OperatingError, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';
import { newUserNamespaceArgs, hasUserNamespaces } from './user-namespace.ts';

export interface CopyOptions {
  readonly from: string;
  /** It must not exist. */
  readonly to: string;
  readonly signal: AbortSignal;
}

/** Copies a directory with its owners, modes, times and links, and flushes it to disk. @throws OperatingError `COPY_FAILED` */
export async function copyTree({ from, to, signal }: CopyOptions): Promise<void> {
  await runAsRoot(['cp', '-a', '--', from, to], signal);
  await runAsRoot(process.platform === 'linux' ? ['sync', '-f', to] : ['sync'], signal);
}

/** An archive whose order does not depend on the file system. Archives can't hold sockets. */
const sortedArchive =
  'cd "$0" && find . ! -type s -print0 | LC_ALL=C sort -z | tar --null --no-recursion --numeric-owner -cf - -T -';

/**
 * A SHA-256 digest of the names, contents, owners, modes, link targets and modification times below a directory.
 * @throws OperatingError `COPY_FAILED`
 */
export function digestTree(directory: string, signal: AbortSignal): Promise<string> {
  return runAsRoot(['sh', '-c', sortedArchive, directory], signal);
}

/** @returns the digest of the program's output */
async function runAsRoot(argv: readonly string[], signal: AbortSignal): Promise<string> {
  signal.throwIfAborted();
  const [program = '', ...args] = hasUserNamespaces() ? ['unshare', ...newUserNamespaceArgs(), ...argv] : argv;
  const child = spawn(program, args, { env: toolEnvironment(), stdio: ['ignore', 'pipe', 'pipe'] });
  const hash = createHash('sha256');
  child.stdout.on('data', (chunk: Buffer) => hash.update(chunk));
  const stop = (): void => {
    child.kill();
    child.stdout.destroy();
  };
  signal.addEventListener('abort', stop);
  const [errors] = await Promise.all([readTail(child.stderr), once(child, 'close')]).finally(() =>
    signal.removeEventListener('abort', stop),
  );
  signal.throwIfAborted();
  // A pipeline's exit code is only that of its last program, so `find` shows its failure by its message.
  if (child.exitCode === 0 && !/^(find|sort):/m.test(errors)) return hash.digest('hex');
  throw new OperatingError('COPY_FAILED', errors.trim().split('\n')[0] || `${argv[0]} was interrupted`);
}
