/**
 * Produces the setup steps that build a container's file system, in the same order as runc: the root, the kernel file
 * systems, the volumes, and finally pivot_root.
 */
import { chmodSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatResolverFile } from '@flotilla/base';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import type { Users } from '../init/process-steps.ts';
import { ownUsersOf } from '../pod/pod-users.ts';
import { mountCgroups } from './cgroup-files.ts';
import { readKeptImage, mountImage } from './image-root.ts';
import { mountImageVolume } from './image-volumes.ts';
import { mountConsole, mountDev, mountProcAndSys } from './kernel-mounts.ts';
import { type RootContext, mountMachineRoot } from './machine-root.ts';
import { giveRootToContainer } from './user-steps.ts';
import { fillVolume, mountVolume } from './volume-mounts.ts';

export interface RootOptions extends Users {
  /** The cgroup controllers for which the container has a dedicated cgroup. */
  readonly controllers: readonly string[];
  /**
   * True if the container joins an existing PID namespace. The setup steps after `join_pids` then still run outside
   * that namespace.
   */
  readonly joinsPids: boolean;
  /**
   * True if the container runs a step of an image build. Its root must then be an overlay, whose upper directory
   * becomes an image layer. If the user namespace maps only one uid, other users and file owners are emulated.
   * Default: false.
   */
  readonly isBuildStep?: boolean;
}

export interface RootSteps {
  /** The steps that mount the root file system and its /dev at `./root`. */
  readonly begin: readonly Step[];
  /**
   * The steps that run after `begin`: they create the remaining mounts and pivot into the container's root. They must
   * run in the container's PID namespace, unless `joinsPids` is set.
   */
  readonly finish: readonly Step[];
}

/**
 * Creates the directories and files for a new container's root, and returns the steps that mount it.
 * @throws OperatingError `INVALID_CONTAINER` if the container's config cannot be applied
 */
export function prepareRoot(context: RootContext, options: RootOptions): RootSteps {
  const { config } = context;
  const directory = join(realpathSync(context.directory), 'sandbox');
  // Mode 0700 keeps host users from reaching any setuid programs that the container's root user creates.
  mkdirSync(directory, { mode: 0o700 });
  for (const name of ['root', 'stage']) mkdirSync(join(directory, name));
  writeFileSync(join(directory, 'stage-file'), '');
  const image = readKeptImage(context);
  // If overlayfs is unavailable, the image's layers are normally copied instead. A build step cannot do that, because
  // it needs the overlay's upper directory. Neither can a pod with its own user namespace, because the copying programs
  // could not write to its idmapped mount.
  const mayCopy = options.isBuildStep !== true && !ownUsersOf(context.pod.config);
  const volumes = config.mounts.flatMap((mount) => mountVolume(mount, context, options));
  return {
    begin: [
      ...config.mounts.flatMap(mountImageVolume),
      ...(image
        ? [
            mountImage(directory, image, { mayCopy, keptLayer: config.kept_layer }),
            ...config.mounts.flatMap((mount) => fillVolume(mount, context)),
          ]
        : mountMachineRoot(directory, context)),
      ...mountDev(context, options),
      ...giveRootToContainer(context),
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

/**
 * Returns the steps that mount /etc/hostname and /etc/resolv.conf. /etc/hosts is not included, because the kubelet
 * passes it as a volume.
 */
function mountSettings(directory: string, context: ContainerContext): Step[] {
  const { hostname, dns_config: dns } = context.pod.config;
  const files = { hostname: `${hostname}\n`, ...(dns && { 'resolv.conf': formatResolverFile(dns) }) };
  return Object.entries(files).map(([name, text]) => {
    if (name === 'resolv.conf' && context.networkOwner) {
      const shared = join(realpathSync(context.networkOwner.directory), 'sandbox', name);
      return ['mount_bind', shared, `/etc/${name}`, 'ro,nodev'];
    }
    const source = join(directory, name);
    writeFileSync(source, text);
    chmodSync(source, 0o644);
    return ['mount_bind', source, `/etc/${name}`, isReadOnly(context) ? 'ro,nodev' : 'nodev'];
  });
}
