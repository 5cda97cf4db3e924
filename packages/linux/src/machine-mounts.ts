/** The mounts that this process sees. */
import { readFileSync } from 'node:fs';
import { isAbsolute, relative, sep } from 'node:path';

export interface MachineMount {
  /** The directory of the file system that is seen at `point`. */
  readonly root: string;
  readonly point: string;
  readonly type: string;
  readonly options: readonly string[];
  /** Later mounts below this one reach other mount namespaces. */
  readonly isShared: boolean;
}

/** Reads lines such as `36 35 98:0 / /mnt rw,noatime shared:1 - ext4 /dev/sda rw`. */
export function machineMounts(): readonly MachineMount[] {
  const lines = readFileSync('/proc/self/mountinfo', 'utf8').trim().split('\n');
  return lines.map((line) => {
    const [, , , root = '', point = '', options = '', ...rest] = line.split(' ').map(unescapeField);
    const isShared = rest.some((field) => field.startsWith('shared:'));
    return { isShared, root, point, type: rest[rest.indexOf('-') + 1] ?? '', options: options.split(',') };
  });
}

/**
 * The options of a path's mount that no user namespace may lift: a read-only view of the mount has to name them again. `nosuid` and `nodev` go
 * with every view anyway.
 */
export function lockedOptions(path: string): readonly 'noexec'[] {
  return mountOf(path)?.options.includes('noexec') === true ? ['noexec'] : [];
}

/** The mount that holds a path without links. */
export function mountOf(path: string): MachineMount | undefined {
  const holders = machineMounts().filter(
    ({ point }) => point === '/' || path === point || path.startsWith(`${point}/`),
  );
  // When several mounts have one point, the last one is seen.
  return holders.sort((a, b) => a.point.length - b.point.length).at(-1);
}

function unescapeField(field: string): string {
  return field.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
}

/** Also true for the directory itself. */
export function isBelow(path: string, directory: string): boolean {
  const way = relative(directory, path);
  return way !== '..' && !way.startsWith(`..${sep}`) && !isAbsolute(way);
}
