/**
 * Tests two things that controllers need from a real API server over gRPC: responses from aggregated API servers, and
 * watch bookmarks on demand.
 */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import {
  type KubeObject,
  apiServices,
  configMaps,
  customResourceDefinitions,
  deployments,
  endpointSlices,
  horizontalPodAutoscalers,
  pods,
  secrets,
  services,
  storageVersionMigrations,
} from '@flotilla/api';
import { type ApiClient, type ResourceType, unlessNotFound } from '@flotilla/api-client';
import { openRestConnection } from '@flotilla/api-client/rest';
import { readBytes } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { startControllers } from '@flotilla/controllers';
import t, { type Test } from 'tap';
import { selfSigned, startTestApiServer, tokens } from './api-server.ts';

const server = await startTestApiServer();
const admin: ApiClient = server.client('grpc');
t.teardown(() => server.stop());

const at = (name: string) => ({ namespace: 'default', name });

function create<T extends KubeObject>(type: ResourceType<T>, metadata: object, rest: object = {}): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return admin.resource(type).create({ apiVersion, kind: type.kind, metadata, ...rest } as T);
}

async function runControllers(t: Test, ...controllers: readonly string[]): Promise<void> {
  const client = server.client('grpc', 'system:kube-controller-manager');
  const running = await startControllers({ client, identity: 'only', controllers, leaderElection: { ttlSeconds: 60 } });
  t.teardown(() => running.close());
}

