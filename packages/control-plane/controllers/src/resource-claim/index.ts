/**
 * Resource claims live as long as pods need them. A pod gets a claim for each template that it names (`generate.ts`). A claim is reserved for
 * the pods that run with it, and gives its devices back after the last one (`reservations.ts`). To allocate devices is a scheduler's work.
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

/** After a write, the key is reconciled again after this time, even if no event arrives. */
const recheckMs = 1000;

/** The queue has two sorts of keys: `pod namespace/name` and `claim namespace/name`. */
const podKey = (pod: Pod): string => `pod ${keyOf(pod)}`;
const claimKey = (claim: ResourceClaim): string => `claim ${keyOf(claim)}`;

const byTemplate: Index<Pod> = {
  name: 'resource claim template',
  valuesOf: ({ metadata, spec }) =>
    (spec.resourceClaims ?? []).flatMap(({ resourceClaimTemplateName: name }) =>
      name ? [`${metadata.namespace}/${name}`] : [],
    ),
};

/** Claims by the uids of the objects that keep them: their consumers and their controller. */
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
