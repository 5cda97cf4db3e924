/**
 * Copies a database's files, so that a second LevelDB instance can open the copy while the first is still open. The
 * copy needs almost no space, because tables, logs and value files no longer change and are hard-linked. The manifest
 * is really copied, because the open instance appends to it while it compacts.
 *
 * LevelDB can open its files only as they were at one single moment. So the copy is valid only if the files are the
 * same before and after the linking.
 */
import { constants } from 'node:fs';
import { copyFile, link, mkdir, open, readdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { errorCodeOf, removeOwnTree, syncDirectory, poll, systemClock } from '@flotilla/base';

const attempts = 50;
const pauseMs = 20;

/**
 * Matches the files that are not copied because they belong to one LevelDB instance: its lock and its diagnostic logs.
 */
const keptBack = /^(LOCK|LOG|LOG\.old)$/;
const copied = /^(CURRENT|MANIFEST-\d+)$/;
/** The error codes that mean that a hard link is not possible, so the file must be copied instead. */
const noLinks = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EMLINK', 'EXDEV']);

/**
 * Makes a durable copy of a database directory. Returns false if the files kept changing, in which case the caller
 * should retry later.
 */
export async function copyAtRest(from: string, to: string): Promise<boolean> {
  let attempt = 0;
  const copy = async (): Promise<'copied' | 'changing' | undefined> => {
    await removeOwnTree(to);
    if (attempt++ === attempts) return 'changing';
    return (await copyUnlessChanged(from, to)) ? 'copied' : undefined;
  };
  return (await poll(copy, { clock: systemClock, interval: pauseMs })) === 'copied';
}

async function copyUnlessChanged(from: string, to: string): Promise<boolean> {
  try {
    const before = await sizesOf(from);
    const folders = new Set<string>();
    for (const name of before.keys()) {
      const folder = dirname(join(to, name));
      if (!folders.has(folder)) await mkdir(folder, { recursive: true });
      folders.add(folder);
      await copyOne(join(from, name), join(to, name), copied.test(name));
    }
    for (const folder of folders) await syncDirectory(folder);
    const after = await sizesOf(from);
    return before.size === after.size && [...before].every(([name, size]) => after.get(name) === size);
  } catch (error) {
    // ENOENT means that LevelDB removed a file during the copy, so this attempt has failed.
    if (errorCodeOf(error) === 'ENOENT') return false;
    throw error;
  }
}

async function copyOne(from: string, to: string, mustCopy: boolean): Promise<void> {
  if (!mustCopy) {
    try {
      return await link(from, to);
    } catch (error) {
      if (!noLinks.has(errorCodeOf(error) ?? '')) throw error;
    }
  }
  await copyFile(from, to, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
  const file = await open(to, 'r+');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Returns the size in bytes of each file under `directory`, by its path relative to `directory`. */
async function sizesOf(directory: string): Promise<Map<string, number>> {
  const sizes = new Map<string, number>();
  const entries = await readdir(directory, { withFileTypes: true });
  for (const entry of entries) {
    if (keptBack.test(entry.name)) continue;
    const path = join(directory, entry.name);
    if (!entry.isDirectory()) sizes.set(entry.name, (await stat(path)).size);
    else for (const [name, size] of await sizesOf(path)) sizes.set(join(entry.name, name), size);
  }
  return sizes;
}
