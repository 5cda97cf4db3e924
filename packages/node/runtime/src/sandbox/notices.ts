/** The warnings about what a container asks for and does not get on this node. They become events of its pod. */
import { existsSync, realpathSync } from 'node:fs';
import type { ContainerConfig, Mount, PodSandboxMetadata, RuntimeNotice } from '@flotilla/cri';
import { findContainingMount, isBelow, subordinateIdsRemedy, userName } from '@flotilla/linux';
import { controlsMachine, isPrivileged } from './container/devices.ts';
import { followsMachine } from './container/volume-mounts.ts';

export function containerNotices(
  pod: PodSandboxMetadata,
  config: ContainerConfig,
  { isMachine }: { readonly isMachine: boolean },
): readonly RuntimeNotice[] {
  const warning = (reason: string, message: string): RuntimeNotice => ({ pod, type: 'Warning', reason, message });
  const unshared = config.mounts.filter(cannotFollow).map(({ host_path: path }) => {
    const remedy = 'run "mount --make-rshared /" on the machine before Flotilla starts';
    return warning('MountNotShared', `mounts below ${path} do not propagate: ${remedy}`);
  });
  const covered = (isMachine ? [] : config.mounts.filter(isBelowRun)).map(({ host_path: path }) => {
    const cause = 'the nodes of a local cluster have a /run of their own';
    const remedy = 'use another directory, or a node of "flotilla init"';
    return warning('HostPathNotShared', `the hostPath ${path} is not the machine's, because ${cause}: ${remedy}`);
  });
  const isLimited = isPrivileged(config) && !controlsMachine(config);
  return [...unshared, ...covered, ...(isLimited ? [warning('PrivilegesLimited', describeLimits(config))] : [])];
}

function describeLimits({ metadata }: ContainerConfig): string {
  return (
    `container ${metadata.name} is privileged, but Flotilla runs as ${userName()} and not as root: the container gets none of the ` +
    "machine's devices, can't create device nodes or write to /sys, and its capabilities count only within the cluster's namespaces"
  );
}

/** Many images, such as nginx and databases, start as root and switch user. Their config does not reveal that. */
export function oneUserNotice(pod: PodSandboxMetadata, container: string): RuntimeNotice {
  const message = `container ${container} cannot switch user, and will fail if its image tries to: ${subordinateIdsRemedy()}`;
  return { pod, type: 'Warning', reason: 'OnlyOneUser', message };
}

function cannotFollow(mount: Mount): boolean {
  const source = followsMachine(mount) ? resolveSource(mount) : undefined;
  return source !== undefined && findContainingMount(source)?.isShared !== true;
}

function isBelowRun(mount: Mount): boolean {
  return isBelow(resolveSource(mount) ?? '/', '/run');
}

/** Undefined if the path is missing. A symlink in a subPath is a container's: following it would tell the pod what exists on the machine. */
function resolveSource({ host_path: path, is_sub_path: isSubPath = false }: Mount): string | undefined {
  if (isSubPath) return path;
  return existsSync(path) ? realpathSync(path) : undefined;
}
