/**
 * Tests that ResourceQuota usage stays exact, even with concurrent writes through several API servers. No quota
 * controller runs here, so the tests initialize each quota's status themselves, with the hard limits and zero usage.
 */
import { setTimeout } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { configMap, pod, service } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const other = cluster.client(cluster.admin, await cluster.another());
const refusal = ({ code, json }: Response): string => (code < 300 ? 'accepted' : json.message);

type Hard = Readonly<Record<string, string>>;

/**
 * Creates a namespace with one ResourceQuota and initializes the quota's status. Returns the namespace's path, the
 * result of creating a pod before the status was set (`unknown`), and a function that reads the current usage.
 */
async function limited(namespace: string, hard: Hard, spec: object = {}) {
  const path = `/api/v1/namespaces/${namespace}`;
  await client.create('/api/v1/namespaces', { metadata: { name: namespace } });
  await client.create(`${path}/resourcequotas`, { metadata: { name: 'q' }, spec: { hard, ...spec } });
  const unknown = refusal(await client.create(`${path}/pods`, container({ cpu: '1' })));
  const used = Object.fromEntries(Object.keys(hard).map((name) => [name, '0']));
  await client.patch(`${path}/resourcequotas/q/status`, { status: { hard, used } });
  const usage = async () => (await client.get(`${path}/resourcequotas/q`)).json.status as unknown as { used: Hard };
  return { path, unknown, used: async () => (await usage()).used };
}

const container = (requests: object, name = 'p') =>
  pod(name, { containers: [{ name: 'main', image: 'none', resources: { requests } }] });

t.test(
  'when 50 pods are created concurrently through two API servers, exactly as many are admitted as the ResourceQuota allows',
  async (t) => {
    const { path, unknown, used } = await limited('crowd', { pods: '20', 'requests.cpu': '3' });
    t.match(unknown, /status unknown for quota: q, resources: pods,requests.cpu/u);
    const answers = await Promise.all(
      Array.from({ length: 50 }, (_, index) =>
        (index % 2 === 0 ? client : other).create(`${path}/pods`, container({ cpu: '200m' }, `p${index}`)),
      ),
    );
    const accepted = answers.filter((answer) => answer.code === 201);
    t.equal(accepted.length, 15);
    t.match(
      answers.find((answer) => answer.code === 403)?.json.message,
      /exceeded quota: q, requested: requests.cpu=200m, used: requests.cpu=3, limited: requests.cpu=3$/u,
    );
    t.strictSame(await used(), { pods: '15', 'requests.cpu': '3' });

    const { items } = (await client.get(`${path}/pods`)).json;
    const removed = await Promise.all(
      items
        .slice(0, 10)
        .map(({ metadata }, index) =>
          (index % 2 === 0 ? client : other).remove(`${path}/pods/${metadata.name}`, { gracePeriodSeconds: 0 }),
        ),
    );
    t.ok(removed.every((answer) => answer.code === 200));
    t.strictSame(await used(), { pods: '5', 'requests.cpu': '1' });
    // A pod that has completed no longer counts against the quota.
    await client.patch(`${path}/pods/${items[14]?.metadata.name}/status`, { status: { phase: 'Succeeded' } });
    t.strictSame(await used(), { pods: '4', 'requests.cpu': '800m' });
  },
);

t.test(
  'a pod that is resized down counts against the ResourceQuota with its old requests until the kubelet reports the new ones',
  async (t) => {
    const { path, used } = await limited('shrunk', { 'requests.cpu': '1' });
    const withCpu = (cpu: string) => [{ name: 'main', image: 'none', resources: { requests: { cpu } } }];
    const report = (cpu: string) =>
      client.patch(`${path}/pods/p/status`, { status: { containerStatuses: withCpu(cpu) } });
    await client.create(`${path}/pods`, container({ cpu: '900m' }));
    await report('900m');
    t.equal(refusal(await client.patch(`${path}/pods/p/resize`, { spec: { containers: withCpu('1m') } })), 'accepted');
    t.strictSame(await used(), { 'requests.cpu': '900m' });
    await report('1m');
    t.strictSame(await used(), { 'requests.cpu': '1m' });
  },
);

t.test(
  'a second delete of a pod with a shorter grace period computes the deletionTimestamp from the time of the first delete',
  async (t) => {
    const { path } = await limited('twice', { pods: '1' });
    await client.create(`${path}/pods`, pod('p', { nodeName: 'lost' }));
    const endMs = async (gracePeriodSeconds: number): Promise<number> => {
      const { metadata } = (await client.remove(`${path}/pods/p`, { gracePeriodSeconds })).json;
      return Date.parse((metadata as { deletionTimestamp?: string }).deletionTimestamp ?? '');
    };
    const first = await endMs(30);
    await setTimeout(1_100);
    t.equal(await endMs(29), first - 1_000);
  },
);

