/** Tests that an API server adds a process under load and removes it afterwards, without failing a request. */
import { setTimeout as sleep } from 'node:timers/promises';
import { configMaps } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { configMap, startControlPlane } from './api-processes.ts';

const fourCores = `import os from 'node:os'; os.availableParallelism = () => 4;`;
const env = {
  FLOTILLA_NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(fourCores).replaceAll("'", '%27')}`,
};

t.test('a worker comes and goes with the load, and no request fails', async (t) => {
  const { connect, workers } = await startControlPlane(t, { processes: 'one' }, { env });
  t.same(workers(), []);
  let [pauseMs, created, isOver] = [0, 0, false];
  const failures: unknown[] = [];
  const write = async (client: ApiClient): Promise<void> => {
    const { metadata } = await client.resource(configMaps).create(configMap(`load-${created++}`));
    await client.resource(configMaps).get(metadata);
    await client.resource(configMaps).delete(metadata);
  };
  const keepWriting = async (client: ApiClient): Promise<void> => {
    for (; !isOver; await sleep(pauseMs)) await write(client).catch((error: unknown) => failures.push(error));
  };
  const clients = [connect({ transport: 'grpc', spreadsWrites: true }), connect({ transport: 'rest' })];
  const writers = clients.flatMap((client) => Array.from({ length: 20 }, () => keepWriting(client)));
  t.teardown(() => void (isOver = true));

  const late = new Map<unknown, ApiClient>();
  for (const grpcEngine of ['builtin', 'grpc-js'] as const) {
    late.clear();
    await until('a second process serves', async () => {
      await sleep(500);
      const client = connect({ transport: 'grpc', grpcEngine });
      return late.set(await client.transport.identify?.({}), client).size === 2;
    });
    writers.push(...[...late.values()].map(keepWriting));
  }
  await sleep(5_000);
  t.equal(workers().length, 1);

  pauseMs = 5_000;
  for (let seconds = 0; seconds < 300 && workers().length > 0; seconds++) await sleep(1_000);
  t.same(workers(), []);
  await sleep(5_000);
  isOver = true;
  await Promise.all(writers);
  t.same(failures, []);
});
