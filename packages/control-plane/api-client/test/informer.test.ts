/**
 * Tests informers against the in-memory API server, including a property test with broken watches, outages and
 * compactions.
 */
import { type ConfigMap, type KubeObject, ApiError, configMaps } from '@flotilla/api';
import { type ChangeHandlers, type MemoryServer, createInformer, createMemoryServer } from '@flotilla/api-client';
import { type ManualClock, createManualClock, createTaskGroup, seededRandomness, sleep } from '@flotilla/base';
import fc from 'fast-check';
import t from 'tap';

const names = ['a', 'b', 'c', 'd'];

function configMap(name: string, value: string): ConfigMap {
  const metadata = { name, namespace: 'default', labels: { parity: Number(value) % 2 === 0 ? 'even' : 'odd' } };
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { value } };
}

/**
 * Creates informer handlers that rebuild the set of objects from the notifications alone. The handlers throw on an
 * impossible sequence of notifications.
 */
function createFollower(): ChangeHandlers<KubeObject> & { readonly believed: Map<string, KubeObject> } {
  const believed = new Map<string, KubeObject>();
  const version = ({ metadata }: KubeObject): number => Number(metadata.resourceVersion);
  return {
    believed,
    added(object) {
      if (believed.has(object.metadata.name)) throw new Error(`${object.metadata.name} was added twice`);
      believed.set(object.metadata.name, object);
    },
    updated(old, object) {
      if (believed.get(object.metadata.name) !== old)
        throw new Error('an update has an old object that is not the last one reported');
      if (old.metadata.uid !== object.metadata.uid) throw new Error('an update changed the uid of the object');
      if (version(object) <= version(old)) throw new Error('a step back');
      believed.set(object.metadata.name, object);
    },
    deleted(object, { finalStateUnknown }) {
      const old = believed.get(object.metadata.name);
      if (!old) throw new Error('a deletion was reported for an unknown object');
      if (!finalStateUnknown && version(object) < version(old))
        throw new Error('a deletion has an older resourceVersion than the last update');
      believed.delete(object.metadata.name);
    },
  };
}

type Step =
  | { readonly does: 'write' | 'delete' | 'lapse'; readonly name: string; readonly value: string }
  | { readonly does: 'compact' | 'break' | 'down' | 'up' | 'reset' | 'advance' | 'tick' };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      does: fc.constant('write' as const),
      name: fc.constantFrom(...names),
      value: fc.nat({ max: 99 }).map(String),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      does: fc.constantFrom('delete' as const, 'lapse' as const),
      name: fc.constantFrom(...names),
      value: fc.constant('0'),
    }),
  },
  fc.record({
    does: fc.constantFrom(
      'compact' as const,
      'break' as const,
      'down' as const,
      'up' as const,
      'reset' as const,
      'advance' as const,
      'tick' as const,
    ),
  }),
);

async function take(server: MemoryServer, clock: ManualClock, step: Step): Promise<void> {
  const maps = server.client().resource(configMaps);
  const place = { namespace: 'default', name: 'name' in step ? step.name : '' };
  switch (step.does) {
    case 'write': {
      const exists = server.history.get('/configmaps', `default/${step.name}`) !== undefined;
      await (exists ? maps.update(configMap(step.name, step.value)) : maps.create(configMap(step.name, step.value)));
      break;
    }
    case 'delete':
      if (server.history.get('/configmaps', `default/${step.name}`)) await maps.delete(place);
      break;
    // Deletes an object while the watches are down and then compacts, so that only a relist can detect the deletion.
    case 'lapse':
      await take(server, clock, { does: 'down' });
      await take(server, clock, { ...step, does: 'delete' });
      server.history.compact();
      break;
    case 'compact':
      server.history.compact();
      break;
    case 'break':
      server.history.breakWatches();
      break;
    case 'reset':
      server.history.breakWatches(new Error('the connection was reset'));
      break;
    case 'down':
      server.intercept = ({ verb }) => {
        if (verb === 'list' || verb === 'watch') throw new Error('not now');
      };
      server.history.breakWatches();
      break;
    case 'up':
      server.intercept = () => undefined;
      break;
    case 'advance':
      await clock.advance(700);
      break;
    case 'tick':
      server.history.tick();
      break;
  }
}

