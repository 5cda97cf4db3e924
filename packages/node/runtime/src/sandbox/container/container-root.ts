/** The steps that build a container's file system, in the order of runc: root, kernel file systems, volumes, pivot_root. */
import { chmodSync, existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, formatResolverFile } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { findContainingMount } from '@flotilla/linux';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import type { Users } from '../init/process-steps.ts';
import { mountCgroups } from './cgroup-files.ts';
import { readKeptImage, mountImage } from './image-root.ts';
import { mountImageVolume } from './image-volumes.ts';
import { mountConsole, mountDev, mountProcAndSys } from './kernel-mounts.ts';
import { pathsWithin } from './machine-files.ts';
import { type RootContext, mountMachineRoot } from './machine-root.ts';

export interface RootOptions extends Users {
  /** The controllers for which the container has a cgroup of its own. */
  readonly controllers: readonly string[];
  /** True if the steps run outside the container's PID namespace, after `join_pids`. */
  readonly joinsPids: boolean;
  /**
   * The root of a build step must be an overlay, whose upper directory becomes a layer. With only one uid mapped, its
   * calls to change owners and users succeed without effect. Default: false.
   */
  readonly isBuildStep?: boolean;
}

export interface RootSteps {
  /** Mounts the root and its /dev at `./root`. */
  readonly begin: readonly Step[];
  /** Mounts the rest and enters the root. Must run in the container's PID namespace, unless `joinsPids` is set. */
  readonly finish: readonly Step[];
}

/**
 * Creates the files of a new container.
 * @throws OperatingError `INVALID_CONTAINER`
 */
export function prepareRoot(context: RootContext, options: RootOptions): RootSteps {
  const { config } = context;
  const directory = join(realpathSync(context.directory), 'sandbox');
  // Setuid programs that a container's root creates must be unreachable for host users.
  mkdirSync(directory, { mode: 0o700 });
  for (const name of ['root', 'stage']) mkdirSync(join(directory, name));
  writeFileSync(join(directory, 'stage-file'), '');
  const image = readKeptImage(context);
  const volumes = config.mounts.flatMap((mount) => [mountVolume(mount), ...maskState(mount, context)]);
  return {
    begin: [
      ...config.mounts.flatMap(mountImageVolume),
      ...(image
        ? [
            mountImage(directory, image, { mayCopy: options.isBuildStep !== true, keptLayer: config.kept_layer }),
            ...config.mounts.flatMap(fillVolume),
          ]
        : mountMachineRoot(directory, context)),
      ...mountDev(context, options),
      ...(config.tty === true ? mountConsole(join(directory, 'root'), config, options) : []),
    ],
    finish: [
      ...mountProcAndSys(context, options),
      ...mountCgroups(context, options.controllers),
      ...mountSettings(directory, context),
      ...(image?.volumes ?? []).map((path): Step => ['make_directory', path]),
      ...volumes,
      ['make_directory', config.working_dir],
      ...(isReadOnly(context) ? [['restrict', 'root', 'ro'] as const] : []),
      ['enter_root'],
    ],
  };
}

function isReadOnly({ config }: ContainerContext): boolean {
  return config.linux?.security_context?.readonly_rootfs === true;
}

/** /etc/hosts is one of the kubelet's volumes. */
function mountSettings(directory: string, context: ContainerContext): Step[] {
  const { hostname, dns_config: dns } = context.pod.config;
  const files = { hostname: `${hostname}\n`, ...(dns && { 'resolv.conf': formatResolverFile(dns) }) };
  return Object.entries(files).map(([name, text]) => {
    const source = join(directory, name);
    writeFileSync(source, text);
    chmodSync(source, 0o644);
    return ['mount_bind', source, `/etc/${name}`, isReadOnly(context) ? 'ro,nodev' : 'nodev'];
  });
}

/** True if the container's mounts in the volume propagate to the host, as those of a CSI driver must. */
export function sharesWithMachine({ propagation }: Mount): boolean {
  return propagation === 'PROPAGATION_BIDIRECTIONAL';
}

/** True if host mounts propagate into the volume. */
export function followsMachine({ propagation = 'PROPAGATION_PRIVATE' }: Mount): boolean {
  return propagation !== 'PROPAGATION_PRIVATE';
}

function fillVolume(mount: Mount): Step[] {
  return mount.fills_from_image === true ? [['fill_volume', sourceOf(mount), join('/', mount.container_path)]] : [];
}

function sourceOf({ host_path: hostPath, is_sub_path: isSubPath = false }: Mount): string {
  // The kubelet has resolved a subPath. If it has a symlink now, a container put it there, and the step fails.
  if (!isSubPath && !existsSync(hostPath)) {
    throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
  }
  return isSubPath ? hostPath : realpathSync(hostPath);
}

function mountVolume(mount: Mount): Step {
  const { host_path: hostPath, container_path: containerPath } = mount;
  const source = sourceOf(mount);
  if (sharesWithMachine(mount)) {
    if (findContainingMount(source)?.isShared === true)
      return ['mount_shared', source, containerPath, volumeOptions(source, mount)];
    const message = `${hostPath} is not on a shared mount: run "mount --make-rshared /" on the machine before Flotilla starts`;
    throw new OperatingError('INVALID_CONTAINER', message);
  }
  return ['mount_bind', source, containerPath, volumeOptions(source, mount), followsMachine(mount) ? 1 : 0];
}

/** A mask in a bidirectional volume would propagate to the machine. Only a privileged container can have such a volume. */
function maskState(mount: Mount, { statePaths = [] }: RootContext): Step[] {
  if (sharesWithMachine(mount)) return [];
  return pathsWithin(sourceOf(mount), statePaths).map((path) => [
    'mount_new',
    'tmpfs',
    join('/', mount.container_path, path),
    'tmpfs',
    'ro',
  ]);
}

/** A container's root may create device nodes but must not open them: nothing else protects the host's disks. */
function volumeOptions(source: string, { readonly }: Mount): string {
  if (readonly) return 'ro,nodev';
  return source.startsWith('/dev/') && !source.startsWith('/dev/shm/') ? '' : 'nodev';
}
