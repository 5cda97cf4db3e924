/**
 * Reconciles the Node objects of a local cluster with its config: sets their pod CIDRs, labels and taints, and deletes
 * Nodes that are no longer in the config. Kubelets cannot do this, because a kubelet may neither set
 * `node-role.kubernetes.io/*` labels nor change its own taints.
 */
import { existsSync, readdirSync } from 'node:fs';
import { type Node, type Taint, deepEqual, nodes, nodeSettingsAnnotation } from '@flotilla/api';
import { type ApiClient, isConflict, unlessNotFound } from '@flotilla/api-client';
import { allEnded, errorMessageOf } from '@flotilla/base';
import { type Component, type NodeSettings, adminApi } from '@flotilla/cluster';
import { deletePodsOn } from '@flotilla/cluster/node-lifecycle';
import { type WantedObject, ensureObject, keepReconciled } from '@flotilla/cluster/objects';

interface ConfiguredNode {
  readonly name: string;
  readonly podCidrs: readonly string[];
  readonly settings: NodeSettings | undefined;
}

export interface NodeSettingsOptions {
  readonly nodes: readonly ConfiguredNode[];
  /**
   * The directory with one subdirectory for each node that has ever run in this cluster. A Node that is not in the
   * config is deleted only if it has such a subdirectory, so simulated nodes, for example, are left alone.
   */
  readonly nodesDirectory: string;
}

const none: NodeSettings = { labels: {}, taints: [] };

export const nodeSettings: Component<NodeSettingsOptions> = {
  start({ nodes: configured, nodesDirectory }, context) {
    const api = adminApi(context);
    const former = new Set(existsSync(nodesDirectory) ? readdirSync(nodesDirectory) : []);
    for (const { name } of configured) former.delete(name);
    /**
     * Copies of the Nodes that are being deleted and recreated, by name. If the create fails, the retry needs the copy.
     */
    const outdated = new Map<string, Node>();
    const reconcile = async (node: ConfiguredNode, signal: AbortSignal): Promise<void> => {
      const { name, podCidrs } = node;
      const present = outdated.get(name) ?? (await unlessNotFound(api.resource(nodes).get({ name }, { signal })));
      if (present && !deepEqual(present.spec.podCIDRs, podCidrs)) {
        outdated.set(name, present);
        await ensureObject(api, withPodCidrs(present, podCidrs), signal);
        outdated.delete(name);
      }
      await applySettings(api, node, signal);
    };
    return keepReconciled(async (signal) => {
      await allEnded([
        ...configured.map((node) => reconcile(node, signal)),
        ...[...former].map((name) => deleteNode(api, name, signal)),
      ]).catch((cause: unknown) => {
        throw new Error(`a Node can't be made to match the config: ${errorMessageOf(cause)}`, { cause });
      });
      former.clear();
    }, context);
  },
};

/**
 * Returns the desired Node with new pod CIDRs, which NetworkPolicies depend on. The field is immutable, so the Node is
 * deleted and recreated when its range has changed. Its pods are not deleted.
 */
function withPodCidrs(
  { metadata: { name, labels, annotations }, spec }: Node,
  podCIDRs: readonly string[],
): WantedObject {
  const object = { metadata: { name, labels, annotations }, spec: { ...spec, podCIDR: podCIDRs[0], podCIDRs } };
  return { type: nodes, object, immutable: { spec: { podCIDRs } } };
}

async function applySettings(
  api: ApiClient,
  { name, podCidrs, settings }: ConfiguredNode,
  signal: AbortSignal,
): Promise<void> {
  const resource = api.resource(nodes);
  const present = await unlessNotFound(resource.get({ name }, { signal }));
  const [applied, wanted] = [
    present?.metadata.annotations?.[nodeSettingsAnnotation],
    settings && JSON.stringify(settings),
  ];
  if (applied === wanted) return;
  const [old, { labels, taints }] = [
    applied === undefined ? none : (JSON.parse(applied) as NodeSettings),
    settings ?? none,
  ];
  if (!present) {
    const metadata = { name, labels, annotations: { [nodeSettingsAnnotation]: wanted ?? '' } };
    const spec = { taints, podCIDR: podCidrs[0] ?? '', podCIDRs: podCidrs };
    await resource.create({ apiVersion: 'v1', kind: 'Node', metadata, spec }, { signal });
    return;
  }
  const isForeign = ({ key, effect }: Taint): boolean =>
    ![...old.taints, ...taints].some((one) => one.key === key && one.effect === effect);
  const body = {
    metadata: {
      resourceVersion: present.metadata.resourceVersion,
      annotations: { [nodeSettingsAnnotation]: wanted ?? null },
      labels: { ...Object.fromEntries(Object.keys(old.labels).map((key) => [key, null])), ...labels },
    },
    spec: { taints: [...(present.spec?.taints ?? []).filter(isForeign), ...taints] },
  };
  try {
    await resource.patch({ name }, { type: 'application/merge-patch+json', body }, { signal });
  } catch (error) {
    if (!isConflict(error)) throw error;
    await applySettings(api, { name, podCidrs, settings }, signal);
  }
}

async function deleteNode(api: ApiClient, name: string, signal: AbortSignal): Promise<void> {
  await unlessNotFound(api.resource(nodes).delete({ name }, {}, { signal }));
  await deletePodsOn(api, name, signal);
}
