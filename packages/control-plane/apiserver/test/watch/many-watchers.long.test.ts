/** Tests that the API server serves many clients that start watching a large collection at the same time. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const objectCount = 4_900;
const watcherCount = sized({ small: 20, full: 200 });
const cluster = await startCluster();
t.teardown(() => cluster.stop());

/**
 * The source of the worker thread that runs the watch clients, each of which reads 4 MB. As in a real cluster, the
 * clients do not share the API server's event loop.
 */
const watchers = `
const { workerData, parentPort } = require('node:worker_threads');
const { request } = require('node:https');
const { address, path, count, expected, ...tls } = workerData;
const [host, port] = address.split(':');
const watch = () => new Promise((resolve) => {
  let lines = 0;
  const call = request({ host, port, path, servername: 'localhost', agent: false, ...tls }, (response) => {
    response.on('data', (chunk) => {
      for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, end + 1)) lines++;
      if (lines >= expected) { resolve(response.statusCode + ': all'); call.destroy(); }
    });
    response.on('close', () => resolve(response.statusCode + ': ended after ' + lines));
  });
  call.on('error', (error) => resolve(error.message));
  call.end();
});
Promise.all(Array.from({ length: count }, watch)).then((outcomes) => parentPort.postMessage(outcomes));
`;

t.test(
  `${watcherCount} clients that start watching 4,900 objects at the same time each receive every object`,
  async (t) => {
    const client = cluster.client();
    let next = 0;
    // A create that fails because of a stalled disk is retried, because the watchers wait for every object.
    const create = async (name: string): Promise<void> => {
      const { code, text } = await client.create(configMaps, configMap(name, { a: 'x'.repeat(500) }));
      if (code === 201 || code === 409) return;
      if (code !== 503 && code !== 504) throw new Error(text);
      t.comment(text);
      await create(name);
    };
    const createMany = async (): Promise<void> => {
      while (next < objectCount) await create(`map-${next++}`);
    };
    await Promise.all(Array.from({ length: 64 }, createMany));
    const { address } = cluster.server;
    const workerData = {
      address,
      path: `${configMaps}?watch=true&timeoutSeconds=600`,
      count: watcherCount,
      expected: objectCount,
      ca: cluster.authority.ca,
      ...cluster.admin,
    };
    const worker = new Worker(watchers, { eval: true, workerData });
    const [outcomes] = (await once(worker, 'message')) as [string[]];
    await worker.terminate();
    t.strictSame([...new Set(outcomes)], ['200: all']);
  },
);
