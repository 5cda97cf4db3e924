/**
 * Measures the disk usage of a directory, as `du` counts it. Symlinks are not followed, and unreadable files are not
 * counted.
 */
import { lstat, readdir } from 'node:fs/promises';
import { errorCodeOf, tolerateAsync } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { findTool } from './tools.ts';

export interface DirectoryUsage {
  readonly bytes: number;
  readonly inodes: number;
}

export const noUsage: DirectoryUsage = { bytes: 0, inodes: 0 };

export function addUsage(a: DirectoryUsage, b: DirectoryUsage): DirectoryUsage {
  return { bytes: a.bytes + b.bytes, inodes: a.inodes + b.inodes };
}

/** The unit of `st_blocks`, whatever the file system's block size is. */
const blockBytes = 512;
const slash = Buffer.from('/');

/**
 * Returns the bytes and inodes that a directory tree uses.
 * @param except directories below `path` that are skipped
 */
export async function measureDirectoryUsage(path: string, ...except: readonly string[]): Promise<DirectoryUsage> {
  try {
    return await walked(
      path,
      except.map((one) => Buffer.from(one)),
    );
  } catch (error) {
    // If directories are nested deeper than PATH_MAX allows, fall back to `du`, which can handle that.
    if (errorCodeOf(error) !== 'ENAMETOOLONG') throw error;
    const excluded = except.map((one) => `--exclude=${one}`);
    return {
      bytes: await du(path, ['--block-size=1', ...excluded]),
      inodes: await du(path, ['--inodes', ...excluded]),
    };
  }
}

async function du(path: string, flags: readonly string[]): Promise<number> {
  const { stdout } = await runProgram([findTool('du') ?? 'du', '--summarize', ...flags, '--', path]);
  return Number.parseInt(stdout, 10) || 0;
}

async function walked(path: string, except: readonly Buffer[]): Promise<DirectoryUsage> {
  let total = noUsage;
  // Paths are Buffers, because file names need not be valid UTF-8.
  const waiting = [Buffer.from(path)];
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    const entry = next;
    const stats = except.some((one) => one.equals(entry)) ? undefined : await ifReadable(lstat(next));
    if (!stats) continue;
    total = addUsage(total, { bytes: stats.blocks * blockBytes, inodes: 1 });
    if (!stats.isDirectory()) continue;
    const names = (await ifReadable(readdir(next, 'buffer'))) ?? [];
    for (const name of names) waiting.push(Buffer.concat([next, slash, name]));
  }
  return total;
}

/**
 * Returns the result of a file system call, or undefined if the file has vanished or is inaccessible. Files may be
 * removed during the walk, and some belong to uids that exist only in a pod.
 */
async function ifReadable<T>(answer: Promise<T>): Promise<T | undefined> {
  return await tolerateAsync(['ENOENT', 'EACCES', 'EPERM', 'ENOTDIR', 'ELOOP'], () => answer);
}
