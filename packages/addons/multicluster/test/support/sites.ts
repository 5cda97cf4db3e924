/**
 * Builds test inputs for the pure planning functions: feeds (references to the objects to deploy), child clusters and
 * their releases.
 */
import type { Directives, Release, ReleaseStatus } from '../../dist/apps/kinds/objects.js';
import type { Site } from '../../dist/apps/plan/schedule.js';

export const nowMs = Date.parse('2026-01-01T00:00:00Z');

export const feed = (apiVersion: string, kind: string) => ({ apiVersion, kind, namespace: 'shop', name: 'web' });

export const deployment = feed('apps/v1', 'Deployment');
export const statefulSet = feed('apps/v1', 'StatefulSet');
export const service = feed('v1', 'Service');
export const deploymentId = 'apps/Deployment/shop/web';
export const statefulSetId = 'apps/StatefulSet/shop/web';
export const serviceId = '/Service/shop/web';

export type SiteFields = Partial<Omit<Site, 'releases'>> & { readonly releases?: Readonly<Record<string, Release>> };

/**
 * Returns a child cluster with its name in the label `name`. It has no scheduling decision (`base`) and no releases
 * unless the second argument provides them.
 */
export function site(name: string, { releases = {}, ...fields }: SiteFields = {}): Site {
  const identity = { name, namespace: `clusternet-${name}`, clusterId: `id-${name}`, labels: { name } };
  return {
    ...identity,
    taints: [],
    isLost: false,
    base: undefined,
    ...fields,
    releases: new Map(Object.entries(releases)),
  };
}

interface ReleaseFields extends ReleaseStatus {
  readonly spec?: Directives;
  readonly revision?: string;
  readonly step?: number;
  readonly ageMs?: number;
}

/**
 * Returns a release. By default its status, if any, is up to date with its spec. Pass `observedGeneration` to make the
 * status stale.
 */
export function release({
  spec = {},
  revision = 'new',
  step = 1,
  ageMs = 60_000,
  ...status
}: ReleaseFields = {}): Release {
  const annotations = { 'multicluster.flotilla.dev/revision': revision, 'multicluster.flotilla.dev/step': `${step}` };
  return {
    apiVersion: 'apps.clusternet.io/v1alpha1',
    kind: 'Description',
    metadata: { name: 'web', generation: 2, annotations, creationTimestamp: new Date(nowMs - ageMs).toISOString() },
    spec,
    ...(Object.keys(status).length > 0 && { status: { observedGeneration: 2, ...status } }),
  };
}
