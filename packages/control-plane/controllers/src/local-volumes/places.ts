/** The two places of a volume's directory: the machine that all nodes share, or the node of the claim's first pod. */
import { chmod, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  directoriesAnnotation,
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

/** The parts of a PersistentVolume that say where it is. */
export interface VolumeLocation {
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly source: Pick<PersistentVolume['spec'], 'hostPath' | 'local' | 'nodeAffinity'>;
}

export interface VolumePlace {
  /** @throws Error whose message tells the claim's owner why it gets no volume */
  create(claim: PersistentVolumeClaim, directoryName: string): Promise<VolumeLocation>;
  /** @returns whether the directory is gone */
  remove(volume: PersistentVolume): Promise<boolean>;
}

/** All nodes reach the directory, so the claim's pods may move. */
export function sharedMachine({ directory, remove }: LocalVolumes): VolumePlace {
  return {
    async create(_, directoryName) {
      const path = join(directory, directoryName);
      await mkdir(path, { recursive: true });
      // Containers run as users of their own.
      await chmod(path, 0o777);
      // The PersistentVolume is the record that the directory exists, so the directory must survive a power loss first.
      await syncDirectory(directory);
      return { source: { hostPath: { path, type: 'Directory' } } };
    },
    async remove(volume) {
      const name = volumeDirectoryName(volume);
      if (name !== undefined) await remove(join(directory, name));
      return true;
    },
  };
}

const hostnameLabel = 'kubernetes.io/hostname';

export function hostnameOf({ metadata }: Node): string {
  return metadata.labels?.[hostnameLabel] ?? metadata.name;
}

/** The node's kubelet creates and removes the directory. The volume of a node that is down waits for it, or for the Node's deletion. */
export function selectedNode(caches: Caches): VolumePlace {
  return {
    async create({ metadata }, directoryName) {
      const name = metadata.annotations?.[selectedNodeAnnotation];
      if (name === undefined) throw new Error('volumes are on one node: set volumeBindingMode to WaitForFirstConsumer');
      const node = caches.of(nodes).get(name);
      if (node?.metadata.annotations?.[removedVolumesAnnotation] === undefined) {
        throw new Error(`the kubelet of node ${name} keeps no volumes`);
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
