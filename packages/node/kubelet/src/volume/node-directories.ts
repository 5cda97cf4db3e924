/**
 * Maps the directories that the manifests of node agents, such as log collectors, expect at fixed host paths. A node
 * that is a whole machine has them at those paths. Nodes that share a machine each keep their own copy in their state
 * directory, and a hostPath volume with the standard path is redirected to that copy.
 */
import { basename, join, relative, resolve } from 'node:path';
import type { Pod } from '@flotilla/api';
import { isBelow } from '@flotilla/linux';

/** The locations of a node's well-known directories, as absolute paths on the machine. */
export interface NodeDirectories {
  /** The directory that acts as the node's /var/log. */
  readonly log: string;
  /** The directory with `kubelet.sock` and the sockets of device plugins. */
  readonly devicePlugins: string;
  /**
   * The directory that substitutes for `/` for hostPaths that the kubelet has no permission to create on the machine.
   * Default: such hostPaths fail.
   */
  readonly hostPaths?: string | undefined;
  /**
   * The directory whose `plugins_registry`, `plugins` and `cdi` substitute for the usual directories of DRA drivers.
   * Default: drivers get the machine's.
   */
  readonly draDrivers?: string | undefined;
  /**
   * A JSON file that lists the directories which the cluster's project has had. If one of them is gone, its files are
   * probably elsewhere, so no empty hostPath is created in their place.
   */
  readonly projectPathsFile?: string | undefined;
}

export const usualDirectories: NodeDirectories = { log: '/var/log', devicePlugins: '/var/lib/kubelet/device-plugins' };

/**
 * Returns the machine path that a hostPath refers to on this node. Well-known paths, such as /var/log, are redirected
 * to the node's own directories.
 */
export function locateHostPath(path: string, { log, devicePlugins }: NodeDirectories): string {
  const plain = resolve(path);
  // Redirect /var/log itself, and below it only `pods` and `containers`. Other entries, such as the journal, belong to
  // the machine's programs.
  if (plain === usualDirectories.log) return log;
  const ownPaths = Object.entries({
    '/var/log/pods': join(log, 'pods'),
    '/var/log/containers': join(log, 'containers'),
    [usualDirectories.devicePlugins]: devicePlugins,
    // Log collectors also mount Docker's /var/lib/docker/containers, in case the log symlinks point there. It is
    // redirected because a non-root user could not create it on the machine.
    ...(log !== usualDirectories.log && { '/var/lib/docker/containers': join(log, 'docker') }),
  });
  return redirect(path, ownPaths);
}

/** Returns the machine path that a path of a DRA driver refers to: a hostPath of its pod, its socket, or a CDI mount. */
export function locateDriverPath(path: string, { draDrivers }: NodeDirectories): string {
  if (draDrivers === undefined) return path;
  return redirect(path, [
    ['/var/lib/kubelet/plugins_registry', join(draDrivers, 'plugins_registry')],
    ['/var/lib/kubelet/plugins', join(draDrivers, 'plugins')],
    ['/var/run/cdi', join(draDrivers, 'cdi')],
    ['/run/cdi', join(draDrivers, 'cdi')],
  ]);
}

export function listHostPaths({ spec }: Pod): readonly string[] {
  return (spec.volumes ?? []).flatMap(({ hostPath }) => (hostPath ? [resolve(hostPath.path)] : []));
}

/**
 * Returns true if a pod mounts a plugin registry and a directory for CDI specs. The pod of a CSI driver mounts only the
 * former, and its paths must not be redirected, because it would then register without seeing the pods' directories.
 */
export function isDraDriver(pod: Pod): boolean {
  const names = listHostPaths(pod).map((path) => basename(path));
  return names.includes('plugins_registry') && names.includes('cdi');
}

function redirect(path: string, ownPaths: readonly (readonly [usual: string, own: string])[]): string {
  const plain = resolve(path);
  const [usual, own] = ownPaths.find(([one]) => isBelow(plain, one)) ?? [];
  return usual === undefined || own === undefined ? path : join(own, relative(usual, plain));
}
