/** Tests pods with ResourceClaims on a whole kubelet, with a test driver and real processes. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Container, type Pod, type PodSpec, isFinished, nodes, pods, resourceClaims } from '@flotilla/api';
import { bindPod } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { HealthStatus } from '@flotilla/wire/device-plugin';
import t, { type Test } from 'tap';
import { driverName, startDriver } from '../support/dra-driver.ts';
import { fake } from '../support/fakes.ts';
import { type KubeletBench, isReady, main, openKubelet, readContainerLog, sh } from '../support/kubelet-bench.ts';
import { findEvent } from '../support/pod-output.ts';

const namespace = 'default';

/** Opens a kubelet that has found the test driver. */
async function openWithDriver(t: Test, options = {}) {
  const bench = await openKubelet(t, options);
  await bench.kubelet.close();
  const driver = await startDriver(t, bench.directory);
  await bench.start();
  await until(() => driver.calls.shift(), { equals: 'registered' });
  return { bench, driver };
}

/** Creates the claim `gpus` if it does not exist, allocates it, and adds a pod to its consumers. */
async function reserve({ client }: KubeletBench, { metadata: { name, uid } }: Pod): Promise<void> {
  const claims = client.resource(resourceClaims);
  const requests = ['a', 'b'].map((request) => ({ name: request, exactly: { deviceClassName: 'gpu' } }));
  const results = requests.map((one) => ({ request: one.name, driver: driverName, pool: 'pool', device: one.name }));
  const claim =
    (await claims.list({ namespace })).items[0] ??
    (await claims.create(fake({ metadata: { namespace, name: 'gpus' }, spec: { devices: { requests } } })));
  const reservedFor = [...(claim.status?.reservedFor ?? []), { resource: 'pods', name, uid }];
  await claims.updateStatus({ ...claim, status: fake({ allocation: { devices: { results } }, reservedFor }) });
}

function using(script: string, request?: string): Partial<PodSpec> & Pick<PodSpec, 'containers'> {
  return {
    containers: [main(sh(script), { resources: { claims: [{ name: 'own', ...(request && { request }) }] } })],
    resourceClaims: [{ name: 'own', resourceClaimName: 'gpus' }],
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 1,
  };
}

/** Creates a pod, has `prepare` write what the scheduler would, and then binds the pod. */
async function schedule(
  bench: KubeletBench,
  name: string,
  spec: ReturnType<typeof using>,
  prepare = (pod: Pod): Promise<unknown> => reserve(bench, pod),
): Promise<void> {
  const pod = await bench.createPod(name, { ...spec, nodeName: '' });
  await prepare(pod);
  await bindPod(bench.client, { pod, node: 'node-1' });
}

const outputOf = (bench: KubeletBench, name: string): Promise<string> =>
  bench.podUntil(name, isFinished).then(() => readContainerLog(bench, name));
const eventOf = (bench: KubeletBench, name: string, reason = 'FailedPrepareDynamicResources') =>
  until(() => findEvent(bench, name, reason));
const idle = 'exec sleep 3600';
const printDevices = 'echo "[$GPU_a$GPU_b]"';

t.test('a container gets the CDI devices of its claim or request, and a finished pod releases the claim', async (t) => {
  const { bench, driver } = await openWithDriver(t);
  for (const [name, spec, output] of [
    ['whole', using(printDevices), '[ab]\n'],
    ['part', using(printDevices, 'b'), '[b]\n'],
    ['unused', { ...using(''), containers: [main(sh(printDevices))] }, '[]\n'],
  ] as const) {
    await schedule(bench, name, spec);
    t.equal(await outputOf(bench, name), output, name);
    t.strictSame(driver.calls.splice(0), ['prepare gpus', 'unprepare gpus']);
  }
});

t.test('a shared claim is prepared once, and released with its last pod by a restarted kubelet', async (t) => {
  const { bench, driver } = await openWithDriver(t, { stopPodsOnClose: false });
  for (const name of ['one', 'two', 'orphan']) {
    await schedule(bench, name, using(idle));
    await bench.podUntil(name, isReady);
  }
  await bench.kubelet.close();
  await bench.deletePod('orphan', 0);
  await bench.start({ stopPodsOnClose: true });
  await bench.deletePod('one');
  await bench.podGone('one');
  t.notOk(driver.calls.includes('unprepare gpus'));
  await bench.deletePod('two');
  await bench.podGone('two');
  await until(() => driver.calls.includes('unprepare gpus'));
  t.strictSame(driver.calls, ['prepare gpus', 'registered', 'unprepare gpus']);
});

