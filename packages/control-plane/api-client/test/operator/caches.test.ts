/** Tests what a controller caches, and what it does when it can't. */
import { ApiError, configMaps, namespaces, secrets } from '@flotilla/api';
import { createMemoryServer, withFaults } from '@flotilla/api-client';
import { type ControllerDefinition, runController } from '@flotilla/api-client/controller';
import { type LogFields, createManualClock, silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';

const map = (namespace: string, name: string, data = {}) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { namespace, name },
  data,
});

const forbidden = () => new ApiError({ code: 403, reason: 'Forbidden', message: 'no Role' } as ApiError['status']);

function startBench(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const start = async (options: Partial<ControllerDefinition>) => {
    const stop = new AbortController();
    const lines: LogFields[] = [];
    const log = (message: string, fields?: LogFields): void => void lines.push({ message, ...fields });
    const reconciled = new Set<string>();
    const running = runController({
      name: 'test',
      kind: configMaps,
      client: server.client(),
      endpoints: { port: 0 },
      logger: { ...silentLogger, info: log, warn: log, error: log },
      signal: stop.signal,
      clock,
      reconcile: async ({ metadata }) => void reconciled.add(`${metadata.namespace}/${metadata.name}`),
      ...options,
    });
    t.teardown(() => (stop.abort(), running));
    const port = await until(() => lines.find((line) => 'port' in line)?.['port'] ?? false);
    await clock.advance(1500);
    const isReady = async (): Promise<boolean> => (await fetch(`http://127.0.0.1:${Number(port)}/readyz`)).ok;
    return { reconciled, lines, isReady, stop: () => (stop.abort(), running) };
  };
  return { clock, server, maps: server.client().resource(configMaps), start };
}

for (const [verb, elections] of [
  ['list', true],
  ['list', false],
  ['watch', true],
] as const) {
  t.test(`a leader that may not ${verb} gives way until it may (election service: ${elections})`, async (t) => {
    const { clock, server, maps, start } = startBench(t);
    const { client, failCalls } = withFaults(server.client({ elections }));
    const allow = failCalls({ kind: secrets, verbs: [verb], code: 403 });
    const blind = await start({ client, owns: [secrets] });
    t.ok(blind.lines.some(({ message }) => message === 'leading'));
    const working = await start({ client: server.client({ elections }) });
    await clock.advance(10_000);
    await maps.create(map('default', 'a'));
    await clock.advance(1000);
    t.same([[...blind.reconciled], [...working.reconciled]], [[], ['default/a']]);
    const { reason } = blind.lines.find(({ message }) => message === 'giving up the leadership') ?? {};
    t.match(reason, `failed to ${verb} secrets`);
    t.same([await blind.isReady(), await working.isReady()], [false, true]);

    allow();
    await working.stop();
    await clock.advance(20_000);
    t.same([...blind.reconciled], ['default/a']);
    t.ok(await blind.isReady());
  });
}

t.test('a leader whose list hangs gives way after cacheSyncTimeoutMs', async (t) => {
  const { clock, server, maps, start } = startBench(t);
  await maps.create(map('default', 'a'));
  const { client, hangCalls } = withFaults(server.client());
  hangCalls({ kind: configMaps, verbs: ['list'] });
  await start({ client, cacheSyncTimeoutMs: 20_000 });
  const working = await start({});
  await clock.advance(10_000);
  t.equal(working.reconciled.size, 0);
  await clock.advance(10_000);
  t.equal(working.reconciled.size, 1);
});

t.test('a standby that has never led is not ready while it may not list', async (t) => {
  const { clock, server, start } = startBench(t);
  await start({});
  const { client, failCalls } = withFaults(server.client());
  const allow = failCalls({ kind: configMaps, code: 403 });
  const standby = await start({ client });
  t.notOk(await standby.isReady());
  allow();
  await clock.advance(5000);
  t.ok(await standby.isReady());
});

t.test('a list of namespaces is watched one by one, and has one cache with its indexes', async (t) => {
  const { server, maps, start } = startBench(t);
  for (const namespace of ['a', 'b', 'c']) await maps.create(map(namespace, 'one', { color: 'red' }));
  await maps.create(map('a', 'broken'));
  server.intercept = ({ ref }) => {
    if (ref.namespace !== 'a' && ref.namespace !== 'b') throw new ApiError({ code: 403 } as ApiError['status']);
  };
  const seen = new Map<string, unknown>();
  await start({
    namespaces: ['a', 'b'],
    leaseNamespace: 'a',
    indexes: {
      color: (object) => [(object as ReturnType<typeof map> & { data: { color: string } }).data.color.trim()],
    },
    async reconcile({ metadata }, { cache }) {
      const red = cache(configMaps).byIndex('color', 'red');
      seen.set(`${metadata.namespace}/${metadata.name}`, red.map((one) => one.metadata.namespace).join());
    },
  });
  t.strictSame(Object.fromEntries(seen), { 'a/one': 'a,b', 'a/broken': 'a,b', 'b/one': 'a,b' });
});

