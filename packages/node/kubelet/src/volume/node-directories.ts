/**
 * The directories that the manifests of node agents expect at fixed paths. A node that is a machine has them there. Nodes that share a
 * machine keep them in their own state, and a hostPath volume with the usual path leads to the node's copy.
 */
import { join, relative, resolve } from 'node:path';
import { isBelow } from '@flotilla/linux';

/** Absolute paths on the machine. */
export interface NodeDirectories {
  /** The node's /var/log. */
  readonly log: string;
  /** The sockets of the kubelet and of its device plugins. */
  readonly devicePlugins: string;
  /** Stands in for the root directory, for the hostPaths that the kubelet may not create on the machine. Default: those fail. */
  readonly hostPaths?: string | undefined;
}

export const usualDirectories: NodeDirectories = { log: '/var/log', devicePlugins: '/var/lib/kubelet/device-plugins' };

/** Returns the path on the machine that a hostPath volume means on this node. */
export function locateHostPath(path: string, { log, devicePlugins }: NodeDirectories): string {
  const plain = resolve(path);
  // The other entries of /var/log, such as the journal, are those of the machine's programs.
  if (plain === usualDirectories.log) return log;
  const ownPaths = Object.entries({
    '/var/log/pods': join(log, 'pods'),
    '/var/log/containers': join(log, 'containers'),
    [usualDirectories.devicePlugins]: devicePlugins,
    // Collectors mount this too, in case the links lead there. An ordinary user could not create it on the machine.
    ...(log !== usualDirectories.log && { '/var/lib/docker/containers': join(log, 'docker') }),
  });
  const [usual, own] = ownPaths.find(([one]) => isBelow(plain, one)) ?? [];
  return usual === undefined || own === undefined ? path : join(own, relative(usual, plain));
}
