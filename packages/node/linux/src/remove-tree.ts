/**
 * Removes directory trees that containers wrote.
 *
 * The files may belong to subordinate uids, and directories may be inaccessible even to their owner. If `removeOwnTree`
 * fails, the removal falls back to rm(1), run as root in a user namespace with the same ID mapping. GNU's rm also walks
 * by descriptors, and handles any depth.
 */
import { errorCodeOf, errorMessageOf, removeOwnTree } from '@flotilla/base';
import { readScript, runProgram } from '@flotilla/base/child-process';
import { unshareCommand } from './user-namespace.ts';
import { toolEnvironment } from './tools.ts';

/** The maximum depth that is removed in this process, so that a container cannot use up its file descriptors. */
const maxDepth = 64;

/** A shell script that removes the tree at `$1`, unless it contains a mount point. It is for cleanup hooks. */
export const removeTreeScript = readScript(new URL('./remove-tree.sh', import.meta.url));

/** Removes a file or directory recursively, and never crosses a mount point. It throws what `removeOwnTree` throws. */
export async function removeTree(path: string): Promise<void> {
  if (process.platform !== 'linux') return removeOwnTree(path);
  try {
    await removeOwnTree(path, { maxDepth });
  } catch (error) {
    if (errorCodeOf(error) === 'MOUNT_POINT_KEPT') throw error;
    // A private mount namespace hides what is mounted after the script has read the mount table. A user who may not
    // create one, such as root in a container, may not mount either.
    const isolation = (await unshare('--mount', 'true')).code === 0 ? ['--mount'] : [];
    const { code, stdout: mountPoint } = await unshare(...isolation, 'sh', '-c', removeTreeScript, 'sh', path);
    if (code === 0) return;
    if (mountPoint === '') throw error;
    throw Object.assign(error as Error, { message: `${errorMessageOf(error)}; unmount ${mountPoint}, and try again` });
  }
}

function unshare(...args: readonly string[]) {
  return runProgram([...unshareCommand(), ...args], { env: toolEnvironment() });
}