for (const state of ['absent', 'terminating'] as const) {
  t.test(`a listed namespace that is ${state} counts as empty until its Role returns`, async (t) => {
    const { clock, server, maps, start } = startBench(t);
    const admin = server.client().resource(namespaces);
    const b = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'b' } };
    if (state === 'terminating') {
      await admin.create(b);
      await admin.delete({ name: 'b' });
    }
    await maps.create(map('a', 'one'));
    let hasRole = false;
    server.intercept = ({ ref }) => {
      if (ref.namespace === 'b' && !hasRole) throw forbidden();
    };
    const options = { namespaces: ['a', 'b'], leaseNamespace: 'a', owns: [secrets], cacheSyncTimeoutMs: 20_000 };
    const [leader, standby] = [await start(options), await start(options)];
    await clock.advance(60_000);
    t.same([...leader.reconciled], ['a/one']);
    t.same([await leader.isReady(), await standby.isReady()], [true, true]);
    for (const { lines } of [leader, standby]) {
      t.equal(lines.filter(({ namespace }) => namespace === 'b').length, 1, 'the namespace is named once');
      t.notOk(lines.some(({ reason }) => reason !== undefined));
    }

    if (state === 'absent') await admin.create(b);
    hasRole = true;
    await maps.create(map('b', 'two'));
    await clock.advance(6000);
    t.same([...leader.reconciled], ['a/one', 'b/two']);
  });
}

for (const [title, isDenied] of [
  ['that exists', false],
  ['that it may not get', true],
] as const) {
  t.test(`a leader gives way if it may not list in a namespace ${title}`, async (t) => {
    const { clock, server, start } = startBench(t);
    const b = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'b' } };
    if (!isDenied) await server.client().resource(namespaces).create(b);
    server.intercept = ({ ref }) => {
      if (ref.namespace === 'b' || (isDenied && ref.resource === 'namespaces')) throw forbidden();
    };
    const { lines, isReady } = await start({ namespaces: ['a', 'b'], leaseNamespace: 'a' });
    await clock.advance(5000);
    const { reason } = lines.find(({ message }) => message === 'giving up the leadership') ?? {};
    t.match(reason, 'failed to list configmaps');
    t.notOk(await isReady());
  });
}

t.test('runController names each option that is unknown or malformed', async (t) => {
  const index = () => [];
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ worker: 2 }, /^worker: there is no such option/],
    [{ namespace: ['a'] }, /use "namespaces"/],
    [{ namespaces: 'a' }, /namespaces: expected an array/],
    [{ namespaces: ['a', 'b'] }, /also set "leaseNamespace"/],
    [{ namespaces: [] }, /the list is empty/],
    [{ namespaces: ['a', ''] }, /"" is not the name/],
    [{ namespaces: ['a'], namespace: 'a' }, /not both/],
    [{ owns: [{ kind: secrets, selector: 'a' }] }, /owns\[0\]\.selector/],
    [{ owns: [undefined] }, /owns\[0\]: expected a kind/],
    [{ watches: [{ kind: secrets }] }, /watches\[0\]\.affected/],
    [{ endpoints: { prot: 1 } }, /endpoints\.prot/],
    [{ webhooks: { failurePolicy: 'fail' } }, /failurePolicy/],
    [{ validate: index, webhooks: { port: 8080 } }, /webhooks\.port and endpoints\.port are both 8080/],
    [{ validate: index, endpoints: { port: 9443 } }, /are both 9443/],
    [{ labelSelector: { a: 'b' } }, /^labelSelector: expected a string/],
    [{ owns: [{ kind: secrets, fieldSelector: 1 }] }, /^owns\[0\]\.fieldSelector: expected a string/],
    [{ watches: [{ kind: secrets, affected: index, labelSelector: [] }] }, /^watches\[0\]\.labelSelector/],
    [{ indexes: { namespace: index } }, /already have an index/],
    [{ convert: [] }, /customResource/],
    [{ setup: index }, /^kind: there is no such option/],
    [{ reconcile: undefined }, /set "kind" and "reconcile"/],
  ];
  for (const [wrong, message] of cases) {
    const options = { name: 'a', kind: configMaps, reconcile: async () => undefined, ...wrong };
    await t.rejects(runController(options), { code: 'INVALID_OPTIONS', message });
  }
});
