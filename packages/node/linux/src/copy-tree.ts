/**
 * Copies and compares directory trees that containers wrote. `cp`, `find` and `tar` run as root in a user namespace
 * with the cluster's ID mapping, so they can enter directories of mode 000 and preserve owners that are subordinate
 * IDs.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { OperatingError, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';
import { newUserNamespaceArgs, hasUserNamespaces } from './user-namespace.ts';

export interface CopyOptions {
  readonly from: string;
  /** The destination directory, which must not exist yet. */
  readonly to: string;
  readonly signal: AbortSignal;
}

/** Copies a directory with its owners, modes, times and links, and flushes it to disk. @throws OperatingError `COPY_FAILED` */
export async function copyTree({ from, to, signal }: CopyOptions): Promise<void> {
  await runAsRoot(['cp', '-a', '--', from, to], signal);
  await runAsRoot(process.platform === 'linux' ? ['sync', '-f', to] : ['sync'], signal);
}

/**
 * A shell script that writes a tar archive of the directory `$0`, sorted so that the order does not depend on the file
 * system. Sockets are skipped, because tar cannot store them.
 */
const sortedArchive =
  'cd "$0" && find . ! -type s -print0 | LC_ALL=C sort -z | tar --null --no-recursion --numeric-owner -cf - -T -';

/**
 * Returns a SHA-256 digest of the names, contents, owners, modes, link targets and modification times below a
 * directory.
 * @throws OperatingError `COPY_FAILED` if the tree cannot be read
 */
export function digestTree(directory: string, signal: AbortSignal): Promise<string> {
  return runAsRoot(['sh', '-c', sortedArchive, directory], signal);
}

/**
 * Runs a program and returns the SHA-256 digest of its stdout. If user namespaces are available, the program runs as
 * root in a new one.
 */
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
  // A pipeline's exit code is that of its last program, so a failure of `find` or `sort` can only be detected on
  // stderr.
  if (child.exitCode === 0 && !/^(find|sort):/m.test(errors)) return hash.digest('hex');
  throw new OperatingError('COPY_FAILED', errors.trim().split('\n')[0] || `${argv[0]} was interrupted`);
}
