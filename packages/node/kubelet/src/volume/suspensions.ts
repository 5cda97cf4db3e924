/**
 * Remembers the volume directories that have filled the disk. A `suspended` directory may be mounted only to delete
 * files, until its owner makes it `resumed`. The marks are empty files beside the volumes, so that they fit on a full
 * disk, survive a restart, and are seen by all nodes of a local cluster.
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

export function openSuspensions(root: string): Suspensions {
  const pathOf = (directory: string, mark: Mark): string => join(root, `.${mark}_${directory}`.slice(0, 255));
  /** The marks for which the disk had no inode left. */
  const unwritten = new Map<string, Mark>();
  return {
    get: (directory) => unwritten.get(directory) ?? marks.find((mark) => existsSync(pathOf(directory, mark))),
    set(directory, mark) {
      unwritten.delete(directory);
      try {
        if (mark) writeFileSync(pathOf(directory, mark), '');
      } catch (error) {
        if (!mark || errorCodeOf(error) !== 'ENOSPC') throw error;
        unwritten.set(directory, mark);
      }
      for (const other of marks) if (other !== mark) rmSync(pathOf(directory, other), { force: true });
    },
  };
}
