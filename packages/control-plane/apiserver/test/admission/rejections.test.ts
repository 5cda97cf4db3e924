/** Tests that clients understand the rejections that the API server writes. */
import { classifyRejection, listMissingObjects } from '@flotilla/api/explanations';
import t from 'tap';
import { webhookCallError, webhookDenialError } from '../../dist/admission/webhook/review.js';
import { forbiddenResource } from '../../dist/authorization/authorize.js';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps, pod, pods, service, services } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const statusOf = async (path: string, object: object) => (await client.create(path, object)).json as never;
const classify = async (path: string, object: object) => classifyRejection(await statusOf(path, object));

void t.test('a taken name, cluster IP or node port is told from one that is out of range', async (t) => {
  const nodePort = (port: number) => ({ type: 'NodePort', ports: [{ port: 80, nodePort: port }] });
  const { spec } = await statusOf(services, service('first', nodePort(30_100)));
  const { clusterIP } = spec;
  const health = { type: 'LoadBalancer', externalTrafficPolicy: 'Local', healthCheckNodePort: 30_100 };
  t.equal(await classify(services, service('first')), 'exists');
  t.equal(await classify(services, service('a', { clusterIP })), 'cluster-ip-taken');
  t.equal(await classify(services, service('a', nodePort(30_100))), 'port-taken');
  t.equal(await classify(services, service('a', health)), 'port-taken');
  for (const outOfRange of [nodePort(80), { clusterIP: '192.0.2.1' }]) {
    const status = await statusOf(services, service('a', outOfRange));
    t.match(status, { code: 422 });
    t.equal(classifyRejection(status), undefined);
  }
});

void t.test('a full quota is told from one that has not been counted', async (t) => {
  const path = '/api/v1/namespaces/limited';
  const hard = { configmaps: '0' };
  await client.create('/api/v1/namespaces', { metadata: { name: 'limited' } });
  await client.create(`${path}/resourcequotas`, { metadata: { name: 'q' }, spec: { hard } });
  t.equal(await classify(`${path}/configmaps`, configMap('a')), 'quota-uncountable');
  await client.patch(`${path}/resourcequotas/q/status`, { status: { hard, used: hard } });
  t.equal(await classify(`${path}/configmaps`, configMap('a')), 'quota-exceeded');
});

void t.test('the missing object is read from a rejection', async (t) => {
  for (const [field, type] of [
    ['priorityClassName', 'priorityclass'],
    ['runtimeClassName', 'runtimeclass'],
    ['serviceAccountName', 'serviceaccount'],
  ] as const) {
    const status = await statusOf(pods, pod('a', { [field]: 'absent' }));
    t.strictSame(
      [classifyRejection(status), listMissingObjects(status)],
      ['pod-incomplete', [{ type, name: 'absent' }]],
    );
  }
  const status = await statusOf(configMaps.replace('default', 'absent'), configMap('a'));
  t.strictSame(listMissingObjects(status), [{ type: 'namespaces', name: 'absent' }]);
});

void t.test('a webhook is told from the authorizer, also if it quotes another rejection', async (t) => {
  const attributes = { verb: 'create', group: '', resource: 'pods', subresource: '', namespace: 'a', name: '' };
  const unauthorized = forbiddenResource({ name: 'eve' } as never, attributes as never);
  const errors = [
    unauthorized,
    webhookDenialError('a.example.com', { status: { message: unauthorized.message } } as never),
    webhookCallError('a.example.com', unauthorized),
  ];
  t.strictSame(
    errors.map(({ status }) => classifyRejection(status)),
    ['unauthorized', 'webhook-denied', 'webhook-failed'],
  );
});
