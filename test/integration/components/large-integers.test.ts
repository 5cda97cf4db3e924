/** Tests that API clients and controllers keep 64-bit integers exact, against a real API server. */
import { controllerRevisions, nodes, pods, replicaSets, statefulSets } from '@flotilla/api';
import { createApiClient } from '@flotilla/api-client';
import { stringifyExactJson } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { startControllers } from '@flotilla/controllers';
import { startScheduler } from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { startTestApiServer, tokens } from './api-server.ts';

const server = await startTestApiServer();
const access = { server: server.url, tls: { ca: server.authority, serverName: 'localhost' }, token: tokens.admin };
const exact = createApiClient({ ...access, transport: 'grpc' });
t.teardown(() => (exact.close(), server.stop()));

const max = 2n ** 63n - 1n;
const odd = 2n ** 53n + 1n;
const at = (name: string) => ({ namespace: 'default', name });
const revisionOf = (name: string, data: unknown) =>
  ({ apiVersion: 'apps/v1', kind: 'ControllerRevision', metadata: at(name), revision: 1, data }) as const;

for (const transport of ['grpc', 'rest'] as const) {
  t.test(
    `over ${transport}, a program reads bigints and writes them back exactly, and can't send a rounded number`,
    async (t) => {
      const resource = server.client(transport).resource(controllerRevisions);
      const data = { id: odd, twins: [max, max - 1n] };
      await resource.create(revisionOf(transport, data));
      const read = structuredClone(await resource.get(at(transport)));
      t.strictSame(read.data, data);
      t.strictSame((await resource.list({ fieldSelector: `metadata.name=${transport}` })).items[0]?.data, data);
      t.hasStrict(await resource.update({ ...read, revision: 2 }), { revision: 2, data });
      t.strictSame((await resource.create(revisionOf(`${transport}-copy`, read.data))).data, data);
      await t.rejects(resource.create(revisionOf('rounded', { id: Number(odd) })), {
        code: 'API_ROUNDED_INTEGER',
        message: /"id" is beyond 2\^53.*as an int64/u,
      });
    },
  );
}

t.test("a StatefulSet's revisions and pods get the exact integers of its template", async (t) => {
  await runControllers(t, ['statefulset', 'serviceaccount']);
  const labels = { app: 'db' };
  const specWith = (seconds: bigint) => ({
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: { terminationGracePeriodSeconds: seconds as unknown as number, containers: [{ name: 'db', image: 'db' }] },
    },
  });
  const sets = exact.resource(statefulSets);
  const selection = { namespace: 'default', labelSelector: 'app=db' };
  await sets.create({ apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: at('db'), spec: specWith(max) });
  await until('the pod exists', async () => (await exact.resource(pods).list(selection)).items.length > 0);
  t.equal((await exact.resource(pods).get(at('db-0'))).spec.terminationGracePeriodSeconds, max);
  const revisions = exact.resource(controllerRevisions);
  const type = 'application/merge-patch+json';
  for (const { metadata } of (await revisions.list(selection)).items)
    await revisions.patch(metadata, { type, body: { revision: odd } });
  await sets.patch(at('db'), { type, body: { spec: specWith(max - 1n) } });
  await until('there are two revisions', async () => (await revisions.list(selection)).items.length === 2);
  const { items } = await revisions.list(selection);
  t.ok(items.some(({ data }) => stringifyExactJson(data).includes(String(max - 1n))));
});

async function runControllers(t: Test, controllers: readonly string[]): Promise<void> {
  const leaderElection = { ttlSeconds: 60 };
  const running = await startControllers({ client: exact, identity: 'only', controllers, leaderElection });
  t.teardown(() => running.close());
}

const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;
const idleSpec = (app: string, image = 'one') => ({
  replicas: 0,
  selector: { matchLabels: { app } },
  template: { metadata: { labels: { app } }, spec: { containers: [{ name: 'main', image }] } },
});

t.test('a controller overwrites an observedGeneration beyond 2^53', async (t) => {
  const sets = exact.resource(replicaSets);
  const set = await sets.create({
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: at('rs'),
    spec: idleSpec('rs'),
  });
  await sets.updateStatus({ ...set, status: { replicas: 0, observedGeneration: max as unknown as number } });
  await runControllers(t, ['replicaset']);
  await until('the status is written', async () => (await sets.get(at('rs'))).status?.observedGeneration === 1);
  t.equal((await sets.get(at('rs'))).status?.observedGeneration, 1);
});

t.test('a StatefulSet rolls out and back after the largest revision', async (t) => {
  await runControllers(t, ['statefulset']);
  const sets = exact.resource(statefulSets);
  const revisions = exact.resource(controllerRevisions);
  const history = async () => (await revisions.list({ namespace: 'default', labelSelector: 'app=last' })).items;
  const rollTo = async (image: string): Promise<string | undefined> => {
    const { generation } = (await sets.patch(at('last'), merge({ spec: idleSpec('last', image) }))).metadata;
    await until('it is observed', async () => (await sets.get(at('last'))).status?.observedGeneration === generation);
    return (await sets.get(at('last'))).status?.updateRevision;
  };
  await sets.create({ apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: at('last'), spec: idleSpec('last') });
  const first = await rollTo('one');
  for (const { metadata } of await history()) await revisions.patch(metadata, merge({ revision: max }));
  t.not(await rollTo('two'), first);
  t.equal(await rollTo('one'), first);
  t.equal((await history()).at(-1)?.revision, max);
});

t.test('the scheduler binds a pod whose toleration and deadlines are beyond 2^53', async (t) => {
  const resources = { cpu: '1', memory: '1Gi', pods: '10' };
  const node = await exact.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' } });
  await exact.resource(nodes).updateStatus({ ...node, status: { allocatable: resources, capacity: resources } });
  await runControllers(t, ['serviceaccount']);
  const scheduler = await startScheduler({ client: exact, identity: 'only' });
  t.teardown(() => scheduler.close());
  const seconds = max as unknown as number;
  const spread = {
    maxSkew: 1,
    topologyKey: 'zone',
    whenUnsatisfiable: 'ScheduleAnyway',
    nodeTaintsPolicy: 'Honor',
  } as const;
  const spec = {
    containers: [{ name: 'main', image: 'main' }],
    terminationGracePeriodSeconds: seconds,
    tolerations: [{ operator: 'Exists' }, { operator: 'Exists', effect: 'NoExecute', tolerationSeconds: seconds }],
    topologySpreadConstraints: [spread],
  } as const;
  await exact.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata: at('patient'), spec });
  await until('the pod is bound', async () => (await exact.resource(pods).get(at('patient'))).spec.nodeName);
  t.equal((await exact.resource(pods).get(at('patient'))).spec.nodeName, 'n1');
});
