/** Tests the kubelet's gRPC probes against a real gRPC health server. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { events, type PodSpec } from '@flotilla/api';
import { createRpcServer, grpc, healthService } from '@flotilla/wire';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

t.test('a gRPC probe queries the standard health service for the status of the named service', async (t) => {
  const { SERVING, NOT_SERVING } = grpc.health.v1.HealthCheckResponse.ServingStatus;
  let status = NOT_SERVING;
  const asked = new Set<string>();
  const rpc = createRpcServer('flotilla');
  rpc.add(healthService, {
    Check({ service }) {
      asked.add(service);
      return Promise.resolve({ status });
    },
  });
  const server = createServer((socket) => rpc.accept(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(async () => {
    server.close();
    await rpc.close(0);
  });
  const { port } = server.address() as AddressInfo;
  const bench = await openKubelet(t);
  // The health server runs in the test process. The pod uses hostNetwork so that its pod IP is the server's address.
  await bench.createPod('grpc', {
    hostNetwork: true,
    terminationGracePeriodSeconds: 0,
    containers: [
      main(sh('exec sleep 3600'), {
        readinessProbe: { grpc: { port, service: 'shop' }, periodSeconds: 1, failureThreshold: 1 },
      }),
    ],
  } as PodSpec);
  const messages = async () => (await bench.client.resource(events).list({ namespace: 'default' })).items;
  await until(async () => (await messages()).some(({ message }) => message?.includes('responded with "NOT_SERVING"')));
  status = SERVING;
  await bench.podUntil('grpc', isReady);
  t.same([...asked], ['shop']);
  status = NOT_SERVING;
  await bench.podUntil('grpc', (pod) => !isReady(pod));
});