for (const labelSelector of [undefined, 'parity=even']) {
  t.test(
    `an informer's cache converges to the server's state despite broken watches and compactions (selector: ${labelSelector})`,
    async () => {
      await fc.assert(
        fc.asyncProperty(fc.array(step, { maxLength: 40 }), fc.integer(), async (history, seed) => {
          const clock = createManualClock();
          const randomness = seededRandomness(seed);
          const server = createMemoryServer({ clock, randomness });
          const options = { namespace: 'default', labelSelector, clock, randomness };
          const informer = createInformer(server.client(), configMaps, options);
          const early = createFollower();
          informer.onChange(early);
          const group = createTaskGroup();
          informer.start(group);
          const late = createFollower();
          for (const [at, one] of history.entries()) {
            await take(server, clock, one);
            if (at === 20) informer.onChange(late);
          }
          server.intercept = () => undefined;
          await clock.advance(120_000);
          const selected = labelSelector === undefined ? {} : { labelSelector };
          const { items } = await server.client().resource(configMaps).list(selected);
          const texts = (objects: Iterable<KubeObject>) =>
            JSON.stringify([...objects].sort((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1)));
          if (texts(informer.list()) !== texts(items)) throw new Error('the cache differs from the server');
          if (texts(early.believed.values()) !== texts(items))
            throw new Error('the state that was reported to the handlers differs from the server');
          if (history.length > 20 && texts(late.believed.values()) !== texts(items))
            throw new Error('the state that was reported to the handlers that were added late differs from the server');
          await group.close();
          await group.stopped;
        }),
        { numRuns: 400 },
      );
    },
  );
}

t.test(
  "an informer's waitForRevision reaches a newer store revision even if the watched collection is idle or its watch lags",
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const informer = createInformer(server.client(), configMaps, { clock });
    const group = createTaskGroup();
    const { signal } = group;
    informer.start(group);
    await informer.waitForSync(signal);
    const wanted = server.history.tick();
    t.ok(informer.revision < wanted);
    const verbs: string[] = [];
    server.intercept = ({ verb }) => void verbs.push(verb);
    await informer.waitForRevision(wanted, signal);
    t.ok(informer.revision >= wanted);
    t.notOk(verbs.includes('list'), 'a watch is enough');

    server.history.holdWatches('/configmaps');
    await server.client().resource(configMaps).create(configMap('a', '1'));
    await informer.waitForRevision(server.history.revision, signal);
    t.equal(informer.size, 1, 'a watch that lags is given up for a list');
    await group.close();
  },
);

t.test('an informer with many objects waits longer for a slow watch before it lists them again', async (t) => {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  for (let i = 0; i < 100; i++)
    await server
      .client()
      .resource(configMaps)
      .create(configMap(`c${i}`, '1'));
  const informer = createInformer(server.client(), configMaps, { clock });
  const group = createTaskGroup();
  t.teardown(() => group.close());
  informer.start(group);
  await informer.waitForSync(group.signal);
  let lists = 0;
  server.intercept = async ({ verb }) => {
    if (verb === 'list') lists++;
    if (verb === 'watch') await sleep(clock, 1010);
  };
  const caughtUp = informer.waitForRevision(server.history.tick(), group.signal);
  for (let passedMs = 0; passedMs < 1100; passedMs += 10) await clock.advance(10);
  await caughtUp;
  t.equal(lists, 0);
});

t.test(
  'an informer advances its revision on bookmarks, and reports a watched deletion without finalStateUnknown',
  async (t) => {
    const server = createMemoryServer();
    const client = server.client();
    const informer = createInformer(client, configMaps);
    const group = createTaskGroup();
    informer.start(group);
    await informer.waitForSync(group.signal);
    await client.resource(configMaps).create(configMap('a', '1'));
    await informer.waitForRevision(server.history.revision, group.signal);
    t.equal(informer.byIndex('namespace', 'default').length, 1);
    const deleted = new Promise<unknown>((resolve) => {
      informer.onChange({ deleted: (object, how) => resolve([object.metadata.name, how]) });
    });
    await client.resource(configMaps).delete({ namespace: 'default', name: 'a' });
    t.same(await deleted, ['a', { finalStateUnknown: false }]);
    const revision = server.history.tick();
    server.history.bookmark();
    await informer.waitForRevision(revision, group.signal);
    t.equal(informer.size, 0);
    await group.close();
  },
);

t.test("an informer's task group fails if one of the informer's handlers throws", async (t) => {
  const server = createMemoryServer();
  const informer = createInformer(server.client(), configMaps);
  const group = createTaskGroup();
  informer.onChange({
    added() {
      throw new Error('a handler must not throw');
    },
  });
  await server.client().resource(configMaps).create(configMap('a', '1'));
  informer.start(group);
  await t.rejects(group.stopped, /a handler must not throw/);
  await group.close();
});

t.test("an informer's waitForSync rejects when its signal is aborted", async (t) => {
  const server = createMemoryServer();
  server.intercept = () => {
    throw new ApiError({ kind: 'Status', metadata: {}, reason: 'ServiceUnavailable', code: 503 });
  };
  const informer = createInformer(server.client(), configMaps);
  const group = createTaskGroup();
  informer.start(group);
  const stop = new AbortController();
  const waiting = informer.waitForSync(stop.signal);
  stop.abort();
  await t.rejects(waiting, /aborted while waiting/);
  await group.close();
});
