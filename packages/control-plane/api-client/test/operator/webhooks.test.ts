/** Tests the webhook server and its certificates against the in-memory API server, and an operator's manifests. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { json } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { type ConfigMap, applyJsonPatch, builtinKinds, configMaps, nodes, secrets } from '@flotilla/api';
import { validatingWebhookConfigurations } from '@flotilla/api';
import { createMemoryServer, withFaults } from '@flotilla/api-client';
import { type ControllerDefinition, operatorManifests, runController } from '@flotilla/api-client/controller';
import { createManualClock, silentLogger, stringifyExactJson } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';

const operator: ControllerDefinition<ConfigMap> = {
  name: 'maps',
  leaseNamespace: 'ops',
  kind: configMaps,
  reconcile: async () => undefined,
  validate({ data = {} }) {
    if (data['throws']) throw new Error('oops');
    return data['boolean'] ? (false as never) : Object.keys(data).map((key) => `${key} is not allowed`);
  },
  mutate: (map) => ({ ...map, data: undefined, metadata: { ...map.metadata, labels: { 'a/b': 'c' } } }),
};
const map = (data = {}, metadata = {}) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: 'a', labels: { old: 'x' }, ...metadata },
  data,
});
const name = 'maps.ops';
const secret = { namespace: 'ops', name: 'maps-webhook-certificate' };

async function startBench(t: Test) {
  // TLS checks the certificates against the real time, so the manual clock ends there.
  const manual = createManualClock();
  const startMs = Date.now() - manual.wallMs() - 600_000;
  const clock = { ...manual, wallMs: () => startMs + manual.wallMs() };
  const server = createMemoryServer({ clock });
  const admin = server.client();
  for (const object of operatorManifests(operator, { image: 'maps' })) {
    const kind = builtinKinds.kinds.find((one) => one.kind === object.kind && /^Secret|Webhook/.test(one.kind));
    if (kind) await admin.resource(kind).create(object);
  }
  const configurations = admin.resource(validatingWebhookConfigurations);
  const readBundle = async () => atob((await configurations.get({ name })).webhooks?.[0]?.clientConfig.caBundle ?? '');
  const advanceUntil = (holds: () => boolean | Promise<boolean>) =>
    until(async () => (await manual.advance(1000), await holds()));
  const start = async (options: Partial<typeof operator> = {}) => {
    const { client, ...faults } = withFaults(server.client());
    const stop = new AbortController();
    let port = 0;
    const webhooks = { port: 0, certificateLifetimeMs: 900_000, onReady: (ready: number) => (port = ready) };
    const common = { endpoints: false, logger: silentLogger, signal: stop.signal } as const;
    const running = runController({ ...operator, ...options, ...common, client, clock, webhooks });
    t.teardown(() => (stop.abort(), running));
    await advanceUntil(() => port !== 0);
    /** Posts a review as an API server would, trusting only the current `caBundle`. */
    const post = async (path: string, question: object) => {
      const tls = { ca: await readBundle(), servername: 'maps.ops.svc', agent: false };
      const sent = request({ ...tls, host: '127.0.0.1', port, path, method: 'POST' });
      const [answer] = (await once(sent.end(stringifyExactJson({ request: question })), 'response')) as [
        IncomingMessage,
      ];
      const { serialNumber } = (answer.socket as TLSSocket).getPeerCertificate();
      return { serialNumber, ...((await json(answer)) as { response: { allowed: boolean; patch?: string } }).response };
    };
    return { ...faults, post, serial: async () => (await post('/validate', { object: map() })).serialNumber };
  };
  return { manual, admin, configurations, readBundle, advanceUntil, start };
}

t.test('validate and mutate answer reviews, and fail closed', async (t) => {
  const { post } = await (await startBench(t)).start();
  const validate = (object: object, oldObject?: object) => post('/validate', { uid: 'u', object, oldObject });
  t.match(await validate(map()), { uid: 'u', allowed: true });
  t.match(await validate(map({ a: '', b: '' })), { allowed: false, status: { message: 'a is not allowed; b is not' } });
  t.match(await validate(map({ throws: '1' })), { allowed: false, status: { message: 'validate failed: oops' } });
  t.match(await validate(map({ boolean: '1' })), { allowed: false, status: { message: 'must return a message' } });
  t.match(await validate(map({ a: '' }), map({ a: '' }, { finalizers: ['a/b'] })), { allowed: true });
  t.match(await validate(map({ a: '2' }), map({ a: '1' }, { finalizers: ['a/b'] })), { allowed: false });
  const { patch = '' } = await post('/mutate', { object: map({ a: '' }) });
  const metadata = { name: 'a', labels: { 'a/b': 'c' } };
  t.same(applyJsonPatch(map({ a: '' }), JSON.parse(atob(patch))), { apiVersion: 'v1', kind: 'ConfigMap', metadata });
});

t.test('the client of a webhook reads, but refuses to write', async (t) => {
  const { admin, start } = await startBench(t);
  const { post } = await start({
    async validate(object, { client }) {
      await client.resource(secrets).get(secret);
      // @ts-expect-error: the client has no verbs that write
      await client.resource(configMaps).create(object);
    },
  });
  const answer = await post('/validate', { object: map({}, { namespace: 'default' }) });
  t.match(answer, { allowed: false, status: { message: 'the client of a webhook is read-only' } });
  t.same((await admin.resource(configMaps).list()).items, []);
});

