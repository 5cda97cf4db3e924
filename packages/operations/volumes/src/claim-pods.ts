/**
 * Finds the pods that use a PersistentVolumeClaim, and checks whether they would be recreated after deletion and could
 * run on a given node.
 */
import {
  type Node,
  type Pod,
  claimNamesOf,
  controllerOf,
  isFinished,
  pods,
  requiredNodeMatcher,
  tolerates,
} from '@flotilla/api';
import { getClaim } from './claim-state.ts';
import type { ClaimName, QuietContext } from './context.ts';
import { listLinkedClaims } from './shared-claims.ts';

/** Returns the pods that reference the claim and have not finished. */
export async function listClaimPods(
  { api, signal }: QuietContext,
  { namespace, name }: ClaimName,
): Promise<readonly Pod[]> {
  const { items } = await api.resource(pods).list({ namespace, signal });
  return items.filter((pod) => !isFinished(pod) && claimNamesOf(pod).includes(name));
}

/**
 * Returns the unfinished pods that use the claim's directory, including pods of other Compose projects that share the
 * directory.
 */
export async function listDirectoryPods(context: QuietContext, claim: ClaimName): Promise<readonly Pod[]> {
  const { volumeName } = (await getClaim(context, claim)).spec;
  const claims = [claim, ...(volumeName ? await listLinkedClaims(context, volumeName) : [])];
  return (await Promise.all(claims.map((one) => listClaimPods(context, one)))).flat();
}

/**
 * Returns the reason why a pod must not be deleted to free its claim, or undefined if deleting it is safe. The text
 * completes a sentence that begins with the claim's name.
 */
export function whyNotReplaceable(pod: Pod, claimName: string): string | undefined {
  const { name, deletionTimestamp } = pod.metadata;
  const owner = controllerOf(pod);
  if (!pod.spec.volumes?.some(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === claimName))
    return `is an ephemeral volume of pod ${name}, and would be deleted with it`;
  if (deletionTimestamp !== undefined) return undefined;
  if (!owner || owner.kind === 'Node')
    return `is used by pod ${name}, which no controller would recreate: delete the pod first, and create it again afterwards`;
  if (owner.kind === 'Job')
    return `is used by pod ${name}, whose Job would count its deletion as a failure: wait for the Job ${owner.name}, or suspend it. If it is a Compose service, run \`flotilla compose stop\``;
  return undefined;
}

/**
 * Taints that are ignored when checking whether a pod fits a node, because a node still has them for a moment after it
 * becomes Ready.
 */
const readinessTaints = new Set(['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable']);

/**
 * Returns the reason why a replacement for this pod could not be scheduled to the node, or undefined if it could.
 * Resources and other pods are not considered.
 */
export function whyNotSchedulable({ metadata, spec }: Pod, node: Node): string | undefined {
  const about = `pod ${metadata.name} can't run on node ${node.metadata.name}`;
  // The scheduler's binding does not appear in `managedFields`. So if `nodeName` appears there, the pod was created
  // with it set.
  const isPinned = JSON.stringify(metadata.managedFields ?? []).includes('"f:nodeName"');
  if (isPinned && spec.nodeName !== node.metadata.name) return `${about}: remove nodeName from its template first`;
  if (requiredNodeMatcher(spec)?.(node) === false) return `${about}: change its node selector or node affinity first`;
  const taint = node.spec?.taints
    ?.filter(({ key, effect }) => effect !== 'PreferNoSchedule' && !readinessTaints.has(key))
    .find((one) => !tolerates(spec.tolerations ?? [], one));
  return taint && `${about}: it does not tolerate the taint ${taint.key}`;
}
