/**
 * Tests that the `auto` transport falls back to REST on kube-apiserver. That server responds to a gRPC call as it does
 * to any unknown path: with 403, or with 404 for administrators.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { Duplex } from 'node:stream';
import { endpointSlices } from '@flotilla/api';
import { createApiClient, isUnimplemented } from '@flotilla/api-client';
import t from 'tap';

const head = {
  apiVersion: 'discovery.k8s.io/v1',
  kind: 'EndpointSlice',
  metadata: { namespace: 'default', name: 'one' },
};
const slice = { ...head, addressType: 'IPv4', endpoints: [], ports: [] };
const sent = { ...slice, endpoints: null };
let refusal = 0;
let grpcCalls = 0;
const rest = createServer(({ method }, response) =>
  response.end(JSON.stringify(method === 'GET' ? { items: [sent] } : sent)),
);
const grpc = createHttp2Server((_request, response) => {
  grpcCalls++;
  response.writeHead(refusal, { 'content-type': 'application/json' }).end('{"kind":"Status"}');
});
const server = createTcpServer((socket) =>
  socket.once('data', (first) => {
    socket.pause().unshift(first);
    const isHttp2 = first.toString().startsWith('PRI');
    const connection = Duplex.from({ readable: socket, writable: socket }).on('error', () => socket.destroy());
    (isHttp2 ? grpc : rest).emit('connection', connection);
  }),
);
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close());

for (const grpcEngine of ['builtin', 'grpc-js'] as const) {
  for (const code of [403, 404]) {
    t.test(
      `${grpcEngine}: the auto transport sends all calls over REST after a gRPC call gets HTTP ${code}`,
      async (t) => {
        [refusal, grpcCalls] = [code, 0];
        const { port } = server.address() as AddressInfo;
        const client = createApiClient({ grpcEngine, server: `http://127.0.0.1:${port}` });
        t.teardown(() => client.close());
        const resource = client.withBatchedWrites().resource(endpointSlices);
        t.strictSame((await resource.list()).items, [slice]);
        t.strictSame(await resource.create(slice), slice);
        t.equal(grpcCalls, 1);
        t.ok(await client.transport.elections?.grant(5, {}).catch(isUnimplemented), 'electors use a plain Lease');
      },
    );
  }
}
