/**
 * This file deploys Descriptions, each of which holds one object, in the child cluster. The agent watches each deployed
 * kind, so that it detects drift and health changes without polling.
 */
import { type KubeObject, type Label, type Node, type Pod, apiVersionOf, nodes, pods } from '@flotilla/api';
import {
  type ResourceType,
  createInformer,
  createWorkQueue,
  unlessNotFound,
  withoutManagedFields,
} from '@flotilla/api-client';
import { isRecord, parseExactJson } from '@flotilla/base';
import { type Feed, shortDigest, feedId, toFeed, feedText, formatGroupKind } from '../kinds/feed.ts';
import {
  type Description,
  type ReleaseStatus,
  type Workload,
  descriptions,
  replicaCounters,
} from '../kinds/objects.ts';
import { capacityFor } from './capacity.ts';
import {
  applyOver,
  findActiveAutoscaler,
  fingerprintWithoutStatus,
  assessObjectHealth,
  runsOnce,
  typeFinder,
} from './child-objects.ts';
import { isHelmRecord } from './helm-records.ts';
import { rejectOwnerOfClaims } from './owned-claims.ts';
import type { DeployerContext, Driver } from './releases.ts';

/**
 * The label on each object that the agent deploys. Its value is `created`, or `adopted` if the object already existed.
 */
export const managedLabel = 'multicluster.flotilla.dev/managed' satisfies Label<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
const fieldManager = 'flotilla-multicluster';
/**
 * The delay before a changed object is reconciled again. It limits the write rate if another controller keeps reverting
 * the object.
 */
const driftDelayMs = 500;
/**
 * The interval at which a Description is reconciled again, to update the prediction of how many of its replicas fit
 * into this cluster, or to notice that its HorizontalPodAutoscaler was deleted.
 */
const pollMs = 15_000;

/**
 * The kinds that the agent never deletes. Deleting a Namespace or a CustomResourceDefinition would also delete other
 * users' objects. Claims and volumes hold users' data, and a mere scheduling decision or label change can withdraw them
 * from a cluster.
 */
const keptKinds = [
  '/Namespace',
  'apiextensions.k8s.io/CustomResourceDefinition',
  '/PersistentVolumeClaim',
  '/PersistentVolume',
];

export const isKept = (object: KubeObject): boolean => keptKinds.includes(formatGroupKind(object));

/**
 * Returns true if the agent created this object and may delete it. The agent's field manager is checked as well as the
 * label, because controllers copy labels to their dependents.
 */
export function isRemovable(live: KubeObject): boolean {
  return !isKept(live) && live.metadata.labels?.[managedLabel] === 'created' && isApplied(live);
}

const isApplied = ({ metadata }: KubeObject): boolean =>
  metadata.managedFields?.some(({ manager }) => manager === fieldManager) ?? false;

