/** The steps that build a container's file system, in the order of runc: root, kernel file systems, volumes, pivot_root. */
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
  // The programs that copy an image could not write to an idmapped mount.
  const mayCopy = options.isBuildStep !== true && !ownUsersOf(context.pod.config);
  const volumes = config.mounts.flatMap((mount) => mountVolume(mount, context));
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

/** /etc/hosts is one of the kubelet's volumes. */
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
