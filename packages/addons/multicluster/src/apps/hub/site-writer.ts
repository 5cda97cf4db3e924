/**
 * Each child cluster has a namespace in the parent cluster. This file builds the API writes that make that namespace
 * match what is planned for the child. Releases are patched without a resourceVersion, so that the agent's status
 * updates do not cause conflicts.
 */
import { stringifyExactJson } from '@flotilla/base';
import { type KubeObject, applyPatchType, deepEqual, secrets } from '@flotilla/api';
import { type ApiClient, type EventRecorder, unlessNotFound } from '@flotilla/api-client';
import { type Feed, derivedName, feedId, toFeed, isChart } from '../kinds/feed.ts';
import {
  type BaseSpec,
  type HelmChart,
  type HelmRelease,
  type Release,
  appsApiVersion as apiVersion,
  bases,
  descriptions,
  helmReleases,
  isReady,
} from '../kinds/objects.ts';
import { applyOverrides } from '../plan/overrides.ts';
import { type Content, type Delivery, type SitePlan, revisionAnnotation, stepAnnotation } from '../plan/rollout.ts';
import type { Site } from '../plan/schedule.ts';
import { checkedJson, storedBytes, stripClusterFields } from '../templates/manifest.ts';
import { baseName, bytesAnnotation, feedAnnotation, subscriptionAnnotation } from './caches.ts';

/** A function that performs one API write. It resolves to the written object, or to undefined after a deletion. */
export type Write = () => Promise<KubeObject | undefined>;

const directiveNames = ['replicas', 'predict', 'recheck', 'withdrawn'] as const;
const strict = { fieldValidation: 'Strict' } as const;

/**
 * Returns functions that build the writes for one Subscription in a cluster's namespace.
 * @param key the Subscription's key
 * @param step the rollout step to record on updated releases (see `stepAnnotation`)
 */
export function siteWriter(
  { client, recorder }: { readonly client: ApiClient; readonly recorder: EventRecorder },
  key: string,
  step = 0,
) {
  const clientOf = ({ kind }: Release) =>
    client.resource<Release>(kind === helmReleases.kind ? helmReleases : descriptions);

  const writeBase = ({ namespace, base: old }: Site, spec: BaseSpec): readonly Write[] => {
    if (deepEqual(old, spec)) return [];
    const metadata = { namespace, name: baseName(key), annotations: { [subscriptionAnnotation]: key } };
    const body = { apiVersion, kind: bases.kind, metadata, spec };
    return [() => client.resource(bases).patch(metadata, { type: applyPatchType, body, force: true })];
  };

  const direct = (release: Release, directives: Delivery['directives']): readonly Write[] => {
    const changed = directiveNames.filter((name) => release.spec[name] !== directives[name]);
    if (changed.length === 0) return [];
    const spec = Object.fromEntries(changed.map((name) => [name, directives[name] ?? null]));
    return [() => clientOf(release).patch(release.metadata, { type: 'application/merge-patch+json', body: { spec } })];
  };

  const dropPullSecret = async (release: Release | undefined): Promise<void> => {
    if (release && (release as HelmRelease).spec.chartPullSecret)
      await unlessNotFound(client.resource(secrets).delete(release.metadata));
  };
  const forget =
    (release: Release): Write =>
    async () => {
      await dropPullSecret(release);
      return unlessNotFound(clientOf(release).delete(release.metadata));
    };
  const withdraw = (release: Release): readonly Write[] =>
    release.spec.withdrawn && isReady(release)
      ? [forget(release)]
      : direct(release, { replicas: release.spec.replicas, withdrawn: true });

  const deliver =
    (site: Site, { feed, release: old, directives }: Delivery, content: Content): Write =>
    async () => {
      const rendered = renderRelease(feed, content, { namespace: site.namespace, key, step, recorder });
      const next: Release = { ...rendered, spec: { ...rendered.spec, ...directives } };
      const { namespace, name, labels = {}, annotations } = next.metadata;
      if (content.pullSecret) {
        const { username, password } = content.pullSecret.data ?? {};
        const body = { apiVersion: 'v1', kind: 'Secret', metadata: { namespace, name }, data: { username, password } };
        await client.resource(secrets).patch(body.metadata, { type: applyPatchType, body, force: true });
      } else await dropPullSecret(old);
      if (!old) return clientOf(next).create(next, strict);
      const parts = {
        '/spec': next.spec,
        '/metadata/labels': labels,
        '/metadata/annotations': annotations,
        // Setting managedFields to `[{}]` turns off field manager tracking, which is a large part of the cost of each
        // write.
        '/metadata/managedFields': [{}],
      };
      const body = Object.entries(parts).map(([path, value]) => ({ op: 'add', path, value }));
      return clientOf(next).patch(old.metadata, { type: 'application/json-patch+json', body }, strict);
    };

  return {
    /**
     * Returns the writes that update the cluster's scheduling decision (its Base) and the control fields of its
     * releases, such as `replicas` and `withdrawn`. These writes are never held back, so that neither a stalled rollout
     * nor a bad override delays a failover.
     */
    steer: ({ site, base, deliveries }: SitePlan, { mayGrow }: { readonly mayGrow: boolean }): readonly Write[] => [
      ...(mayGrow || base.feeds.length <= (site.base?.feeds.length ?? 0) ? writeBase(site, base) : []),
      ...[...deliveries.values()].flatMap(({ release, directives }) => (release ? direct(release, directives) : [])),
    ],
    /**
     * Returns the writes that deliver new or changed objects to the cluster, in the order in which the Subscription
     * lists them in `spec.feeds`.
     */
    update: ({ site, deliveries }: SitePlan): readonly Write[] =>
      [...deliveries.values()].flatMap((delivery) =>
        delivery.update ? [deliver(site, delivery, delivery.update)] : [],
      ),
    prune: ({ surplus }: SitePlan): readonly Write[] => surplus.flatMap(withdraw),
    unbind(site: Site, { keepsWork }: { readonly keepsWork: boolean }): readonly Write[] {
      const releases = [...site.releases.values()];
      if (releases.length === 0)
        return site.base
          ? [() => unlessNotFound(client.resource(bases).delete({ namespace: site.namespace, name: baseName(key) }))]
          : [];
      return keepsWork ? releases.map(forget) : [...writeBase(site, { feeds: [] }), ...releases.flatMap(withdraw)];
    },
  };
}

