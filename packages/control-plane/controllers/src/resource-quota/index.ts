/**
 * ResourceQuota: counts the usage of a namespace. Once a count exists, our API server keeps it up to date in the
 * transactions of the objects. This controller makes the first count, and corrects wrong ones: on a server that counts
 * only new objects, after a change of the quota, or when a pod's grace period ends on a lost node.
 *
 * A cache may lag behind, so it only triggers a new count and is never counted itself. The objects are listed after the
 * quota was read. An object that is created meanwhile changes the quota, so the write fails.
 */
import {
  type KubeObject,
  type ResourceQuota,
  canonicalQuantity,
  deepEqual,
  subtractAmounts,
  events,
  quotaUsage,
  resourceQuotas,
} from '@flotilla/api';
import { type ResourceType, isNotFound, keyOf } from '@flotilla/api-client';
import type { CachedResource } from '../caches/every-resource.ts';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { countedStatus, quotaLimitsResource } from './usage.ts';

/** Changes that come together are counted once. */
const settleMs = 1_000;
/** While the cache disagrees with the count. */
const recheckMs = 10_000;
const recountEveryMs = 300_000;
/** Events have no cache, and expire without a request that would lower their count. So they are listed this often. */
const recountEventsEveryMs = 60_000;
const eventCount = 'count/events';

export const resourceQuotaController: ControllerDefinition = {
  name: 'resourcequota-controller',
  serviceAccount: 'resourcequota-controller',
  workers: 5,
  reads: [resourceQuotas],
  readsEverything: true,
  register(context) {
    const { atEnd, caches, clock, enqueueOn, everyResource, queue } = context;
    const quotas = caches.of(resourceQuotas);
    enqueueOn(resourceQuotas, (quota, change) => (change === 'deleted' ? [] : [keyOf(quota)]));

    const enqueueQuotas = (type: ResourceType, { metadata }: KubeObject, isConcerned: () => boolean): void => {
      for (const quota of quotas.inNamespace(metadata.namespace)) {
        if (quotaLimitsResource(quota, type) && isConcerned()) queue.addAfter(keyOf(quota), settleMs);
      }
    };
    const follow = ({ type, cache }: CachedResource): (() => void) => {
      const changed = (object: KubeObject): void => enqueueQuotas(type, object, () => true);
      const differ = (old: KubeObject, object: KubeObject): boolean => {
        const nowMs = clock.wallMs();
        return subtractAmounts(quotaUsage(type, old, nowMs), quotaUsage(type, object, nowMs)).size > 0;
      };
      const updated = (old: KubeObject, object: KubeObject): void =>
        enqueueQuotas(type, object, () => differ(old, object));
      return cache.onChange({ added: changed, updated, deleted: changed });
    };
    atEnd(everyResource.onServed((resource) => (resource.type.namespaced ? follow(resource) : undefined)));

    /** Quota → when its Events were last counted. */
    const eventsCountedAtMs = new Map<string, number>();

    return async (key, signal) => {
      const quota = quotas.get(key);
      if (!quota) return void eventsCountedAtMs.delete(key);
      const counted = resourcesOf(context, quota).map(({ type, cache }) => ({
        type,
        objects: cache.inNamespace(quota.metadata.namespace),
      }));
      const status = countedStatus(quota, counted, clock.wallMs());
      if (quotaLimitsResource(quota, events)) {
        const dueInMs = (eventsCountedAtMs.get(key) ?? -Infinity) + recountEventsEveryMs - clock.monotonicMs();
        // Until the next count is due, the API server's running total is trusted.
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
      // The count may include an object that the cache will never see, and whose deletion then triggers nothing.
      return { requeueAfterMs: recheckMs };
    };
  },
};

async function recount(context: ControllerContext, { metadata }: ResourceQuota, signal: AbortSignal): Promise<void> {
  const { client, clock } = context;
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
  const status = countedStatus(quota, counted, clock.wallMs());
  if (isCounted(quota, status)) return;
  await client.resource(resourceQuotas).updateStatus({ ...quota, status }, { signal });
}

function resourcesOf({ everyResource }: ControllerContext, quota: ResourceQuota) {
  return [...everyResource.all.values()].filter(({ type }) => quotaLimitsResource(quota, type));
}

/** Compares the amounts by value, because one amount has several spellings. */
function isCounted({ status }: ResourceQuota, wanted: NonNullable<ResourceQuota['status']>): boolean {
  const plain = (list: Readonly<Record<string, string>> = {}) =>
    Object.fromEntries(Object.entries(list).map(([name, amount]) => [name, canonicalQuantity(amount)]));
  return deepEqual(plain(status?.hard), plain(wanted.hard)) && deepEqual(plain(status?.used), plain(wanted.used));
}
