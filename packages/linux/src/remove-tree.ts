/**
 * Removes files that containers wrote. They may belong to subordinate uids, and directories may be inaccessible even to
 * their owner. Root in a user namespace with the same mapping can remove them all. `rm` also handles paths that are too
 * long for Node.
 */
import { rm } from 'node:fs/promises';
import { codeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { newUserNamespaceArgs } from './user-namespace.ts';
import { toolEnvironment } from './tools.ts';

/** Removes a file or directory recursively; a missing one is not an error. Rejects with Node's own errors. */
export async function removeTree(path: string): Promise<void> {
  try {
    await rm(path, { recursive: true, force: true });
  } catch (error) {
    if (process.platform !== 'linux' || !['EACCES', 'EPERM', 'ENOTEMPTY', 'ENAMETOOLONG'].includes(codeOf(error) ?? ''))
      throw error;
    const { code } = await runProgram(['unshare', ...newUserNamespaceArgs(), 'rm', '-rf', '--', path], {
      env: toolEnvironment(),
    });
    if (code !== 0) throw error;
  }
}
