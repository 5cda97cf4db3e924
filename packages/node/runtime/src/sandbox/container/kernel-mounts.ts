/**
 * Produces the setup steps that mount a container's /dev, /proc and /sys, with the same mount options as containerd and
 * the same masked paths as Kubernetes.
 */
import { existsSync, realpathSync, statSync } from 'node:fs';
import type { ContainerConfig } from '@flotilla/cri';
import { containerUserOf } from '../../process/container-user.ts';
import { maskedPaths, readOnlyPaths } from '../../masked-paths.ts';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import { type Users, toNodeIds } from '../init/process-steps.ts';
import { hasHostIpc, sharedMemoryPath, sharedMemoryOptions, sharesIpc } from '../pod/pod-ipc.ts';
import { controlsMachine, listDevices, standardDevices } from './devices.ts';

const links = {
  ...(existsSync('/proc/kcore') && { core: '/proc/kcore' }),
  fd: '/proc/self/fd',
  ptmx: 'pts/ptmx',
  stdin: '/proc/self/fd/0',
  stdout: '/proc/self/fd/1',
  stderr: '/proc/self/fd/2',
};
const ttyGroup = 5;

export const kernelOptions = 'nosuid,nodev,noexec';

/**
 * Returns the steps that mount a container's /dev. It is mounted `nodev`, because no device cgroup stops a container
 * from creating a device node for a host disk. The standard devices are bind mounts of the host's nodes, read-only so
 * that their owner and mode cannot be changed. As under containerd, a privileged container instead gets copies of all
 * the host's device nodes, and can create more.
 */
export function mountDev({ config, pod }: ContainerContext, { hasOtherUsers }: Users): Step[] {
  const { gid } = toNodeIds(config, { uid: 0, gid: ttyGroup });
  const terminals = `nosuid,noexec,newinstance,ptmxmode=0666,mode=0620${hasOtherUsers ? `,gid=${gid}` : ''}`;
  const hasAllDevices = controlsMachine(config);
  const devices: Step[] = hasAllDevices
    ? [
        ['allow_devices', 'root'],
        ['allow_devices', 'root/dev'],
        ['copy_devices', ...listDevices('/dev')],
      ]
    : standardDevices.map((name) => ['mount_bind', `/dev/${name}`, `/dev/${name}`, 'ro']);
  return [
    ['mount_new', 'tmpfs', '/dev', 'tmpfs', 'nosuid,nodev,strictatime,mode=755,size=64m'],
    ...devices,
    ...Object.entries(links).map(([name, target]): Step => ['make_link', `/dev/${name}`, target]),
    ['mount_new', 'devpts', '/dev/pts', 'devpts', terminals],
    ...mountIpc(pod),
  ];
}

function mountIpc({ id, config }: ContainerContext['pod']): Step[] {
  if (hasHostIpc(config)) {
    const ofHost = ['/dev/mqueue', '/dev/shm'].filter((path) => existsSync(path));
    return ofHost.map((path): Step => ['mount_bind', realpathSync(path), path, 'nodev']);
  }
  return [
    ['mount_new', 'mqueue', '/dev/mqueue', 'mqueue', kernelOptions],
    sharesIpc(config)
      ? ['mount_bind', sharedMemoryPath(id), '/dev/shm', '']
      : ['mount_new', 'shm', '/dev/shm', 'tmpfs', sharedMemoryOptions],
  ];
}

/**
 * Returns the step that allocates a pseudo-terminal in the container's /dev/pts.
 * @param root the path of the container's root directory at the time when the step runs
 */
export function openTerminal(root: string, config: ContainerConfig, { hasOtherUsers }: Users): Step {
  return ['open_terminal', `${root}/dev/pts`, hasOtherUsers ? toNodeIds(config, containerUserOf(config)).uid : ''];
}

/**
 * Returns the steps that allocate the container's terminal and mount it as /dev/console. It is always `pts/0`, because
 * it is the first terminal of a new devpts.
 */
export function mountConsole(root: string, config: ContainerConfig, users: Users): Step[] {
  return [openTerminal(root, config, users), ['mount_bind', `${root}/dev/pts/0`, '/dev/console', '']];
}

/**
 * Returns the steps that mount /proc and /sys and mask their sensitive paths. A container that joins another PID
 * namespace needs a special step, because /proc shows the PID namespace of the process that mounts it.
 */
export function mountProcAndSys(
  { config, pod }: ContainerContext,
  { joinsPids }: { readonly joinsPids: boolean },
): Step[] {
  const masks = [
    ...readOnlyPaths.filter((path) => existsSync(path)).map((path): Step => ['make_read_only', path]),
    ...maskedPaths.filter((path) => existsSync(path)).map(maskPathStep),
  ];
  return [
    joinsPids ? ['mount_joined_proc', kernelOptions] : ['mount_new', 'proc', '/proc', 'proc', kernelOptions],
    ['mount_sysfs', controlsMachine(config) ? kernelOptions : `ro,${kernelOptions}`],
    ...(controlsMachine(config) && pod.ownAddress ? [['make_sysfs_writable', kernelOptions] as const] : []),
    ...(config.linux?.security_context?.unmasked_proc === true ? [] : masks),
  ];
}

/**
 * Returns the step that masks a path in the container with an empty directory or /dev/null. The path must also exist on
 * the host, where its type is checked.
 */
export function maskPathStep(path: string): Step {
  return statSync(path).isDirectory()
    ? ['mount_new', 'tmpfs', path, 'tmpfs', 'ro']
    : ['mount_bind', '/dev/null', path, 'ro'];
}
