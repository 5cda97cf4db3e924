/**
 * Tests simulated nodes against the in-memory API server with a manual clock: registration, heartbeats, the pod
 * lifecycle and admission.
 */
import { ApiError, type Pod, isReady, leases, nodes, pods, resourceSlices } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import t from 'tap';
import { readSliceTemplates, validateDevices } from '../dist/devices.js';

t.test(
  'simulated nodes register, renew their Leases, and start and finish pods according to kwok annotations',
  async (t) => {
    const clock = createManualClock();
    const client = createMemoryServer({ clock }).client();
    const simulated = startSimulatedNodes({ client, count: 3, zones: ['a', 'b'], clock });
    await clock.advance(10_000);
    await simulated.ready;
    const { items } = await client.resource(nodes).list();
    t.same(
      items.map(({ metadata }) => metadata.labels?.['topology.kubernetes.io/zone']),
      ['a', 'b', 'a'],
    );
    const create = (name: string, nodeName: string, metadata: object = {}): Promise<Pod> =>
      client.resource(pods).create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: 'default', ...metadata },
        spec: { nodeName, restartPolicy: 'Never', containers: [{ name: 'a', image: 'a' }] },
      });
    const stage = (name: string, values: Readonly<Record<string, string>>): object =>
      Object.fromEntries(Object.entries(values).map(([key, value]) => [`${name}.stage.kwok.x-k8s.io/${key}`, value]));
    await create('runs', 'node-0');
    await create('slow', 'node-1', { annotations: stage('pod-ready', { delay: '30s' }) });
    await create('ends', 'node-1', { annotations: stage('pod-complete', { delay: '5s' }) });
    await create('fails', 'node-2', {
      labels: { 'pod-container-running-failed.stage.kwok.x-k8s.io': 'true' },
      annotations: stage('pod-container-running-failed', { delay: '5s', 'exit-code': '7' }),
    });
    await create('elsewhere', 'another');
    const phases = async (): Promise<object> =>
      Object.fromEntries(
        (await client.resource(pods).list()).items.map((pod) => [pod.metadata.name, pod.status?.phase]),
      );
    await clock.advance(1000);
    const others = { elsewhere: 'Pending', slow: 'Pending' };
    t.same(await phases(), { ...others, runs: 'Running', ends: 'Running', fails: 'Running' });
    await clock.advance(10_000);
    t.same(await phases(), { ...others, runs: 'Running', ends: 'Succeeded', fails: 'Failed' });
    const failed = await client.resource(pods).get({ namespace: 'default', name: 'fails' });
    t.equal(failed.status?.containerStatuses?.[0]?.state?.terminated?.exitCode, 7);

    await client.resource(pods).delete({ namespace: 'default', name: 'runs' });
    simulated.pause('node-1');
    await clock.advance(60_000);
    t.same(await phases(), { ...others, ends: 'Succeeded', fails: 'Failed' });
    const renewals = (await client.resource(leases).list()).items.map(({ spec }) => Date.parse(spec?.renewTime ?? ''));
    t.same(
      renewals.map((atMs) => clock.wallMs() - atMs < 15_000),
      [true, false, true],
    );
    simulated.resume('node-1');
    await clock.advance(31_000);
    t.match(await phases(), { slow: 'Running' });
    await simulated.close();
  },
);

t.test(
  'a simulated pod that is deleted while starting waits for the full delete delay, not the shorter ready delay',
  async (t) => {
    const clock = createManualClock();
    const client = createMemoryServer({ clock }).client();
    const simulated = startSimulatedNodes({ client, count: 1, clock });
    t.teardown(() => simulated.close());
    const annotations = { 'pod-ready.stage.kwok.x-k8s.io/delay': '5s', 'pod-delete.stage.kwok.x-k8s.io/delay': '20s' };
    const resource = client.resource(pods);
    const { metadata } = await resource.create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'slow', namespace: 'default', annotations },
      spec: { nodeName: 'node-0', containers: [{ name: 'a', image: 'a' }] },
    });
    await clock.advance(1000);
    await resource.delete(metadata);
    await clock.advance(19_000);
    t.equal((await resource.list()).items.length, 1);
    await clock.advance(2000);
    t.equal((await resource.list()).items.length, 0);
  },
);

t.test(
  'a simulated node rejects a pod that does not fit, also after a restart, until another pod is deleted',
  async (t) => {
    const clock = createManualClock();
    const client = createMemoryServer({ clock }).client();
    const start = () => startSimulatedNodes({ client, count: 1, cpu: '1', clock });
    const outcomeOf = async (name: string): Promise<string | undefined> => {
      const { metadata } = await client.resource(pods).create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: 'default' },
        spec: { nodeName: 'node-0', containers: [{ name: 'a', image: 'a', resources: { requests: { cpu: '600m' } } }] },
      });
      await clock.advance(1000);
      const { status } = await client.resource(pods).get(metadata);
      return status?.reason ?? status?.phase;
    };
    const first = start();
    t.equal(await outcomeOf('one'), 'Running');
    t.equal(await outcomeOf('two'), 'OutOfcpu');
    await first.close();
    const second = start();
    t.teardown(() => second.close());
    t.equal(await outcomeOf('three'), 'OutOfcpu');
    await client.resource(pods).delete({ namespace: 'default', name: 'one' }, { gracePeriodSeconds: 0 });
    t.equal(await outcomeOf('four'), 'Running');
  },
);

