/** Invariants of the controllers that use a cloud provider, for the randomized history tests. */
import { type Node, nodes, services } from '@flotilla/api';
import { type CloudProvider, localCloud } from '@flotilla/controllers';
import { all, create, deleteOne, differences, merge, pick } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const states = ['running', 'shutDown', 'gone'] as const;
const prefix = 'node.cloudprovider.kubernetes.io/';

/**
 * The state of each cloud instance in the current history (one randomized test run), by node name. An instance without
 * an entry is running.
 */
const machines = new Map<string, (typeof states)[number]>();
const stateOf = ({ metadata }: Node): (typeof states)[number] => machines.get(metadata.name) ?? 'running';

function createNode(environment: Environment, name: string): Promise<void> {
  const taints = [{ key: `${prefix}uninitialized`, effect: 'NoSchedule' }];
  return create(environment, nodes, { metadata: { name }, spec: { taints } });
}

const instances: Subject = {
  name: "each node has its cloud instance's provider ID, reflects the instance's state, and has a TTL annotation",
  controllers: ['cloud-node-controller', 'cloud-node-lifecycle-controller', 'ttl-controller'],
  nodes: 0,
  restMs: 70_000,
  settings() {
    machines.clear();
    const cloud: CloudProvider = {
      instances: {
        describe: ({ metadata }) => Promise.resolve({ providerId: `test://${metadata.name}` }),
        stateOf: (node) => Promise.resolve(stateOf(node)),
      },
    };
    return { cloud };
  },
  arrange: (environment) => createNode(environment, 'stays'),
  edits: {
    'create a node': (environment, dice) => createNode(environment, `node-${dice % 2}`),
    'change a machine': (_, dice) => Promise.resolve(machines.set(`node-${dice % 2}`, pick(states, dice) ?? 'gone')),
  },
  async problems(environment) {
    const present = await all(environment, nodes);
    const ofNodes = present.flatMap((node) => {
      const { metadata, spec } = node;
      const ttl = metadata.annotations?.['node.alpha.kubernetes.io/ttl'];
      const taints = (spec.taints ?? []).map(({ key }) => key);
      const wantedTaints = stateOf(node) === 'shutDown' ? [`${prefix}shutdown`] : [];
      return differences(
        { id: spec.providerID, taints, isGone: stateOf(node) === 'gone', ttl },
        { id: `test://${metadata.name}`, taints: wantedTaints, isGone: false, ttl: '0' },
      );
    });
    return [...ofNodes, ...differences({ last: present.at(-1)?.metadata.name }, { last: 'stays' })];
  },
};

const loadBalancers: Subject = {
  name: 'each LoadBalancer Service has a unique address, as long as the range has free addresses',
  controllers: ['service-lb-controller'],
  nodes: 0,
  // This /30 range has only two usable addresses, so some Services get none.
  settings: () => ({ cloud: localCloud('127.12.0.0/30') }),
  arrange: () => Promise.resolve(),
  edits: {
    'create a service': (environment, dice) =>
      create(environment, services, {
        metadata: { namespace: 'default', name: `web-${dice % 4}` },
        spec: { type: 'LoadBalancer', ports: [{ port: 80 }] },
      }),
    'delete a service': (environment, dice) => deleteOne(environment, services, dice),
    async 'change a type'(environment, dice) {
      const service = pick(await all(environment, services), dice);
      const type = service?.spec.type === 'NodePort' ? 'LoadBalancer' : 'NodePort';
      if (service) await merge(environment, services, { spec: { type } }, service.metadata);
    },
  },
  async problems(environment) {
    const present = await all(environment, services);
    const ips = present.flatMap(({ status }) => status?.loadBalancer?.ingress ?? []).map(({ ip }) => ip);
    const wanted = Math.min(2, present.filter(({ spec }) => spec.type === 'LoadBalancer').length);
    return differences({ given: ips.length, different: new Set(ips).size }, { given: wanted, different: wanted });
  },
};

export const cloudSubjects: readonly Subject[] = [instances, loadBalancers];
