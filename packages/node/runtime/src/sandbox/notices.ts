/**
 * Produces warnings about features that a container requests but does not get on this node. The kubelet records them as
 * Events on the pod.
 */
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
    const cause = 'the nodes of a local cluster have a separate /run';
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

/**
 * Returns the warning that a container which starts as root cannot switch users, because only one uid is mapped. Many
 * images, such as nginx and databases, do switch, and their config does not show it.
 */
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

/**
 * Returns a volume's host path with symlinks resolved, or undefined if it does not exist. A subPath is not resolved,
 * because a container may have planted a symlink there to find out which host files exist.
 */
function resolveSource({ host_path: path, is_sub_path: isSubPath = false }: Mount): string | undefined {
  if (isSubPath) return path;
  return existsSync(path) ? realpathSync(path) : undefined;
}
