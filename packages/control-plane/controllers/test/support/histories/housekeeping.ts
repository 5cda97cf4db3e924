/**
 * Invariants of several small controllers, such as TTL-after-finished, pod garbage collection and node IPAM, for the
 * randomized history tests.
 */
import {
  type Endpoints,
  type Job,
  type Pod,
  controllerOf,
  endpointSlices,
  endpoints,
  isFinished,
  jobs,
  nodes,
  persistentVolumeClaims,
  pods,
  serviceCidrs,
  services,
  validatingAdmissionPolicies,
} from '@flotilla/api';
import { buildPolicy } from '../policies.ts';
import { all, at, create, deletePod, differences, ignoringGone, merge, namesOf, template } from './edits.ts';
import type { Subject } from './history.ts';
import type { Environment } from './environment.ts';

const nothing = (): Promise<void> => Promise.resolve();

const createPod = (environment: Environment, name: string, spec: Partial<Pod['spec']>): Promise<void> =>
  create(environment, pods, { metadata: { ...at, name }, spec: { ...template.spec, ...spec } });
const createNode = (environment: Environment, dice: number): Promise<void> =>
  create(environment, nodes, { metadata: { name: `node-${dice % 5}` }, spec: {} });
const deleteNode = ({ client }: Environment, dice: number): Promise<void> =>
  ignoringGone(client.resource(nodes).delete({ name: `node-${dice % 5}` }));

const ttlAfterFinished: Subject = {
  name: 'a finished Job is deleted when its ttlSecondsAfterFinished expires, and not earlier',
  controllers: ['ttl-after-finished-controller'],
  nodes: 0,
  async arrange({ client }) {
    for (const [name, ttlSecondsAfterFinished] of [
      ['short', 5],
      ['long', 3600],
      ['running', 0],
    ] as const) {
      const spec = {
        ttlSecondsAfterFinished,
        template: { ...template, spec: { ...template.spec, restartPolicy: 'Never' } },
      };
      await client
        .resource(jobs)
        .create({ apiVersion: 'batch/v1', kind: 'Job', metadata: { ...at, name }, spec } as Job);
    }
  },
  edits: {
    async fail({ client, clock }, dice) {
      const job = await client.resource(jobs).get({ ...at, name: dice % 3 === 0 ? 'long' : 'short' });
      if (job.status?.conditions) return;
      const now = new Date(clock.wallMs()).toISOString();
      const conditions = ['FailureTarget', 'Failed'].map((type) => ({ type, status: 'True', lastTransitionTime: now }));
      await client.resource(jobs).updateStatus({ ...job, status: { startTime: now, conditions } });
    },
  },
  async problems(environment) {
    // No garbage collector runs here, so a Job that was deleted in the foreground still exists, with a
    // deletionTimestamp.
    const present = await all(environment, jobs);
    const deleted = present.filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
    const due = present.filter(({ metadata, status }) => metadata.name === 'short' && status?.conditions);
    return differences({ count: present.length, deleted: namesOf(deleted) }, { count: 3, deleted: namesOf(due) });
  },
};

const podGc: Subject = {
  name: 'the pod garbage collector deletes the pods of deleted nodes, and no other pods',
  controllers: ['pod-garbage-collector-controller'],
  nodes: 0,
  async arrange(environment) {
    await createNode(environment, 4);
    await createPod(environment, 'stays', { nodeName: 'node-4' });
  },
  edits: {
    'create a pod': (environment, dice) => createPod(environment, `web-${dice % 7}`, { nodeName: `node-${dice % 3}` }),
    'create a node': (environment, dice) => createNode(environment, dice % 3),
    'delete a node': (environment, dice) => deleteNode(environment, dice % 3),
  },
  async problems(environment) {
    const known = new Set((await all(environment, nodes)).map(({ metadata }) => metadata.name));
    const present = await all(environment, pods);
    const stranded = present.filter(({ spec }) => !known.has(spec.nodeName ?? '')).length;
    const stays = present.some((pod) => pod.metadata.name === 'stays' && !isFinished(pod));
    return differences({ stranded, stays }, { stranded: 0, stays: true });
  },
};

const nodeIpam: Subject = {
  name: 'each node has a unique pod CIDR, as long as the cluster CIDR has free subnets',
  controllers: ['node-ipam-controller'],
  nodes: 0,
  settings: () => ({ clusterCidrs: [{ cidr: '10.0.0.0/22', nodePrefixLength: 24 }] }),
  async arrange(environment) {
    for (let i = 0; i < 3; i++) await createNode(environment, i);
  },
  edits: { 'create a node': createNode, 'delete a node': deleteNode },
  async problems(environment) {
    const present = await all(environment, nodes);
    const ranges = present.flatMap(({ spec }) => spec.podCIDR ?? []);
    const wanted = Math.min(4, present.length);
    return differences({ given: ranges.length, different: new Set(ranges).size }, { given: wanted, different: wanted });
  },
};

const createRange = (environment: Environment, dice: number): Promise<void> =>
  create(environment, serviceCidrs, { metadata: { name: `r${dice % 3}` }, spec: { cidrs: [`10.${dice % 3}.0.0/24`] } });

