/** Tests the guarantees of a reconciler: fresh caches, deadlines, visible failures, finalizers and filters. */
import { type ConfigMap, configMaps, forbidden, leases, secrets } from '@flotilla/api';
import { type ApiClient, type Transport, clientOver, createMemoryServer } from '@flotilla/api-client';
import {
  type ControllerOptions,
  type ReconcileContext,
  type ReconcilerOptions,
  generationChanged,
  mergeConditions,
  runController,
} from '@flotilla/api-client/controller';
import { type LogFields, createManualClock, silentLogger, sleep } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';

const at = { namespace: 'default', name: 'a' };
const finalizer = 'example.com/cleanup';
const map = (metadata: object = {}) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { ...at, ...metadata } });
const secret = (metadata: object = {}) => ({ ...map(metadata), kind: 'Secret' });
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

/** Starts a server that has the ConfigMap `a`. The controller gets each watch event `lagMs` late. */
async function startBench(t: Test, lagMs = 0) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const admin = server.client();
  const maps = admin.resource(configMaps);
  await maps.create(map());
  const watch: Transport['watch'] = async function* (ref, options) {
    for await (const event of admin.transport.watch(ref, options)) {
      if (event.type !== 'BOOKMARK') await sleep(clock, lagMs, options.signal);
      yield event;
    }
  };
  const client = clientOver({ ...admin.transport, watch }, { fieldManager: 'other', fence: undefined });
  const warnings: LogFields[] = [];
  let port: unknown;
  const warn = (message: string, fields?: LogFields): void => void warnings.push({ message, ...fields });
  const logger = {
    ...silentLogger,
    warn,
    error: warn,
    info: (_: string, fields?: LogFields) => void (port ??= fields?.['port']),
  };
  const start = async (options: Omit<ReconcilerOptions<ConfigMap>, 'kind'> & Partial<ControllerOptions>) => {
    const stop = new AbortController();
    const running = runController({
      name: 'controller',
      kind: configMaps,
      endpoints: false,
      client,
      clock,
      logger,
      signal: stop.signal,
      ...options,
    });
    t.teardown(() => (stop.abort(), running));
    if (options.endpoints) await until(() => port !== undefined);
    await clock.advance(1000);
  };
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${Number(port)}${path}`)).text();
  return { clock, server, admin, maps, warnings, start, get };
}

const endpoints = { host: '127.0.0.1', port: 0 };
const labels = { selected: 'yes' };
const fresh = { name: 'new', labels };
const create =
  (metadata: object, options = {}) =>
  (client: ApiClient) =>
    client.resource(secrets).create(secret(metadata), options);

const writes: Record<string, readonly [waits: boolean, write: (client: ApiClient) => Promise<unknown>]> = {
  'a patch of the object': [true, (client) => client.resource(configMaps).patch(at, merge({ data: { id: '1' } }))],
  'a creation with a generated name': [true, create({ name: undefined, generateName: 'a-', labels })],
  'a creation whose response is lost': [true, create({ name: 'lost', labels })],
  'a creation that is not awaited': [true, async (client) => void create(fresh)(client)],
  'a deletion': [true, (client) => client.resource(secrets).delete(at)],
  'a patch that leaves the selector': [
    true,
    (client) => client.resource(secrets).patch(at, merge({ metadata: { labels: null } })),
  ],
  'a patch that changes nothing': [false, (client) => client.resource(secrets).patch(at, merge({}))],
  'a rejected write': [false, create({ labels })],
  'a dry run': [false, create(fresh, { dryRun: true })],
  'a write outside the selector': [false, create({ name: 'new' })],
  'a write in another namespace': [false, create({ ...fresh, namespace: 'other' })],
  'a write of an unwatched kind': [
    false,
    (client) => client.resource(leases).create({ ...map(), apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' }),
  ],
};
for (const [what, [waits, write]] of Object.entries(writes)) {
  t.test(`after ${what}, the next reconcile ${waits ? 'waits' : 'does not wait'} for the cache`, async (t) => {
    for (const fieldSelector of [undefined, 'type=Opaque']) {
      const { admin, server, clock, start } = await startBench(t, 2000);
      await create({ labels })(admin);
      server.interceptAnswer = ({ body }) => {
        if (JSON.stringify(body).includes('"lost"')) throw new Error('the connection broke');
      };
      let calls = 0;
      await start({
        namespace: 'default',
        owns: [{ kind: secrets, labelSelector: 'selected=yes', fieldSelector }],
        async reconcile(_, { client }) {
          if (++calls > 1) return undefined;
          await write(client);
          return { requeueAfterMs: 0 };
        },
      });
      t.equal(calls, waits ? 1 : 2);
      await clock.advance(2000);
      t.equal(calls, 2);
    }
  });
}

t.test('the wait for a cache occupies no worker, and ends with a warning after a minute', async (t) => {
  const { maps, clock, warnings, start } = await startBench(t, Infinity);
  await maps.create(map({ name: 'b' }));
  let calls = 0;
  await start({
    workers: 1,
    async reconcile({ metadata }, { client }) {
      await client.resource(configMaps).patch(metadata, merge({ data: { calls: String(++calls) } }));
      return { requeueAfterMs: 0 };
    },
  });
  t.equal(calls, 2);
  await clock.advance(60_000);
  t.equal(calls, 4);
  t.match(warnings, [{ message: /stale/, key: 'default/a' }]);
});

t.test(
  'a hung reconcile loses its worker and its writes, fails /livez, and blocks its object even in the next term',
  async (t) => {
    const { server, maps, clock, warnings, start, get } = await startBench(t);
    await maps.create(map({ name: 'b' }));
    const release = new AbortController();
    const seen: string[] = [];
    let hung: ReconcileContext | undefined;
    await start({
      workers: 1,
      endpoints,
      endsTermOnExpiry: true,
      async reconcile({ metadata: { name } }, context) {
        seen.push(name);
        hung ??= context;
        if (name === 'a') await sleep(clock, Infinity, release.signal);
      },
    });
    await clock.advance(60_000);
    t.same(seen, ['a', 'b']);
    t.ok(hung?.signal.aborted);
    await t.rejects(async () => await hung?.client.withBatchedWrites().resource(configMaps).delete(at), {
      code: 'RECONCILE_TIMEOUT',
    });
    t.match(warnings, [{ key: 'default/a', reason: /deadline/ }]);
    t.equal(await get('/livez'), 'ok');
    server.elections.deposeLeader('controller');
    await clock.advance(60_000);
    t.same(seen, ['a', 'b', 'b']);
    t.match(await get('/livez'), 'workers failed: the reconcile of default/a');
    t.match(await get('/metrics'), 'controller_runtime_reconcile_errors_total{controller="controller"} 1');
    release.abort();
    await clock.advance(1000);
    t.same(seen, ['a', 'b', 'b', 'a']);
    t.equal(await get('/livez'), 'ok');
  },
);

t.test('a reconcile cannot write after its replica has lost an unfenced election', async (t) => {
  const { server, admin, clock, start } = await startBench(t);
  let outcome: unknown;
  await start({
    client: server.client({ elections: false }),
    async reconcile(_, { client, signal }) {
      await sleep(clock, Infinity, signal);
      [outcome] = await Promise.allSettled([create({})(client)]);
    },
  });
  await admin
    .resource(leases)
    .patch({ namespace: 'kube-system', name: 'controller' }, merge({ spec: { holderIdentity: 'rival' } }));
  await clock.advance(5000);
  t.match(outcome, { reason: { code: 'NOT_LEADER' } });
});

t.test('a bug is logged with its stack at once, and a conflict when it persists', async (t) => {
  const { maps, clock, warnings, start } = await startBench(t);
  await maps.patch(at, merge({ data: { value: 'edited' } }));
  let calls = 0;
  await start({
    reconcile: async function usersCode(_, { client }) {
      if (++calls === 1) throw new TypeError('typo');
      await client.resource(configMaps).apply({ ...map(), data: { value: 'wanted' } });
    },
  });
  await clock.advance(2000);
  t.match(warnings, [
    { reason: 'typo', stack: /usersCode/ },
    { reason: /conflict/, stack: /usersCode/, retries: 8 },
  ]);
});

t.test('a result that is not a Requeue is ignored with a warning', async (t) => {
  for (const result of [map(), true, { requeueAfterMs: NaN }, { requeueAfterMs: '5' }]) {
    const { warnings, start } = await startBench(t);
    let calls = 0;
    await start({ reconcile: async () => (++calls < 3 ? (result as never) : undefined) });
    t.equal(calls, 1);
    t.match(warnings, [{ message: /ignoring the result/ }]);
  }
});

t.test(
  'the finalizer precedes the first reconcile, and stays until finalize has finished, despite a filter',
  async (t) => {
    for (const others of [[], ['example.com/other']]) {
      const { maps, clock, start } = await startBench(t, 100);
      await maps.patch(at, merge({ metadata: { finalizers: others } }));
      const seen: unknown[] = [];
      await start({
        finalizer,
        filter: () => false,
        reconcile: async ({ metadata }) => void seen.push(metadata.finalizers),
        async finalize(_, { client }) {
          if (seen.push('finalize') === 2) throw new Error('not yet');
          await client.resource(configMaps).patch(at, merge({ data: { step: String(seen.length) } }));
          return seen.length === 3 ? { requeueAfterMs: 100 } : undefined;
        },
      });
      await maps.delete(at);
      await clock.advance(2000);
      t.same(seen, [[...others, finalizer], 'finalize', 'finalize', 'finalize']);
      t.same(
        (await maps.list()).items.flatMap(({ metadata }) => metadata.finalizers),
        others,
      );
    }
  },
);

t.test(
  'only selected objects are reconciled, and one that leaves the selector with the finalizer is reported',
  async (t) => {
    const { maps, clock, warnings, start } = await startBench(t);
    const { metadata } = await maps.create(map(fresh));
    const seen = new Set<string>();
    await start({
      labelSelector: 'selected=yes',
      finalizer,
      reconcile: async (object) => void seen.add(object.metadata.name),
      finalize: async () => void seen.add('finalize'),
    });
    await maps.patch(metadata, merge({ metadata: { labels: null } }));
    await clock.advance(1000);
    t.same([...seen], ['new']);
    t.match(warnings, [{ message: /no longer selected/, key: 'default/new' }]);
  },
);

t.test('a filter drops updates, but not a recreated object or an update for which it throws', async (t) => {
  const { maps, clock, warnings, start } = await startBench(t);
  const seen: unknown[] = [];
  await start({
    filter: (_, { data }) => JSON.parse(data?.['passes'] ?? 'false') === true,
    reconcile: async ({ data }) => void seen.push(data?.['passes'] ?? 'created'),
  });
  for (const passes of ['false', 'true', 'broken']) {
    await maps.patch(at, merge({ data: { passes } }));
    await clock.advance(100);
  }
  await maps.delete(at);
  await maps.create(map());
  await clock.advance(100);
  t.same(seen, ['created', 'true', 'broken', 'created']);
  t.match(warnings, [{ stack: /SyntaxError/ }]);
});

t.test(
  'controllers with the same name lead in different namespaces, each with a fence and its own Lease',
  async (t) => {
    const { admin, maps, start } = await startBench(t);
    await maps.create(map({ namespace: 'team' }));
    const fenced: boolean[] = [];
    for (const namespace of ['default', 'team'])
      await start({ namespace, reconcile: async (_, { client }) => void fenced.push(client.fence !== undefined) });
    t.same(fenced, [true, true]);
    t.same(
      (await admin.resource(leases).list()).items.map(({ metadata }) => metadata.namespace),
      ['default', 'team'],
    );
  },
);

t.test(
  'without permission for the fenced election, a controller leads only with a Lease outside kube-system',
  async (t) => {
    const { server, admin, warnings, start } = await startBench(t);
    const elections = {
      ...server.elections,
      grant: () => Promise.reject(forbidden({ group: '', resource: '' }, '', 'no')),
    };
    const client = { ...admin, transport: { ...admin.transport, elections } };
    const led: string[] = [];
    for (const leaseNamespace of ['team', 'kube-system'])
      await start({ client, leaseNamespace, reconcile: async () => void led.push(leaseNamespace) });
    t.same(led, ['team']);
    t.notMatch(JSON.stringify(warnings), 'fencing');
  },
);

t.test('a candidate warns if it keeps failing to reach the API server', async (t) => {
  for (const elections of [true, false]) {
    const { server, clock, warnings, start } = await startBench(t);
    server.intercept = () => Promise.reject(new Error('unreachable'));
    await start({ client: server.client({ elections }), reconcile: async () => undefined });
    const hasWarned = (): boolean => warnings.some(({ reason }) => reason === 'unreachable');
    t.notOk(hasWarned());
    await clock.advance(120_000);
    t.ok(hasWarned());
  }
});

t.test('runController rejects options with which it could not work', async (t) => {
  const reconcile = async (): Promise<void> => undefined;
  for (const wrong of [{ finalizer }, { finalize: reconcile }, { reconcileTimeoutMs: NaN }, { leaseTtlSeconds: 0 }])
    await t.rejects(runController({ name: 'a', kind: configMaps, reconcile, ...wrong }), { code: 'INVALID_OPTIONS' });
});

t.test('generationChanged passes a new generation, and every update of a kind without generations', (t) => {
  const passes = (old?: number, generation?: number) =>
    generationChanged(map({ generation: old }), map({ generation }));
  t.same([passes(1, 1), passes(1, 2), passes()], [false, true, true]);
  t.end();
});

t.test('mergeConditions keeps other conditions, and changes lastTransitionTime only with the status', (t) => {
  const old = { type: 'Ready', status: 'True', reason: 'Old', message: '', lastTransitionTime: 'then' } as const;
  const other = { ...old, type: 'Other' };
  const object = { ...map({ generation: 2 }), status: { conditions: [old, other] } };
  t.strictSame(mergeConditions(object, { ...old, reason: 'New' }), [
    { ...old, reason: 'New', observedGeneration: 2 },
    other,
  ]);
  t.match(mergeConditions(object, { ...old, status: 'False' }), [{ lastTransitionTime: /^\d{4}-/ }]);
  t.match(mergeConditions(map(), old), [{ lastTransitionTime: /^\d{4}-/ }]);
  t.end();
});
