/** Tests that API clients and controllers keep 64-bit integers exact, against a real API server. */
import { controllerRevisions, pods, statefulSets } from '@flotilla/api';
import { createApiClient } from '@flotilla/api-client';
import { stringifyExactJson } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { startControllers } from '@flotilla/controllers';
import t from 'tap';
import { startTestApiServer, tokens } from './api-server.ts';

const server = await startTestApiServer();
const access = { server: server.url, tls: { ca: server.authority, serverName: 'localhost' }, token: tokens.admin };
const exact = createApiClient({ ...access, transport: 'grpc', largeIntegers: 'bigint' });
t.teardown(() => (exact.close(), server.stop()));

const max = 2n ** 63n - 1n;
const odd = 2n ** 53n + 1n;
const at = (name: string) => ({ namespace: 'default', name });
const revisionOf = (name: string, data: unknown) =>
  ({ apiVersion: 'apps/v1', kind: 'ControllerRevision', metadata: at(name), revision: 1, data }) as const;

for (const transport of ['grpc', 'rest'] as const) {
  t.test(
    `over ${transport}, a program reads numbers, and its writes keep the integers that it leaves alone`,
    async (t) => {
      const resource = server.client(transport).resource(controllerRevisions);
      const data = { id: odd, twins: [max, max - 1n] };
      await resource.create(revisionOf(transport, data));
      const read = structuredClone(await resource.get(at(transport)));
      t.strictSame(read.data, { id: 2 ** 53, twins: [2 ** 63, 2 ** 63] });
      // These writes are batched together over gRPC.
      await Promise.all([
        resource.update({ ...read, revision: 2 }),
        t.rejects(resource.update({ ...read, metadata: at(transport), data: { twins: [2 ** 63] } }), {
          code: 'API_ROUNDED_INTEGER',
        }),
      ]);
      await resource.patch(at(transport), {
        type: 'application/merge-patch+json',
        body: { data: read.data, revision: 3 },
      });
      const stored = await exact.resource(controllerRevisions).get(at(transport));
      t.strictSame([stored.revision, stored.data], [3, data]);
      await t.rejects(resource.update(read), { status: { reason: 'Conflict' } });
      await t.rejects(resource.create(revisionOf('copy', read.data)), { message: /"id" is beyond 2\^53/u });
    },
  );
}

t.test("a StatefulSet's revisions and pods get the exact integers of its template", async (t) => {
  const running = await startControllers({
    client: exact,
    identity: 'only',
    controllers: ['statefulset', 'serviceaccount'],
    leaderElection: { ttlSeconds: 60 },
  });
  t.teardown(() => running.close());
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
