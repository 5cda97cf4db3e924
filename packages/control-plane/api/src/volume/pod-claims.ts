/** The claims that a pod uses: those that it names, and those that are made for it alone. */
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
