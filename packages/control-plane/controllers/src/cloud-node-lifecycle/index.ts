/**
 * The controller that checks with the cloud provider on nodes that are not ready. It taints a node while its machine is
 * shut down, and deletes the node if its machine no longer exists.
 */
import { type Node, isReady, nodes } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type ControllerDefinition, nothingToDo } from '../framework/controller.ts';

const shutdownTaint = { key: 'node.cloudprovider.kubernetes.io/shutdown', effect: 'NoSchedule' } as const;
/** Milliseconds between two checks with the cloud provider for a node that is not ready. */
const recheckMs = 5000;

export const cloudNodeLifecycleController: ControllerDefinition = {
  name: 'cloud-node-lifecycle-controller',
  serviceAccount: 'node-controller',
  workers: 2,
  reads: [nodes],
  register({ caches, client, recorder, settings, enqueueOn }) {
    const instances = settings.cloud?.instances;
    if (!instances) return nothingToDo;
    const resource = client.resource(nodes);
    enqueueOn(nodes, (node) => (isInDoubt(node) || isTainted(node) ? [keyOf(node)] : []));
    return async (name, signal) => {
      const node = caches.of(nodes).get(name);
      if (!node) return undefined;
      const state = isInDoubt(node) ? await instances.stateOf(node, signal) : 'running';
      if (state === 'gone') {
        await resource.delete({ name }, { preconditions: { uid: node.metadata.uid } }, { signal });
        const message = `Deleting node ${name} because it does not exist in the cloud provider`;
        recorder.record(node, { type: 'Normal', reason: 'DeletingNode', message });
        return undefined;
      }
      if ((state === 'shutDown') !== isTainted(node)) {
        const others = (node.spec.taints ?? []).filter(({ key }) => key !== shutdownTaint.key);
        const taints = state === 'shutDown' ? [...others, shutdownTaint] : others;
        await resource.update({ ...node, spec: { ...node.spec, taints } }, { signal });
      }
      return isInDoubt(node) ? { requeueAfterMs: recheckMs } : undefined;
    };
  },
};

/**
 * Returns true if the cloud provider should be asked about the node's machine: the node is not ready and has a provider
 * ID. A node without a provider ID is not managed by the provider.
 */
function isInDoubt(node: Node): boolean {
  return node.spec.providerID !== undefined && !isReady(node);
}

function isTainted({ spec }: Node): boolean {
  return spec.taints?.some(({ key }) => key === shutdownTaint.key) === true;
}
