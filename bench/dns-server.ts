/**
 * Runs only the cluster DNS server, as a child process of the `dns.ts` benchmark. It sends its port to the parent, and
 * replies to every IPC message with the CPU time it has used.
 */
import { endpointSlices, namespaces, services } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { silentLogger } from '@flotilla/base';
import { startDns } from '@flotilla/dns';

const serviceCount = 1_000;

const client = createMemoryServer().client();
await client.resource(namespaces).create({
  apiVersion: 'v1',
  kind: 'Namespace',
  metadata: { name: 'shop' },
  spec: {},
});
for (let i = 0; i < serviceCount; i++) {
  const metadata = { name: `web-${i}`, namespace: 'shop' };
  const address = `10.96.${Math.floor(i / 250)}.${1 + (i % 250)}`;
  await client.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata,
    spec: { clusterIP: address, clusterIPs: [address], ports: [{ name: 'http', port: 80, protocol: 'TCP' }] },
  });
  await client.resource(endpointSlices).create({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { ...metadata, labels: { 'kubernetes.io/service-name': metadata.name } },
    addressType: 'IPv4',
    ports: [{ name: 'http', port: 8080, protocol: 'TCP' }],
    endpoints: [{ addresses: [`10.244.0.${1 + (i % 250)}`] }],
  });
}
const dns = await startDns({
  client,
  address: '127.0.0.1',
  port: 0,
  clusterDomain: 'cluster.local',
  servers: () => [],
  logger: silentLogger,
});
await dns.synced;
process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send?.({ cpuMs: (user + system) / 1000 });
});
process.once('disconnect', () => process.exit());
process.send?.({ port: dns.port });
