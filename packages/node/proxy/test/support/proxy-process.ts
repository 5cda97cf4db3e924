/**
 * A program that runs a proxy in a separate process, for tests that kill the proxy. It serves one cluster IP, and
 * prints `serving` once it has bound the port.
 */
import { endpointSlices, services } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { startProxy } from '@flotilla/proxy';

const [, , clusterIP = '', endpoint = '', portText] = process.argv;
const port = Number(portText);
const client = createMemoryServer().client();
await client.resource(services).create({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'web', namespace: 'default' },
  spec: { clusterIP, ports: [{ port, protocol: 'TCP' }] },
});
await client.resource(endpointSlices).create({
  apiVersion: 'discovery.k8s.io/v1',
  kind: 'EndpointSlice',
  metadata: { name: 'web', namespace: 'default', labels: { 'kubernetes.io/service-name': 'web' } },
  addressType: 'IPv4',
  ports: [{ name: '', port, protocol: 'TCP' }],
  endpoints: [{ addresses: [endpoint], conditions: { ready: true } }],
});
const proxy = await startProxy({ nodeName: 'owner', client, logger: silentLogger });
await until(() => proxy.routes().some(({ listening }) => listening));
process.stdout.write('serving\n');
