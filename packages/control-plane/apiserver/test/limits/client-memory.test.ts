/** Tests the bound on the memory that all clients of an API server hold together. */
import { once } from 'node:events';
import { type ClientHttp2Stream, connect } from 'node:http2';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import { flotilla } from '@flotilla/wire';
import t from 'tap';
import type { Watcher } from '../../dist/cache/watcher.js';
import { startCluster } from '../support/cluster.ts';
import { openFedCache } from '../support/fed-cache.ts';
import { configMap, configMaps } from '../support/objects.ts';

const mebibyte = 2 ** 20;
const selects = (): boolean => true;

/** Reads until the watcher ends or sends a bookmark, and returns the names of the objects. */
async function readNames(watcher: Watcher): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const batch of watcher) {
    for (const output of batch) {
      if (output.type === 'BOOKMARK') return [...names, `bookmark ${output.revision}`];
      names.push(output.version.fields['metadata.name'] ?? '');
    }
  }
  return names;
}

t.test('at the bound, stalled watchers fall back to the history, and lose no event and no bookmark', async (t) => {
  const { cache, memory, commit, prefix } = await openFedCache(t, { memoryBytes: mebibyte });
  const watchers = Array.from({ length: 100 }, () => cache.watch({ prefix, selects, after: cache.revision }));
  const names = Array.from({ length: 60 }, (_, index) => `object-${index}`);
  let mostBytes = 0;
  for (const name of names) {
    commit({ name, bytes: 20_000 });
    mostBytes = Math.max(mostBytes, memory.heldBytes);
  }
  for (const watcher of watchers) watcher.bookmark(cache.revision);
  t.ok(mostBytes > mebibyte / 2 && mostBytes <= mebibyte, `${mostBytes} bytes were held`);
  const seen = await Promise.all(watchers.map(readNames));
  t.strictSame([...new Set(seen.map(String))], [String([...names, `bookmark ${cache.revision}`])]);
  t.equal(memory.heldBytes, 0);
});

t.test('a watcher that falls back in the middle of a revision gets each of its events once', async (t) => {
  const { cache, commit, prefix } = await openFedCache(t, { memoryBytes: mebibyte });
  const watcher = cache.watch({ prefix, selects, after: cache.revision });
  commit(...['a', 'b', 'c'].map((name) => ({ name, bytes: 200_000 })));
  t.match((await watcher.next()).value, { length: 1 });
  commit({ name: 'd' });
  watcher.bookmark(cache.revision);
  commit({ name: 'e', bytes: mebibyte });
  t.strictSame(await readNames(watcher), ['b', 'c', 'd', 'e', `bookmark ${cache.revision}`]);
});

t.test('a watcher whose dropped events have left the history ends instead of skipping them', async (t) => {
  const { cache, commit, prefix } = await openFedCache(t, { memoryBytes: mebibyte, windowCapacity: 8 });
  const watcher = cache.watch({ prefix, selects, after: cache.revision });
  for (let index = 0; index < 20; index++) commit({ name: `object-${index}`, bytes: 200_000 });
  t.strictSame(await readNames(watcher), []);
});

t.test(
  'at the bound, a watch waits for its next batch until the clients that have stalled are disconnected',
  async (t) => {
    const { cache, clock, memory, commit, prefix } = await openFedCache(t, { memoryBytes: mebibyte });
    commit({ name: 'large', bytes: 300_000 });
    const counts = { served: 0, disconnected: 0 };
    for (let index = 0; index < 6; index++) {
      const watcher = cache.watch({ prefix, selects, disconnect: () => counts.disconnected++ });
      void watcher.next().then(() => counts.served++);
    }
    const settle = async (): Promise<void> => {
      for (let turn = 0; turn < 20; turn++) await nextTurn();
    };
    await settle();
    await clock.advance(1_500);
    t.strictSame(counts, { served: 4, disconnected: 0 });
    await clock.advance(500);
    await settle();
    t.strictSame(counts, { served: 6, disconnected: 4 });
    t.ok(memory.heldBytes < mebibyte);
  },
);

t.test("clients that don't read are disconnected at the bound, and others are served", async (t) => {
  const cluster = await startCluster({ clientMemoryBytes: 2 * mebibyte });
  const session = connect(`https://${cluster.server.address}`, {
    ca: cluster.authority.ca,
    servername: 'localhost',
    ...cluster.admin,
    settings: { initialWindowSize: 0 },
  });
  t.teardown(() => (session.destroy(), cluster.stop()));
  const client = cluster.client();
  for (let index = 0; index < 20; index++)
    await client.create(configMaps, configMap(`big-${index}`, { text: 'x'.repeat(500_000) }));
  const ref = { version: 'v1', resource: 'configmaps', namespace: 'default' };
  const message = flotilla.v1.WatchRequest.encode({ ref }).finish();
  const grpcHead = {
    ':method': 'POST',
    ':path': '/flotilla.v1.Resources/Watch',
    'content-type': 'application/grpc',
    te: 'trailers',
  };
  const stalls: Readonly<Record<string, () => ClientHttp2Stream>> = {
    'a list': () => session.request({ ':path': configMaps }),
    'a watch': () => session.request({ ':path': `${configMaps}?watch=1` }),
    'a gRPC watch': () =>
      session.request(grpcHead).end(Buffer.concat([Buffer.from([0, 0, 0, 0, message.length]), message])),
  };
  for (const [name, open] of Object.entries(stalls)) {
    const streams = Array.from({ length: 6 }, () => open().on('error', () => undefined));
    await until(`${name} is reset`, () => streams.some(({ closed }) => closed));
    for (const stream of streams) stream.close();
    t.equal((await client.get(configMaps)).json.items.length, 20, `after ${name}`);
  }

  const accept = 'application/vnd.kubernetes.protobuf';
  const unread = session.request({ ':path': configMaps, accept }).on('error', () => undefined);
  await once(unread, 'response');
  t.equal(
    (await client.send(configMaps, { headers: { accept } })).code,
    429,
    'a second response that is built in full is refused',
  );
  const large = configMap('large', { text: 'x'.repeat(100_000) });
  t.equal((await client.create(`${configMaps}?dryRun=All`, large)).code, 429, 'so is a large request');
  t.equal((await client.create(configMaps, configMap('small'))).code, 201, 'but not a small one');
  unread.close();
  await until('the memory is released', async () => (await client.send(configMaps, { headers: { accept } })).code, {
    equals: 200,
  });
});
