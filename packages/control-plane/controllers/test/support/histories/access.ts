/**
 * Invariants for the randomized history tests: the default objects in each namespace, ResourceQuota usage, and
 * aggregated ClusterRoles.
 */
import { clusterRoles, configMaps, namespaces, resourceQuotas, serviceAccounts } from '@flotilla/api';
import { all, at, create, deleteOne, differences, ignoringGone, merge, namesOf } from './edits.ts';
import type { Subject } from './history.ts';

const furniture: Subject = {
  name: 'each namespace has its default ServiceAccount and the root CA ConfigMap',
  controllers: ['serviceaccount-controller', 'root-ca-certificate-publisher-controller'],
  nodes: 0,
  settings: () => ({ rootCa: 'PEM' }),
  arrange: (environment) => create(environment, namespaces, { metadata: { name: 'team-0' }, spec: {} }),
  edits: {
    'create a namespace': (environment, dice) =>
      create(environment, namespaces, { metadata: { name: `team-${dice % 3}` }, spec: {} }),
    'delete an account': (environment, dice) => deleteOne(environment, serviceAccounts, dice),
    'delete an authority': (environment, dice) => deleteOne(environment, configMaps, dice),
    'forge an authority': (environment) =>
      merge(
        environment,
        configMaps,
        { data: { 'ca.crt': 'forged' } },
        { namespace: 'team-0', name: 'kube-root-ca.crt' },
      ),
  },
  async problems(environment) {
    const names = namesOf(await all(environment, namespaces));
    const accounts = (await all(environment, serviceAccounts)).map(({ metadata }) => metadata.namespace);
    const authorities = (await all(environment, configMaps)).map(({ data }) => data?.['ca.crt']);
    return differences({ accounts, authorities }, { accounts: names, authorities: names.map(() => 'PEM') });
  },
  known: [
    // Regression case: a ServiceAccount is created and deleted while the watch is disconnected, so the controller gets
    // no event for it.
    [
      { act: 'delay a watch', dice: 2, thenMs: 10 },
      { act: 'create a namespace', dice: 1, thenMs: 10 },
      { act: 'delete an account', dice: 1, thenMs: 0 },
      { act: 'lose events', dice: 0, thenMs: 0 },
    ],
  ],
};

const quota: Subject = {
  name: "a ResourceQuota's status matches the objects in its namespace",
  controllers: ['resourcequota-controller'],
  nodes: 0,
  arrange: (environment) => create(environment, resourceQuotas, { metadata: at, spec: { hard: { configmaps: '10' } } }),
  edits: {
    'create a map': (environment, dice) =>
      create(environment, configMaps, {
        metadata: { namespace: dice % 5 === 0 ? 'other' : 'default', name: `map-${dice % 4}` },
      }),
    'delete a map': (environment, dice) => deleteOne(environment, configMaps, dice),
    limit: (environment, dice) =>
      merge(environment, resourceQuotas, { spec: { hard: { configmaps: String(dice % 10) } } }),
  },
  async problems(environment) {
    const { spec, status } = await environment.client.resource(resourceQuotas).get(at);
    const { items } = await environment.client.resource(configMaps).list({ namespace: at.namespace });
    return differences({ ...status }, { hard: spec?.hard, used: { configmaps: String(items.length) } });
  },
  known: [
    // Regression case: the quota controller counts a ConfigMap that it lists from the API server. That ConfigMap never
    // reaches the cache, so no event reports its deletion.
    [
      { act: 'delete a map', dice: 0, thenMs: 0 },
      { act: 'lose events', dice: 0, thenMs: 0 },
      { act: 'create a map', dice: 1906, thenMs: 1000 },
      { act: 'limit', dice: 0, thenMs: 0 },
      { act: 'delete a map', dice: 0, thenMs: 0 },
    ],
  ],
};

const aggregation: Subject = {
  name: 'an aggregated ClusterRole has the rules of all roles that it selects, directly or indirectly',
  controllers: ['clusterrole-aggregation-controller'],
  nodes: 0,
  async arrange(environment) {
    const selecting = (into: string) => ({ clusterRoleSelectors: [{ matchLabels: { into } }] });
    const view = { name: 'view', labels: { into: 'edit' } };
    await create(environment, clusterRoles, { metadata: view, rules: [], aggregationRule: selecting('view') });
    await create(environment, clusterRoles, {
      metadata: { name: 'edit' },
      rules: [],
      aggregationRule: selecting('edit'),
    });
  },
  edits: {
    'create a role': (environment, dice) =>
      create(environment, clusterRoles, {
        metadata: { name: `part-${dice % 3}`, labels: { into: dice % 2 === 0 ? 'view' : 'edit' } },
        rules: [{ apiGroups: [''], resources: [`part-${dice % 3}`], verbs: ['get'] }],
      }),
    'delete a role': ({ client }, dice) =>
      ignoringGone(client.resource(clusterRoles).delete({ name: `part-${dice % 3}` })),
    'empty a role': (environment, dice) =>
      merge(environment, clusterRoles, { rules: null }, { name: dice % 2 === 0 ? 'view' : 'edit' }),
  },
  async problems(environment) {
    const roles = await all(environment, clusterRoles);
    const parts = roles.filter(({ aggregationRule }) => !aggregationRule);
    const resourcesOf = (name: string): readonly string[] =>
      roles
        .filter(({ metadata }) => metadata.name === name)
        .flatMap(({ rules }) => rules.flatMap(({ resources = [] }) => resources))
        .sort();
    const view = namesOf(parts.filter(({ metadata }) => metadata.labels?.['into'] === 'view'));
    return differences({ view: resourcesOf('view'), edit: resourcesOf('edit') }, { view, edit: namesOf(parts) });
  },
};

export const accessSubjects: readonly Subject[] = [furniture, quota, aggregation];
