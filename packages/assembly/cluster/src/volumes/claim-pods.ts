/** The pods of a claim: whether they come back after they are deleted, and where they can run. */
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

/** The unfinished pods that name the claim. */
export async function listClaimPods(
  { api, signal }: QuietContext,
  { namespace, name }: ClaimName,
): Promise<readonly Pod[]> {
  const { items } = await api.resource(pods).list({ namespace, signal });
  return items.filter((pod) => !isFinished(pod) && claimNamesOf(pod).includes(name));
}

/** The unfinished pods that have the claim's directory, also those of the Compose projects that share it. */
export async function listDirectoryPods(context: QuietContext, claim: ClaimName): Promise<readonly Pod[]> {
  const { volumeName } = (await getClaim(context, claim)).spec;
  const claims = [claim, ...(volumeName ? await listLinkedClaims(context, volumeName) : [])];
  return (await Promise.all(claims.map((one) => listClaimPods(context, one)))).flat();
}

/** Why a pod must not be deleted to free its claim, as the end of a sentence about the claim. Undefined if it will be recreated. */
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

/** A node keeps these for a moment after it has become Ready. */
const readinessTaints = new Set(['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable']);

/** Why a pod like this one would not be scheduled to the node. Resources and other pods are not considered. */
export function whyNotSchedulable({ metadata, spec }: Pod, node: Node): string | undefined {
  const about = `pod ${metadata.name} can't run on node ${node.metadata.name}`;
  // The scheduler's binding is not among the managed fields, so the pod was created with this field.
  const isPinned = JSON.stringify(metadata.managedFields ?? []).includes('"f:nodeName"');
  if (isPinned && spec.nodeName !== node.metadata.name) return `${about}: remove nodeName from its template first`;
  if (requiredNodeMatcher(spec)?.(node) === false) return `${about}: change its node selector or node affinity first`;
  const taint = node.spec?.taints
    ?.filter(({ key, effect }) => effect !== 'PreferNoSchedule' && !readinessTaints.has(key))
    .find((one) => !tolerates(spec.tolerations ?? [], one));
  return taint && `${about}: it does not tolerate the taint ${taint.key}`;
}
