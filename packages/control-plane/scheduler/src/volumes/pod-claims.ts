/** Lists the PersistentVolumeClaims that a pod's volumes reference. */
import type { Pod } from '@flotilla/api';

export interface NamedClaim {
  readonly name: string;
  /**
   * True for the PVC of a generic ephemeral volume. A controller creates it after the pod, and it is deleted with the
   * pod.
   */
  readonly isEphemeral: boolean;
}

export function listPodClaims({ metadata, spec }: Pod): readonly NamedClaim[] {
  return (spec.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }): NamedClaim[] => {
    if (persistentVolumeClaim) return [{ name: persistentVolumeClaim.claimName, isEphemeral: false }];
    return ephemeral ? [{ name: `${metadata.name}-${name}`, isEphemeral: true }] : [];
  });
}
