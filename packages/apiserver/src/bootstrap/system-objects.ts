/** The objects that every cluster has. Each server creates them at startup, possibly concurrently with others. */
import { type Kind, type KubeObject, isReason, namespaces, priorityClasses } from '@flotilla/api';
import { creationOf } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';

const namespaceNames = ['default', 'kube-system', 'kube-public', 'kube-node-lease'];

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

/** @param object cluster-scoped, without apiVersion and kind. */
export async function createIfMissing<T extends KubeObject>(
  registry: Registry,
  { apiVersion, kind: type }: Kind<T>,
  object: Pick<KubeObject, 'metadata'>,
  context: WriteContext,
): Promise<void> {
  const kind = registry.kinds.current.byType({ apiVersion, kind: type });
  if (!kind) return;
  try {
    await registry.write(creationOf({ kind, namespace: '' }, { apiVersion, kind: type, ...object }), context);
  } catch (error) {
    if (!isReason(error, 'AlreadyExists')) throw error;
  }
}
