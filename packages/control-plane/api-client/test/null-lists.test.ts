/**
 * Tests that the client converts null lists to empty arrays. kube-apiserver sends a nil Go slice as null, unless its
 * field is `omitempty`.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Kind, csiNodes, endpointSlices, pods } from '@flotilla/api';
import { createApiClient } from '@flotilla/api-client';
import t from 'tap';

let served: object = {};
const server = createServer(({ url = '', method }, response) => {
  if (url.includes('watch=true')) response.end(`${JSON.stringify({ type: 'ADDED', object: served })}\n`);
  else if (method === 'GET' && !url.includes('/one')) response.end(JSON.stringify({ items: [served] }));
  else response.end(JSON.stringify(served));
});
await once(server.listen(0, '127.0.0.1'), 'listening');
const client = createApiClient({
  transport: 'rest',
  server: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
});
t.teardown(() => {
  client.close();
  server.close();
});

const metadata = { namespace: 'default', name: 'one' };
const cases: readonly (readonly [Kind, (list: readonly never[] | null) => object])[] = [
  [endpointSlices, (list) => ({ endpoints: list, ports: list, unknown: null })],
  [csiNodes, (list) => ({ spec: { drivers: list } })],
  [pods, (list) => ({ spec: { volumes: [{ name: 'a', projected: { sources: list } }] } })],
];

for (const [kind, contentWith] of cases) {
  t.test(`the REST client converts null list fields in ${kind.plural} to empty arrays`, async (t) => {
    const head = { apiVersion: kind.apiVersion, kind: kind.kind, metadata };
    served = { ...head, ...contentWith(null) };
    const wanted = { ...head, ...contentWith([]) };
    const resource = client.resource(kind);
    t.strictSame(await resource.get(metadata), wanted);
    t.strictSame(await resource.create(head), wanted);
    t.strictSame((await resource.list()).items, [wanted]);
    t.strictSame((await resource.list({ keep: (object) => structuredClone(object) })).items, [wanted]);
    const events: unknown[] = [];
    for await (const event of resource.watch()) events.push(event);
    t.strictSame(events, [{ type: 'ADDED', object: wanted }]);
  });
}