async function countEndedWatches(): Promise<number> {
  const tls = { ca: server.authority, serverName: 'localhost' };
  const connection = openRestConnection({ server: server.url, tls, token: tokens.admin, userAgent: 'test' });
  const response = await connection.send({ method: 'GET', path: '/metrics' });
  const page = await readBytes(response, 1e7, () => new Error('too many metrics')).finally(() => connection.close());
  const counts = page.toString().matchAll(/^apiserver_request_total.*verb="WATCH".* (\d+)$/gmu);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

t.test('the garbage collector orphans dependents without reopening its watches', async (t) => {
  await runControllers(t, 'garbagecollector');
  const orphan = async (name: string): Promise<void> => {
    const { uid } = (await create(configMaps, at(name))).metadata;
    await create(secrets, { ...at(name), ownerReferences: [{ apiVersion: 'v1', kind: 'ConfigMap', name, uid }] });
    await admin.resource(configMaps).delete(at(name), { propagationPolicy: 'Orphan' });
    await until('the owner is gone', async () => !(await unlessNotFound(admin.resource(configMaps).get(at(name)))), {
      pauseMs: 20,
    });
    t.equal((await admin.resource(secrets).get(at(name))).metadata.ownerReferences, undefined);
  };
  // The first orphaning is a warm-up, after which the garbage collector has opened all its watches.
  await orphan('first');
  const before = await countEndedWatches();
  await orphan('second');
  const ended = (await countEndedWatches()) - before;
  t.ok(ended <= 1, `${ended} watches have ended`);
});

/**
 * Starts a fake metrics-server that serves `metrics.k8s.io` in the real one's format, with one pod that uses 30 MiB.
 * @returns the port of the server
 */
async function startMetricsServer(t: Test): Promise<number> {
  const [apiVersion, timestamp] = ['metrics.k8s.io/v1beta1', new Date().toISOString()];
  const containers = [{ name: 'web', usage: { cpu: '1234567n', memory: '30720Ki' } }];
  const resources = [{ name: 'pods', singularName: '', namespaced: true, kind: 'PodMetrics', verbs: ['get', 'list'] }];
  const documents: Record<string, object> = {
    [`/apis/${apiVersion}`]: { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: apiVersion, resources },
    [`/apis/${apiVersion}/namespaces/default/pods?labelSelector=app%3Dweb`]: {
      kind: 'PodMetricsList',
      apiVersion,
      metadata: {},
      items: [{ metadata: at('web'), timestamp, window: '15.02s', containers }],
    },
  };
  const metrics = createServer(await selfSigned(), ({ url = '' }, response) => {
    response.writeHead(documents[url] ? 200 : 404, { 'content-type': 'application/json' });
    response.end(JSON.stringify(documents[url] ?? {}));
  }).listen(0, '127.0.0.1');
  t.teardown(() => metrics.close().closeAllConnections());
  await once(metrics, 'listening');
  return (metrics.address() as AddressInfo).port;
}

t.test(
  'the HorizontalPodAutoscaler controller reads metrics from the server that the metrics.k8s.io APIService names',
  async (t) => {
    const port = await startMetricsServer(t);
    await create(services, at('metrics'), { spec: { ports: [{ name: 'https', port: 443 }] } });
    await create(
      endpointSlices,
      { ...at('metrics'), labels: { 'kubernetes.io/service-name': 'metrics' } },
      { addressType: 'IPv4', endpoints: [{ addresses: ['127.0.0.1'] }], ports: [{ name: 'https', port }] },
    );
    const api = { group: 'metrics.k8s.io', version: 'v1beta1', groupPriorityMinimum: 100, versionPriority: 100 };
    const name = 'v1beta1.metrics.k8s.io';
    await create(apiServices, { name }, { spec: { ...api, service: at('metrics'), insecureSkipTLSVerify: true } });
    const availability = async () => (await admin.resource(apiServices).get({ name })).status?.conditions?.[0]?.status;
    await until('the APIService is available', availability, { equals: 'True', pauseMs: 20 });

    const labels = { app: 'web' };
    const spec = { containers: [{ name: 'web', image: 'web', resources: { requests: { memory: '10Mi' } } }] };
    const template = { metadata: { labels }, spec };
    const deployment = await create(deployments, at('web'), { spec: { selector: { matchLabels: labels }, template } });
    await admin.resource(deployments).updateStatus({ ...deployment, status: { replicas: 1 } });
    const pod = await create(pods, { ...at('web'), labels }, { spec });
    await admin.resource(pods).updateStatus({ ...pod, status: { phase: 'Running' } });
    await create(horizontalPodAutoscalers, at('web'), {
      spec: {
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
        maxReplicas: 5,
        metrics: [
          { type: 'Resource', resource: { name: 'memory', target: { type: 'Utilization', averageUtilization: 100 } } },
        ],
      },
    });
    await runControllers(t, 'horizontal-pod-autoscaler-controller');
    const readStatus = async () => (await admin.resource(horizontalPodAutoscalers).get(at('web'))).status;
    await until('the autoscaler has reported', async () => (await readStatus())?.conditions !== undefined, {
      pauseMs: 20,
    });
    t.hasStrict(await readStatus(), {
      desiredReplicas: 3,
      currentMetrics: [{ resource: { current: { averageUtilization: 300 } } }],
    });
    t.equal((await admin.resource(deployments).get(at('web'))).spec.replicas, 3);
  },
);

t.test('a StorageVersionMigration rewrites the objects of an older version, which can then be removed', async (t) => {
  await runControllers(t, 'storage-version-migrator-controller');
  const [group, plural, name] = ['migrated.example.com', 'notes', 'notes.migrated.example.com'];
  const schema = { openAPIV3Schema: { type: 'object' } };
  const versionsWith = (stored: string) =>
    ['v1', 'v2'].map((one) => ({ name: one, served: true, storage: one === stored, schema }));
  const spec = { group, scope: 'Namespaced', names: { plural, kind: 'Note' }, versions: versionsWith('v1') };
  await create(customResourceDefinitions, { name }, { spec });
  const notes = { group, version: 'v2', plural, kind: 'Note', namespaced: true };
  await until('the kind is served', async () => (await unlessNotFound(admin.resource(notes).list())) !== undefined);
  const old = await create(notes, at('old'));
  const definitions = admin.resource(customResourceDefinitions);
  const setVersions = (versions: readonly object[]) =>
    definitions.patch({ name }, { type: 'application/merge-patch+json', body: { spec: { versions } } });
  await setVersions(versionsWith('v2'));
  await t.rejects(setVersions(versionsWith('v2').slice(1)), /storedVersions/u);

  await create(storageVersionMigrations, { name: 'notes' }, { spec: { resource: { group, resource: plural } } });
  await until('the migration has succeeded', async () => {
    const { status } = await admin.resource(storageVersionMigrations).get({ name: 'notes' });
    return status?.conditions?.some(({ type }) => type === 'Succeeded') === true;
  });
  t.not((await admin.resource(notes).get(at('old'))).metadata.resourceVersion, old.metadata.resourceVersion);
  t.same((await setVersions(versionsWith('v2').slice(1))).status?.storedVersions, ['v2']);
});