interface RenderOptions {
  /** The cluster's namespace in the parent. */
  readonly namespace: string;
  /** The key of the Subscription. */
  readonly key: string;
  readonly step: number;
  /** The recorder for the Warning Event that is emitted for each failed override. */
  readonly recorder: EventRecorder;
}

/**
 * Builds the Description or HelmRelease that deploys one object or chart of a Subscription to a cluster, with the
 * matching overrides applied.
 * @throws Error if an override fails and cannot be skipped
 */
function renderRelease(
  feed: Feed,
  { template, overrides, revision, pullSecret }: Content,
  { namespace, key, step, recorder }: RenderOptions,
) {
  const { object, values, failures } = applyOverrides(stripClusterFields(template), overrides);
  for (const { set, message, isSkipped } of failures) {
    recorder.record(set, { type: 'Warning', reason: isSkipped ? 'OverrideSkipped' : 'OverrideFailed', message });
    if (!isSkipped) throw new Error(message);
  }
  const name = derivedName(`${feed.kind}-${feed.name}`, `${key}/${feedId(feed)}`);
  const annotations = {
    [subscriptionAnnotation]: key,
    [feedAnnotation]: feedId(feed),
    [revisionAnnotation]: revision,
    [stepAnnotation]: String(step),
    [bytesAnnotation]: String(storedBytes(template)),
  };
  if (!isChart(feed)) {
    const spec = {
      deployer: 'Generic',
      feed: toFeed(object),
      raw: [checkedJson(stripClusterFields(object)).toString('base64')],
    };
    return { apiVersion, kind: descriptions.kind, metadata: { namespace, name, annotations }, spec };
  }
  const spec = {
    ...(object as HelmChart).spec,
    releaseName: feed.name,
    overrides: Buffer.from(stringifyExactJson(values)).toString('base64'),
    chartPullSecret: pullSecret && { namespace, name },
  };
  const metadata = {
    namespace,
    name,
    labels: object.metadata.labels,
    annotations: { ...object.metadata.annotations, ...annotations },
  };
  return { apiVersion, kind: helmReleases.kind, metadata, spec };
}
