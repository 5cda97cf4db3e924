/**
 * Finds the PersistentVolumeClaims that a pod uses: the claims that it references by name, and the claims created for
 * its ephemeral volumes.
 */
import type { Pod } from '../object.ts';

export function claimNamesOf({ metadata, spec }: Pod): readonly string[] {
  return (spec.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }) => {
    if (persistentVolumeClaim) return [persistentVolumeClaim.claimName];
    return ephemeral ? [ephemeralClaimName(metadata.name, name)] : [];
  });
}

export function ephemeralClaimName(pod: string, volume: string): string {
  return `${pod}-${volume}`;
}
