/**
 * This file has the deployer's functions for objects in the child cluster: finding an object's resource type, detecting
 * drift, and applying an object without taking the replica count away from an autoscaler.
 */
import {
  type KubeObject,
  type Readiness,
  type Secret,
  applyPatchType,
  builtinKinds,
  horizontalPodAutoscalers,
  parseApiVersion,
  assessReadiness,
} from '@flotilla/api';
import { type ApiClient, type ResourceClient, type ResourceType, discoverResources } from '@flotilla/api-client';
import { type Clock, createTtlCache } from '@flotilla/base';
import { type Feed, shortDigest, formatGroupKind } from '../kinds/feed.ts';
import type { Workload } from '../kinds/objects.ts';
import { stripClusterFields } from '../templates/manifest.ts';

/**
 * Looks up the resource type for an API version and kind. Resolves to undefined if the child cluster does not serve the
 * kind.
 */
export type TypeFinder = (feed: Pick<Feed, 'apiVersion' | 'kind'>) => Promise<ResourceType | undefined>;

export function typeFinder(child: ApiClient, clock: Clock): TypeFinder {
  const cache = createTtlCache<readonly ResourceType[]>({ clock, capacity: 1, ttlMs: () => 2000 });
  return async (feed) => {
    const builtin = builtinKinds.byType(feed);
    if (builtin) return builtin;
    const { group, version } = parseApiVersion(feed.apiVersion);
    const served = await cache.get('', async () => (await discoverResources(child)).resources);
    const type = served.find((one) => one.group === group && one.kind === feed.kind);
    return type && { ...type, version };
  };
}

/**
 * Returns a hash of a live object for detecting drift. The hash changes when anything other than the object's status
 * changes.
 */
export const fingerprintWithoutStatus = (live: KubeObject | undefined): string =>
  live ? shortDigest([live.metadata.uid, stripClusterFields(live)]) : '';

/**
 * Returns true for a Job. The deployer does not recreate a deleted Job, because the Job's own TTL may have deleted it.
 */
export const runsOnce = (object: Pick<Feed, 'apiVersion' | 'kind'>): boolean => formatGroupKind(object) === 'batch/Job';

/**
 * Returns the name of the HorizontalPodAutoscaler that targets an object, provided that the object has been scaled
 * through its scale subresource. If there is no such autoscaler, a changed replica count is treated as drift.
 */
export async function findActiveAutoscaler(
  child: ApiClient,
  live: KubeObject | undefined,
  signal: AbortSignal,
): Promise<string | undefined> {
  // An object with 0 replicas has no active autoscaler, because an autoscaler does not scale up from 0.
  if (
    !live?.metadata.managedFields?.some(({ subresource }) => subresource === 'scale') ||
    (live as Workload).spec?.replicas === 0
  )
    return undefined;
  const { namespace, name } = live.metadata;
  const { items } = await child.resource(horizontalPodAutoscalers).list({ namespace, signal });
  return items.find(({ spec: { scaleTargetRef: target } }) => target.kind === live.kind && target.name === name)
    ?.metadata.name;
}

/**
 * Applies `wanted` with a forced server-side apply. If `autoscaler` is set, a non-zero replica count is left out.
 * @throws ApiError Conflict if an object with replicas has changed since `live` was read
 */
export function applyOver(
  resource: ResourceClient<KubeObject>,
  wanted: Workload,
  live: KubeObject | undefined,
  {
    autoscaler,
    ...options
  }: { readonly autoscaler?: string | undefined; readonly fieldManager: string; readonly signal: AbortSignal },
): Promise<KubeObject> {
  // A replica count of 0 is applied even if there is an autoscaler, because 0 disables the autoscaler.
  const body = wanted.spec?.replicas
    ? {
        ...wanted,
        metadata: { ...wanted.metadata, resourceVersion: live?.metadata.resourceVersion },
        spec: { ...wanted.spec, ...(autoscaler && { replicas: undefined }) },
      }
    : applicable(wanted);
  return resource.patch(wanted.metadata, { type: applyPatchType, body, force: true }, options);
}

function applicable(object: KubeObject): object {
  // The rules of an aggregated ClusterRole are left out, because the aggregation controller owns them.
  if (object.kind === 'ClusterRole' && 'aggregationRule' in object) return { ...object, rules: undefined };
  const { stringData, ...secret } = object as Secret;
  if (formatGroupKind(object) !== '/Secret' || !stringData) return object;
  // `stringData` is converted to `data` here. Otherwise no field manager would own the resulting keys in `data`, and a
  // later apply could never remove them.
  const encoded = Object.entries(stringData).map(([key, text]) => [key, Buffer.from(text).toString('base64')] as const);
  return { ...secret, data: { ...secret.data, ...Object.fromEntries(encoded) } };
}

export function assessObjectHealth(live: KubeObject): Readiness {
  if (live.metadata.deletionTimestamp) return { state: 'waiting', why: 'it is being deleted' };
  // A PersistentVolumeClaim always counts as ready. It may stay Pending until a pod uses it, and this cluster may run
  // no such pod. If a workload does need the claim, that workload is reported as not ready.
  return live.kind === 'PersistentVolumeClaim' ? { state: 'ready' } : assessReadiness({ ...live });
}
