/** A container's /dev, /proc and /sys, with containerd's mount options and Kubernetes' masks. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import type { ContainerConfig } from '@flotilla/cri';
import { maskedPaths, readOnlyPaths } from '../../masked-paths.ts';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import { type Users, containerUserOf, toNodeIds } from '../init/process-steps.ts';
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
 * No device cgroup protects the host's disks, so nodes that a container creates must not work. The usual devices are the
 * host's own nodes, mounted read-only so that their owner and mode can't be changed. As under containerd, a privileged container
 * has copies of all the machine's nodes, and those that it creates work.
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

/** @param root the path of the container's root when the step runs */
export function openTerminal(root: string, config: ContainerConfig, { hasOtherUsers }: Users): Step {
  return ['open_terminal', `${root}/dev/pts`, hasOtherUsers ? toNodeIds(config, containerUserOf(config)).uid : ''];
}

/** The first terminal of a new devpts is the container's. */
export function mountConsole(root: string, config: ContainerConfig, users: Users): Step[] {
  return [openTerminal(root, config, users), ['mount_bind', `${root}/dev/pts/0`, '/dev/console', '']];
}

/** /proc shows the PID namespace of the process that mounts it. */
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

/** Covers a path that the host has too with an empty directory or file. */
export function maskPathStep(path: string): Step {
  return statSync(path).isDirectory()
    ? ['mount_new', 'tmpfs', path, 'tmpfs', 'ro']
    : ['mount_bind', '/dev/null', path, 'ro'];
}
