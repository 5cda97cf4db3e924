/**
 * A child process that measures the scheduler's memory use in a cluster of 15,000 nodes and 150,000 pods. The objects
 * are parsed from JSON, as they would be from a list response of the API server. The process waits until the scheduler
 * has bound one more pod, prints its peak memory use in MiB, and exits.
 */
import { readFileSync } from 'node:fs';
import { type KubeObject, pods } from '@flotilla/api';
import { type ApiClient, clientOver, createMemoryServer } from '@flotilla/api-client';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { startScheduler } from '@flotilla/scheduler';
import { node, pod } from './objects.ts';

const nodeCount = 15_000;
const podCount = 150_000;

/** Padding that makes each object about as large as it would be in a real cluster. */
const managedFields = [{ manager: 'kubelet', operation: 'Update', fieldsV1: { 'f:status': 'x'.repeat(700) } }];

function bytesOf(object: KubeObject, i: number): Buffer {
  const metadata = { ...object.metadata, resourceVersion: '1', managedFields };
  // Give each object its own buffer, as it would have when received from the network.
  return Buffer.from(JSON.stringify({ ...object, metadata: { ...metadata, uid: `uid-${i}` } }));
}

const made: Readonly<Record<string, () => Buffer[]>> = {
  nodes: () =>
    Array.from({ length: nodeCount }, (_none, i) =>
      bytesOf(node(`node-${i}`, { labels: { 'topology.kubernetes.io/zone': `zone-${i % 3}` } }), i),
    ),
  pods: () =>
    Array.from({ length: podCount }, (_none, i) => {
      const { spec, ...rest } = pod(`pod-${i}`, { cpu: '100m', memory: '100Mi', labels: { app: `app-${i % 500}` } });
      return bytesOf({ ...rest, spec: { ...spec, nodeName: `node-${i % nodeCount}` } } as KubeObject, i);
    }),
};

function crowded(client: ApiClient): ApiClient {
  const { transport } = client;
  return clientOver(
    {
      ...transport,
      async list(ref, options) {
        const listed = await transport.list(ref, options);
        const { keep = (item: KubeObject) => item } = options;
        const read = (bytes: Buffer): KubeObject => keep(JSON.parse(bytes.toString()) as KubeObject);
        const items = made[ref.resource]?.().map(read) ?? [];
        return { ...listed, items: [...listed.items, ...items] };
      },
    },
    { fieldManager: 'test', fence: undefined },
  );
}

const server = createMemoryServer();
const client = server.client();
await client.resource(pods).create(pod('last', { cpu: '1' }));
const scheduler = await startScheduler({ client: crowded(server.client()), identity: 's' });
for await (const { object } of client.resource(pods).watch({ resourceVersion: '0' })) {
  if ((object as ReturnType<typeof pod>).spec.nodeName !== undefined) break;
}
const [, peakKiB] = /^VmHWM:\s+(\d+) kB$/mu.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
reportMeasurement(
  { comment: (text) => void process.stdout.write(`${text}\n`) },
  'peak memory of a scheduler with 150,000 pods',
  Number(peakKiB) / 1024,
);
await scheduler.close();
process.exit(0);
