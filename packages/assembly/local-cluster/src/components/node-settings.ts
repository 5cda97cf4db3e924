/**
 * Makes the Nodes of a local cluster follow its config: gives them their pod CIDRs, labels and taints, and deletes those that it no
 * longer has. A kubelet can't: it may neither set `node-role.kubernetes.io/*` nor change its taints.
 */
import { existsSync, readdirSync } from 'node:fs';
import { type Node, type Taint, deepEqual, nodes } from '@flotilla/api';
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
  /** Has a directory for each node that has ever run here. Other Nodes, such as simulated ones, are left alone. */
  readonly nodesDirectory: string;
}

/** The settings that were last applied. Labels and taints that others have set or removed since stay as they are. */
const appliedAnnotation = 'flotilla.dev/node-settings';
const none: NodeSettings = { labels: {}, taints: [] };

export const nodeSettings: Component<NodeSettingsOptions> = {
  start({ nodes: configured, nodesDirectory }, context) {
    const api = adminApi(context);
    const former = new Set(existsSync(nodesDirectory) ? readdirSync(nodesDirectory) : []);
    for (const { name } of configured) former.delete(name);
    /** A retry must still know a Node that was deleted, but not created. */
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

/** NetworkPolicies rely on a Node's pod CIDRs. They are immutable, so after the range has moved the Node is created anew. Its pods stay. */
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
  const [applied, wanted] = [present?.metadata.annotations?.[appliedAnnotation], settings && JSON.stringify(settings)];
  if (applied === wanted) return;
  const [old, { labels, taints }] = [
    applied === undefined ? none : (JSON.parse(applied) as NodeSettings),
    settings ?? none,
  ];
  if (!present) {
    const metadata = { name, labels, annotations: { [appliedAnnotation]: wanted ?? '' } };
    const spec = { taints, podCIDR: podCidrs[0] ?? '', podCIDRs: podCidrs };
    await resource.create({ apiVersion: 'v1', kind: 'Node', metadata, spec }, { signal });
    return;
  }
  const isForeign = ({ key, effect }: Taint): boolean =>
    ![...old.taints, ...taints].some((one) => one.key === key && one.effect === effect);
  const body = {
    metadata: {
      resourceVersion: present.metadata.resourceVersion,
      annotations: { [appliedAnnotation]: wanted ?? null },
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
