/**
 * Measures how quickly cluster DNS reflects a change: the time from sending an EndpointSlice update until a DNS client
 * on this machine resolves the new endpoint. The time includes the write through the API server to a three-member
 * store.
 */
import { Resolver } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { type EndpointSlice, endpointSlices, services } from '@flotilla/api';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { startCluster } from '#support/cluster.js';
import { withScope } from '#support/scope.js';

const namespace = 'default';
/**
 * The port of the LoadBalancer Service that exposes cluster DNS. It is above 1024 so that it can be bound without root.
 */
const port = 5353;
/** The addresses of the two DNS servers that back the cluster DNS address 10.96.0.10. */
const servers = ['10.243.0.2', '10.243.0.3'];

function sliceOf(name: string, addresses: readonly string[]): EndpointSlice {
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 53, protocol: 'UDP' }],
    endpoints: addresses.map((address) => ({ addresses: [address] })),
  };
}

/**
 * Starts a cluster and updates an EndpointSlice `changes` times.
 * @returns for each update, the milliseconds until DNS returned the new address
 */
export function freshnessMs(changes: number): Promise<readonly number[]> {
  return withScope(async (scope) => {
    const cluster = await startCluster(scope, { runtime: 'sandbox', kubelets: 1, schedulers: 1, controllers: 1 });
    const client = createApiClient({
      ...(await loadKubeconfig(cluster.kubeconfig)),
      transport: 'grpc',
      grpcEngine: 'builtin',
    });
    scope.teardown(() => client.close());
    const [allServices, allSlices] = [client.resource(services), client.resource(endpointSlices)];
    const common = { apiVersion: 'v1', kind: 'Service' };
    // Expose the DNS servers through a LoadBalancer Service, because this machine cannot reach them directly.
    const door = { name: 'door', namespace };
    await allServices.create({
      ...common,
      metadata: door,
      spec: { type: 'LoadBalancer', ports: [{ port, protocol: 'UDP' }] },
    });
    await allSlices.create(sliceOf('door', servers));
    await allServices.create({ ...common, metadata: { name: 'moving', namespace }, spec: { clusterIP: 'None' } });
    let slice = await allSlices.create(sliceOf('moving', ['10.9.0.1']));

    const resolver = new Resolver({ timeout: 1_000, tries: 1 });
    const isAnswer = async (address: string): Promise<boolean> => {
      const answer = await resolver.resolve4('moving.default.svc.cluster.local').catch(() => undefined);
      return answer?.[0] === address;
    };
    await until('the DNS answers on this machine', async () => {
      const address = (await allServices.get(door)).status?.loadBalancer?.ingress?.[0]?.ip;
      if (address === undefined) return false;
      resolver.setServers([`${address}:${port}`]);
      return isAnswer('10.9.0.1');
    });

    const tookMs: number[] = [];
    for (let i = 0; i < changes; i++) {
      const address = `10.9.${1 + Math.floor(i / 250)}.${1 + (i % 250)}`;
      const startMs = performance.now();
      slice = await allSlices.update({ ...slice, endpoints: [{ addresses: [address] }] });
      while (!(await isAnswer(address))) await sleep(1);
      tookMs.push(performance.now() - startMs);
    }
    return tookMs;
  });
}
