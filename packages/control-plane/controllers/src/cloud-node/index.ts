/**
 * The controller that initializes nodes that have the cloud provider's `uninitialized` taint. It sets the provider ID
 * and the labels of the node's machine, and removes the taint so that pods can be scheduled there.
 */
import { type Node, nodes } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Instance } from '../cloud/provider.ts';
import { type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

const uninitializedTaint = 'node.cloudprovider.kubernetes.io/uninitialized';

export const cloudNodeController: ControllerDefinition = {
  name: 'cloud-node-controller',
  serviceAccount: 'node-controller',
  workers: 2,
  reads: [nodes],
  register({ caches, client, recorder, settings, enqueueOn }) {
    const instances = settings.cloud?.instances;
    if (!instances) return nothingToDo;
    enqueueOn(nodes, (node) => (isWaiting(node) ? [keyOf(node)] : []));
    return async (key, signal) => {
      const node = caches.of(nodes).get(key);
      if (!node || !isWaiting(node)) return;
      await client.resource(nodes).update(initialized(node, await instances.describe(node, signal)), { signal });
      recorder.record(node, { type: 'Normal', reason: 'Synced', message: 'Node synced successfully' });
    };
  },
};

function isWaiting({ spec }: Node): boolean {
  return spec.taints?.some(({ key }) => key === uninitializedTaint) === true;
}

function initialized(node: Node, { providerId, type, region, zone }: Instance): Node {
  const { metadata, spec } = node;
  const labels = {
    ...metadata.labels,
    ...(type !== undefined && { 'node.kubernetes.io/instance-type': type }),
    ...(region !== undefined && { 'topology.kubernetes.io/region': region }),
    ...(zone !== undefined && { 'topology.kubernetes.io/zone': zone }),
  };
  const taints = spec.taints?.filter(({ key }) => key !== uninitializedTaint);
  return {
    ...node,
    metadata: { ...metadata, labels },
    spec: { ...spec, providerID: spec.providerID ?? providerId, taints },
  };
}
