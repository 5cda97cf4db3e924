/**
 * Creates the system namespaces and PriorityClasses that every cluster has. Each API server does this at startup,
 * possibly concurrently with other servers.
 */
import { type Kind, type KubeObject, isReason, namespaces, priorityClasses } from '@flotilla/api';
import { repeatOnChanges } from '../cache/store-watch.ts';
import { buildCreateWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import type { Keeping } from '../registry/system-config-map.ts';

const namespaceNames = ['default', 'kube-system', 'kube-public', 'kube-node-lease'];
/** Interval between checks that the system namespaces exist. kube-apiserver uses the same value. */
const resyncMs = 60_000;

const classes = [
  {
    name: 'system-node-critical',
    value: 2_000_001_000,
    description: 'Used for system critical pods that must not be moved from their current node.',
  },
  {
    name: 'system-cluster-critical',
    value: 2_000_000_000,
    description:
      'Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.',
  },
];

export async function createSystemObjects(registry: Registry, context: WriteContext): Promise<void> {
  await Promise.all([
    ...namespaceNames.map((name) => createIfMissing(registry, namespaces, { metadata: { name } }, context)),
    ...classes.map(({ name, ...rest }) =>
      createIfMissing(registry, priorityClasses, { metadata: { name }, ...rest }, context),
    ),
  ]);
}

/**
 * Recreates a system namespace if it is deleted, because the cluster depends on it: for example, nodes cannot have
 * Leases without `kube-node-lease`. Runs until the context's signal is aborted.
 */
export async function keepSystemNamespaces(keeping: Keeping): Promise<void> {
  const { registry, storeWatch, reader, context, clock, logger } = keeping;
  const { signal } = context;
  const recreate = async (): Promise<void> => {
    for (const name of namespaceNames)
      if (!(await reader.get(namespaces, name)))
        await createIfMissing(registry, namespaces, { metadata: { name } }, context);
  };
  const warning = { logger, message: 'failed to create a system namespace' };
  const prefixes = [namespaces.resource.storagePrefix];
  await repeatOnChanges(recreate, { storeWatch, prefixes, clock, signal, periodMs: resyncMs, warning });
}

/**
 * Creates an object unless it already exists.
 * @param object a cluster-scoped object, without `apiVersion` and `kind`.
 */
export async function createIfMissing<T extends KubeObject>(
  registry: Registry,
  { apiVersion, kind: type }: Kind<T>,
  object: Pick<KubeObject, 'metadata'>,
  context: WriteContext,
): Promise<void> {
  const kind = registry.kinds.current.byType({ apiVersion, kind: type });
  if (!kind) return;
  try {
    await registry.write(buildCreateWrite({ kind, namespace: '' }, { apiVersion, kind: type, ...object }), context);
  } catch (error) {
    if (!isReason(error, 'AlreadyExists')) throw error;
  }
}
