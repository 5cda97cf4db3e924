/**
 * Manages the PersistentVolumeClaims of a StatefulSet's pods. The claims outlive the pods. Depending on the retention
 * policy, they are deleted with the StatefulSet or when their pod is scaled down. This file sets the matching owner
 * references, and the garbage collector does the deletion.
 */
import {
  type OwnerReference,
  type PersistentVolumeClaim,
  type Pod,
  type StatefulSet,
  controllerReference,
  deepEqual,
  persistentVolumeClaims,
} from '@flotilla/api';
import { isAlreadyExists, nameKey } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { ControllerContext } from '../framework/controller.ts';
import { claimName, memberName, ordinalOf } from './members.ts';
import { isWithin } from './plan.ts';

/**
 * Creates the missing PersistentVolumeClaims for the StatefulSet pod with the given ordinal.
 * @returns false if the pod must not be created yet, because one of its claims is terminating or is still owned by the
 *   previous pod with the same name
 */
export async function ensureClaims(
  { caches, client, recorder }: ControllerContext,
  { set, ordinal }: { readonly set: StatefulSet; readonly ordinal: number },
  signal: AbortSignal,
): Promise<boolean> {
  const resource = client.resource(persistentVolumeClaims);
  const pod = memberName(set, ordinal);
  for (const template of set.spec.volumeClaimTemplates ?? []) {
    const name = claimName(set, { template: template.metadata.name, ordinal });
    const known = caches.of(persistentVolumeClaims).get(nameKey({ namespace: set.metadata.namespace, name }));
    if (known?.metadata.deletionTimestamp !== undefined) return false;
    if (known?.metadata.ownerReferences?.some((owner) => owner.kind === 'Pod' && owner.name === pod) === true)
      return false;
    if (known) continue;
    try {
      await resource.create(memberClaim(set, ordinal, template), { signal });
      const message = `create Claim ${name} Pod ${pod} in StatefulSet ${set.metadata.name} success`;
      recorder.record(set, { type: 'Normal', reason: 'SuccessfulCreate', message });
    } catch (error) {
      if (isAlreadyExists(error)) continue;
      const message = `create Claim ${name} for Pod ${pod} in StatefulSet ${set.metadata.name} failed error: ${errorMessageOf(error)}`;
      recorder.record(set, { type: 'Warning', reason: 'FailedCreate', message });
      throw error;
    }
  }
  return true;
}

/** Builds the PersistentVolumeClaims of one StatefulSet replica. */
export function memberClaims(set: StatefulSet, ordinal: number): readonly PersistentVolumeClaim[] {
  return (set.spec.volumeClaimTemplates ?? []).map((template) => memberClaim(set, ordinal, template));
}

function memberClaim(set: StatefulSet, ordinal: number, template: ClaimTemplate): PersistentVolumeClaim {
  const { name, labels, annotations } = template.metadata;
  const metadata = {
    name: claimName(set, { template: name, ordinal }),
    namespace: set.metadata.namespace,
    labels: { ...labels, ...set.spec.selector.matchLabels },
    annotations,
    ...(retention(set).whenDeleted === 'Delete' && { ownerReferences: [controllerReference(set)] }),
  };
  return { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: template.spec };
}

type ClaimTemplate = NonNullable<StatefulSet['spec']['volumeClaimTemplates']>[number];

function retention({ spec }: StatefulSet): { readonly whenDeleted: string; readonly whenScaled: string } {
  const { whenDeleted = 'Retain', whenScaled = 'Retain' } = spec.persistentVolumeClaimRetentionPolicy ?? {};
  return { whenDeleted, whenScaled };
}

/**
 * Updates the owner references of a pod's claims to match the StatefulSet's retention policy.
 * @returns true if any claim was changed
 */
export async function settleOwners(
  { caches, client }: ControllerContext,
  { set, pod }: { readonly set: StatefulSet; readonly pod: Pod },
  signal: AbortSignal,
): Promise<boolean> {
  const ordinal = ordinalOf(set, pod);
  if (ordinal === undefined) return false;
  const { whenDeleted, whenScaled } = retention(set);
  const isSurplus = !isWithin(set, ordinal);
  const wanted = (): readonly OwnerReference[] => {
    if (isSurplus && whenScaled === 'Delete') return [controllerReference(pod)];
    return whenDeleted === 'Delete' ? [controllerReference(set)] : [];
  };
  let changed = false;
  for (const template of set.spec.volumeClaimTemplates ?? []) {
    const name = claimName(set, { template: template.metadata.name, ordinal });
    const claim = caches.of(persistentVolumeClaims).get(nameKey({ namespace: set.metadata.namespace, name }));
    if (!claim || claim.metadata.deletionTimestamp !== undefined) continue;
    const isOurs = ({ kind, name: owner }: OwnerReference): boolean =>
      (kind === 'StatefulSet' && owner === set.metadata.name) || (kind === 'Pod' && owner === pod.metadata.name);
    const others = (claim.metadata.ownerReferences ?? []).filter((reference) => !isOurs(reference));
    // An object can have only one controller reference. If something else controls the claim, the StatefulSet adds no
    // reference, so that it never causes the claim's deletion.
    const ownerReferences = others.some(({ controller }) => controller) ? others : [...others, ...wanted()];
    if (deepEqual(ownerReferences, claim.metadata.ownerReferences ?? [])) continue;
    const resource = client.resource(persistentVolumeClaims);
    await resource.update({ ...claim, metadata: { ...claim.metadata, ownerReferences } }, { signal });
    changed = true;
  }
  return changed;
}