t.test('the caBundle covers every replica throughout a renewal, also one that lags', async (t) => {
  const { manual, admin, configurations, readBundle, advanceUntil, start } = await startBench(t);
  const [first, lagging] = await Promise.all([start(), start()]);
  const old = await first.serial();
  t.equal(await lagging.serial(), old, 'replicas that start together share a certificate');

  const reconnect = lagging.failCalls({ kind: secrets });
  const allow = [first, lagging].map((one) =>
    one.failCalls({ kind: validatingWebhookConfigurations, verbs: ['update'] }),
  );
  const readSecret = () => admin.resource(secrets).get(secret);
  const before = await readSecret();
  await manual.advance(595_000);
  await advanceUntil(async () => (await readSecret()).data?.['tls.crt'] !== before.data?.['tls.crt']);
  await manual.advance(30_000);
  t.equal(await first.serial(), old, 'the new certificate waits for the caBundle');

  for (const end of allow) end();
  await advanceUntil(async () => (await first.serial()) !== old);
  t.equal(await lagging.serial(), old);

  const { webhooks = [], ...configuration } = await configurations.get({ name });
  const wiped = webhooks.map((one) => ({ ...one, clientConfig: { service: one.clientConfig.service } }));
  await configurations.update({ ...configuration, webhooks: wiped });
  await manual.advance(6000);
  t.not(await first.serial(), await lagging.serial(), 'a wiped caBundle gets both CAs back');

  reconnect();
  await advanceUntil(async () => (await lagging.serial()) === (await first.serial()));
  await manual.advance(300_000);
  t.equal((await readBundle()).match(/BEGIN/g)?.length, 1, 'the expired CA is removed');
});

t.test('the roles of an operator have only what its kinds need', (t) => {
  const rulesOf = (options: Partial<ControllerDefinition<ConfigMap>>): readonly string[] =>
    operatorManifests({ name: 'maps', kind: configMaps, reconcile: async () => undefined, ...options }, { image: 'i' })
      .flatMap((object) => ('rules' in object ? [object as typeof object & { rules: Record<string, string[]>[] }] : []))
      .flatMap(({ metadata, rules }) =>
        rules.map((rule) => `${metadata.namespace ?? '*'} ${Object.values(rule).slice(1).join(' ')}`),
      );
  const scope = { namespaces: ['a', 'b'], leaseNamespace: 'a' };
  t.strictSame(rulesOf({ ...scope, permissions: [{ kind: nodes, verbs: ['get'] }] }), [
    '* nodes get',
    '* namespaces b get',
    'a configmaps get,list,watch',
    'a events create,patch',
    'a leases create',
    'a leases maps get,update',
    'b configmaps get,list,watch',
    'b events create,patch',
  ]);
  t.strictSame(
    rulesOf(operator).filter((rule) => /secrets|webhook/.test(rule)),
    [
      '* validatingwebhookconfigurations maps.ops get,update',
      '* mutatingwebhookconfigurations maps.ops get,update',
      'ops secrets maps-webhook-certificate get,update',
    ],
  );
  t.end();
});

t.test('an empty namespace does not get cluster-wide roles', (t) => {
  t.throws(() => operatorManifests({ ...operator, namespace: '' }, { image: 'i' }), /namespace: "" is not the name/);
  t.end();
});

t.test("a webhook for a built-in kind fails closed, but can't block the operator's own namespace", (t) => {
  const matchExpressions = [{ operator: 'NotIn', values: ['kube-system', 'ops'] }];
  t.match(operatorManifests(operator, { image: 'i' }).at(-1), {
    webhooks: [{ failurePolicy: 'Fail', namespaceSelector: { matchExpressions } }],
  });
  t.throws(
    () => operatorManifests({ ...operator, namespace: 'ops' }, { image: 'i' }),
    /keep the operator from starting/,
  );
  t.throws(() => operatorManifests({ ...operator, leaseNamespace: undefined }, { image: 'i' }), /set "leaseNamespace"/);
  t.end();
});

t.test('a patch from `mutate` keeps the large integers of a list that it changes', async (t) => {
  const { start } = await startBench(t);
  const { post } = await start({
    mutate: (object) => Object.assign(object, { ids: [...(Reflect.get(object, 'ids') as number[]), 1] }),
  });
  const { patch = '' } = await post('/mutate', { object: { ...map(), ids: [9007199254740993n] } });
  t.equal(atob(patch), '[{"op":"replace","path":"/ids","value":[9007199254740993,1]}]');
});

t.test('`mutate` sees an integer beyond 2^53 as a bigint, and can compute with it', async (t) => {
  const { start } = await startBench(t);
  const { post } = await start({
    mutate: (object) => Object.assign(object, { id: (Reflect.get(object, 'id') as bigint) + 1n }),
  });
  const { patch = '' } = await post('/mutate', { object: { ...map(), id: 9007199254740993n } });
  t.equal(atob(patch), '[{"op":"replace","path":"/id","value":9007199254740994}]');
});
