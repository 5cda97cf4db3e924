/**
 * Tests the unmodified npm package `@kubernetes/client-node` against a cluster: typed and untyped objects, patches,
 * watches, informers and logs.
 */
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { until } from '@flotilla/base/test/support/until';
import {
  ApiException,
  AppsV1Api,
  CoreV1Api,
  KubeConfig,
  KubernetesObjectApi,
  Log,
  PatchStrategy,
  type V1ConfigMap,
  type V1Deployment,
  type V1Pod,
  type V1Status,
  Watch,
  makeInformer,
  setHeaderOptions,
} from '@kubernetes/client-node';
import t from 'tap';
import { type Cluster, longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';

const namespace = 'default';
const mapsPath = `/api/v1/namespaces/${namespace}/configmaps`;

function configOf(cluster: Cluster): KubeConfig {
  const config = new KubeConfig();
  config.loadFromFile(cluster.kubeconfig);
  return config;
}

function deployment(name: string, replicas = 1): V1Deployment {
  const labels = { app: name };
  const command = ['node', '-e', 'console.log("started"); setInterval(() => {}, 1000)'];
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name, namespace },
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'main', image: 'none', command }] } },
    },
  };
}

/** Awaits a call that the API server must reject, and returns the Status from the error response. */
async function refusal(call: Promise<unknown>): Promise<V1Status> {
  try {
    await call;
  } catch (error) {
    if (error instanceof ApiException) {
      const { body } = error as ApiException<V1Status | string>;
      return typeof body === 'string' ? (JSON.parse(body) as V1Status) : body;
    }
    throw error;
  }
  throw new Error('the call was not refused');
}

