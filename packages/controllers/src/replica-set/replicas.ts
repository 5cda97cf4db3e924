/**
 * Exactly so many active pods as `spec.replicas` says: the loop that ReplicaSets share with the older ReplicationControllers,
 * which differ in their selector alone.
 */
import {
  type Pod,
  type PodTemplateSpec,
  type ReplicaSet,
  type ReplicationController,
  isFinished,
  pods,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../controller.ts';
import { scalePods } from '../ownership/exact-pods.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { type OwnerKind, dependentsOf, ownersOf } from '../ownership/owner-kind.ts';
import { createPodWriter } from '../ownership/pod-writer.ts';
import { availabilityOf, writeStatus } from './status.ts';

export type Replicated = ReplicaSet | ReplicationController;

/** A key that was written for is seen again after this long, even if no event brings it back. */
const recheckMs = 1000;
const unchanged = { changed: false, failure: undefined };
const noTemplate: PodTemplateSpec = { metadata: { name: '' }, spec: { containers: [] } };

export function replicasController<T extends Replicated>(name: string, ownerKind: OwnerKind<T>): ControllerDefinition {
  const { type } = ownerKind;
  return {
    name,
    // A worker mostly waits for the server, and the pods of all workers are created together.
    workers: 16,
    reads: [type, pods],
    register(context) {
      const { caches, clock, enqueueOn } = context;
      const writer = createPodWriter(context);
      const statuses = createOwnWrites();
      enqueueOn(type, (owner) => [keyOf(owner)]);
      enqueueOn(pods, ownersOf(caches, ownerKind));

      return async (key, signal) => {
        // A status that is written over an old version would be refused. The event of the last write brings the key back.
        if (!statuses.areSeen(key, caches.of(type).revision)) return { requeueAfterMs: recheckMs };
        const owner = caches.of(type).get(key);
        if (!owner) return undefined;
        if (!(await writer.settle(owner, signal))) return { requeueAfterMs: recheckMs };
        const filter = (pod: Pod): boolean => !isFinished(pod);
        const claimed = await dependentsOf(context, { owner, ownerKind, type: pods, filter }, signal);
        const dying = owner.metadata.deletionTimestamp !== undefined;
        const { replicas = 1, template = noTemplate } = owner.spec;
        const { changed, failure } = dying
          ? unchanged
          : await scalePods(writer, { owner, template, replicas, claimed }, signal);
        const availability = availabilityOf(owner, claimed, clock.wallMs());
        const reported = await writeStatus(context, { type, owner, availability, failure }, signal);
        if (reported) statuses.wrote(key, reported);
        if (failure) throw failure;
        if (changed) return { requeueAfterMs: recheckMs };
        return availability.nextInMs === undefined ? undefined : { requeueAfterMs: availability.nextInMs };
      };
    },
  };
}
