/**
 * Device taint eviction: a pod is deleted when one of its devices has a NoExecute taint, and the claim's toleration is over. The time counts
 * from the taint's `timeAdded`, so a new leader continues the count.
 */
import { isFinished, isTerminating, pods, resourceClaims, resourceSlices } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';
import { markPod, removePod } from '../pod/removal.ts';
import { type ResourceClaim, byResourceClaim, resourceClaimsOf } from '../resource-claim/claims-of-pod.ts';
import { claimsByPool, evictionTimeMs, slicesByPool } from './eviction-time.ts';

const condition = {
  type: 'DisruptionTarget',
  status: 'True',
  reason: 'DeletionByDeviceTaintManager',
  message: 'Device Taint manager: deleting due to NoExecute taint',
} as const;
const event = { type: 'Normal', reason: 'DeviceTaintManagerEviction' } as const;
/** A toleration may be longer than a timer can wait. */
const waitMaxMs = 86_400_000;

export const deviceTaintEvictionController: ControllerDefinition = {
  name: 'device-taint-eviction-controller',
  workers: 8,
  reads: [pods, resourceClaims, resourceSlices],
  register({ caches, client, clock, recorder, enqueueOn }) {
    /** The uids of the pods whose toleration is running out. */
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
      const inMs = Math.min(...resourceClaimsOf(caches, pod).map((claim) => evictionTimeMs(caches, claim))) - nowMs;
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
