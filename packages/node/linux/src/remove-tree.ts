/**
 * Safely removes directory trees that containers wrote.
 *
 * A container may still be changing the tree, for example if its claim was force-deleted or another container has
 * passed it a file descriptor. Node's `rm` walks by path, so a directory that is swapped for a symlink would make it
 * delete the host's files. Here each directory is opened without following symlinks, and its entries are addressed
 * through that descriptor.
 *
 * The files may belong to subordinate uids, and directories may be inaccessible even to their owner. In that case the
 * removal falls back to rm(1), run as root in a user namespace with the same ID mapping. rm(1) also walks by
 * descriptors, and handles any depth.
 */
import { constants } from 'node:fs';
import { open, readdir, rm, rmdir, unlink } from 'node:fs/promises';
import { errorCodeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { newUserNamespaceArgs } from './user-namespace.ts';
import { toolEnvironment } from './tools.ts';

/**
 * The maximum directory depth that is removed in this process. It is limited because each level keeps a file descriptor
 * open.
 */
const maxDepth = 64;
/** The number of files that are unlinked concurrently. */
const batchSize = 64;

/**
 * Removes a file or directory recursively. A missing path is not an error. Rejects with a Node.js file system error,
 * not an OperatingError.
 */
export async function removeTree(path: string): Promise<void> {
  // Plain `rm` is safe on systems other than Linux, because they have only the process runtime, whose pods are trusted.
  if (process.platform !== 'linux') return rm(path, { recursive: true, force: true });
  try {
    if (!(await tryUnlink(path))) await removeDirectory(path, 0);
  } catch (error) {
    const { code } = await runProgram(['unshare', ...newUserNamespaceArgs(), 'rm', '-rf', '--', path], {
      env: toolEnvironment(),
    });
    if (code === 0) return;
    // Replace the message, because Node's own would name a /proc/self/fd path instead of the real path.
    throw Object.assign(error as Error, { message: `failed to remove ${path}: ${errorCodeOf(error) ?? 'rm failed'}` });
  }
}

/** Unlinks a path. Returns false, and removes nothing, if the path is a directory. */
async function tryUnlink(path: string | Buffer): Promise<boolean> {
  try {
    await unlink(path);
  } catch (error) {
    if (errorCodeOf(error) === 'EISDIR') return false;
    ignoreMissing(error);
  }
  return true;
}

async function removeDirectory(path: string | Buffer, depth: number): Promise<void> {
  const flags = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;
  const directory = await open(path, flags).catch(ignoreMissing);
  if (!directory) return;
  try {
    const pinned = Buffer.from(`/proc/self/fd/${directory.fd}/`);
    // A directory beyond the maximum depth is not emptied. Its `rmdir` then fails, and `removeTree` falls back to
    // rm(1).
    const names = depth < maxDepth ? await readdir(pinned, 'buffer') : [];
    for (let start = 0; start < names.length; start += batchSize) {
      const entries = names.slice(start, start + batchSize).map((name) => Buffer.concat([pinned, name]));
      await removeEntries(entries, depth);
    }
  } finally {
    await directory.close();
  }
  await rmdir(path).catch(ignoreMissing);
}

async function removeEntries(entries: readonly Buffer[], depth: number): Promise<void> {
  // Wait for all unlinks, even if one fails. If one were still pending when the directory is closed, its descriptor
  // number could by then refer to another directory.
  const outcomes = await Promise.allSettled(entries.map(tryUnlink));
  for (const [index, entry] of entries.entries()) {
    const outcome = outcomes[index];
    if (outcome?.status === 'rejected') throw outcome.reason;
    if (outcome?.value === false) await removeDirectory(entry, depth + 1);
  }
}

/** Rethrows any error except ENOENT, which is expected because another process may be removing the same tree. */
function ignoreMissing(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
}