const serviceRanges: Subject = {
  name: 'a ServiceCIDR becomes Ready, and a deleted ServiceCIDR is removed',
  controllers: ['service-cidr-controller'],
  nodes: 0,
  arrange: (environment) => createRange(environment, 0),
  edits: {
    'create a range': createRange,
    'delete a range': ({ client }, dice) =>
      ignoringGone(client.resource(serviceCidrs).delete({ name: `r${dice % 3}` })),
  },
  async problems(environment) {
    const unsettled = (await all(environment, serviceCidrs)).filter(
      ({ metadata, status }) => metadata.deletionTimestamp !== undefined || status?.conditions?.[0]?.status !== 'True',
    );
    return differences({ unsettled: namesOf(unsettled) }, { unsettled: [] });
  },
};

function endpointsOf(dice: number): Endpoints {
  const ips = ['10.0.0.1', '10.0.0.2', 'fd00::1'].filter((_, i) => (dice >> i) % 2 === 0);
  const subsets = ips.map((ip, i) => ({ addresses: [{ ip }], ports: [{ port: 80 + ((dice >> (3 + i)) % 2) }] }));
  return { apiVersion: 'v1', kind: 'Endpoints', metadata: at, subsets };
}

const mirroring: Subject = {
  name: 'mirrored EndpointSlices match the user-written Endpoints',
  controllers: ['endpointslice-mirroring-controller'],
  nodes: 0,
  async arrange({ client }) {
    await client
      .resource(services)
      .create({ apiVersion: 'v1', kind: 'Service', metadata: at, spec: { ports: [{ port: 80 }] } });
    await client.resource(endpoints).create(endpointsOf(0));
  },
  edits: {
    write: (environment, dice) => merge(environment, endpoints, { subsets: endpointsOf(dice).subsets }),
    select: (environment, dice) =>
      merge(environment, services, { spec: { selector: dice % 3 === 0 ? { app: 'web' } : null } }),
    async 'delete a slice'(environment) {
      const [slice] = await all(environment, endpointSlices);
      if (slice) await ignoringGone(environment.client.resource(endpointSlices).delete(slice.metadata));
    },
  },
  async problems(environment) {
    const { selector } = (await environment.client.resource(services).get(at)).spec;
    const { subsets = [] } = await environment.client.resource(endpoints).get(at);
    const written = subsets.flatMap(({ addresses = [], ports }) =>
      addresses.map(({ ip }) => `${ip} ${ports?.[0]?.port}`),
    );
    const shown = (await all(environment, endpointSlices)).flatMap((slice) =>
      slice.endpoints.map(({ addresses }) => `${addresses[0]} ${slice.ports?.[0]?.port}`),
    );
    return differences({ shown: shown.sort() }, { shown: selector ? [] : written.sort() });
  },
};

const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const volumes = [{ name: 'scratch', ephemeral: { volumeClaimTemplate: { metadata: { name: '' }, spec: claimSpec } } }];

const ephemeralVolumes: Subject = {
  name: 'each ephemeral volume has a PersistentVolumeClaim that its pod owns',
  controllers: ['ephemeral-volume-controller'],
  nodes: 0,
  arrange: nothing,
  edits: {
    // Each pod gets a new name. No garbage collector runs here, so the claim of an earlier pod with the same name would
    // still exist and block the new pod's claim.
    'create a pod': (environment) => createPod(environment, `web-${environment.server.history.revision}`, { volumes }),
    'delete a pod': deletePod,
    async 'delete a claim'(environment) {
      const [claim] = await all(environment, persistentVolumeClaims);
      if (claim) await ignoringGone(environment.client.resource(persistentVolumeClaims).delete(claim.metadata));
    },
  },
  async problems(environment) {
    const owners = new Set((await all(environment, persistentVolumeClaims)).map((claim) => controllerOf(claim)?.uid));
    const without = (await all(environment, pods)).filter(({ metadata }) => !owners.has(metadata.uid)).length;
    return differences({ without }, { without: 0 });
  },
};

const policyStatus: Subject = {
  name: "a ValidatingAdmissionPolicy's type-check warnings match its latest generation",
  controllers: ['validatingadmissionpolicy-status-controller'],
  nodes: 0,
  arrange: ({ client }) => client.resource(validatingAdmissionPolicies).create(buildPolicy({ expression: 'true' })),
  edits: {
    'change the policy'(environment, dice) {
      const expression = `object.spec.${dice % 2 === 0 ? 'replicas' : 'copies'} < ${dice}`;
      return merge(
        environment,
        validatingAdmissionPolicies,
        { spec: { validations: [{ expression }] } },
        { name: 'policy' },
      );
    },
  },
  async problems(environment) {
    return (await all(environment, validatingAdmissionPolicies)).flatMap(({ metadata, spec, status }) =>
      differences(
        { generation: status?.observedGeneration, warns: status?.typeChecking?.expressionWarnings !== undefined },
        { generation: metadata.generation, warns: spec.validations?.[0]?.expression.includes('copies') },
      ),
    );
  },
};

export const housekeepingSubjects: readonly Subject[] = [
  ttlAfterFinished,
  podGc,
  nodeIpam,
  serviceRanges,
  mirroring,
  ephemeralVolumes,
  policyStatus,
];
