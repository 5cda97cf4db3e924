/**
 * Implements the node's part of volume expansion. The driver's resizer expands the PersistentVolume and marks the claim
 * `NodeResizePending`. The kubelet then expands the filesystem, and writes the new capacity to the claim's status.
 */
import { type PersistentVolumeClaim, persistentVolumeClaims, quantityUnits, timestamp } from '@flotilla/api';
import { type Clock, OperatingError, errorMessageOf } from '@flotilla/base';
import type { BoundClaim } from '../volume/claims.ts';
import { type VolumeCall, expandVolume } from './driver-calls.ts';
import { failedWith } from './driver-client.ts';

export interface Expansion extends BoundClaim {
  /** The capacity that the claim had when this node last mounted or expanded the volume. */
  readonly knownBytes: number;
  readonly clock: Clock;
}

type ClaimStatus = NonNullable<PersistentVolumeClaim['status']>;

const resizeConditions = ['Resizing', 'FileSystemResizePending', 'ControllerResizeError', 'NodeResizeError'];

export function claimCapacityOf({ status }: PersistentVolumeClaim): number {
  return quantityUnits(status?.capacity?.['storage'] ?? '0');
}

/**
 * Expands a volume on this node if an expansion is pending.
 * @returns the new size in bytes, or undefined if there was nothing to do
 */
export async function expandIfPending(call: VolumeCall, expansion: Expansion): Promise<number | undefined> {
  const { claim, persistentVolume, knownBytes } = expansion;
  const { allocatedResources, allocatedResourceStatuses } = claim.status ?? {};
  const volumeSize = persistentVolume.spec.capacity?.['storage'] ?? '0';
  if (quantityUnits(volumeSize) <= knownBytes || !(await call.driver.supports('EXPAND_VOLUME'))) return undefined;
  // Older resizers set neither `allocatedResources` nor `allocatedResourceStatuses`.
  const size = allocatedResources?.['storage'] ?? volumeSize;
  const state = allocatedResourceStatuses?.['storage'];
  const bytes = quantityUnits(size);
  if (claimCapacityOf(claim) >= bytes) {
    // Another node has already updated the claim's capacity, but each node must still expand its own mount of a shared
    // volume.
    const isNeeded =
      bytes > knownBytes &&
      call.spec.accessModes.includes('ReadWriteMany') &&
      claim.metadata.annotations?.['volume.kubernetes.io/node-expansion-not-required'] === undefined;
    if (isNeeded) await expandVolume(call, bytes);
    return isNeeded ? bytes : undefined;
  }
  const isPending =
    state === undefined
      ? allocatedResources === undefined
      : ['NodeResizePending', 'NodeResizeInProgress'].includes(state);
  if (!isPending) return undefined;
  if (call.spec.readOnly) throw new OperatingError('MOUNT_FAILED', 'the volume is mounted read-only');
  await expandClaim(call, expansion, size);
  return bytes;
}

async function expandClaim(call: VolumeCall, { claim, clock }: Expansion, size: string): Promise<void> {
  const { client, signal } = call;
  const hasState = claim.status?.allocatedResourceStatuses !== undefined;
  let current = claim;
  /** Patches the claim's status. Fails with a conflict if the resizer has changed the claim in the meantime. */
  const write = async (state: string | null, more: ClaimStatus = {}): Promise<void> => {
    const { namespace, name, resourceVersion } = current.metadata;
    const status = { ...(hasState && { allocatedResourceStatuses: { storage: state } }), ...more };
    const patch = { type: 'application/merge-patch+json', body: { metadata: { resourceVersion }, status } } as const;
    current = await client
      .resource(persistentVolumeClaims)
      .patch({ namespace, name }, patch, { subresource: 'status', signal });
  };
  const conditionsWithout = (types: readonly string[]) =>
    (current.status?.conditions ?? []).filter(({ type }) => !types.includes(type));

  if (hasState) await write('NodeResizeInProgress');
  try {
    await expandVolume(call, quantityUnits(size));
  } catch (error) {
    const isInfeasible = failedWith(error, ['INVALID_ARGUMENT', 'OUT_OF_RANGE', 'NOT_FOUND']);
    const condition = {
      type: 'NodeResizeError',
      status: 'True',
      lastTransitionTime: timestamp(clock.wallMs()),
      message: errorMessageOf(error),
    };
    await write(isInfeasible ? 'NodeResizeInfeasible' : 'NodeResizeInProgress', {
      conditions: [...conditionsWithout([condition.type]), condition],
    });
    throw error;
  }
  await write(null, { capacity: { storage: size }, conditions: conditionsWithout(resizeConditions) });
}
