/**
 * Reads and writes the pointer file `PROJECT/.flotilla/project-id`, which contains the ID by which a renamed project
 * finds its clusters. The ID is not secret. The file is not trusted, because a container that mounts the project can
 * replace it with anything.
 */
import {
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  readSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, errorCodeOf, writeFileAtomically } from '@flotilla/base';
import { projectMarker } from '@flotilla/cluster';
import { projectIdPattern } from '../state/project-records.ts';

export type Pointer = { readonly type: 'missing' | 'damaged' } | { readonly type: 'valid'; readonly id: string };

const pointerMaxBytes = 64;

export const pointerFile = (project: string): string => join(project, projectMarker, 'project-id');

/**
 * Reads the pointer file in a project directory, which holds the project's ID. Because the file is untrusted, this
 * follows no symlinks, never blocks, and reads only a few bytes.
 */
export function readPointer(project: string): Pointer {
  const file = pointerFile(project);
  let descriptor: number;
  try {
    if (!lstatSync(dirname(file)).isDirectory()) return { type: 'damaged' };
    descriptor = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (error) {
    return { type: errorCodeOf(error) === 'ENOENT' ? 'missing' : 'damaged' };
  }
  try {
    if (!fstatSync(descriptor).isFile()) return { type: 'damaged' };
    const bytes = Buffer.alloc(pointerMaxBytes);
    const id = bytes.toString('utf8', 0, readSync(descriptor, bytes)).trim();
    return projectIdPattern.test(id) ? { type: 'valid', id } : { type: 'damaged' };
  } finally {
    closeSync(descriptor);
  }
}

function pointsTo(project: string, id: string): boolean {
  const pointer = readPointer(project);
  return pointer.type === 'valid' && pointer.id === id;
}

/**
 * Writes the file in `.flotilla` that holds a project's ID, and a `.gitignore` that hides that file from Git. It never
 * writes through a symlink. Node's file system errors are rethrown.
 * @throws OperatingError `STATE_UNUSABLE` if `.flotilla` is not a directory
 */
export function writePointer(project: string, id: string): void {
  const file = pointerFile(project);
  const directory = dirname(file);
  const found = lstatSync(directory, { throwIfNoEntry: false });
  if (!found) mkdirSync(directory, { recursive: true });
  else if (!found.isDirectory())
    throw new OperatingError('STATE_UNUSABLE', `${directory} is not a directory: remove it`);
  const ignoreFile = join(directory, '.gitignore');
  if (!lstatSync(ignoreFile, { throwIfNoEntry: false })) writeFileSync(ignoreFile, '*\n', { flag: 'wx' });
  if (pointsTo(project, id)) return;
  writeFileAtomically(file, `${id}\n`, { mode: 0o666, flush: true });
}

/**
 * Removes the file `.flotilla/project-id` if it contains this ID. The `.flotilla` directory is kept, because it still
 * marks the project's root.
 */
export function removePointer(project: string, id: string): void {
  if (pointsTo(project, id)) rmSync(pointerFile(project));
}