t.test("a written status stays if a container is not ready, but the node controller's does not", async (t) => {
  const clock = createManualClock();
  const client = createMemoryServer({ clock }).client();
  const simulated = startSimulatedNodes({ client, count: 1, clock });
  t.teardown(() => simulated.close());
  const api = client.resource(pods);
  for (const ready of [false, true]) {
    const metadata = { namespace: 'default', name: `container-ready-${ready}` };
    const spec = { nodeName: 'node-0', containers: [{ name: 'a', image: 'a' }] };
    await api.create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
    await clock.advance(10_000);
    const pod = await api.get(metadata);
    const containerStatuses = pod.status?.containerStatuses?.map((one) => ({ ...one, ready }));
    const conditions = [{ type: 'Ready', status: 'False' }];
    await api.updateStatus({ ...pod, status: { ...pod.status, conditions, containerStatuses } });
    await clock.advance(10_000);
    t.equal(isReady(await api.get(metadata)), ready);
  }
});

t.test('each simulated node publishes its own copy of the devices, and racks stay within a zone', async (t) => {
  const clock = createManualClock();
  const client = createMemoryServer({ clock }).client();
  const devices = [{ driver: 'gpu.example.com', devices: [{ name: 'gpu-0' }] }];
  const simulated = startSimulatedNodes({ client, count: 5, zones: ['a', 'b'], nodesPerRack: 2, devices, clock });
  t.teardown(() => simulated.close());
  await clock.advance(10_000);
  const { items } = await client.resource(nodes).list();
  t.same(
    items.map(({ metadata }) => metadata.labels?.['rack']),
    ['rack-0', 'rack-1', 'rack-0', 'rack-1', 'rack-2'],
  );
  t.match(
    (await client.resource(resourceSlices).list()).items,
    items.map(({ metadata: { name, uid } }) => ({
      metadata: { ownerReferences: [{ uid }] },
      spec: { ...devices[0], nodeName: name, pool: { name, resourceSliceCount: 1 } },
    })),
  );
});

t.test('a file of devices may be a List that kubectl has saved, and any other kind is refused', async (t) => {
  const spec = { driver: 'gpu.example.com', devices: [{ name: 'gpu-0' }] };
  const ofOneNode = { ...spec, nodeName: 'real', pool: { name: 'real', generation: 1, resourceSliceCount: 1 } };
  const slice = { apiVersion: 'resource.k8s.io/v1', kind: 'ResourceSlice', metadata: { name: 'a' }, spec: ofOneNode };
  const directory = t.testdir({
    list: `\uFEFF${JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [slice] })}\r\n`,
    pod: JSON.stringify({ apiVersion: 'v1', kind: 'Pod' }),
    typo: JSON.stringify({ ...slice, spec: { ...spec, device: [] } }),
  });
  t.same(await readSliceTemplates(`${directory}/list`), [{ ...spec, sharedCounters: undefined }]);
  await t.rejects(readSliceTemplates(`${directory}/pod`), /pod: it must have one or more ResourceSlices/);
  await t.rejects(readSliceTemplates(`${directory}/typo`), /unknown field "spec.device"/);
});

t.test('a file of devices is refused if two slices of one driver have a device of the same name', async (t) => {
  const slice = (driver: string, name: string): string =>
    JSON.stringify({ apiVersion: 'resource.k8s.io/v1', kind: 'ResourceSlice', spec: { driver, devices: [{ name }] } });
  const distinct = [slice('a.example', 'x'), slice('a.example', 'y'), slice('b.example', 'x')].join('\n---\n');
  const directory = t.testdir({ distinct, twice: `${distinct}\n---\n${slice('a.example', 'x')}` });
  t.equal((await readSliceTemplates(`${directory}/distinct`)).length, 3);
  await t.rejects(readSliceTemplates(`${directory}/twice`), {
    code: 'INVALID_OPTIONS',
    message: `--devices ${directory}/twice: two slices of a.example have the device "x"; the file must describe one node`,
  });
});

t.test('slices that the API server rejects are reported as a mistake in their file', async (t) => {
  const message = 'spec.driver: Required value';
  const status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure' } as const;
  const validate = (error: Error): Promise<void> => {
    const client = { resource: () => ({ apply: () => Promise.reject(error) }) };
    return validateDevices(client as never, 'trial', { file: 'gpus.yaml', templates: [{ driver: '' }] });
  };
  await t.rejects(validate(new ApiError({ ...status, reason: 'Invalid', code: 422, message })), {
    code: 'INVALID_OPTIONS',
    message: `--devices gpus.yaml: ${message}`,
  });
  await t.rejects(validate(new Error('unreachable')), { message: /^unreachable$/ });
});

t.test('a deleted pod with a finalizer, as a Job has, runs for its delete delay and then goes at once', async (t) => {
  const clock = createManualClock();
  const client = createMemoryServer({ clock }).client();
  const simulated = startSimulatedNodes({ client, count: 1, clock });
  t.teardown(() => simulated.close());
  const annotations = { 'pod-delete.stage.kwok.x-k8s.io/delay': '20s' };
  const resource = client.resource(pods);
  const { metadata } = await resource.create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'slow', namespace: 'default', annotations, finalizers: ['batch.kubernetes.io/job-tracking'] },
    spec: { nodeName: 'node-0', containers: [{ name: 'a', image: 'a' }] },
  });
  await clock.advance(1000);
  await resource.delete(metadata);
  await clock.advance(19_000);
  t.equal((await resource.get(metadata)).status?.phase, 'Running');
  await clock.advance(2000);
  t.match(await resource.get(metadata), { metadata: { deletionGracePeriodSeconds: 0 }, status: { phase: 'Failed' } });
});
