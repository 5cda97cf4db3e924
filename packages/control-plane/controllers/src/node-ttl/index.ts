/**
 * The node TTL controller. It annotates each Node with the number of seconds for which the kubelet may cache a Secret
 * or a ConfigMap. The TTL grows with the number of nodes. Flotilla's kubelet watches these objects and does not need
 * the annotation, which exists for kubelets that poll.
 */
import { nodes } from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const annotation = 'node.alpha.kubernetes.io/ttl';

interface Step {
  readonly minNodes: number;
  readonly maxNodes: number;
  readonly ttlSeconds: number;
}

const smallest: Step = { minNodes: 0, maxNodes: 100, ttlSeconds: 0 };
/**
 * The TTL for each range of cluster sizes, as in Kubernetes. The ranges overlap, so that repeatedly adding and removing
 * one node does not update all other nodes each time.
 */
const steps: readonly Step[] = [
  smallest,
  { minNodes: 90, maxNodes: 500, ttlSeconds: 15 },
  { minNodes: 450, maxNodes: 1000, ttlSeconds: 30 },
  { minNodes: 900, maxNodes: 2000, ttlSeconds: 60 },
  { minNodes: 1800, maxNodes: Infinity, ttlSeconds: 300 },
];

function stepFor(count: number, present: Step): Step {
  const fits = ({ minNodes, maxNodes }: Step): boolean => count >= minNodes && count <= maxNodes;
  return fits(present) ? present : (steps.find(fits) ?? present);
}

export const nodeTtlController: ControllerDefinition = {
  name: 'ttl-controller',
  serviceAccount: 'ttl-controller',
  workers: 2,
  reads: [nodes],
  register({ caches, client, enqueueOn }) {
    const cache = caches.of(nodes);
    let count = 0;
    let step = smallest;
    enqueueOn(nodes, (node, change) => {
      if (change === 'added') count++;
      if (change === 'deleted') count--;
      const before = step;
      step = stepFor(count, step);
      return step === before ? [keyOf(node)] : cache.list().map(keyOf);
    });
    return async (name, signal) => {
      const node = cache.get(name);
      const ttl = String(step.ttlSeconds);
      if (!node || node.metadata.annotations?.[annotation] === ttl) return;
      const body = { metadata: { annotations: { [annotation]: ttl } } };
      await unlessNotFound(
        client.resource(nodes).patch({ name }, { type: 'application/merge-patch+json', body }, { signal }),
      );
    };
  },
};
