/** Defines the cluster changes (churn) that a benchmark workload makes while the scheduler is running. */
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
  /** The total number of changes to make. `Infinity` keeps making changes until the benchmark ends. */
  readonly count: number;
  readonly perSecond: number;
  make(client: ApiClient, index: number): Promise<unknown>;
}

const initialPod = (index: number) => ({ namespace: initialNamespace, name: `initial-0-${index}` });
const atOnce = { gracePeriodSeconds: 0 };
const mergePatch = (body: unknown) => ({ type: 'application/merge-patch+json', body }) as const;

async function createNode(client: ApiClient, name: string, draft: NodeDraft = {}): Promise<void> {
  await client.resource(nodes).create(buildNode(name, 0, draft));
  // Remove the not-ready taint that every new Node gets, because the controller that normally removes it does not run
  // in this benchmark.
  await client.resource(nodes).patch({ name }, mergePatch({ spec: { taints: null } }));
}

export const newPods = (template: PodTemplate, { count = Infinity, perSecond = 5 } = {}): Changes => ({
  count,
  perSecond,
  make: (client, i) => client.resource(pods).create(buildPod(`churn-${i}`, initialNamespace, template)),
});

/** Churn that creates a Node, an unschedulable pod and a Service in one second, and deletes them in the next. */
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
