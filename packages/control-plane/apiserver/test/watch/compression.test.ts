/** Tests the compression of watches that begin with a list. */
import { constants, gunzipSync, inflateRawSync } from 'node:zlib';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
await client.create(configMaps, configMap('large', { text: 'x'.repeat(100_000) }));

const watch = `${configMaps}?watch=1&timeoutSeconds=1&allowWatchBookmarks=true`;
const watchList = `${watch}&sendInitialEvents=true&resourceVersionMatch=NotOlderThan`;
const headers = { 'accept-encoding': 'gzip' };
const protobuf = { accept: 'application/vnd.kubernetes.protobuf' };

t.test('only a streamed list is compressed, and only for a client that accepts gzip', async (t) => {
  const responses = Promise.all([
    client.send(watchList, { headers }),
    client.send(watchList, { headers: protobuf }),
    client.send(watch, { headers: { ...headers, ...protobuf } }),
  ]);
  await client.watch(watchList).next();
  await client.create(configMaps, configMap('later'));
  const [compressed, ...plain] = await responses;
  t.match(compressed.headers, { 'content-encoding': 'gzip', vary: 'Accept-Encoding' });
  t.ok(compressed.bytes.length < 10_000);
  const text = gunzipSync(compressed.bytes).toString();
  t.match(text, /"name":"large".*initial-events-end/su);
  t.match(text, '"name":"later"');
  // Browsers read only the first member of a gzip stream, and every client must see an event before the stream ends.
  const unfinished = compressed.bytes.subarray(10, -10);
  t.equal(inflateRawSync(unfinished, { finishFlush: constants.Z_SYNC_FLUSH }).toString(), text);
  for (const response of plain) t.equal(response.headers['content-encoding'], undefined);
});
