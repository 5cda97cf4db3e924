/** Changes that a workload makes to its cluster while the scheduler works. */
import { nodes, pods, services } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import {
  type NodeDraft,
  type PodTemplate,
  initialNamespace,
  measuredNamespace,
  buildNode,
  buildPod,
  templates,
} from './templates.ts';

export interface Changes {
  /** How many changes there are; `Infinity` for as many as there is time for. */
  readonly count: number;
  readonly perSecond: number;
  make(client: ApiClient, index: number): Promise<unknown>;
}

const initialPod = (index: number) => ({ namespace: initialNamespace, name: `initial-0-${index}` });
const atOnce = { gracePeriodSeconds: 0 };
const mergePatch = (body: unknown) => ({ type: 'application/merge-patch+json', body }) as const;

async function createNode(client: ApiClient, name: string, draft: NodeDraft = {}): Promise<void> {
  await client.resource(nodes).create(buildNode(name, 0, draft));
  // A new node is tainted as not ready; the controller that takes the taint away does not run here.
  await client.resource(nodes).patch({ name }, mergePatch({ spec: { taints: null } }));
}

export const newPods = (template: PodTemplate, { count = Infinity, perSecond = 5 } = {}): Changes => ({
  count,
  perSecond,
  make: (client, i) => client.resource(pods).create(buildPod(`churn-${i}`, initialNamespace, template)),
});

/** A node, a pod that fits nowhere and a service come in one second, and go in the next. */
export const mixedChurn: Changes = {
  count: Infinity,
  perSecond: 1,
  make(client, i) {
    const name = `churn-${Math.floor(i / 2)}`;
    const metadata = { namespace: initialNamespace, name };
    if (i % 2 === 1) {
      return Promise.all([
        client.resource(nodes).delete({ name }),
        client.resource(pods).delete(metadata, atOnce),
        client.resource(services).delete(metadata),
      ]);
    }
    const spec = { selector: { app: 'churn' }, ports: [{ port: 80 }] };
    return Promise.all([
      createNode(client, name, { pods: 0 }),
      client.resource(pods).create(buildPod(name, initialNamespace, templates.tooLarge)),
      client.resource(services).create({ apiVersion: 'v1', kind: 'Service', metadata, spec }),
    ]);
  },
};

export const deletedWaitingPods = (count: number): Changes => ({
  count,
  perSecond: 100,
  make: (client, i) => client.resource(pods).delete({ namespace: measuredNamespace, name: `waiting-${i}` }),
});

export const deletedInitialPods = (count: number, { perSecond = 100 } = {}): Changes => ({
  count,
  perSecond,
  make: (client, i) => client.resource(pods).delete(initialPod(i), atOnce),
});

export const relabeledInitialPods = (count: number): Changes => ({
  count,
  perSecond: 100,
  make: (client, i) => client.resource(pods).patch(initialPod(i), mergePatch({ metadata: { labels: null } })),
});

export const newNodes = (count: number): Changes => ({
  count,
  perSecond: 100,
  make: (client, i) => createNode(client, `new-${i}`),
});

export const untaintedNodes = (count: number): Changes => ({
  count,
  perSecond: 100,
  make: (client, i) => client.resource(nodes).patch({ name: `node-${i}` }, mergePatch({ spec: { taints: null } })),
});