t.test('@kubernetes/client-node works against a cluster', async (t) => {
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
  const config = configOf(cluster);
  const core = config.makeApiClient(CoreV1Api);
  const apps = config.makeApiClient(AppsV1Api);
  const objects = KubernetesObjectApi.makeApiClient(config);
  const createMap = (name: string, data: Record<string, string> = {}): Promise<V1ConfigMap> =>
    core.createNamespacedConfigMap({ namespace, body: { metadata: { name, labels: { kind: name } }, data } });

  await t.test(
    'client-node creates, replaces, lists and deletes objects, and gets a Status for each rejected call',
    async (t) => {
      const made = await createMap('typed', { a: '1' });
      made.data = { a: '2' };
      const replace = (): Promise<V1ConfigMap> =>
        core.replaceNamespacedConfigMap({ name: 'typed', namespace, body: made });
      await replace();
      const { items } = await core.listNamespacedConfigMap({ namespace, labelSelector: 'kind=typed' });
      t.match(items, [{ data: { a: '2' } }]);
      t.match(await refusal(replace()), { reason: 'Conflict' });
      t.match(await refusal(createMap('typed')), { reason: 'AlreadyExists' });
      await core.deleteNamespacedConfigMap({ name: 'typed', namespace });
      t.match(await refusal(core.readNamespacedConfigMap({ name: 'typed', namespace })), { reason: 'NotFound' });
    },
  );

  await t.test('client-node sends merge, JSON, strategic merge and server-side apply patches', async (t) => {
    const name = 'patched';
    await createMap(name, { a: '1' });
    const patch = async (strategy: PatchStrategy, body: unknown): Promise<unknown> => {
      const request = { name, namespace, body, fieldManager: 'client-node' };
      return (await core.patchNamespacedConfigMap(request, setHeaderOptions('Content-Type', strategy))).data;
    };
    t.same(await patch(PatchStrategy.MergePatch, { data: { b: '2' } }), { a: '1', b: '2' });
    t.same(await patch(PatchStrategy.JsonPatch, [{ op: 'remove', path: '/data/b' }]), { a: '1' });
    t.same(await patch(PatchStrategy.StrategicMergePatch, { data: { $patch: 'replace', c: '3' } }), { c: '3' });
    const applied = { apiVersion: 'v1', kind: 'ConfigMap', data: { d: '4' } };
    t.same(await patch(PatchStrategy.ServerSideApply, applied), { c: '3', d: '4' });
  });

  await t.test(
    "client-node's untyped API applies objects, and gets a conflict for a field that another manager owns",
    async (t) => {
      const apply = (replicas: number, manager: string, force = false): Promise<V1Deployment> => {
        const object = deployment('applied', replicas);
        return objects.patch(object, undefined, undefined, manager, force, PatchStrategy.ServerSideApply);
      };
      t.match(await apply(0, 'one'), { spec: { replicas: 0 } });
      const { details } = await refusal(apply(1, 'two'));
      t.match(details?.causes, [{ reason: 'FieldManagerConflict', field: '.spec.replicas' }]);
      t.match(await apply(1, 'two', true), { spec: { replicas: 1 } });
      const { items } = await objects.list<V1Deployment>('apps/v1', 'Deployment', namespace);
      t.match(items, [{ metadata: { name: 'applied' } }]);
      await objects.delete(deployment('applied'));
    },
  );

  await t.test('a client-node watch resumes from the resourceVersion of a list', async (t) => {
    const { metadata } = await core.listNamespacedConfigMap({ namespace });
    await createMap('watched');
    await core.deleteNamespacedConfigMap({ name: 'watched', namespace });
    const seen: string[] = [];
    const heard = (type: string, { metadata }: V1ConfigMap): void => void seen.push(`${type} ${metadata?.name}`);
    const query = { resourceVersion: metadata?.resourceVersion };
    const watch = await new Watch(config).watch(mapsPath, query, heard, () => undefined);
    await until('the watch has both events', () => seen.length, { equals: 2 });
    watch.abort();
    t.same(seen, ['ADDED watched', 'DELETED watched']);
  });

  await t.test(
    'a client-node informer caches existing objects, and reports additions, updates and deletions',
    async (t) => {
      await createMap('informed');
      const labelSelector = 'kind=informed';
      const list = (): Promise<{ items: V1ConfigMap[] }> => core.listNamespacedConfigMap({ namespace, labelSelector });
      const informer = makeInformer(config, mapsPath, list, labelSelector);
      const heard: string[] = [];
      for (const verb of ['add', 'update', 'delete'] as const) informer.on(verb, () => void heard.push(verb));
      await informer.start();
      t.match(informer.get('informed', namespace), { metadata: { name: 'informed' } });
      const body = { data: { a: '1' } };
      const asMerge = setHeaderOptions('Content-Type', PatchStrategy.MergePatch);
      await core.patchNamespacedConfigMap({ name: 'informed', namespace, body }, asMerge);
      await until('the cache has the change', () => informer.get('informed', namespace)?.data?.['a'], { equals: '1' });
      await core.deleteNamespacedConfigMap({ name: 'informed', namespace });
      await until('the cache is empty', () => informer.list().length, { equals: 0 });
      await informer.stop();
      t.same(heard, ['add', 'update', 'delete']);
    },
  );

  await t.test("client-node creates a Deployment, follows its pod's log and scales it", async (t) => {
    const running = new Set<string>();
    const watch = await new Watch(config).watch(
      `/api/v1/namespaces/${namespace}/pods`,
      { labelSelector: 'app=running' },
      (_type, { metadata, status }: V1Pod) => {
        if (status?.phase === 'Running') running.add(metadata?.name ?? '');
      },
      () => undefined,
    );
    await apps.createNamespacedDeployment({ namespace, body: deployment('running') });
    await until('one pod runs', () => running.size, { equals: 1 });
    const log = new PassThrough();
    const [pod = ''] = running;
    const following = await new Log(config).log(namespace, pod, 'main', log, { follow: true });
    t.match(String((await once(log, 'data'))[0]), 'started');
    following.abort();

    const body = [{ op: 'replace', path: '/spec/replicas', value: 2 }];
    await apps.patchNamespacedDeploymentScale({ name: 'running', namespace, body });
    await until('two pods have run', () => running.size, { equals: 2 });
    watch.abort();
    await apps.deleteNamespacedDeployment({ name: 'running', namespace });
    await until('no pod is left', async () => (await core.listNamespacedPod({ namespace })).items.length, {
      equals: 0,
    });
  });
});