t.test(
  'a ResourceQuota limits object counts, node ports and storage requests, and a dry run uses no quota',
  async (t) => {
    const hard = {
      'count/configmaps': '1',
      'services.nodeports': '1',
      'requests.storage': '2Gi',
      'count/deployments.apps': '0',
    };
    const { path, used } = await limited('counted', hard);
    t.equal((await client.create(`${path}/configmaps?dryRun=All`, configMap('dry'))).code, 201);
    t.equal((await client.create(`${path}/configmaps`, configMap('a'))).code, 201);
    t.match(
      refusal(await client.create(`${path}/configmaps`, configMap('b'))),
      /exceeded quota: q, requested: count\/configmaps=1/u,
    );
    t.equal((await client.create(`${path}/services`, service('s'))).code, 201);
    t.equal((await client.patch(`${path}/services/s`, { spec: { type: 'NodePort' } })).code, 200);
    t.match(
      refusal(await client.create(`${path}/services`, service('n', { type: 'NodePort' }))),
      /services.nodeports=1/u,
    );
    const claim = (storage: string) => ({
      metadata: { name: `c${storage.toLowerCase()}` },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage } } },
    });
    t.equal((await client.create(`${path}/persistentvolumeclaims`, claim('1Gi'))).code, 201);
    t.match(
      refusal(await client.create(`${path}/persistentvolumeclaims`, claim('1500Mi'))),
      /requests.storage=1500Mi, used: requests.storage=1Gi/u,
    );
    t.strictSame(await used(), {
      'count/configmaps': '1',
      'services.nodeports': '1',
      'requests.storage': '1Gi',
      'count/deployments.apps': '0',
    });
  },
);

t.test(
  'a scoped ResourceQuota applies only to matching pods, and requires them to specify the limited resources',
  async (t) => {
    const scopeSelector = {
      matchExpressions: [{ scopeName: 'PriorityClass', operator: 'In', values: ['system-node-critical'] }],
    };
    const { path, unknown, used } = await limited('scoped', { pods: '1', 'limits.memory': '1Gi' }, { scopeSelector });
    t.equal(unknown, 'accepted');
    const critical = (name: string, memory?: string) =>
      pod(name, {
        priorityClassName: 'system-node-critical',
        containers: [
          { name: 'main', image: 'none', ...(memory !== undefined && { resources: { limits: { memory } } }) },
        ],
      });
    t.match(
      refusal(await client.create(`${path}/pods`, critical('a'))),
      /failed quota: q: must specify limits.memory for: main/u,
    );
    t.equal(refusal(await client.create(`${path}/pods`, critical('a', '1Gi'))), 'accepted');
    t.match(
      refusal(await client.create(`${path}/pods`, critical('b', '1Gi'))),
      /exceeded quota: q, requested: limits.memory=1Gi,pods=1/u,
    );
    t.equal(refusal(await client.create(`${path}/pods`, pod('usual'))), 'accepted');
    t.strictSame(await used(), { pods: '1', 'limits.memory': '1Gi' });
  },
);

t.test(
  'a ResourceQuota stops blocking pods as soon as it is deleted, even if the deletion went through another API server',
  async (t) => {
    const { path } = await limited('freed', { pods: '0' });
    t.match(refusal(await client.create(`${path}/pods`, container({}))), /exceeded quota/u);
    await other.remove(`${path}/resourcequotas/q`);
    t.equal(refusal(await client.create(`${path}/pods`, container({}))), 'accepted');
  },
);

t.test(
  'the devices of a ResourceClaim count under their class, and as the extended resource that the class backs',
  async (t) => {
    const [devices, gpus] = ['gold.deviceclass.resource.k8s.io/devices', 'requests.example.com/gpu'];
    const { path, used } = await limited('devices', { [devices]: '9', [gpus]: '4' });
    const api = '/apis/resource.k8s.io/v1';
    await client.create(`${api}/deviceclasses`, {
      metadata: { name: 'gold' },
      spec: { extendedResourceName: 'example.com/gpu' },
    });
    const gold = (count: number) => ({ deviceClassName: 'gold', count });
    const claim = async (metadata: object, request: object): Promise<string> =>
      refusal(
        await client.create(`${api}/namespaces/devices/resourceclaims`, {
          metadata,
          spec: { devices: { requests: [{ name: 'a', ...request }] } },
        }),
      );
    t.equal(
      await claim(
        { name: 'either' },
        {
          firstAvailable: [
            { name: 'a', ...gold(2) },
            { name: 'b', ...gold(1) },
          ],
        },
      ),
      'accepted',
    );
    t.match(
      await claim({ name: 'all' }, { exactly: { deviceClassName: 'gold', allocationMode: 'All' } }),
      `requested: ${devices}=32`,
    );
    t.strictSame(await used(), { [devices]: '2', [gpus]: '2' });

    const resources = { limits: { 'example.com/gpu': '2' } };
    const user = await client.create(
      `${path}/pods`,
      pod('user', { containers: [{ name: 'main', image: 'none', resources }] }),
    );
    const ofPod = {
      annotations: { 'resource.kubernetes.io/extended-resource-claim': 'true' },
      ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name: 'user', uid: user.json.metadata.uid, controller: true }],
    };
    t.equal(await claim({ name: 'first', ...ofPod }, { exactly: gold(2) }), 'accepted', 'the pod has paid for it');
    await until(
      async () =>
        (await client.get(`${api}/namespaces/devices/resourceclaims?resourceVersion=0`)).json.items.length === 2,
    );
    t.match(await claim({ name: 'second', ...ofPod }, { exactly: gold(2) }), `requested: ${gpus}=2`);
    t.strictSame(await used(), { [devices]: '4', [gpus]: '4' });
  },
);