export function descriptionDriver(context: DeployerContext): Driver<Description> {
  const { child, clock, logger, group } = context;
  const queue = createWorkQueue({ clock, backoff: { initialMs: 100, maxMs: 10_000 } });
  const findType = typeFinder(child, clock);
  const applied = new Map<
    string,
    { readonly content: string; readonly fingerprint: string; readonly origin: string }
  >();
  const watched = new Set<string>();
  let predict: ReturnType<typeof startPredictor> | undefined;
  const contentOf = ({ spec }: Description): string => shortDigest([spec.raw, spec.replicas]);

  const watch = (type: ResourceType): void => {
    const names = { apiVersion: apiVersionOf(type), kind: type.kind };
    const key = `${names.apiVersion}/${type.kind}`;
    if (watched.has(key)) return;
    const transform = ({ metadata: { namespace, name, uid, resourceVersion } }: KubeObject) => ({
      ...names,
      metadata: { namespace, name, uid, resourceVersion },
    });
    const informer = createInformer(child, type, { labelSelector: managedLabel, transform, clock, logger });
    const changed = (object: KubeObject): void => queue.addAfter(feedId(toFeed(object)), driftDelayMs);
    informer.onChange({ added: changed, updated: changed, deleted: changed });
    informer.start(group);
    watched.add(key);
  };

  const resourceOf = async (feed: Feed) => {
    const type = await findType(feed);
    // The object reference (`feed`) must have a namespace if and only if its kind is namespaced. Otherwise it could
    // name a tenant's namespace and still cause a cluster-scoped object to be written.
    return type?.namespaced === Boolean(feed.namespace) ? child.resource(type) : undefined;
  };

  return {
    type: descriptions,
    queue,
    failedPhase: 'Failure',
    targetOf: ({ spec }) => feedId(spec.feed),
    contentOf,
    forget: (target) => applied.delete(target),

    async deploy(description, signal, last) {
      const { feed } = description.spec;
      const resource = await resourceOf(feed);
      if (!resource)
        throw new Error(
          `the cluster serves no ${feed.namespace ? 'namespaced' : 'cluster-scoped'} kind ${feed.kind} in ${feed.apiVersion}`,
        );
      const { predict: mustPredict, replicas } = description.spec;
      const capacityOf = (workload: Workload) => (predict ??= startPredictor(context))(workload, signal);
      if (mustPredict && replicas === undefined)
        return {
          status: { phase: 'Pending', state: 'waiting', capacity: await capacityOf(objectIn(description, '')) },
        };
      let live = await unlessNotFound(resource.get(feed, { signal }));
      if (!live && runsOnce(feed) && last?.manifestStatuses) {
        const hasFailed = last.phase === 'Success' && last.state === 'failed';
        return { status: hasFailed ? last : { ...last, phase: 'Success', state: 'ready', reason: 'it was deleted' } };
      }
      const autoscaler = await findActiveAutoscaler(child, live, signal);
      const [content, before] = [`${contentOf(description)}/${autoscaler}`, applied.get(feedId(feed))];
      if (!live || before?.content !== content || before.fingerprint !== fingerprintWithoutStatus(live)) {
        const origin = live ? (live.metadata.labels?.[managedLabel] ?? before?.origin ?? 'adopted') : 'created';
        live = await applyOver(resource, objectIn(description, origin), live, { fieldManager, signal, autoscaler });
        applied.set(feedId(feed), { content, origin, fingerprint: fingerprintWithoutStatus(live) });
        // The object is checked once more, because the informer would miss a deletion that happens before its first
        // list.
        queue.addAfter(feedId(feed), driftDelayMs);
      }
      watch(resource.type);
      const status = { ...statusOf(live, autoscaler), capacity: mustPredict ? await capacityOf(live) : undefined };
      return { status, requeueAfterMs: mustPredict || autoscaler ? pollMs : undefined };
    },

    async remove({ spec: { feed } }, signal) {
      const resource = await resourceOf(feed);
      const live = resource && (await unlessNotFound(resource.get(feed, { signal })));
      if (!live || !isRemovable(live)) return;
      await rejectOwnerOfClaims({ child, findType }, live, signal);
      await unlessNotFound(
        resource.delete(
          feed,
          { preconditions: { uid: live.metadata.uid }, propagationPolicy: 'Background' },
          { signal },
        ),
      );
    },
  };
}

function objectIn({ spec: { feed, raw, replicas } }: Description, origin: string): Workload {
  const object = parseExactJson(Buffer.from(raw[0], 'base64').toString()) as Workload;
  if (feedId(toFeed(object)) !== feedId(feed)) throw new Error(`spec.raw is not ${feedText(feed)}`);
  if (isHelmRecord(object)) throw new Error(`${feedText(feed)} is a Helm release record: deploy a HelmChart instead`);
  const metadata = { ...object.metadata, labels: { ...object.metadata.labels, [managedLabel]: origin } };
  return { ...object, metadata, ...(replicas !== undefined && { spec: { ...object.spec, replicas } }) };
}

function statusOf(live: KubeObject, autoscaler: string | undefined): ReleaseStatus {
  const health = assessObjectHealth(live);
  const status = 'status' in live && isRecord(live.status) ? live.status : {};
  const counts = replicaCounters.flatMap((name) =>
    Number.isInteger(status[name]) ? [[name, Number(status[name])] as const] : [],
  );
  return {
    phase: 'Success',
    state: health.state,
    reason:
      'why' in health ? health.why : autoscaler && `replicas are left to the HorizontalPodAutoscaler ${autoscaler}`,
    manifestStatuses: [{ ...toFeed(live), observedStatus: Object.fromEntries(counts) }],
  };
}

function startPredictor({ child, clock, logger, group }: DeployerContext) {
  const options = { clock, logger, transform: withoutManagedFields };
  const nodeCache = createInformer<Node>(child, nodes, options);
  const podCache = createInformer<Pod>(child, pods, {
    ...options,
    indexers: { node: ({ spec }) => [spec.nodeName ?? ''] },
  });
  for (const cache of [nodeCache, podCache]) cache.start(group);
  return async (workload: Workload, signal: AbortSignal): Promise<number> => {
    await Promise.all([nodeCache.waitForSync(signal), podCache.waitForSync(signal)]);
    return capacityFor(workload, nodeCache.list(), (node) => podCache.byIndex('node', node));
  };
}
