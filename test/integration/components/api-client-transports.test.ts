/**
 * Runs the same API client tests over each transport (gRPC with both engines, and REST) against a real API server, and
 * against the in-memory server. Also tests leader election and informer hints.
 */
import { type ConfigMap, type Pod, configMaps, deployments, leases, nodes, pods, replicaSets } from '@flotilla/api';
import {
  type ApiClient,
  type LeaderTerm,
  bindPod,
  createInformer,
  createLeaderElector,
  createMemoryServer,
  isAlreadyExists,
  isConflict,
  isForbidden,
  isInvalid,
  isLeaderFenced,
  isNotFound,
  isUnreachable,
  readScale,
  writeScale,
} from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type TestApiServer, startTestApiServer } from './api-server.ts';

interface Server {
  client(): ApiClient;
  restart(): Promise<void>;
}

/** The in-memory API server. It must pass the same tests as the real API server. */
const memory = createMemoryServer();
const servers: Readonly<Record<'grpc' | 'builtin' | 'rest' | 'memory', () => Server>> = {
  grpc: () => ({ client: () => server.client('grpc'), restart: () => server.restart() }),
  builtin: () => ({ client: () => server.client('grpc', 'admin', 'builtin'), restart: () => server.restart() }),
  rest: () => ({ client: () => server.client('rest'), restart: () => server.restart() }),
  memory: () => ({
    client: () => memory.client(),
    restart: () => Promise.resolve(memory.history.breakWatches()),
  }),
};

function configMap(name: string, value = '1'): ConfigMap {
  const labels = { parity: Number(value) % 2 === 0 ? 'even' : 'odd' };
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace: 'default', labels }, data: { value } };
}

function template(app: string) {
  return { metadata: { name: '', labels: { app } }, spec: { containers: [{ name: 'web', image: 'web' }] } };
}

async function failure(call: Promise<unknown>): Promise<unknown> {
  return await call.then(
    () => undefined,
    (error: unknown) => error,
  );
}

let server: TestApiServer;
t.before(async () => {
  server = await startTestApiServer();
});
t.teardown(() => server.stop());

