/** Objects in the child: finding their resource, noticing drift, and applying them without taking an autoscaler's field. */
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

/** Returns undefined for a kind that the child does not serve. */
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

/** Changes when anything but the status does. */
export const fingerprintWithoutStatus = (live: KubeObject | undefined): string =>
  live ? shortDigest([live.metadata.uid, stripClusterFields(live)]) : '';

/** Such an object is not created again when it is deleted, as it may be by its own TTL. */
export const runsOnce = (object: Pick<Feed, 'apiVersion' | 'kind'>): boolean => formatGroupKind(object) === 'batch/Job';

/** The HorizontalPodAutoscaler of an object, once it has been scaled. Without one, scaling is drift. */
export async function findActiveAutoscaler(
  child: ApiClient,
  live: KubeObject | undefined,
  signal: AbortSignal,
): Promise<string | undefined> {
  // An autoscaler does not scale up from 0.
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

/** Server-side apply. @throws ApiError Conflict if a scalable object has changed since `live` was read */
export function applyOver(
  resource: ResourceClient<KubeObject>,
  wanted: Workload,
  live: KubeObject | undefined,
  {
    autoscaler,
    ...options
  }: { readonly autoscaler?: string | undefined; readonly fieldManager: string; readonly signal: AbortSignal },
): Promise<KubeObject> {
  // Zero replicas switch an autoscaler off, so they are always applied.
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
  // A controller owns the rules of an aggregated role.
  if (object.kind === 'ClusterRole' && 'aggregationRule' in object) return { ...object, rules: undefined };
  const { stringData, ...secret } = object as Secret;
  if (formatGroupKind(object) !== '/Secret' || !stringData) return object;
  // Nobody would own these keys in `data`, so they could never be removed.
  const encoded = Object.entries(stringData).map(([key, text]) => [key, Buffer.from(text).toString('base64')] as const);
  return { ...secret, data: { ...secret.data, ...Object.fromEntries(encoded) } };
}

export function assessObjectHealth(live: KubeObject): Readiness {
  if (live.metadata.deletionTimestamp) return { state: 'waiting', why: 'it is being deleted' };
  // A claim may wait for a consumer that this cluster has no share of. If one needs it, that one is not ready.
  return live.kind === 'PersistentVolumeClaim' ? { state: 'ready' } : assessReadiness({ ...live });
}
