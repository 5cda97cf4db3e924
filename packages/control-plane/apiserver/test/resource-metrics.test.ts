/** Tests the limit on the stats summary from which the API server takes a node's resource metrics. */
import { Readable } from 'node:stream';
import { createManualClock, silentLogger } from '@flotilla/base';
import t from 'tap';
import { resourceMetricsHandlers } from '../dist/subresources/resource-metrics.js';

async function countMetrics(summaryBytes: number): Promise<number | undefined> {
  const node = { cpu: { time: '2026-01-01T00:00:00Z', usageNanoCores: 1 }, memory: { workingSetBytes: 1 } };
  const summary = Buffer.from(JSON.stringify({ node }).padEnd(summaryBytes));
  const handlers = resourceMetricsHandlers({
    registry: { list: () => ({ versions: [{ bytes: Buffer.from('{"metadata":{"name":"n1"}}') }] }) },
    kubelets: { addressOf: () => ({}), get: () => Object.assign(Readable.from([summary]), { statusCode: 200 }) },
    clock: createManualClock(),
    logger: silentLogger,
    whyDisabled: () => undefined,
  } as never);
  return (await handlers['nodes.metrics.k8s.io/']?.list?.({ name: '' } as never, {} as never))?.length;
}

await t.test("a kubelet's stats summary may have 16 MiB, and a node with a larger one has no metrics", async (t) => {
  t.strictSame([await countMetrics(16 << 20), await countMetrics((16 << 20) + 1)], [1, 0]);
});