for (const [name, serverOf] of Object.entries(servers)) {
  t.test(
    `${name}: the API client creates, gets, updates, patches and deletes objects, and reports rejected requests as typed errors`,
    async (t) => {
      const client = serverOf().client();
      const maps = client.resource(configMaps);
      const at = { namespace: 'default', name: `verbs-${name}` };
      const created = await maps.create(configMap(at.name));
      t.equal(created.metadata.namespace, 'default');
      t.ok(isAlreadyExists(await failure(maps.create(configMap(at.name)))));
      t.same(await maps.get(at), created);
      const updated = await maps.update({ ...created, data: { value: '2' } });
      t.ok(isConflict(await failure(maps.update({ ...created, data: { value: '3' } }))));
      const patch = { type: 'application/merge-patch+json', body: { data: { more: 'x' } } } as const;
      t.same((await maps.patch(at, patch)).data, { value: '2', more: 'x' });
      t.ok(isInvalid(await failure(maps.create(configMap('Not a name')))));
      const wrongUid = { preconditions: { uid: 'another' } };
      t.ok(isConflict(await failure(maps.delete(at, wrongUid))));
      t.equal(await maps.delete(at), undefined, 'nothing is left');
      t.ok(isNotFound(await failure(maps.get(at))));
      t.not(updated.metadata.resourceVersion, created.metadata.resourceVersion);
      const generated = await maps.create({
        ...configMap(''),
        metadata: { name: '', namespace: 'default', generateName: 'g-' },
      });
      t.match(generated.metadata.name, /^g-.{5}$/);
      await maps.delete(generated.metadata);
    },
  );

  t.test(`${name}: the API client returns a separate result or error for each write in a batch`, async (t) => {
    const maps = serverOf().client().withBatchedWrites().resource(configMaps);
    const sent = ['a', 'b'].map((one) => configMap(`batch-${name}-${one}`));
    const made = await Promise.all(sent.map((one) => maps.create(one, { metadataOnly: true })));
    t.match(made, [
      { data: { value: '1' }, metadata: { uid: String, resourceVersion: String } },
      { kind: 'ConfigMap' },
    ]);
    const absent = configMap('absent');
    const each = (write: (one: ConfigMap) => Promise<unknown>) => Promise.allSettled([...made, absent].map(write));
    const results = (value: unknown) => [{ value }, { value }, { reason: { code: 404 } }];
    t.match(await each((one) => maps.update({ ...one, data: { value: '2' } })), results({ data: { value: '2' } }));
    const patch = { type: 'application/merge-patch+json', body: { data: { more: 'x' } } } as const;
    t.match(await each((one) => maps.patch(one.metadata, patch)), results({ data: { value: '2', more: 'x' } }));
    t.match(await each(async (one) => (await maps.delete(one.metadata)) ?? 'gone'), results('gone'));
  });

  t.test(`${name}: the API client lists objects with label selectors, field selectors and pagination`, async (t) => {
    const maps = serverOf().client().resource(configMaps);
    for (let i = 0; i < 5; i++) await maps.create(configMap(`list-${name}-${i}`, String(i)));
    const names = ({ items }: { readonly items: readonly ConfigMap[] }) => items.map(({ metadata }) => metadata.name);
    const even = await maps.list({ namespace: 'default', labelSelector: 'parity=even' });
    t.same(
      names(even),
      [0, 2, 4].map((i) => `list-${name}-${i}`),
    );
    t.match(even.items[0], { apiVersion: 'v1', kind: 'ConfigMap' });
    const one = await maps.list({ fieldSelector: `metadata.name=list-${name}-3` });
    t.same(names(one), [`list-${name}-3`]);
    const first = await maps.list({ namespace: 'default', labelSelector: 'parity', limit: 2 });
    t.equal(first.items.length, 2);
    const second = await maps.list({
      namespace: 'default',
      labelSelector: 'parity',
      limit: 2,
      continue: first.continue,
    });
    t.equal(second.items.length, 2);
    t.notSame(names(second), names(first));
    for (let i = 0; i < 5; i++) await maps.delete({ namespace: 'default', name: `list-${name}-${i}` });
  });

  t.test(`${name}: the API client writes status, scale and binding through their subresources`, async (t) => {
    const client = serverOf().client();
    const metadata = { name: `sub-${name}`, namespace: 'default' };
    const selector = { matchLabels: { app: metadata.name } };
    const spec = { replicas: 2, selector, template: template(metadata.name) };
    const set = await client
      .resource(replicaSets)
      .create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec });
    const counted = await client.resource(replicaSets).updateStatus({ ...set, status: { replicas: 2 } });
    t.equal(counted.status?.replicas, 2);
    t.equal(counted.metadata.generation, set.metadata.generation);
    const scale = await readScale(client, replicaSets, metadata);
    t.equal(scale.spec.replicas, 2);
    await writeScale(client, replicaSets, { ...scale, spec: { replicas: 5 } });
    t.equal((await client.resource(replicaSets).get(metadata)).spec.replicas, 5);
    await client.resource(replicaSets).delete(metadata);

    const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata, spec: template('x').spec };
    await client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name: `n-${name}` }, spec: {} });
    const made = await client.resource(pods).create(pod);
    await bindPod(client, { pod: made, node: `n-${name}` });
    t.equal((await client.resource(pods).get(metadata)).spec.nodeName, `n-${name}`);
    t.ok(isConflict(await failure(bindPod(client, { pod: made, node: `n-${name}` }))));
    const { managedFields } = (await client.resource(pods).get(metadata)).metadata;
    t.notOk(
      managedFields?.some(({ subresource }) => subresource === 'binding'),
      'a binding has no manager',
    );
    await client.resource(pods).delete(metadata, { gracePeriodSeconds: 0 });
  });

  t.test(`${name}: an informer keeps its cache up to date, even across a restart of the API server`, async (t) => {
    const client = serverOf().client();
    const maps = client.resource(configMaps);
    const informer = createInformer(client, configMaps, { namespace: 'default', labelSelector: 'parity=even' });
    const group = createTaskGroup();
    t.teardown(() => group.close());
    informer.start(group);
    await informer.waitForSync(group.signal);
    const seen = (key: string, present: boolean): Promise<void> =>
      new Promise((resolve) => {
        const check = (): void => {
          if ((informer.get(key) !== undefined) === present) resolve();
        };
        informer.onChange({ added: check, updated: check, deleted: check });
        check();
      });
    const created = await maps.create(configMap(`inf-${name}`, '2'));
    await seen(`default/inf-${name}`, true);
    await maps.update({ ...created, metadata: { ...created.metadata, labels: { parity: 'odd' } } });
    await seen(`default/inf-${name}`, false);
    await serverOf().restart();
    const again = await until(() => maps.create(configMap(`inf2-${name}`, '2')), { retryOn: isUnreachable });
    await seen(`default/inf2-${name}`, true);
    await informer.waitForRevision(Number(again.metadata.resourceVersion), group.signal);
    t.equal(informer.size, 1);
    await maps.delete({ namespace: 'default', name: `inf-${name}` });
    const { resourceVersion } = await maps.list();
    await informer.waitForRevision(Number(resourceVersion), group.signal);
    t.equal(
      informer.revision >= Number(resourceVersion),
      true,
      'it reaches a revision that changed none of its objects',
    );
    await maps.delete({ namespace: 'default', name: `inf2-${name}` });
  });

  t.test(
    `${name}: aborting the signal ends a watch of the API client, and calls on a closed client fail immediately`,
    async (t) => {
      const client = serverOf().client();
      const stop = new AbortController();
      const watching = (async () => {
        for await (const _ of client.resource(deployments).watch({ signal: stop.signal })) stop.abort();
      })();
      stop.abort();
      t.ok(await failure(watching));
      client.close();
      t.ok(isUnreachable(await failure(client.resource(configMaps).list())));
    },
  );
}

