/**
 * The ResourceClaim controller. It generates a claim for each template that a pod names (`generate.ts`). It also
 * reserves claims for the pods that use them, and deallocates a claim's devices after its last pod has finished
 * (`reservations.ts`). Allocating devices is the scheduler's job.
 */
import {
  type Pod,
  controllerOf,
  isFinished,
  isTerminating,
  pods,
  resourceClaimTemplates,
  resourceClaims,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { blockedDeletions } from '../framework/blocked-deletions.ts';
import type { Index } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { byController } from '../ownership/indexes.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { type ResourceClaim, byResourceClaim } from './claims-of-pod.ts';
import { generateClaims } from './generate.ts';
import { isDone, releaseClaim, reserveClaims } from './reservations.ts';

/** Delay in milliseconds before a key is reconciled again after a write, even if no watch event arrives. */
const recheckMs = 1000;

/**
 * Returns the queue key of a pod. The queue holds two types of keys: `pod namespace/name` and `claim namespace/name`.
 */
const podKey = (pod: Pod): string => `pod ${keyOf(pod)}`;
const claimKey = (claim: ResourceClaim): string => `claim ${keyOf(claim)}`;

const byTemplate: Index<Pod> = {
  name: 'resource claim template',
  valuesOf: ({ metadata, spec }) =>
    (spec.resourceClaims ?? []).flatMap(({ resourceClaimTemplateName: name }) =>
      name ? [`${metadata.namespace}/${name}`] : [],
    ),
};

/** Indexes ResourceClaims by the uids of their controlling owner and of the consumers in `reservedFor`. */
const byKeeper: Index<ResourceClaim> = {
  name: 'keeper',
  valuesOf: (claim) => [...byController.valuesOf(claim), ...(claim.status?.reservedFor ?? []).map(({ uid }) => uid)],
};

export const resourceClaimController: ControllerDefinition = {
  name: 'resourceclaim-controller',
  eventSource: 'resource_claim',
  serviceAccount: 'resource-claim-controller',
  workers: 10,
  reads: [pods, resourceClaims, resourceClaimTemplates],
  register(context) {
    const { caches, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    const written = createOwnWrites();
    enqueueOn(pods, (pod, change) => {
      if (change !== 'deleted' && !isDone(pod)) return pod.spec.resourceClaims ? [podKey(pod)] : [];
      return caches
        .of(resourceClaims)
        .find(byKeeper, pod.metadata.uid ?? '')
        .map(claimKey);
    });
    enqueueOn(resourceClaims, (claim) => {
      const owner = controllerOf(claim);
      return [
        claimKey(claim),
        ...caches.of(pods).find(byResourceClaim, keyOf(claim)).map(podKey),
        ...(owner?.kind === 'Pod' ? [`pod ${claim.metadata.namespace}/${owner.name}`] : []),
      ];
    });
    enqueueOn(resourceClaimTemplates, (template, change) =>
      change === 'added' ? caches.of(pods).find(byTemplate, keyOf(template)).map(podKey) : [],
    );

    return async (queued, signal) => {
      const [sort, key = ''] = queued.split(' ');
      if (sort === 'claim') {
        const claim = caches.of(resourceClaims).get(key);
        return claim && (await releaseClaim(context, { claim, blocked }, signal));
      }
      if (!written.areSeen(key, caches.of(resourceClaims).revision)) return { requeueAfterMs: recheckMs };
      const pod = caches.of(pods).get(key);
      if (!pod || isTerminating(pod) || isFinished(pod)) return undefined;
      await generateClaims(context, { pod, written }, signal);
      await reserveClaims(context, pod, signal);
      return undefined;
    };
  },
};
