/** The claims that a pod's volumes name. */
import type { Pod } from '@flotilla/api';

export interface NamedClaim {
  readonly name: string;
  /** Whether the claim is made for this pod and deleted with it. A controller creates the claim after the pod. */
  readonly isEphemeral: boolean;
}

export function listPodClaims({ metadata, spec }: Pod): readonly NamedClaim[] {
  return (spec.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }): NamedClaim[] => {
    if (persistentVolumeClaim) return [{ name: persistentVolumeClaim.claimName, isEphemeral: false }];
    return ephemeral ? [{ name: `${metadata.name}-${name}`, isEphemeral: true }] : [];
  });
}
