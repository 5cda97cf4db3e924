/**
 * Maintains a ResourceClaim's `reservedFor` list, and deallocates its devices when the last consumer is done. Every
 * write applies only to the version of the claim that was checked.
 */
import {
  type Pod,
  controllerOf,
  isFinished,
  isTerminating,
  pods,
  resourceClaims,
  type resourceV1,
} from '@flotilla/api';
import { type Requeue, isNotFound } from '@flotilla/api-client';
import { type BlockedDeletions, formatObjectSample } from '../framework/blocked-deletions.ts';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { removeFinalizer } from '../ownership/finalizer.ts';
import { type ResourceClaim, findResourceClaims } from './claims-of-pod.ts';

type Consumer = resourceV1.ResourceClaimConsumerReference;

/**
 * The finalizer that a scheduler adds to each claim that it allocates. This controller deallocates only claims that
 * have this finalizer.
 */
const finalizer = 'resource.kubernetes.io/delete-protection';
const reservationsMax = 256;
/**
 * Delay in milliseconds before rechecking a claim that is reserved for a pod which is not in the cache yet. Such a pod
 * may be deleted before the cache ever shows it, and no watch event would then report the deletion.
 */
const unseenRecheckMs = 10_000;

/** Returns true if the pod will never run again: it has finished, or it was deleted before it was scheduled. */
export function isDone(pod: Pod): boolean {
  return isFinished(pod) || (isTerminating(pod) && !pod.spec.nodeName);
}

/**
 * Reserves a bound pod's allocated claims for that pod. The scheduler normally does this before binding, so this
 * function matters for pods that were assigned to a node in another way.
 */
export async function reserveClaims(
  { caches, client }: ControllerContext,
  pod: Pod,
  signal: AbortSignal,
): Promise<void> {
  if (!pod.spec.nodeName) return;
  const { name, uid = '' } = pod.metadata;
  for (const claim of findResourceClaims(caches, pod)) {
    const { allocation, reservedFor: others = [] } = claim.status ?? {};
    if (!allocation || isTerminating(claim)) continue;
    if (others.length >= reservationsMax || others.some((other) => other.uid === uid)) continue;
    const reservedFor = [...others, { resource: 'pods', name, uid }];
    await client
      .resource(resourceClaims)
      .updateStatus({ ...claim, status: { ...claim.status, reservedFor } }, { signal });
  }
}

/**
 * Removes the reservations of finished or deleted pods from a claim, and deallocates the claim's devices once no
 * reservation is left.
 */
export async function releaseClaim(
  context: ControllerContext,
  { claim, blocked }: { readonly claim: ResourceClaim; readonly blocked: BlockedDeletions },
  signal: AbortSignal,
): Promise<Requeue | undefined> {
  const consumers = claim.status?.reservedFor ?? [];
  const fates = await Promise.all(consumers.map((consumer) => fateOf(context, { claim, consumer }, signal)));
  const staying = consumers.filter((_, index) => fates[index] !== 'done');
  try {
    if (staying.length === 0) await retire(context, claim, signal);
    else if (staying.length < consumers.length) {
      const status = { ...claim.status, reservedFor: staying };
      await context.client.resource(resourceClaims).updateStatus({ ...claim, status }, { signal });
    } else if (fates.includes('unseen')) return { requeueAfterMs: unseenRecheckMs };
    else if (isTerminating(claim) && isProtected(claim)) {
      const users = staying.map(({ resource, name }) => ({ kind: resource, metadata: { name } }));
      return await blocked.tell(claim, `Still reserved for ${formatObjectSample(users)}`, signal);
    }
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
  return undefined;
}

function isProtected({ metadata }: ResourceClaim): boolean {
  return metadata.finalizers?.includes(finalizer) === true;
}

/**
 * Determines whether a consumer still needs its reservation. Returns `unseen` for a pod that exists on the API server
 * but is not in the cache yet. A consumer that is not a pod always stays, because the component that reserved the claim
 * must release it.
 */
async function fateOf(
  { caches, client }: ControllerContext,
  { claim, consumer }: { readonly claim: ResourceClaim; readonly consumer: Consumer },
  signal: AbortSignal,
): Promise<'stays' | 'unseen' | 'done'> {
  const { apiGroup = '', resource, name, uid } = consumer;
  if (apiGroup !== '' || resource !== 'pods') return 'stays';
  const { namespace } = claim.metadata;
  const cached = caches.of(pods).get(`${namespace}/${name}`);
  if (cached?.metadata.uid === uid) return isDone(cached) ? 'done' : 'stays';
  const live = await readLive(client.resource(pods), { namespace, name }, signal);
  return live?.metadata.uid === uid && !isDone(live) ? 'unseen' : 'done';
}

/**
 * Cleans up a claim that has no active consumer: deallocates it, clears its reservations, or deletes it if the pod that
 * owns it is done. A claim that was never reserved keeps its devices, because its first pod may still be scheduled.
 */
async function retire(context: ControllerContext, claim: ResourceClaim, signal: AbortSignal): Promise<void> {
  const resource = context.client.resource(resourceClaims);
  const { allocation, reservedFor = [] } = claim.status ?? {};
  const wasReserved = reservedFor.length > 0;
  if (isProtected(claim) && (wasReserved || isTerminating(claim))) {
    const object = allocation ? await resource.updateStatus({ ...claim, status: {} }, { signal }) : claim;
    await removeFinalizer(context, { type: resourceClaims, object, finalizer }, signal);
  } else if (wasReserved) {
    await resource.updateStatus({ ...claim, status: { ...claim.status, reservedFor: undefined } }, { signal });
  } else if (!isTerminating(claim) && hasDoneOwner(context, claim)) {
    const { namespace, name, uid = '', resourceVersion } = claim.metadata;
    await resource.delete({ namespace, name }, { preconditions: { uid, resourceVersion } }, { signal });
  }
}

/**
 * Returns true if the claim's owner is a pod that still exists but will never run again. The claims of deleted pods are
 * left to the garbage collector.
 */
function hasDoneOwner({ caches }: ControllerContext, claim: ResourceClaim): boolean {
  const owner = controllerOf(claim);
  const pod = owner && caches.of(pods).get(`${claim.metadata.namespace}/${owner.name}`);
  return pod !== undefined && pod.metadata.uid === owner?.uid && isDone(pod);
}