t.test('an informer receives every page of a long list, and then the changes that follow the list', async (t) => {
  const namespace = 'kube-public';
  const maps = server.client('grpc').withBatchedWrites().resource(configMaps);
  const create = (name: string) => maps.create({ ...configMap(name), metadata: { name, namespace } });
  await Promise.all(Array.from({ length: 510 }, (_, i) => create(`long-${i}`)));
  const group = createTaskGroup();
  t.teardown(() => group.close());
  for (const transport of ['grpc', 'rest'] as const) {
    const hints = { omitManagedFields: true, coalesceMs: 10 };
    const informer = createInformer(server.client(transport), configMaps, { namespace, hints });
    informer.start(group);
    await informer.waitForSync(group.signal);
    t.equal(informer.list().filter(({ metadata }) => metadata.name.startsWith('long-')).length, 510);
    const { metadata } = await create(`late-${transport}`);
    await informer.waitForRevision(Number(metadata.resourceVersion), group.signal);
    const managed = informer.list().filter((one) => one.metadata.managedFields);
    t.equal(managed.length, transport === 'grpc' ? 0 : informer.size);
  }
});

t.test(
  'grpc: the API server delays the events of a busy watch in order to batch them, if the client sets the coalesceMs hint',
  async (t) => {
    const maps = server.client('grpc').resource(configMaps);
    const { metadata } = await maps.create(configMap('busy'));
    const { resourceVersion } = metadata;
    const watch = maps.watch({ fieldSelector: 'metadata.name=busy', resourceVersion, hints: { coalesceMs: 1000 } });
    const events = watch[Symbol.asyncIterator]();
    const startMs = performance.now();
    // Wait for the watch event after each write. The first 20 or so events arrive immediately, and only later ones are
    // delayed for coalescing.
    for (let value = 2; value < 24; value++) {
      await maps.update(configMap('busy', String(value)));
      t.match(await events.next(), { value: { object: { data: { value: String(value) } } } });
    }
    t.ok(performance.now() - startMs >= 900);
    await events.return?.();
    await maps.delete(metadata);
  },
);

