/**
 * Removes files that containers wrote.
 *
 * A container may still change the tree: its claim was deleted by force, or another container has passed it a descriptor. Node's
 * `rm` walks by path, so a directory that is exchanged with a symlink would lead it to the machine's files. Here each directory
 * is opened without following a symlink, and its entries are named through that descriptor.
 *
 * The files may belong to subordinate uids, and directories may be inaccessible even to their owner. Root in a user namespace
 * with the same mapping can remove them all. That is left to rm(1), which also walks by descriptors, and to any depth.
 */
import { constants } from 'node:fs';
import { open, readdir, rm, rmdir, unlink } from 'node:fs/promises';
import { errorCodeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { newUserNamespaceArgs } from './user-namespace.ts';
import { toolEnvironment } from './tools.ts';

/** Each level holds a descriptor. */
const maxDepth = 64;
/** The number of files that are unlinked at once. */
const batchSize = 64;

/** Removes a file or directory recursively; a missing one is not an error. Rejects with Node's own errors. */
export async function removeTree(path: string): Promise<void> {
  // Other systems have only the process runtime, whose pods are trusted.
  if (process.platform !== 'linux') return rm(path, { recursive: true, force: true });
  try {
    if (!(await tryUnlink(path))) await removeDirectory(path, 0);
  } catch (error) {
    const { code } = await runProgram(['unshare', ...newUserNamespaceArgs(), 'rm', '-rf', '--', path], {
      env: toolEnvironment(),
    });
    if (code === 0) return;
    // Node's message would name a descriptor instead of the path.
    throw Object.assign(error as Error, { message: `failed to remove ${path}: ${errorCodeOf(error) ?? 'rm failed'}` });
  }
}

/** Returns false for a directory, which stays. */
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
    // Below the maximum depth the directory is not emptied, so `rmdir` fails.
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
  // No call may be pending when the directory is closed: its descriptor's number would then name another directory.
  const outcomes = await Promise.allSettled(entries.map(tryUnlink));
  for (const [index, entry] of entries.entries()) {
    const outcome = outcomes[index];
    if (outcome?.status === 'rejected') throw outcome.reason;
    if (outcome?.value === false) await removeDirectory(entry, depth + 1);
  }
}

/** Another process may be removing the same tree. */
function ignoreMissing(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
}
