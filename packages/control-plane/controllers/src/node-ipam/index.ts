/**
 * The node IPAM controller. It allocates pod CIDRs to each node, one per IP family in `--cluster-cidr`. A node keeps
 * its pod CIDRs for as long as it exists.
 */
import { type Node, nodes } from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';
import { divideClusterCidr } from './parts.ts';

/** Delay in milliseconds before retrying a node for which no pod CIDR was free. */
const noCidrRequeueMs = 30_000;

export const nodeIpamController: ControllerDefinition = {
  name: 'node-ipam-controller',
  eventSource: 'cidrAllocator',
  serviceAccount: 'node-controller',
  // A single worker handles one node at a time, and marks each CIDR as used as soon as it allocates it.
  workers: 1,
  reads: [nodes],
  register({ caches, client, recorder, settings, enqueueOn }) {
    const families = settings.clusterCidrs.map(divideClusterCidr);
    /** The pod CIDRs allocated during this leadership term, by node name. The cache may not show them yet. */
    const given = new Map<string, readonly string[]>();
    enqueueOn(nodes, (node, change) => {
      const ranges = [...(node.spec.podCIDRs ?? []), ...(change === 'deleted' ? (given.get(keyOf(node)) ?? []) : [])];
      for (const parts of families) {
        for (const range of ranges) {
          if (change === 'deleted') parts.free(range);
          else parts.hold(range);
        }
      }
      if (change === 'deleted') given.delete(keyOf(node));
      return families.length > 0 && needsRange(node) ? [keyOf(node)] : [];
    });

    return async (key, signal) => {
      const node = caches.of(nodes).get(key);
      if (!node || !needsRange(node)) return undefined;
      const ranges = given.get(key) ?? families.flatMap((parts) => parts.take() ?? []);
      if (ranges.length < families.length) {
        for (const parts of families) for (const range of ranges) parts.free(range);
        const message = `Node ${key} status is now: CIDRNotAvailable`;
        recorder.record(node, { type: 'Warning', reason: 'CIDRNotAvailable', message });
        return { requeueAfterMs: noCidrRequeueMs };
      }
      given.set(key, ranges);
      const spec = { ...node.spec, podCIDR: ranges[0], podCIDRs: ranges };
      await unlessNotFound(client.resource(nodes).update({ ...node, spec }, { signal }));
      return undefined;
    };
  },
};

function needsRange({ metadata, spec }: Node): boolean {
  return metadata.deletionTimestamp === undefined && (spec.podCIDRs ?? []).length === 0;
}
