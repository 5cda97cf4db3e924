/**
 * The one recursive removal in Flotilla, which the lint rule `no-recursive-removal` enforces. It never enters a mount
 * point, because what is mounted in our directories, such as a backup share, is not ours to delete.
 *
 * A container may still be changing the tree, for example if its claim was force-deleted. Node's `rm` walks by path, so
 * a directory that is swapped for a symlink would make it delete the host's files. On Linux, each directory is therefore
 * opened without following symlinks, and its entries are addressed through that descriptor. Other systems are walked
 * by path, which is safe because they have only the process runtime, whose pods are trusted.
 */
import { constants, existsSync, readFileSync, rmdirSync } from 'node:fs';
import { lstat, open, readdir, realpath, rm, rmdir, unlink } from 'node:fs/promises';
import { basename, dirname, join, sep } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, tolerate } from '../errors.ts';

/** The number of files that are unlinked concurrently. */
const batchSize = 64;
/** Linux's O_PATH, which Node does not export. It opens a directory that the user may not list. */
const pathOnly = 0o10000000;

interface Entry {
  /** The path for system calls. It is a Buffer because a name need not be UTF-8. */
  readonly address: Buffer;
  /** The path for messages. */
  readonly path: string;
}

interface Directory {
  /** The bytes that precede the name in the address of each entry. */
  readonly prefix: Buffer;
  /** Identifies the mount that contains the directory. */
  readonly mount: string;
  close(): Promise<void>;
}

interface Walk {
  readonly mount: string;
  readonly levelsLeft: number;
}

/**
 * Removes a file or a directory tree with this process's own permissions. A missing path is not an error. For files
 * that containers wrote, use `removeTree` of `@flotilla/linux`.
 * @param maxDepth the number of levels beyond which the removal fails. Each level keeps a file descriptor open.
 * @throws OperatingError `MOUNT_POINT_KEPT` if something is mounted at or below the path. Everything else has then been
 *   removed. Any other failure is a Node.js file system error.
 */
export async function removeOwnTree(path: string, { maxDepth = 2048 } = {}): Promise<void> {
  const kept = await removeRoot({ address: Buffer.from(path), path }, maxDepth).catch((error: unknown) => {
    // Replace the message, because Node's own would name a /proc/self/fd path instead of the real path.
    const message = `failed to remove ${path}: ${errorCodeOf(error) ?? errorMessageOf(error)}`;
    throw Object.assign(error as Error, { message });
  });
  if (kept.length === 0) return;
  const message = `the files that are mounted at ${kept.join(', ')} are kept: to remove ${path}, unmount them first`;
  throw new OperatingError('MOUNT_POINT_KEPT', message);
}

/** Removes a directory, unless it has entries, is a mount point or does not exist. */
export function removeIfEmpty(directory: string): void {
  tolerate(['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'], () => rmdirSync(directory));
}

/** Like the other steps of the walk, this returns the mount points that it has kept. */
async function removeRoot(root: Entry, levelsLeft: number): Promise<readonly string[]> {
  const outcome = await removeLeaf(root);
  if (outcome !== 'has entries') return outcome;
  const parentPath = await realpath(dirname(root.path), 'buffer').catch(ignoreMissing);
  const parent = parentPath && (await openDirectory(parentPath).catch(ignoreMissing));
  if (!parent) return [];
  await parent.close();
  return removeDirectory(root, { mount: parent.mount, levelsLeft });
}

/** Removes a file or an empty directory. */
async function removeLeaf({ address, path }: Entry): Promise<readonly string[] | 'has entries'> {
  try {
    if (process.platform === 'linux') {
      await unlink(address).catch((error: unknown) => {
        if (errorCodeOf(error) !== 'EISDIR') throw error;
        return rmdir(address);
      });
    } else if ((await lstat(address)).isDirectory()) return 'has entries';
    // Unlike `unlink`, `rm` also handles the read-only files of Windows.
    else await rm(address, { force: true });
  } catch (error) {
    const code = errorCodeOf(error);
    if (code === 'ENOTEMPTY' || code === 'EEXIST') return 'has entries';
    // Linux answers EBUSY for a mount point, without asking the mounted file system, whose server may be down. NFS gives
    // the same answer for its placeholder of a deleted file that is still open.
    if (code === 'EBUSY' && process.platform === 'linux' && !basename(path).startsWith('.nfs')) return [path];
    ignoreMissing(error);
  }
  return [];
}

async function removeDirectory({ address, path }: Entry, { mount, levelsLeft }: Walk): Promise<readonly string[]> {
  const directory = await openDirectory(address).catch(ignoreMissing);
  if (!directory) return [];
  const kept: string[] = [];
  try {
    // On Linux, this catches a mount that has appeared since `removeLeaf`.
    if (directory.mount !== mount) return [path];
    // A directory beyond the maximum depth is not emptied, so its `rmdir` fails.
    const names = levelsLeft > 0 ? ((await readdir(directory.prefix, 'buffer').catch(ignoreMissing)) ?? []) : [];
    for (let start = 0; start < names.length; start += batchSize) {
      const entries = names
        .slice(start, start + batchSize)
        .map((name) => ({ address: Buffer.concat([directory.prefix, name]), path: join(path, name.toString()) }));
      kept.push(...(await removeEntries(entries, { mount, levelsLeft: levelsLeft - 1 })));
    }
  } finally {
    await directory.close();
  }
  if (kept.length === 0) await rmdir(address).catch(ignoreMissing);
  return kept;
}

async function removeEntries(entries: readonly Entry[], walk: Walk): Promise<readonly string[]> {
  const removals = entries.map((entry) => ({ entry, removal: removeLeaf(entry) }));
  // Wait for all unlinks, even if one fails. If one were still pending when the directory is closed, its descriptor
  // number could by then refer to another directory.
  await Promise.allSettled(removals.map(({ removal }) => removal));
  const kept: string[] = [];
  for (const { entry, removal } of removals) {
    const outcome = await removal;
    kept.push(...(outcome === 'has entries' ? await removeDirectory(entry, walk) : outcome));
  }
  return kept;
}

async function openDirectory(address: Buffer): Promise<Directory> {
  if (process.platform !== 'linux' || !existsSync('/proc/self/fdinfo')) {
    const { dev } = await lstat(address, { bigint: true });
    return { prefix: Buffer.concat([address, Buffer.from(sep)]), mount: `device ${dev}`, close: async () => undefined };
  }
  const handle = await open(address, pathOnly | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    // The device number misses a bind mount of the same file system, and takes a Btrfs subvolume for a mount. It is
    // used only on emulated kernels that report no mount ID.
    const [mount = `device ${(await handle.stat()).dev}`] =
      /^mnt_id:.*/m.exec(readFileSync(`/proc/self/fdinfo/${handle.fd}`, 'utf8')) ?? [];
    return { prefix: Buffer.from(`/proc/self/fd/${handle.fd}/`), mount, close: () => handle.close() };
  } catch (error) {
    await handle.close();
    throw error;
  }
}

/** Rethrows any error except ENOENT, which is expected because another process may be removing the same tree. */
function ignoreMissing(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
}
