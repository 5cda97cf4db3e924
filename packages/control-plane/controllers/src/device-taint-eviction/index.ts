/**
 * The device taint eviction controller. It deletes a pod when one of the pod's devices has a NoExecute taint that its
 * ResourceClaim does not tolerate, or no longer tolerates. The toleration period is measured from the taint's
 * `timeAdded`, so a leader change does not restart it.
 */
import {
  isFinished,
  isTerminating,
  pods,
  resourceClaims,
  resourceSlices,
  type resourceV1,
  tolerates,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Caches, Index } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { markPod, removePod } from '../pod/removal.ts';
import { type ResourceClaim, byResourceClaim, findResourceClaims } from '../resource-claim/claims-of-pod.ts';

const condition = {
  type: 'DisruptionTarget',
  status: 'True',
  reason: 'DeletionByDeviceTaintManager',
  message: 'Device Taint manager: deleting due to NoExecute taint',
} as const;
const event = { type: 'Normal', reason: 'DeviceTaintManagerEviction' } as const;
/**
 * Maximum requeue delay, in milliseconds. It is capped because a toleration period can exceed the longest delay that a
 * timer supports.
 */
const waitMaxMs = 86_400_000;

export const deviceTaintEvictionController: ControllerDefinition = {
  name: 'device-taint-eviction-controller',
  serviceAccount: 'device-taint-eviction-controller',
  workers: 8,
  reads: [pods, resourceClaims, resourceSlices],
  register({ caches, client, clock, recorder, enqueueOn }) {
    /** The UIDs of the pods that will be evicted when their toleration period ends. */
    const planned = new Set<string>();
    const usersOf = (claim: ResourceClaim): readonly string[] =>
      caches.of(pods).find(byResourceClaim, keyOf(claim)).map(keyOf);
    enqueueOn(pods, (pod, change) => {
      if (change === 'deleted') planned.delete(pod.metadata.uid ?? '');
      return byResourceClaim.valuesOf(pod).length > 0 ? [keyOf(pod)] : [];
    });
    enqueueOn(resourceClaims, usersOf);
    enqueueOn(resourceSlices, (slice) =>
      slicesByPool
        .valuesOf(slice)
        .flatMap((pool) => caches.of(resourceClaims).find(claimsByPool, pool))
        .flatMap(usersOf),
    );

    return async (key, signal) => {
      const pod = caches.of(pods).get(key);
      if (!pod?.spec.nodeName || isTerminating(pod) || isFinished(pod)) return undefined;
      const uid = pod.metadata.uid ?? '';
      const nowMs = clock.wallMs();
      const inMs = Math.min(...findResourceClaims(caches, pod).map((claim) => evictionTimeMs(caches, claim))) - nowMs;
      if (inMs === Infinity) {
        if (planned.delete(uid)) recorder.record(pod, { ...event, message: 'Cancelling deletion' });
        return undefined;
      }
      if (inMs > 0) {
        planned.add(uid);
        return { requeueAfterMs: Math.min(inMs, waitMaxMs) };
      }
      await markPod(client, { pod, condition, nowMs }, signal);
      await removePod(client, pod, { graceSeconds: undefined, signal });
      recorder.record(pod, { ...event, message: 'Marking for deletion' });
      return undefined;
    };
  },
};

type Allocated = resourceV1.DeviceRequestAllocationResult;

const allocatedTo = ({ status }: ResourceClaim): readonly Allocated[] => status?.allocation?.devices?.results ?? [];
const poolOf = ({ driver, pool }: Allocated): string => `${driver} ${pool}`;

const slicesByPool: Index<resourceV1.ResourceSlice> = {
  name: 'pool',
  valuesOf: ({ spec }) => [`${spec.driver} ${spec.pool.name}`],
};

const claimsByPool: Index<ResourceClaim> = { name: 'pool', valuesOf: (claim) => allocatedTo(claim).map(poolOf) };

/**
 * Returns the time at which the pods that use a ResourceClaim must be evicted, in milliseconds since the epoch. Returns
 * Infinity if no NoExecute taint ever requires an eviction.
 */
function evictionTimeMs(caches: Caches, claim: ResourceClaim): number {
  const times = allocatedTo(claim).flatMap((allocated) =>
    taintsOf(caches, allocated)
      .filter(({ effect }) => effect === 'NoExecute')
      .map((taint) => (Date.parse(taint.timeAdded ?? '') || 0) + toleratedMs(taint, allocated)),
  );
  return Math.min(...times);
}

/**
 * Returns the taints of an allocated device. Only the ResourceSlices of the pool's newest generation are considered,
 * because older slices are about to be removed.
 */
function taintsOf(caches: Caches, allocated: Allocated): readonly resourceV1.DeviceTaint[] {
  const slices = caches.of(resourceSlices).find(slicesByPool, poolOf(allocated));
  const newest = Math.max(...slices.map(({ spec }) => spec.pool.generation));
  return slices
    .filter(({ spec }) => spec.pool.generation === newest)
    .flatMap(({ spec }) => spec.devices?.find(({ name }) => name === allocated.device)?.taints ?? []);
}

/**
 * Returns how long an allocation tolerates a taint, in milliseconds, based on the tolerations that the scheduler copied
 * into the allocation. A matching toleration without `tolerationSeconds` lasts forever. Otherwise the shortest period
 * applies. `tolerationSeconds` is honored only in a toleration whose effect is NoExecute.
 */
function toleratedMs(taint: resourceV1.DeviceTaint, { tolerations = [] }: Allocated): number {
  const seconds = tolerations
    .filter((toleration) => tolerates([toleration], taint))
    .map(({ effect, tolerationSeconds = Infinity }) => (effect === 'NoExecute' ? Number(tolerationSeconds) : Infinity));
  if (seconds.includes(Infinity)) return Infinity;
  return seconds.length === 0 ? 0 : Math.max(0, Math.min(...seconds)) * 1000;
}
