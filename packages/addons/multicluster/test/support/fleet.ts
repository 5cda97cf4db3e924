/**
 * A test fleet: a parent cluster and its child clusters on in-memory API servers, without tunnels or RBAC. The test
 * decides which children are reported as lost, and advances the clock.
 */
import { randomUUID } from 'node:crypto';
import { type KubeObject, applyPatchType, deployments, statefulSets } from '@flotilla/api';
import {
  type ApiClient,
  type ObjectName,
  type ResourceType,
  createMemoryServer,
  unlessNotFound,
} from '@flotilla/api-client';
import { type ControllerTerm, runTerm } from '@flotilla/api-client/controller';
import { type TaskGroup, createManualClock, createTaskGroup, silentLogger as logger } from '@flotilla/base';
import { managedClusters } from '@flotilla/multicluster';
import {
  type SubscriptionSpec,
  toFeed,
  buildManifest,
  manifests,
  runDeployer,
  setUpAppsHub,
  subscriptions,
} from '@flotilla/multicluster/apps';
import type { Test } from 'tap';
import { lostTaint } from '../../dist/clusters/kinds.js';
import { parentKinds } from './parent-kinds.ts';

export const web = { namespace: 'shop', name: 'web' };

/**
 * Returns a workload manifest, by default a Deployment. In the test fleet, a Deployment whose image starts with `bad`
 * never becomes ready.
 */
export function workload({ kind = 'Deployment', replicas = 6, image = 'v1', pod = {} } = {}) {
  const labels = { app: 'web' };
  const template = {
    metadata: { labels },
    spec: { containers: [{ name: 'main', image, resources: { limits: { cpu: '1' } } }], ...pod },
  };
  return {
    apiVersion: 'apps/v1',
    kind,
    metadata: web,
    spec: { replicas, selector: { matchLabels: labels }, template },
  };
}

export const configMap = (data: object, name = 'web') => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { ...web, name },
  data,
});

export const merge = <T extends KubeObject>(
  client: ApiClient,
  type: ResourceType<T>,
  at: ObjectName,
  body: object,
  options = {},
) => client.resource(type).patch(at, { type: 'application/merge-patch+json', body }, options);

/**
 * Starts a parent cluster and three child clusters named `a`, `b` and `c`. Each child has its name in the label `name`.
 */
export async function startFleet(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock, customKinds: parentKinds });
  const parent = server.client();
  const settle = () => clock.advance(5000);
  const apply = <T extends KubeObject>(type: ResourceType<T>, metadata: ObjectName, rest: object) => {
    const body = { apiVersion: `${type.group}/${type.version}`, kind: type.kind, metadata, ...rest };
    return parent.resource(type).patch(metadata, { type: applyPatchType, body, force: true });
  };
  const restartable = (run: (group: TaskGroup) => Promise<void>) => {
    let group: TaskGroup;
    const start = (): void => {
      group = createTaskGroup();
      group.stopped.catch((error: Error) => t.threw(error));
      group.run('process', () => run(group));
    };
    start();
    t.teardown(() => group.close());
    return { start, stop: () => group.close() };
  };
  const setup = (term: ControllerTerm): void => setUpAppsHub(term, term.informer(managedClusters));
  const hub = restartable(({ signal }) =>
    runTerm({ client: parent, signal }, { setup, eventSource: 'multicluster-hub', clock, logger }),
  );

  async function addChild(name: string) {
    const at = { namespace: `clusternet-${name}`, name, labels: { name } };
    const own = createMemoryServer({ clock });
    const client = own.client();
    await apply(managedClusters, at, { spec: { clusterId: randomUUID() } });
    const agent = restartable(({ signal }) =>
      runDeployer({
        parent,
        child: client,
        namespace: at.namespace,
        kubeconfig: () => ({}),
        helm: '/no/helm',
        clock,
        logger,
        signal,
      }),
    );
    const controller = restartable(async ({ signal }) => {
      const stored = client.resource(deployments);
      for await (const _ of stored.watch({ resourceVersion: '1', signal })) {
        for (const { metadata, spec } of (await stored.list()).items) {
          const ready = spec.template.spec?.containers[0]?.image?.startsWith('bad') ? 0 : spec.replicas;
          const status = {
            observedGeneration: metadata.generation,
            replicas: spec.replicas,
            updatedReplicas: spec.replicas,
            readyReplicas: ready,
            availableReplicas: ready,
          };
          await unlessNotFound(merge(client, deployments, metadata, { status }, { subresource: 'status' }));
        }
      }
    });
    const taint = (...taints: readonly object[]) =>
      merge(parent, managedClusters, at, { spec: { taints } }).then(settle);
    return {
      at,
      client,
      server: own,
      agent,
      controller,
      taint,
      get: <T extends KubeObject>(type: ResourceType<T>, what: ObjectName = web) =>
        unlessNotFound(client.resource(type).get(what)),
      lose: () => agent.stop().then(() => taint(lostTaint)),
      recover: () => taint().then(agent.start).then(settle),
    };
  }

  const children = [await addChild('a'), await addChild('b'), await addChild('c')] as const;
  const store = async (...templates: readonly KubeObject[]): Promise<void> => {
    for (const manifest of templates.map((one) => buildManifest(`${one.kind.toLowerCase()}s`, one)))
      await apply(manifests, manifest.metadata, manifest);
    await settle();
  };
  const status = async (name = 'web') => (await parent.resource(subscriptions).get({ ...web, name })).status;
  return {
    clock,
    server,
    parent,
    hub,
    children,
    addChild,
    settle,
    apply,
    store,
    status,
    condition: async (name?: string) => (await status(name))?.conditions[0],
    async subscribe(
      templates: readonly KubeObject[],
      spec: Partial<SubscriptionSpec> = {},
      name = 'web',
    ): Promise<void> {
      await apply(
        subscriptions,
        { ...web, name },
        { spec: { feeds: templates.map(toFeed), subscribers: [{ clusterAffinity: {} }], ...spec } },
      );
      await store(...templates);
    },
    unsubscribe: (name = 'web') =>
      parent
        .resource(subscriptions)
        .delete({ ...web, name })
        .then(settle),
    replicas: () => Promise.all(children.map(async ({ get }) => (await get(deployments))?.spec.replicas)),
    statefulReplicas: () => Promise.all(children.map(async ({ get }) => (await get(statefulSets))?.spec.replicas)),
    images: () =>
      Promise.all(children.map(async ({ get }) => (await get(deployments))?.spec.template.spec?.containers[0]?.image)),
  };
}
