/**
 * Gives the Nodes of a local cluster their pod CIDRs after the pod range has moved: NetworkPolicies rely on them. The field is
 * immutable, so such a Node is created anew, with its labels, annotations and taints. Its pods stay.
 */
import { type Node, deepEqual, nodes } from '@flotilla/api';
import { createWorkQueue, runWorkers, unlessNotFound } from '@flotilla/api-client';
import { createTaskGroup, endAll } from '@flotilla/base';
import { type Component, adminApi } from '../component.ts';
import { ensure } from '../ensure-object.ts';

export interface PodCidrsOptions {
  readonly nodes: readonly { readonly name: string; readonly podCIDRs: readonly string[] }[];
}

export const podCidrs: Component<PodCidrsOptions> = {
  start(options, context) {
    const [api, logger] = [adminApi(context), context.logger()];
    const group = createTaskGroup();
    const queue = createWorkQueue({ clock: context.clock });
    /** A retry must still know a Node that was deleted, but not created. */
    const outdated = new Map<string, Node>();
    const reconcile = async (name: string, signal: AbortSignal): Promise<undefined> => {
      const podCIDRs = options.nodes.find((one) => one.name === name)?.podCIDRs ?? [];
      const node = outdated.get(name) ?? (await unlessNotFound(api.resource(nodes).get({ name }, { signal })));
      if (!node || deepEqual(node.spec.podCIDRs, podCIDRs)) return;
      outdated.set(name, node);
      const { labels, annotations } = node.metadata;
      const object = {
        metadata: { name, labels, annotations },
        spec: { ...node.spec, podCIDR: podCIDRs[0], podCIDRs },
      };
      await ensure(api, { type: nodes, object, immutable: { spec: { podCIDRs } } }, signal);
    };
    for (const { name } of options.nodes) queue.add(name);
    group.run('pod CIDRs', (signal) => runWorkers(queue, { workers: 1, reconcile, signal, logger }));
    return Promise.resolve({ close: () => endAll([() => queue.close(), () => group.close()]) });
  },
};