t.test('a pod whose sandbox is gone after a restart has its claim prepared again', async (t) => {
  const { bench, driver } = await openWithDriver(t);
  await schedule(bench, 'kept', { ...using(idle), restartPolicy: 'Always' });
  await bench.podUntil('kept', isReady);
  await bench.kubelet.close();
  await bench.start();
  await until(() => driver.calls.join(), { equals: 'prepare gpus,registered,prepare gpus' });
  t.ok(await bench.podUntil('kept', isReady));
});

t.test('a pod that waits for a driver or a reservation gets an Event, and can be deleted at once', async (t) => {
  const bench = await openKubelet(t);
  await schedule(bench, 'driverless', using(idle));
  await schedule(bench, 'intruder', using(idle), () => Promise.resolve());
  t.match(await eventOf(bench, 'driverless'), `DRA driver ${driverName} is not registered`);
  t.match(await eventOf(bench, 'intruder'), /pod intruder .* is not allowed to use ResourceClaim gpus/);
  for (const name of ['driverless', 'intruder']) await bench.deletePod(name).then(() => bench.podGone(name));
  t.notOk(existsSync(join(bench.directory, 'resource-claims.json')));
});

t.test('a claim that failed to prepare is released, and its pod ends only after that has succeeded', async (t) => {
  const { bench, driver } = await openWithDriver(t);
  driver.error = 'jammed';
  await schedule(bench, 'stuck', using(idle));
  t.match(await eventOf(bench, 'stuck'), 'NodePrepareResources failed for ResourceClaim gpus: jammed');
  await bench.deletePod('stuck');
  t.match(await eventOf(bench, 'stuck', 'FailedUnprepareDynamicResources'), 'ResourceClaim gpus: jammed');
  t.equal((await bench.pod('stuck'))?.status?.phase, 'Pending');
  driver.error = undefined;
  await bench.podGone('stuck');
});

t.test("a pod's status follows the health of its devices", async (t) => {
  const { bench, driver } = await openWithDriver(t);
  await schedule(bench, 'watched', using(idle));
  await bench.podUntil('watched', isReady);
  const healthIn = ({ status }: Pod) => status?.containerStatuses?.[0]?.allocatedResourcesStatus;
  const untilHealth = (health: string) =>
    bench.podUntil('watched', (pod) => healthIn(pod)?.[0]?.resources?.[0]?.health === health).then(healthIn);
  driver.report(HealthStatus.UNHEALTHY, 'é'.repeat(600));
  const resources = [
    { resourceID: 'example.com/gpu=a', health: 'Unhealthy', message: `${'é'.repeat(510)}...` },
    { resourceID: 'example.com/gpu=b', health: 'Unknown' },
  ];
  t.same(await untilHealth('Unhealthy'), [{ name: 'claim:own', resources }]);
  await driver.crash();
  await untilHealth('Unknown');
});

t.test("an extended resource that a claim provides is not taken from the node's capacity", async (t) => {
  const { bench } = await openWithDriver(t);
  const resourceName = 'example.com/gpu';
  const none = { [resourceName]: '0' };
  const body = { status: { capacity: none, allocatable: none } };
  await bench.client
    .resource(nodes)
    .patch({ name: 'node-1' }, { type: 'application/merge-patch+json', body }, { subresource: 'status' });
  const amounts = { [resourceName]: '1' };
  const container: Container = main(sh(printDevices), { resources: { limits: amounts, requests: amounts } });
  await schedule(bench, 'extended', { containers: [container], restartPolicy: 'Never' }, async (pod) => {
    const requestMappings = [{ containerName: 'main', resourceName, requestName: 'a' }];
    const extendedResourceClaimStatus = { resourceClaimName: 'gpus', requestMappings };
    await bench.client.resource(pods).updateStatus({ ...pod, status: { ...pod.status, extendedResourceClaimStatus } });
    await reserve(bench, pod);
  });
  t.equal(await outputOf(bench, 'extended'), '[a]\n');
});
