/** Reads the mount table of this process's mount namespace, and unmounts directory trees. */
import { existsSync, readFileSync, readdirSync, realpathSync, rmdirSync } from 'node:fs';
import { isAbsolute, join, relative, sep } from 'node:path';
import { type MachineMount, OperatingError, parseMounts } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

export { type MachineMount, parseMounts };

export function machineMounts(): readonly MachineMount[] {
  return parseMounts(readFileSync('/proc/self/mountinfo', 'utf8'));
}

/** Returns the mount that contains a path. The path must not contain symlinks. */
export function findContainingMount(path: string): MachineMount | undefined {
  const holders = machineMounts().filter(
    ({ point }) => point === '/' || path === point || path.startsWith(`${point}/`),
  );
  // Pick the longest mount point. If several mounts share that mount point, the last in the table is the visible one.
  return holders.sort((a, b) => a.point.length - b.point.length).at(-1);
}

/**
 * Lazily unmounts everything at and below a directory, so that the directory can be removed.
 * @param onUnmounted is called with each mount point
 * @throws OperatingError `UNMOUNT_FAILED` if `umount` fails
 */
export async function unmountBelow(directory: string, onUnmounted?: (point: string) => void): Promise<void> {
  if (!existsSync(directory) || !existsSync('/proc/self/mountinfo')) return;
  const real = realpathSync(directory);
  const last = (): MachineMount | undefined => machineMounts().findLast(({ point }) => isBelow(point, real));
  // The mount table is read again after each unmount, because propagation may have removed other mounts too.
  for (let mount = last(); mount; mount = last()) {
    const { code, stderr } = await runProgram(['umount', '--lazy', mount.point], { env: toolEnvironment() });
    if (code !== 0) throw new OperatingError('UNMOUNT_FAILED', `${mount.point} can't be unmounted: ${stderr.trim()}`);
    onUnmounted?.(mount.point);
  }
}

/** True if `path` is `directory` or is inside it. */
export function isBelow(path: string, directory: string): boolean {
  const rest = relative(directory, path);
  return rest !== '..' && !rest.startsWith(`..${sep}`) && !isAbsolute(rest);
}

/**
 * Removes a directory of mount points, if it exists. It uses only `rmdir`, so it deletes no data through a mount, and a
 * mount that is still on its way can't end up in a directory whose files are being deleted.
 * @throws OperatingError `UNMOUNT_FAILED`
 */
export async function removeMountPoints(directory: string): Promise<void> {
  if (!existsSync(directory)) return;
  await unmountBelow(directory);
  for (const name of readdirSync(directory)) rmdirSync(join(directory, name));
  rmdirSync(directory);
}
