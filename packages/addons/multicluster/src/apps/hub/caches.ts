/**
 * This file creates the informers of the hub (the controller in the parent cluster), and has the functions that read
 * one Subscription's data from them.
 */
import type { Annotation, KubeObject } from '@flotilla/api';
import { type Informer, nameKey, nameOfKey, withoutManagedFields } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type ManagedCluster, isLost } from '../../clusters/kinds.ts';
import { type Feed, derivedName, shortDigest, feedId, toFeed, isChart } from '../kinds/feed.ts';
import {
  type OverrideSet,
  type Release,
  bases,
  byAge,
  descriptions,
  globalizations,
  helmCharts,
  helmReleases,
  localizations,
  manifests,
  reservedNamespace,
  subscriptions,
} from '../kinds/objects.ts';
import { inOverrideOrder } from '../plan/overrides.ts';
import type { Content } from '../plan/rollout.ts';
import type { Site } from '../plan/schedule.ts';
import { stripClusterFields } from '../templates/manifest.ts';

/**
 * The key of the Subscription for which a Base, Description or HelmRelease was created. It replaces an owner reference,
 * which cannot cross namespaces.
 */
export const subscriptionAnnotation = 'multicluster.flotilla.dev/subscription' satisfies Annotation<{
  on: 'Base' | 'Description' | 'HelmRelease';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/** The annotation on a Description or HelmRelease that identifies the deployed object or chart by its `feedId`. */
export const feedAnnotation = 'multicluster.flotilla.dev/feed' satisfies Annotation<{
  on: 'Description' | 'HelmRelease';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/** The size of the object to deploy, as computed by `storedBytes`. */
export const bytesAnnotation = 'multicluster.flotilla.dev/bytes' satisfies Annotation<{
  on: 'Description' | 'HelmRelease';
  value: 'integer';
  writer: 'administrator';
  isPublic: false;
}>;

export const releaseBytes = (release: Release | undefined): number =>
  Number(release?.metadata.annotations?.[bytesAnnotation]) || 0;

export function subscriptionKeysOf({ metadata }: KubeObject): readonly string[] {
  const key = metadata.annotations?.[subscriptionAnnotation];
  return key ? [key] : [];
}

export const baseName = (key: string): string => derivedName(key.slice(key.indexOf('/')), key);

export type Caches = ReturnType<typeof createCaches>;

export function createCaches(term: ControllerTerm) {
  const tenant = (object: KubeObject) => subscriptionKeysOf(object).map((key) => nameOfKey(key).namespace ?? '');
  const owned = { indexers: { owner: subscriptionKeysOf, tenant } };
  const overriding = {
    indexers: { feed: ({ metadata, spec }: OverrideSet) => [`${metadata.namespace ?? ''}/${feedId(spec.feed)}`] },
  };
  // Drop the manifest and the Helm values from cached Descriptions and HelmReleases. Otherwise each deployed object
  // would be held in memory once per cluster.
  const withoutContent = (release: Release): Release => {
    const spec = { ...release.spec, raw: undefined, overrides: undefined };
    return { ...withoutManagedFields(release), spec };
  };
  return {
    subscriptions: term.informer(subscriptions, { indexers: { feed: ({ spec }) => spec.feeds.map(feedId) } }),
    manifests: term.informer(manifests, {
      namespace: reservedNamespace,
      indexers: { feed: ({ template }) => [feedId(toFeed(template))] },
      transform: (manifest) => ({ ...withoutManagedFields(manifest), template: stripClusterFields(manifest.template) }),
    }),
    charts: term.informer(helmCharts),
    localizations: term.informer(localizations, overriding),
    globalizations: term.informer(globalizations, overriding),
    bases: term.informer(bases, owned),
    descriptions: term.informer<Release>(descriptions, { ...owned, transform: withoutContent }),
    helmReleases: term.informer<Release>(helmReleases, { ...owned, transform: withoutContent }),
  };
}

/**
 * Returns the managed clusters, sorted by name. Each comes with its Base (scheduling decision) and its releases for the
 * Subscription `key`. Clusters that are being deleted are left out, so that their workloads are not withdrawn.
 */
export function listSites(caches: Caches, clusters: Informer<ManagedCluster>, key: string): readonly Site[] {
  const base = baseName(key);
  const sites = new Map<string | undefined, Site & { readonly releases: Map<string, Release> }>();
  for (const cluster of clusters.list()) {
    const { namespace = '', name, labels, deletionTimestamp } = cluster.metadata;
    const { clusterId, taints = [] } = cluster.spec;
    if (deletionTimestamp) continue;
    sites.set(namespace, {
      namespace,
      name,
      labels,
      clusterId,
      taints,
      isLost: isLost(cluster),
      base: caches.bases.get(`${namespace}/${base}`)?.spec,
      releases: new Map(),
    });
  }
  for (const release of [caches.descriptions, caches.helmReleases].flatMap((cache) => cache.byIndex('owner', key))) {
    const { namespace, annotations } = release.metadata;
    sites.get(namespace)?.releases.set(annotations?.[feedAnnotation] ?? '', release);
  }
  return [...sites.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

export function findFeedTemplate(caches: Caches, feed: Feed): KubeObject | undefined {
  if (isChart(feed)) return caches.charts.get(nameKey(feed));
  return caches.manifests.byIndex('feed', feedId(feed)).toSorted(byAge).at(-1)?.template;
}

const digests = new WeakMap<KubeObject, string>();

function contentDigest(object: KubeObject): string {
  const digest = digests.get(object) ?? shortDigest(stripClusterFields(object));
  digests.set(object, digest);
  return digest;
}

export type Source = Pick<Content, 'template' | 'pullSecret'>;

export function contentFor(caches: Caches, source: Source, site: Site): Content {
  const id = feedId(toFeed(source.template));
  const overrides = inOverrideOrder(
    [
      ...caches.globalizations.byIndex('feed', `/${id}`),
      ...caches.localizations.byIndex('feed', `${site.namespace}/${id}`),
    ],
    site,
  );
  const urgent = overrides.filter(({ spec }) => spec.overridePolicy === 'ApplyNow').map(contentDigest);
  const plain = contentDigest(source.template);
  const revision =
    urgent.length > 0 || source.pullSecret
      ? shortDigest([plain, urgent, source.pullSecret?.metadata.resourceVersion])
      : plain;
  return { ...source, overrides, revision };
}
