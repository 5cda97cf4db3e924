/**
 * Remembers the volume directories on which the user has mounted a disk. If that disk is missing after a boot, the directory
 * is only its mount point, and must not be taken for the volume. The marks are empty files beside the volumes.
 */
import { existsSync, readdirSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { tolerate } from '@flotilla/base';
import { machineMounts } from '@flotilla/linux';
import { markName } from './suspensions.ts';

const markOf = (directory: string): string => `.mounted_${markName(directory)}`;

/** Marks the directories in `root` that have a disk now, and returns those that have had one and lack it. */
export function surveyDisks(root: string): ReadonlySet<string> {
  if (!existsSync(root)) return new Set();
  const [real, names] = [realpathSync(root), new Set(readdirSync(root))];
  const points = process.platform === 'linux' ? new Set(machineMounts().map(({ point }) => point)) : undefined;
  const isMounted = (path: string): boolean =>
    points?.has(path) ?? (statSync(path, { throwIfNoEntry: false }) ?? statSync(real)).dev !== statSync(real).dev;
  const lacking = new Set<string>();
  for (const name of [...names].filter((one) => !one.startsWith('.'))) {
    const [hasDisk, isMarked] = [isMounted(join(real, name)), names.has(markOf(name))];
    if (hasDisk && !isMarked) writeMark(join(real, markOf(name)));
    if (isMarked && !hasDisk) lacking.add(name);
  }
  return lacking;
}

function writeMark(path: string): void {
  // The volume is still usable, and the next survey tries again.
  tolerate(['ENOSPC', 'EROFS'], () => writeFileSync(path, '', { flush: true }));
}

/** Returns the problem and its remedies if a volume's directory lacks its disk. */
export function findMissingDisk(root: string, directory: string): string | undefined {
  if (!surveyDisks(root).has(directory)) return undefined;
  const remedy = `mount it, or delete ${join(root, markOf(directory))} to use the directory as it is`;
  return `the disk that was mounted on ${join(root, directory)} is missing: ${remedy}`;
}
