/** Tests how the running scheduler allocates devices, and what it stores in the claims. */
import { pods, resourceClaims } from '@flotilla/api';
import { defaultConfiguration } from '@flotilla/scheduler';
import t from 'tap';
import { cluster } from './support/cluster.ts';
import {
  claim,
  claiming,
  create,
  deallocate,
  devicesOf,
  driver,
  exactly,
  gpuClass,
  gpus,
  readClaim,
  slice,
  withGpus,
} from './support/devices.ts';
import { node, pod } from './support/objects.ts';

const isClaimStatus = ({ ref }: { ref: { resource: string; subresource?: string } }) =>
  ref.resource === 'resourceclaims' && ref.subresource === 'status';

t.test('pods get distinct devices, and a waiting pod gets one that is deallocated', async (t) => {
  const { client, run, place, pod: get } = await cluster(t);
  await create(client, gpuClass(), node('a'), node('plain'), slice('a', gpus(2)));
  for (const name of ['p', 'q', 'r']) {
    await create(client, withGpus(name, 1));
    await run(300);
  }
  t.same(
    [await devicesOf(client, 'p'), await devicesOf(client, 'q'), await place('q')],
    [['a/gpu-0'], ['a/gpu-1'], 'a'],
  );
  t.match(await readClaim(client, 'p'), {
    metadata: { finalizers: ['resource.kubernetes.io/delete-protection'] },
    status: { reservedFor: [{ resource: 'pods', name: 'p', uid: (await get('p')).metadata.uid }] },
  });
  t.match(await place('r'), /2 cannot allocate all claims/);
  await deallocate(client, 'q');
  await run(1000);
  t.same([await place('r'), await devicesOf(client, 'r')], ['a', ['a/gpu-1']]);
});

t.test('a pod waits for its claim, its class and its devices, whichever comes last', async (t) => {
  const needed = [claim('p'), gpuClass(), slice('a', gpus(1))];
  for (const last of needed) {
    const { client, run, place } = await cluster(t);
    await create(
      client,
      node('a'),
      claiming('p'),
      needed.filter((one) => one !== last),
    );
    await run(500);
    t.not(await place('p'), 'a');
    await create(client, last);
    await run(500);
    t.equal(await place('p'), 'a', last.kind);
  }
});

t.test('pods that share a claim follow its one allocation', async (t) => {
  const { client, run, place } = await cluster(t);
  const names = ['p', 'q', 'r'];
  await create(
    client,
    gpuClass(),
    ['a', 'b'].map((name) => [node(name), slice(name, gpus(4))]),
    names.map((name) => claiming(name, {}, 'shared')),
    claim('shared'),
  );
  await run(1000);
  const [device] = await devicesOf(client, 'shared');
  t.same(
    await Promise.all(names.map(place)),
    names.map(() => device[0]),
  );
  t.same((await readClaim(client, 'shared')).status.reservedFor.map(({ name }) => name).sort(), names);
});

t.test('the node with the preferred entry of a prioritized list wins', async (t) => {
  const { client, run, place } = await cluster(t);
  const firstAvailable = [
    { name: 'two', deviceClassName: 'gpu', count: 2 },
    { name: 'one', deviceClassName: 'gpu' },
  ];
  const small = ['b', 'c', 'd', 'e', 'f'].map((name) => [node(name), slice(name, gpus(1))]);
  await create(client, gpuClass(), small, node('a'), slice('a', gpus(2)));
  await run(100);
  await create(client, claim('p', { requests: [{ name: 'gpu', firstAvailable }] }), claiming('p'));
  await run(500);
  t.equal(await place('p'), 'a');
});

t.test('a selector that fails on one node keeps the pod off all nodes', async (t) => {
  const { client, run, pod: get } = await cluster(t);
  const selectors = [{ cel: { expression: `device.attributes["${driver}"].fast` } }];
  await create(
    client,
    gpuClass(),
    node('a'),
    node('b'),
    slice('a', gpus(1)),
    slice(
      'b',
      gpus(1, () => ({ attributes: { fast: { bool: true } } })),
    ),
  );
  await run(100);
  await create(client, claim('p', { requests: [exactly('gpu', { selectors })] }), claiming('p'));
  await run(500);
  t.match((await get('p')).status.conditions, [
    { status: 'False', reason: 'SchedulerError', message: /CEL runtime error/ },
  ]);
});

t.test('a device stays taken while the outcome of its write is unknown, even if its pod is deleted', async (t) => {
  const { client, run, place, hold } = await cluster(t);
  await create(client, gpuClass(), node('a'), slice('a', gpus(1)));
  const release = hold((call) => isClaimStatus(call) && call.ref.name === 'p');
  await create(client, withGpus('p', 1));
  await run(500);
  await client.resource(pods).delete({ namespace: 'default', name: 'p' });
  await create(client, withGpus('q', 1));
  await run(500);
  release(new Error('connection reset'));
  await run(3000);
  t.same([await devicesOf(client, 'p'), await devicesOf(client, 'q')], [['a/gpu-0'], []]);
  t.match(await place('q'), /cannot allocate all claims/);
});

