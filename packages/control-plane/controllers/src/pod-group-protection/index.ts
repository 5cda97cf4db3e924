/**
 * The controller that keeps a deleted PodGroup until all of its pods have finished or are gone. Admission adds the
 * finalizer, and this controller removes it.
 */
import { type Pod, isFinished, podGroups, pods } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import { blockedDeletions, formatObjectSample } from '../framework/blocked-deletions.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { isHeldBy, removeFinalizer } from '../ownership/finalizer.ts';

const finalizer = 'scheduling.k8s.io/podgroup-protection';
const noGroups: readonly string[] = [];

const unfinishedByGroup: Index<Pod> = {
  name: 'unfinished in group',
  valuesOf(pod) {
    const name = pod.spec.schedulingGroup?.podGroupName;
    return name === undefined || isFinished(pod) ? noGroups : [`${pod.metadata.namespace}/${name}`];
  },
};

export const podGroupProtectionController: ControllerDefinition = {
  name: 'podgroup-protection-controller',
  serviceAccount: 'podgroup-protection-controller',
  workers: 1,
  reads: [podGroups, pods],
  register(context) {
    const { caches, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    enqueueOn(podGroups, (group) => (isHeldBy(finalizer, group) ? [keyOf(group)] : []));
    enqueueOn(pods, unfinishedByGroup.valuesOf);
    return async (key, signal) => {
      const group = caches.of(podGroups).get(key);
      if (!group || !isHeldBy(finalizer, group)) return undefined;
      const members = caches.of(pods).find(unfinishedByGroup, key);
      if (members.length > 0) return await blocked.tell(group, `Still used by ${formatObjectSample(members)}`, signal);
      return await removeFinalizer(context, { type: podGroups, object: group, finalizer }, signal);
    };
  },
};
