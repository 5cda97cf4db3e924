/**
 * Implements the two possible locations of a local volume's directory: on the single machine that all nodes share, or
 * on the node that was selected for the claim's first pod.
 */
import { chmod, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  directoriesAnnotation,
  encodeTrashRecord,
  everyNode,
  nodeVolumesPath,
  nodes,
  placeOnNode,
  removedVolumesAnnotation,
  selectedNodeAnnotation,
  volumeDirectoryName,
  volumeNodeLabel,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { syncDirectory } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';
import type { LocalVolumes } from '../framework/settings.ts';

/** The fields of a PersistentVolume that describe its location. */
export interface VolumeLocation {
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly source: Pick<PersistentVolume['spec'], 'hostPath' | 'local' | 'nodeAffinity'>;
}

export interface VolumePlace {
  /**
   * Allocates a directory for the claim and returns its location.
   * @throws Error with a message for the claim's owner, if the volume cannot be provisioned
   */
  create(claim: PersistentVolumeClaim, directoryName: string): Promise<VolumeLocation>;
  /**
   * Moves the volume's directory to the trash, or checks whether the kubelets have done so.
   * @returns true if the directory no longer exists
   */
  remove(volume: PersistentVolume): Promise<boolean>;
}

/**
 * Stores volumes on the machine that all nodes share. Every node can access the directory, so the claim's pods can run
 * on any node.
 */
export function sharedMachine({ directory, remove }: LocalVolumes): VolumePlace {
  return {
    async create(_, directoryName) {
      const path = join(directory, directoryName);
      await mkdir(path, { recursive: true });
      // The directory must be world-writable, because containers can run as any user.
      await chmod(path, 0o777);
      // Sync the parent directory before the PersistentVolume is created. Otherwise a power loss could leave a volume
      // whose directory does not exist.
      await syncDirectory(directory);
      return { source: { hostPath: { path, type: 'Directory' } } };
    },
    async remove(volume) {
      const name = volumeDirectoryName(volume);
      if (name !== undefined) await remove(join(directory, name), encodeTrashRecord(volume, 'deleted'));
      return true;
    },
  };
}

const hostnameLabel = 'kubernetes.io/hostname';

export function hostnameOf({ metadata }: Node): string {
  return metadata.labels?.[hostnameLabel] ?? metadata.name;
}

/**
 * Stores each volume on the node that the scheduler selected, whose kubelet creates and removes the directory. If that
 * node is down, deletion of the volume waits until the node returns or its Node object is deleted.
 */
export function selectedNode(caches: Caches): VolumePlace {
  return {
    async create({ metadata }, directoryName) {
      const name = metadata.annotations?.[selectedNodeAnnotation];
      if (name === undefined) throw new Error('volumes are on one node: set volumeBindingMode to WaitForFirstConsumer');
      const node = caches.of(nodes).get(name);
      if (node?.metadata.annotations?.[removedVolumesAnnotation] === undefined) {
        throw new Error(`the kubelet of node ${name} does not provide local volumes`);
      }
      const isPerNode = metadata.annotations?.[volumePerNodeAnnotation] === 'true';
      const { labels, nodeAffinity } = placeOnNode(isPerNode ? everyNode : hostnameOf(node));
      return {
        labels,
        annotations: { [directoriesAnnotation]: '{}' },
        source: { local: { path: `${nodeVolumesPath}/${directoryName}` }, nodeAffinity },
      };
    },
    async remove({ metadata }) {
      const place = metadata.labels?.[volumeNodeLabel];
      const removedOn = (node: Node) => node.metadata.annotations?.[removedVolumesAnnotation]?.split(',');
      return caches
        .of(nodes)
        .list()
        .filter((node) => (place === everyNode ? removedOn(node) : hostnameOf(node) === place))
        .every((node) => removedOn(node)?.includes(metadata.name));
    },
  };
}
