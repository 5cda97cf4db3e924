/**
 * The default PriorityLevelConfigurations and FlowSchemas of every cluster, with the same names and values as in
 * Kubernetes.
 */
import {
  type FlowSchema,
  type PriorityLevelConfiguration,
  flowSchemas,
  priorityLevelConfigurations,
  type flowcontrolV1,
} from '@flotilla/api';

type FlowSubject = flowcontrolV1.Subject;

/**
 * If this annotation is `true` on a default object, the API server resets the object's spec to the default in this
 * file.
 */
export const autoUpdateAnnotation = 'apf.kubernetes.io/autoupdate-spec';

const metadataOf = (name: string) => ({ name, annotations: { [autoUpdateAnnotation]: 'true' } });

interface Queueing {
  readonly shares: number;
  readonly lendable: number;
  /** The number of queues and the shuffle sharding hand size. If absent, a request is rejected when no seat is free. */
  readonly queues?: readonly [queues: number, handSize: number];
}

function level(name: string, { shares, lendable, queues }: Queueing): PriorityLevelConfiguration {
  const queuing = queues && { queues: queues[0], handSize: queues[1], queueLengthLimit: 50 };
  const limited = {
    nominalConcurrencyShares: shares,
    lendablePercent: lendable,
    limitResponse: queuing ? { type: 'Queue', queuing } : { type: 'Reject' },
  };
  const { apiVersion, kind } = priorityLevelConfigurations;
  return { apiVersion, kind, metadata: metadataOf(name), spec: { type: 'Limited', limited } };
}

export const defaultLevels: readonly PriorityLevelConfiguration[] = [
  {
    apiVersion: priorityLevelConfigurations.apiVersion,
    kind: priorityLevelConfigurations.kind,
    metadata: metadataOf('exempt'),
    spec: { type: 'Exempt', exempt: { nominalConcurrencyShares: 0, lendablePercent: 0 } },
  },
  level('catch-all', { shares: 5, lendable: 0 }),
  level('system', { shares: 30, lendable: 33, queues: [64, 6] }),
  level('node-high', { shares: 40, lendable: 25, queues: [64, 6] }),
  level('leader-election', { shares: 10, lendable: 0, queues: [16, 4] }),
  level('workload-high', { shares: 40, lendable: 50, queues: [128, 6] }),
  level('workload-low', { shares: 100, lendable: 90, queues: [128, 6] }),
  level('global-default', { shares: 20, lendable: 50, queues: [128, 6] }),
];

const groups = (...names: readonly string[]): readonly FlowSubject[] =>
  names.map((name) => ({ kind: 'Group', group: { name } }));
const users = (...names: readonly string[]): readonly FlowSubject[] =>
  names.map((name) => ({ kind: 'User', user: { name } }));
const systemAccounts = (...names: readonly string[]): readonly FlowSubject[] =>
  names.map((name) => ({ kind: 'ServiceAccount', serviceAccount: { name, namespace: 'kube-system' } }));
const everybody = groups('system:unauthenticated', 'system:authenticated');

type Rule = NonNullable<FlowSchema['spec']['rules']>[number];
type ResourceRule = NonNullable<Rule['resourceRules']>[number];

function resources(verbs: readonly string[], apiGroup: string, names: readonly string[], clusterScope = false) {
  const rule: ResourceRule = { verbs, apiGroups: [apiGroup], resources: names, namespaces: ['*'] };
  return clusterScope ? { ...rule, clusterScope } : rule;
}

const everything: Omit<Rule, 'subjects'> = {
  resourceRules: [resources(['*'], '*', ['*'], true)],
  nonResourceRules: [{ verbs: ['*'], nonResourceURLs: ['*'] }],
};
const election = ['get', 'create', 'update'];

interface Schema {
  readonly level: string;
  readonly precedence: number;
  readonly by?: 'ByUser' | 'ByNamespace';
  readonly subjects: readonly FlowSubject[];
  /** The requests that the FlowSchema matches. Default: all requests. */
  readonly of?: Omit<Rule, 'subjects'>;
}

function schema(name: string, { level: levelName, precedence, by, subjects, of = everything }: Schema): FlowSchema {
  const { apiVersion, kind } = flowSchemas;
  return {
    apiVersion,
    kind,
    metadata: metadataOf(name),
    spec: {
      priorityLevelConfiguration: { name: levelName },
      matchingPrecedence: precedence,
      ...(by && { distinguisherMethod: { type: by } }),
      rules: [{ subjects, ...of }],
    },
  };
}

const manager = 'system:kube-controller-manager';
const scheduler = 'system:kube-scheduler';

/**
 * Returns true for the `exempt` and `catch-all` objects. They are maintained regardless of their annotation, because
 * without them some requests would match no priority level.
 */
export function isMandatory({ metadata }: PriorityLevelConfiguration | FlowSchema): boolean {
  return metadata.name === 'exempt' || metadata.name === 'catch-all';
}

export const defaultSchemas: readonly FlowSchema[] = [
  schema('exempt', { level: 'exempt', precedence: 1, subjects: groups('system:masters') }),
  schema('probes', {
    level: 'exempt',
    precedence: 2,
    subjects: everybody,
    of: { nonResourceRules: [{ verbs: ['get'], nonResourceURLs: ['/healthz', '/readyz', '/livez'] }] },
  }),
  schema('system-leader-election', {
    level: 'leader-election',
    precedence: 100,
    by: 'ByUser',
    subjects: [...users(manager, scheduler), ...systemAccounts('*')],
    of: { resourceRules: [resources(election, 'coordination.k8s.io', ['leases'])] },
  }),
  schema('system-node-high', {
    level: 'node-high',
    precedence: 400,
    by: 'ByUser',
    subjects: groups('system:nodes'),
    of: {
      resourceRules: [
        resources(['*'], '', ['nodes', 'nodes/status'], true),
        resources(['*'], 'coordination.k8s.io', ['leases']),
      ],
    },
  }),
  schema('system-nodes', { level: 'system', precedence: 500, by: 'ByUser', subjects: groups('system:nodes') }),
  schema('kube-controller-manager', {
    level: 'workload-high',
    precedence: 800,
    by: 'ByNamespace',
    subjects: users(manager),
  }),
  schema('kube-scheduler', { level: 'workload-high', precedence: 800, by: 'ByNamespace', subjects: users(scheduler) }),
  schema('kube-system-service-accounts', {
    level: 'workload-high',
    precedence: 900,
    by: 'ByNamespace',
    subjects: systemAccounts('*'),
  }),
  schema('service-accounts', {
    level: 'workload-low',
    precedence: 9_000,
    by: 'ByUser',
    subjects: groups('system:serviceaccounts'),
  }),
  schema('global-default', { level: 'global-default', precedence: 9_900, by: 'ByUser', subjects: everybody }),
  schema('catch-all', { level: 'catch-all', precedence: 10_000, by: 'ByUser', subjects: everybody }),
];
