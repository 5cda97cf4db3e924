/**
 * The ResourceQuota controller, which computes the resource usage of a namespace. Once a quota has a usage, Flotilla's
 * API server keeps it up to date in the same transaction that writes each object. This controller computes the initial
 * usage and corrects it when it is wrong. The usage can become wrong if the API server accounts only for new objects,
 * if the quota changes, if an object moves into or out of its scope, or if the grace period of a pod on a lost node
 * ends.
 *
 * The caches may be stale, so they only trigger a recount, and the written usage always comes from lists read from the
 * API server. The objects are listed after the quota is read. If an object is created in between, its creation updates
 * the quota, so the controller's write fails with a conflict.
 */
import {
  type KubeObject,
  type ResourceQuota,
  canonicalQuantity,
  deepEqual,
  subtractAmounts,
  deviceClasses,
  events,
  isInScope,
  quotaUsage,
  resourceClaims,
  resourceQuotas,
} from '@flotilla/api';
import { type ResourceType, isNotFound, keyOf } from '@flotilla/api-client';
import type { CachedResource } from '../caches/every-resource.ts';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { countedStatus, quotaLimitsResource } from './usage.ts';

/**
 * Delay in milliseconds between a change to an object and the check of its quotas, so that a burst of changes causes
 * only one check.
 */
const settleMs = 1_000;
/**
 * Delay in milliseconds before a quota is checked again after a recount. The recounts repeat until the caches agree
 * with the quota's status.
 */
const recheckMs = 10_000;
const recountEveryMs = 300_000;
/**
 * Interval in milliseconds for recounting the Events of a namespace. Events must be listed periodically, because they
 * are not cached and they expire without a request that would lower the quota's usage.
 */
const recountEventsEveryMs = 60_000;
const eventCount = 'count/events';

export const resourceQuotaController: ControllerDefinition = {
  name: 'resourcequota-controller',
  serviceAccount: 'resourcequota-controller',
  workers: 5,
  reads: [resourceQuotas, deviceClasses],
  readsEverything: true,
  register(context) {
    const { atEnd, caches, clock, enqueueOn, everyResource, queue } = context;
    const quotas = caches.of(resourceQuotas);
    enqueueOn(resourceQuotas, (quota, change) => (change === 'deleted' ? [] : [keyOf(quota)]));
    enqueueOn(deviceClasses, () =>
      quotas
        .list()
        .filter((quota) => quotaLimitsResource(quota, resourceClaims))
        .map(keyOf),
    );

    const enqueueQuotas = (
      type: ResourceType,
      { metadata }: KubeObject,
      isConcerned: (quota: ResourceQuota) => boolean,
    ): void => {
      for (const quota of quotas.inNamespace(metadata.namespace)) {
        if (quotaLimitsResource(quota, type) && isConcerned(quota)) queue.addAfter(keyOf(quota), settleMs);
      }
    };
    const follow = ({ type, cache }: CachedResource): (() => void) => {
      const changed = (object: KubeObject): void => enqueueQuotas(type, object, () => true);
      const differ = (old: KubeObject, object: KubeObject): boolean => {
        const nowMs = clock.wallMs();
        return subtractAmounts(quotaUsage(type, old, nowMs), quotaUsage(type, object, nowMs)).size > 0;
      };
      const updated = (old: KubeObject, object: KubeObject): void =>
        enqueueQuotas(
          type,
          object,
          (quota) => differ(old, object) || isInScope(quota, type, old) !== isInScope(quota, type, object),
        );
      return cache.onChange({ added: changed, updated, deleted: changed });
    };
    atEnd(everyResource.onServed((resource) => (resource.type.namespaced ? follow(resource) : undefined)));

    /** For each quota key, the time when the Events in its namespace were last counted. */
    const eventsCountedAtMs = new Map<string, number>();

    return async (key, signal) => {
      const quota = quotas.get(key);
      if (!quota) return void eventsCountedAtMs.delete(key);
      const counted = resourcesOf(context, quota).map(({ type, cache }) => ({
        type,
        objects: cache.inNamespace(quota.metadata.namespace),
      }));
      const status = countedStatus(quota, counted, { nowMs: clock.wallMs(), classes: caches.of(deviceClasses).list() });
      if (quotaLimitsResource(quota, events)) {
        const dueInMs = (eventsCountedAtMs.get(key) ?? -Infinity) + recountEventsEveryMs - clock.monotonicMs();
        // Until the next recount of Events is due, use the Event count that the API server maintains in the quota's
        // status.
        const total = dueInMs > 0 ? quota.status?.used?.[eventCount] : undefined;
        if (total !== undefined && isCounted(quota, { ...status, used: { ...status.used, [eventCount]: total } }))
          return { requeueAfterMs: dueInMs };
      } else if (isCounted(quota, status)) return { requeueAfterMs: recountEveryMs };
      try {
        await recount(context, quota, signal);
        eventsCountedAtMs.set(key, clock.monotonicMs());
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
      // Check again soon. The recount may include an object too short-lived to reach the cache, and its deletion would
      // trigger no reconcile.
      return { requeueAfterMs: recheckMs };
    };
  },
};

async function recount(context: ControllerContext, { metadata }: ResourceQuota, signal: AbortSignal): Promise<void> {
  const { caches, client, clock } = context;
  const { namespace } = metadata;
  const quota = await readLive(client.resource(resourceQuotas), metadata, signal);
  if (!quota) return;
  const types: ResourceType[] = resourcesOf(context, quota).map(({ type }) => type);
  if (quotaLimitsResource(quota, events)) types.push(events);
  const counted = await Promise.all(
    types.map(async (type) => {
      const { items } = await client.resource(type).list({ namespace, signal });
      return { type, objects: items };
    }),
  );
  const status = countedStatus(quota, counted, { nowMs: clock.wallMs(), classes: caches.of(deviceClasses).list() });
  if (isCounted(quota, status)) return;
  await client.resource(resourceQuotas).updateStatus({ ...quota, status }, { signal });
}

function resourcesOf({ everyResource }: ControllerContext, quota: ResourceQuota) {
  return [...everyResource.all.values()].filter(({ type }) => quotaLimitsResource(quota, type));
}

/**
 * Returns true if the quota's status already equals `wanted`. Quantities are compared in canonical form, because the
 * same amount can be written in several ways.
 */
function isCounted({ status }: ResourceQuota, wanted: NonNullable<ResourceQuota['status']>): boolean {
  const plain = (list: Readonly<Record<string, string>> = {}) =>
    Object.fromEntries(Object.entries(list).map(([name, amount]) => [name, canonicalQuantity(amount)]));
  return deepEqual(plain(status?.hard), plain(wanted.hard)) && deepEqual(plain(status?.used), plain(wanted.used));
}