t.test('a waiting pod gets the device of a deleted pod whose write has come to nothing', async (t) => {
  const { client, run, place, hold } = await cluster(t);
  await create(client, gpuClass(), node('a'), slice('a', gpus(1)));
  const release = hold((call) => isClaimStatus(call) && call.ref.name === 'p');
  await create(client, withGpus('p', 1));
  await run(500);
  await client.resource(pods).delete({ namespace: 'default', name: 'p' });
  await client.resource(resourceClaims).update({
    ...(await readClaim(client, 'p')),
    metadata: { namespace: 'default', name: 'p', labels: { changed: 'yes' } },
  });
  await create(client, withGpus('q', 1));
  await run(500);
  release();
  await run(1000);
  t.equal(await place('q'), 'a');
});

t.test("a new leader does not allocate its predecessor's devices again", async (t) => {
  const { client, run, place, stop, start } = await cluster(t);
  await create(client, gpuClass(), node('a'), slice('a', gpus(1)), withGpus('p', 1));
  await run(500);
  await stop();
  await create(client, withGpus('q', 1));
  await start(defaultConfiguration);
  await run(2000);
  t.match(await place('q'), /cannot allocate all claims/);
});

t.test('a claim is deallocated if its devices keep its pod from the nodes with room', async (t) => {
  const { client, run, place } = await cluster(t);
  await create(client, gpuClass(), node('a', { cpu: '1' }), slice('a', gpus(1)), withGpus('first', 1));
  await run(500);
  await client.resource(pods).delete({ namespace: 'default', name: 'first' }, { gracePeriodSeconds: 0 });
  const allocated = await readClaim(client, 'first');
  await client
    .resource(resourceClaims)
    .updateStatus({ ...allocated, status: { allocation: allocated.status.allocation } });
  await create(client, node('b'), slice('b', gpus(1)), claiming('p', { cpu: '2' }, 'first'));
  await run(2000);
  t.same([await place('p'), await devicesOf(client, 'first')], ['b', ['b/gpu-0']]);
});

t.test('a pod is bound once its device is attached, and gets another device if attaching fails', async (t) => {
  const { client, run, place } = await cluster(t);
  const attachable = () => ({ bindingConditions: ['Attached'], bindingFailureConditions: ['Failed'] });
  await create(client, gpuClass(), node('a'), slice('a', gpus(1, attachable)), withGpus('p', 1));
  const report = async (type: string) => {
    const current = await readClaim(client, 'p');
    const conditions = [
      { type, status: 'True', reason: type, message: '', lastTransitionTime: '2030-01-01T00:00:00Z' },
    ];
    const devices = [{ driver, pool: 'a', device: 'gpu-0', conditions }];
    await client.resource(resourceClaims).updateStatus({ ...current, status: { ...current.status, devices } });
    await run(5000);
  };
  await run(1000);
  t.same([await place('p'), await devicesOf(client, 'p')], ['', ['a/gpu-0']]);
  await report('Failed');
  t.not(await place('p'), 'a');
  t.equal((await readClaim(client, 'p')).status.devices, undefined, 'the claim was allocated anew');
  await report('Attached');
  t.equal(await place('p'), 'a');
});

t.test('an extended resource comes from a DeviceClass on nodes without a device plugin', async (t) => {
  const { client, run, pod: get } = await cluster(t);
  const asking = (name: string, count: string) => ({
    name,
    image: 'node',
    resources: { limits: { 'example.com/gpu': count } },
  });
  const trainer = (name: string) => ({
    ...pod(name),
    spec: { initContainers: [asking('init', '3')], containers: [asking('main', '2')] },
  });
  const withPlugin = node('plugin');
  withPlugin.status.allocatable['example.com/gpu'] = '3';
  await create(
    client,
    gpuClass({ extendedResourceName: 'example.com/gpu' }),
    node('a'),
    slice('a', gpus(3)),
    trainer('p'),
  );
  await run(500);
  const { spec, status } = await get('p');
  const { resourceClaimName, requestMappings } = status?.extendedResourceClaimStatus ?? {
    resourceClaimName: '',
    requestMappings: [],
  };
  t.same([spec.nodeName, await devicesOf(client, resourceClaimName)], ['a', ['a/gpu-0', 'a/gpu-1', 'a/gpu-2']]);
  t.same(
    requestMappings.map(({ containerName, requestName }) => `${containerName} ${requestName}`),
    ['main container-1-request-0', 'init container-1-request-0', 'init container-0-request-0'],
  );
  await create(client, withPlugin, trainer('q'));
  await run(500);
  t.match(await get('q'), { spec: { nodeName: 'plugin' }, status: { extendedResourceClaimStatus: undefined } });
});
