/**
 * Tests `followObjects`, which gives the live view its nodes and pods, and which switches from watching to counting
 * when there are many.
 */
import { pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import { followObjects } from '../../dist/view/followed-objects.js';

t.test(
  'followObjects switches from watching pods to counting them above maxFollowed pods, and switches back at half that number',
  async (t) => {
    const server = createMemoryServer();
    const api = server.client();
    const client = api.resource(pods);
    const named = (name: string) => ({ name, namespace: 'default' });
    const create = (name: string) =>
      client.create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: named(name),
        spec: { containers: [{ name: 'main', image: 'web' }] },
      });
    let changes = 0;
    const objects = followObjects(api, { onChange: () => changes++, maxFollowed: 2 });
    t.teardown(() => objects.close());
    const look = async () => {
      // One iteration of the event loop is enough for the in-memory server's watch to deliver its events.
      await new Promise(setImmediate);
      const view = await objects.read(new AbortController().signal);
      return view.counted?.pods ?? view.pods.map(({ name }) => name);
    };

    await create('a');
    await create('b');
    t.same(await look(), ['a', 'b']);
    await create('c');
    t.equal(await look(), 3);
    changes = 0;
    for (const name of ['d', 'e']) await create(name);
    t.equal(await look(), 5);
    t.equal(changes, 1, 'only the count has changed');
    for (const name of ['e', 'd', 'c']) await client.delete(named(name));
    t.equal(await look(), 2, 'a cluster near the limit does not switch back and forth');
    await client.delete(named('b'));
    t.same(await look(), ['a']);
  },
);
