/** Warns the client that deletes a claim which has filled its disk: the trash may not keep such a claim for long. */
import {
  type PersistentVolumeClaim,
  everyNode,
  nodeOfVolume,
  nodes,
  persistentVolumes,
  suspendedClaimsAnnotation,
  volumeDirectoryName,
} from '@flotilla/api';
import type { AdmissionPlugin } from '../plugin.ts';

export const suspendedClaims: AdmissionPlugin = {
  name: 'SuspendedClaims',
  resources: ['persistentvolumeclaims'],
  async validate({ operation, namespace, name, object, warn }, cluster) {
    if (operation !== 'DELETE') return;
    const { volumeName } = (object as PersistentVolumeClaim).spec;
    const volume = volumeName ? await cluster.get(persistentVolumes, volumeName) : undefined;
    if (!volume || volumeDirectoryName(volume) === undefined) return;
    if (volume.spec.persistentVolumeReclaimPolicy !== 'Delete') return;
    const home = nodeOfVolume(volume) ?? everyNode;
    const reporters = home === everyNode ? await cluster.list(nodes) : [await cluster.get(nodes, home)];
    const key = `${namespace}/${name}`;
    if (reporters.some((node) => node?.metadata.annotations?.[suspendedClaimsAnnotation]?.split(',').includes(key)))
      warn(
        `claim ${key} has filled its disk, so the trash keeps its files only until the store or a pod needs their space; ` +
          '`flotilla volume undelete` brings them back until then, and `flotilla volume purge` frees the disk',
      );
  },
};