t.test('grpc: the API server rejects the fenced writes of a leader that was deposed', async (t) => {
  const terms: LeaderTerm[] = [];
  const candidate = (identity: string) => {
    const stop = new AbortController();
    let began: (term: LeaderTerm) => void;
    const leading = new Promise<LeaderTerm>((resolve) => (began = resolve));
    const elector = createLeaderElector({
      client: server.client('grpc', 'system:kube-controller-manager'),
      name: 'kube-controller-manager',
      identity,
      ttlSeconds: 120,
      onStartedLeading: (term) =>
        new Promise((resolve) => {
          terms.push(term);
          began(term);
          term.signal.addEventListener('abort', () => resolve(), { once: true });
        }),
    });
    return { leading, stop, running: elector.run(stop.signal) };
  };
  const a = candidate('a');
  const first = await a.leading;
  t.ok(first.fence);
  const maps = first.client.resource(replicaSets);
  const metadata = { name: 'fenced', namespace: 'default' };
  const spec = { replicas: 0, selector: { matchLabels: { app: 'f' } }, template: template('f') };
  const set = { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec };
  const made = await maps.create(set);
  const unfenced = server.client('grpc', 'system:kube-controller-manager').resource(replicaSets);
  t.ok(isForbidden(await failure(unfenced.create({ ...set, metadata: { ...metadata, name: 'unfenced' } }))));
  const overRest = server.client('rest', 'system:kube-controller-manager');
  if (first.fence)
    await overRest
      .withFence(first.fence)
      .resource(replicaSets)
      .updateStatus({ ...made, status: { replicas: 1 } });

  const b = candidate('b');
  await server.restart();
  t.equal(terms.length, 1, 'the loss of an API server costs no term');
  a.stop.abort();
  await a.running;
  const second = await b.leading;
  t.ok(second.electedRevision > Number(made.metadata.resourceVersion));
  const current = await server.client('grpc').resource(replicaSets).get(metadata);
  t.ok(isLeaderFenced(await failure(maps.update(current))));
  if (first.fence) {
    const late = overRest.withFence(first.fence).resource(replicaSets).delete(metadata);
    t.ok(isLeaderFenced(await failure(late)), 'over REST as well');
  }
  await second.client.resource(replicaSets).delete(metadata);
  b.stop.abort();
  await b.running;
});

t.test('rest: leader election uses a plain Lease object', async (t) => {
  const client = server.client('rest');
  const stop = new AbortController();
  const elector = createLeaderElector({
    client,
    name: 'kube-plain',
    identity: 'a',
    ttlSeconds: 120,
    async onStartedLeading(term) {
      const lease = await client.resource(leases).get({ namespace: 'kube-system', name: 'kube-plain' });
      t.equal(lease.spec?.holderIdentity, 'a');
      t.ok(term.electedRevision <= Number(lease.metadata.resourceVersion));
      stop.abort();
    },
  });
  await elector.run(stop.signal);
  const lease = await client.resource(leases).get({ namespace: 'kube-system', name: 'kube-plain' });
  t.equal(lease.spec?.holderIdentity, '');
});

for (const transport of ['rest', 'grpc'] as const)
  t.test(`${transport}: a leader that holds only a Lease writes until the Lease shows another term`, async (t) => {
    const { transport: full, ...others } = server.client(transport);
    const { elections: _, ...withoutElections } = full;
    const client = { ...others, transport: withoutElections };
    const at = { namespace: 'kube-system', name: `only-lease-${transport}` };
    const change = (spec: object) =>
      client.resource(leases).patch(at, { type: 'application/merge-patch+json', body: { spec } });
    const stop = new AbortController();
    await createLeaderElector({
      client,
      name: at.name,
      identity: 'a',
      ttlSeconds: 120,
      async onStartedLeading(term) {
        const write = (name: string) =>
          term.client
            .resource(leases)
            .create({ apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata: { ...at, name: at.name + name } });
        await write('-first');
        await change({ leaseDurationSeconds: 121 });
        await write('-renewed');
        await change({ holderIdentity: 'b', leaseTransitions: 1 });
        t.match(await failure(write('-deposed')), { reason: 'LeaderFenced' });
        await change({ holderIdentity: 'a', leaseTransitions: 2 });
        t.match(await failure(write('-earlier-term')), { reason: 'LeaderFenced' });
        stop.abort();
      },
    }).run(stop.signal);
  });

t.test(
  "a new leader's informers have caught up to the store revision at which it was elected, without opening a new watch",
  async (t) => {
    const client = server.client('grpc', 'system:kube-controller-manager');
    const group = createTaskGroup();
    t.teardown(() => group.close());
    const informer = createInformer(client, nodes);
    informer.start(group);
    await informer.waitForSync(group.signal);
    // Wait for a change that is newer than the initial list, which proves that the informer's watch is established.
    const node = await server
      .client('grpc')
      .resource(nodes)
      .create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'seen' }, spec: {} });
    await informer.waitForRevision(Number(node.metadata.resourceVersion), group.signal);
    const stop = new AbortController();
    const onStartedLeading = async ({ electedRevision }: LeaderTerm): Promise<void> => {
      t.ok(informer.revision >= electedRevision);
      stop.abort();
    };
    await createLeaderElector({
      client,
      name: 'kube-controller-manager',
      identity: 'a',
      ttlSeconds: 120,
      onStartedLeading,
    }).run(stop.signal);
  },
);
