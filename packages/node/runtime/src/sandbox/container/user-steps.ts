/** Produces the setup steps that prepare a container for its pod's user namespace (see `../pod/pod-users.ts`). */
import { realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import { toNodeIds, userNamespaceOptionOf } from '../init/process-steps.ts';
import { ownUsersOf, podUsersPath } from '../pod/pod-users.ts';
import { readKeptImage } from './image-root.ts';

/**
 * Returns the steps that open the pod's user namespace. They must run before the container's root is mounted. With
 * `hostUsers: false`, they also create idmapped mounts for the image and the writable layer, so that the files on disk
 * have the same owners as those of any other container.
 */
export function prepareUsers(context: ContainerContext): Step[] {
  const { config, pod, directory } = context;
  if (!userNamespaceOptionOf(config)) return [];
  const hold: Step = ['hold_users', podUsersPath(pod.id)];
  if (!ownUsersOf(pod.config)) return [hold];
  const imageVolumes = config.mounts.flatMap(({ image, host_path: path }) => (image ? dirname(path) : []));
  const layers = [directory, ...imageVolumes].flatMap((one) => readKeptImage({ directory: one })?.layers ?? []);
  const directories = [directory, ...(config.kept_layer === undefined ? [] : [config.kept_layer]), ...layers];
  const root = toNodeIds(config, { uid: 0, gid: 0 });
  return [
    hold,
    ['map_directories', ...new Set(directories.map((path) => realpathSync(path)))],
    ['create_files_as', root.uid, root.gid],
  ];
}

/**
 * Returns the steps that make the container's root user the owner of `/` and /dev. The host user creates these
 * directories. In a container in which that user keeps the same uid (keep-id), they would therefore belong to a
 * non-root user. The steps must run before any volume is mounted.
 */
export function giveRootToContainer({ config, pod }: ContainerContext): Step[] {
  if (!userNamespaceOptionOf(config) || ownUsersOf(pod.config)) return [];
  const { uid, gid } = toNodeIds(config, { uid: 0, gid: 0 });
  return ['root', 'root/dev'].map((path) => ['set_owner', uid, gid, path]);
}

/** Returns the steps that enter the pod's user namespace, if it has one. They must run after the `enter_root` step. */
export function enterUsers({ config }: ContainerContext): Step[] {
  return userNamespaceOptionOf(config) ? [['enter_users'], ['own_namespaces']] : [];
}
