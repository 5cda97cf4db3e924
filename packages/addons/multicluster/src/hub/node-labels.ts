/**
 * This file copies the node labels that a child cluster reports to the labels of its ManagedCluster, so that
 * Subscriptions can select on them. The status schema allows only labels with the prefix `node.clusternet.io/`. Labels
 * that an administrator has set are never changed or removed.
 */
import { type Annotation, deepEqual } from '@flotilla/api';
import { type Informer, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type ManagedCluster, managedClusters } from '../clusters/kinds.ts';

/**
 * The annotation on a ManagedCluster that lists the keys of the labels copied from the child's report, separated by
 * commas.
 */
const liftedAnnotation = 'multicluster.flotilla.dev/lifted-labels' satisfies Annotation<{
  on: 'ManagedCluster';
  value: 'list';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * The delay before the node labels that a child cluster reports are copied to its ManagedCluster. It limits how often a
 * child can change its labels, because each change reschedules all Subscriptions.
 */
const liftDelayMs = 5000;

/** Returns a merge patch for the cluster's metadata, or undefined if its labels are up to date. */
function metadataPatch({ metadata, status }: ManagedCluster): object | undefined {
  const { labels = {}, annotations, resourceVersion } = metadata;
  const before = annotations?.[liftedAnnotation]?.split(',') ?? [];
  const reported = Object.fromEntries(
    (status?.nodeLabels ?? [])
      .map((label) => label.split('=') as [string, string])
      .filter(([key]) => before.includes(key) || labels[key] === undefined),
  );
  if (deepEqual(reported, Object.fromEntries(before.map((key) => [key, labels[key] ?? null])))) return undefined;
  return {
    resourceVersion,
    labels: { ...Object.fromEntries(before.map((key) => [key, null])), ...reported },
    annotations: { [liftedAnnotation]: Object.keys(reported).join() || null },
  };
}

export function setUpNodeLabelLifter(term: ControllerTerm, clusters: Informer<ManagedCluster>): void {
  const { client, signal } = term;
  const reconcile = async (key: string): Promise<void> => {
    const cluster = clusters.get(key);
    const metadata = cluster && metadataPatch(cluster);
    if (!cluster || !metadata) return;
    const patch = { type: 'application/merge-patch+json', body: { metadata } } as const;
    await unlessNotFound(client.resource(managedClusters).patch(cluster.metadata, patch, { signal }));
  };
  const queue = term.queue({ name: 'node-labels', workers: 4, reconcile });
  const enqueue = (cluster: ManagedCluster): void => {
    if (metadataPatch(cluster)) queue.addAfter(keyOf(cluster), liftDelayMs);
  };
  clusters.onChange({ added: enqueue, updated: (_, cluster) => enqueue(cluster) });
}
