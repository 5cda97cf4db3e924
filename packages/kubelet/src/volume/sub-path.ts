/**
 * Paths that a pod names within its volumes. None of them leads out, neither by `..` nor by a link that a container left there. A running
 * container may put a link in place at any moment, so the kubelet writes and reads only through files that it has opened and then located.
 */
import {
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fstatSync,
  mkdirSync,
  openSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { basename, dirname, join, normalize } from 'node:path';
import { OperatingError, messageOf } from '@flotilla/base';
import { O_PATH, isBelow } from '@flotilla/linux';

/** @throws OperatingError `CONTAINER_CONFIG` */
export function insideVolume(path: string): string {
  const plain = normalize(path);
  if (plain === '..' || plain.startsWith('../') || plain.startsWith('/')) {
    throw new OperatingError('CONTAINER_CONFIG', `the path "${path}" lies outside the volume`);
  }
  return plain;
}

/**
 * The part of a volume that a container sees. Absent directories are made with the mode of the volume's own directory.
 * @throws OperatingError `CONTAINER_CONFIG`
 */
export function prepareSubPath(volume: string, subPath: string): string {
  const path = resolveInVolume(volume, subPath);
  try {
    makeDirectories(volume, path);
  } catch (error) {
    const message = `failed to create subPath directory "${subPath}": ${messageOf(error)}`;
    throw new OperatingError('CONTAINER_CONFIG', message, { cause: error });
  }
  return path;
}

function makeDirectories(volume: string, path: string): void {
  if (existsSync(path)) return;
  makeDirectories(volume, dirname(path));
  withOpened(volume, dirname(path), (parent) => mkdirSync(join(parent.path, basename(path))));
  withOpened(volume, path, ({ fd }) => fchmodSync(fd, statSync(volume).mode & 0o7777));
}

/** The path of the machine, without links. The path may be absent. @throws OperatingError `CONTAINER_CONFIG` */
export function resolveInVolume(directory: string, within: string): string {
  const volume = existsSync(directory) ? realpathSync(directory) : directory;
  let path = volume;
  for (const part of insideVolume(within).split('/')) {
    const next = join(path, part);
    path = existsSync(next) ? realpathSync(next) : next;
    if (!isBelow(path, volume)) throw leadsOut(within);
  }
  return path;
}

interface Opened {
  readonly fd: number;
  /** On Linux this path names the opened file, whatever is renamed meanwhile. */
  readonly path: string;
}

/**
 * Opens a directory or a regular file of the volume for the time of `use`.
 * @param path from `resolveInVolume`. @throws OperatingError `CONTAINER_CONFIG`, and Node's own errors
 */
export function withOpened<T>(volume: string, path: string, use: (opened: Opened) => T): T {
  // Other systems have the process runtime only, whose pods are trusted.
  if (process.platform !== 'linux') return withFile(path, constants.O_RDONLY | constants.O_NONBLOCK, use);
  // Opening a device that a container has put there could act on it, so the file is only located at first.
  return withFile(path, O_PATH | constants.O_NOFOLLOW, ({ fd }) => {
    const located = `/proc/self/fd/${fd}`;
    if (!isBelow(readlinkSync(located), realpathSync(volume))) throw leadsOut(basename(path));
    const found = fstatSync(fd);
    if (found.isFile() || found.isDirectory()) return withFile(located, constants.O_RDONLY, use);
    throw new OperatingError('CONTAINER_CONFIG', `"${basename(path)}" is neither a regular file nor a directory`);
  });
}

function withFile<T>(path: string, flags: number, use: (opened: Opened) => T): T {
  const fd = openSync(path, flags);
  try {
    return use({ fd, path });
  } finally {
    closeSync(fd);
  }
}

function leadsOut(path: string): OperatingError {
  return new OperatingError('CONTAINER_CONFIG', `the path "${path}" escapes the volume through a symlink`);
}
