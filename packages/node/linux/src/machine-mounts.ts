/** The mounts that this process sees. */
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { isAbsolute, relative, sep } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

export interface MachineMount {
  readonly id: number;
  /** The directory of the file system that is mounted at `point`. */
  readonly root: string;
  readonly point: string;
  readonly type: string;
  readonly options: readonly string[];
  /** The options of the file system, such as a cgroup hierarchy's controllers. */
  readonly superOptions: readonly string[];
  /** True for shared propagation: new submounts reach other mount namespaces. */
  readonly isShared: boolean;
}

export function machineMounts(): readonly MachineMount[] {
  return parseMounts(readFileSync('/proc/self/mountinfo', 'utf8'));
}

/** Parses /proc/PID/mountinfo, with lines such as `36 35 98:0 / /mnt rw,noatime shared:1 - ext4 /dev/sda rw`. */
export function parseMounts(mountinfo: string): readonly MachineMount[] {
  const lines = mountinfo.trim().split('\n');
  return lines.map((line) => {
    const [id, , , root = '', point = '', options = '', ...rest] = line.split(' ').map(unescapeField);
    const isShared = rest.some((field) => field.startsWith('shared:'));
    const [type = '', , superOptions = ''] = rest.slice(rest.indexOf('-') + 1);
    return {
      id: Number(id),
      isShared,
      root,
      point,
      type,
      options: options.split(','),
      superOptions: superOptions.split(','),
    };
  });
}

/** The mount that contains a path. The path must have no symlinks. */
export function findContainingMount(path: string): MachineMount | undefined {
  const holders = machineMounts().filter(
    ({ point }) => point === '/' || path === point || path.startsWith(`${point}/`),
  );
  // Of several mounts on one mount point, the last is visible.
  return holders.sort((a, b) => a.point.length - b.point.length).at(-1);
}

/** Detaches the mounts at and below a directory, so that nothing is deleted through them. @throws OperatingError `UNMOUNT_FAILED` */
export async function unmountBelow(directory: string): Promise<void> {
  if (!existsSync(directory) || !existsSync('/proc/self/mountinfo')) return;
  const real = realpathSync(directory);
  const last = (): MachineMount | undefined => machineMounts().findLast(({ point }) => isBelow(point, real));
  // One unmount may propagate to others, so the table is read again each time.
  for (let mount = last(); mount; mount = last()) {
    const { code, stderr } = await runProgram(['umount', '--lazy', mount.point], { env: toolEnvironment() });
    if (code !== 0) throw new OperatingError('UNMOUNT_FAILED', `${mount.point} can't be unmounted: ${stderr.trim()}`);
  }
}

function unescapeField(field: string): string {
  return field.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
}

/** True if `path` is `directory` or is inside it. */
export function isBelow(path: string, directory: string): boolean {
  const rest = relative(directory, path);
  return rest !== '..' && !rest.startsWith(`..${sep}`) && !isAbsolute(rest);
}
