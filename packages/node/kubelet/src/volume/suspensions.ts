/**
 * Remembers the volume directories that have filled the disk. A `suspended` directory may be mounted only to delete
 * files, until its owner makes it `resumed`. The marks are empty files beside the volumes, so that they fit on a full
 * disk, survive a restart, and are seen by all nodes of a local cluster. A directory keeps its mark in the trash.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

const marks = ['suspended', 'resumed'] as const;
type Mark = (typeof marks)[number];

export interface Suspensions {
  get(directory: string): Mark | undefined;
  set(directory: string, mark: Mark | undefined): void;
}

/** Returns the part of a directory's name that stays the same in the trash, where long names are truncated. */
export const markName = (directory: string): string => directory.replace(/^\.trash_\d+_/, '').slice(0, 170);

export function openSuspensions(root: string): Suspensions {
  const pathOf = (directory: string, mark: Mark): string => join(root, `.${mark}_${markName(directory)}`);
  /** The marks for which the disk had no inode left. */
  const unwritten = new Map<string, Mark>();
  return {
    get: (directory) => unwritten.get(markName(directory)) ?? marks.find((mark) => existsSync(pathOf(directory, mark))),
    set(directory, mark) {
      unwritten.delete(markName(directory));
      try {
        if (mark) writeFileSync(pathOf(directory, mark), '');
      } catch (error) {
        if (!mark || errorCodeOf(error) !== 'ENOSPC') throw error;
        unwritten.set(markName(directory), mark);
      }
      for (const other of marks) if (other !== mark) rmSync(pathOf(directory, other), { force: true });
    },
  };
}
