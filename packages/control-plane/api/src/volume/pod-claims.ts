/**
 * Finds the PersistentVolumeClaims that a pod uses: the claims that it references by name, and the claims created for
 * its ephemeral volumes. Also says whether they allow only one writer.
 */
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../object.ts';
import { everyNode } from './local-provisioner.ts';
import { nodeOfVolume } from './local-volume-records.ts';

export function claimNamesOf({ metadata, spec }: Pod): readonly string[] {
  return (spec.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }) => {
    if (persistentVolumeClaim) return [persistentVolumeClaim.claimName];
    return ephemeral ? [ephemeralClaimName(metadata.name, name)] : [];
  });
}

export function ephemeralClaimName(pod: string, volume: string): string {
  return `${pod}-${volume}`;
}

interface Storage {
  readonly claims: { get(key: string): PersistentVolumeClaim | undefined };
  readonly volumes: { get(name: string): PersistentVolume | undefined };
}

/**
 * Returns the strictest access mode that forbids a pod's replacement to run beside it on another node, if there is one.
 * Ephemeral volumes do not count, because the replacement gets new ones. ReadWriteOnce does not count for a volume that
 * has a separate directory on every node.
 */
export function singleWriterModeOf(
  { metadata, spec }: Pod,
  { claims, volumes }: Storage,
): 'ReadWriteOncePod' | 'ReadWriteOnce' | undefined {
  const modes = (spec.volumes ?? []).flatMap(({ persistentVolumeClaim: source }) => {
    const { accessModes = [], volumeName = '' } =
      (source && claims.get(`${metadata.namespace}/${source.claimName}`)?.spec) ?? {};
    const volume = volumes.get(volumeName);
    const allowsSeveralNodes = accessModes.includes('ReadWriteMany') || (volume && nodeOfVolume(volume) === everyNode);
    return accessModes.filter((mode) => mode !== 'ReadWriteOnce' || !allowsSeveralNodes);
  });
  return (['ReadWriteOncePod', 'ReadWriteOnce'] as const).find((mode) => modes.includes(mode));
}
