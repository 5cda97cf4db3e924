/** Tests the resizing of a pod that has pod-level resources. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ResourceList, findCondition, nodes, pods, quantityUnits } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { computeOomScoreAdjustment, podLinuxResources } from '../../dist/container/config/linux-resources.js';
import { createResizer } from '../../dist/container/resizer.js';
import { withPodLimits, withoutPodLimits } from '../../dist/pod/pod-limits.js';
import { call, checkFields } from '../support/expectations.ts';
import { type PodSketch, containerWith, fake, podWith, running, viewOf } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

const limitedTo = (limits: ResourceList, more: PodSketch = {}) =>
  withPodLimits(podWith({ resources: { limits }, ...more }));
const before = { cpu: '200m', memory: '100' };
const view = viewOf(running('main', { createdFrom: { image: '', resources: { limits: before } } }));

function openResizer(f: Fixture, firstSeen = limitedTo(before)) {
  const stats = { listContainerStats: () => ({ stats: [{ memory: { working_set_bytes: { value: 50 } } }] }) };
  const runtime = { updateContainerResources: f.spy('container'), updatePodSandboxResources: f.spy('pod') };
  return createResizer(firstSeen, fake({ stats, runtime, rejectionOf: () => undefined }));
}

t.test("a pod's cgroup grows before its containers, and shrinks after them", async (t) => {
  const f = new Fixture(t);
  const resizer = openResizer(f);
  const limits = { cpu: '100m', memory: '200' };
  t.match(
    resizer.conditionOf(limitedTo(limits), view),
    { type: 'PodResizeInProgress' },
    'the status does not run ahead',
  );
  await resizer.run(limitedTo(limits), view);
  checkFields(t, f.takeCalls(), [
    call('pod', { resources: { cpu_quota: 20_000, memory_limit_in_bytes: 200 } }),
    call('container', { linux: { cpu_quota: 10_000, memory_limit_in_bytes: 200 } }),
    call('pod', { resources: { cpu_quota: 10_000, memory_limit_in_bytes: 200, cpu_shares: 102 } }),
  ]);
  t.strictSame([resizer.size, resizer.conditionOf(limitedTo(limits), view)], [{ limits }, undefined]);
  await resizer.run(limitedTo(limits), view);
  t.strictSame(f.takeCalls(), [], 'nothing is written twice');
});

t.test("a pod's memory limit is not lowered below its usage", async (t) => {
  const f = new Fixture(t);
  const resizer = openResizer(f);
  const pod = limitedTo({ ...before, memory: '49' });
  await resizer.run(pod, view);
  t.match(resizer.conditionOf(pod, view), {
    reason: 'Error',
    message: /pod memory limit \(49\) below current usage \(50\)/,
  });
  t.strictSame([resizer.size, f.takeCalls()], [{ limits: before }, []]);
});

const resizePolicy = [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }];

t.test('a resize is in progress while a container restarts for it', async (t) => {
  const resizer = openResizer(new Fixture(t));
  const pod = limitedTo({ ...before, cpu: '100m' }, { main: { resizePolicy } });
  const restarts = await resizer.run(pod, view);
  t.strictSame(
    [restarts.length, resizer.conditionOf(pod, view), resizer.size],
    [1, { type: 'PodResizeInProgress' }, { limits: before }],
  );
});

t.test('a new kubelet restarts no container for a limit that only the status of its pod shows', async (t) => {
  const containerStatuses = [{ containerID: 'cri://main-0', state: { running: {} }, resources: {} }];
  const pod = limitedTo(before, {
    main: { resizePolicy },
    status: { resources: { limits: before }, containerStatuses },
  });
  t.strictSame(await openResizer(new Fixture(t), pod).run(pod, view), []);
});

t.test("a container's status leaves out the limits that it has from its pod", async (t) => {
  const { pod, container } = containerWith({
    resources: { limits: before },
    main: { resources: { limits: { cpu: '1' } } },
  });
  t.strictSame(withoutPodLimits({ limits: before }, container, pod), { limits: { cpu: '200m' } });
});

t.test("a pod-level memory request protects the pod's containers from the OOM killer", async (t) => {
  const { pod, container } = containerWith({ resources: { requests: { memory: '100' } } });
  t.equal(computeOomScoreAdjustment(pod, container, 1000), 900);
});

t.test('a container that restarts during a deferred resize keeps its resources, also with a new kubelet', async (t) => {
  const bench = await openKubelet(t);
  const resourcesOf = (memory: string) => ({ requests: { memory }, limits: { memory } });
  const env = [{ name: 'LIMIT', valueFrom: { resourceFieldRef: { resource: 'limits.memory', divisor: '1Mi' } } }];
  const allocatable = await until(
    async () => (await bench.client.resource(nodes).list()).items[0]?.status?.allocatable?.['memory'],
  );
  const memory = `${Math.ceil((quantityUnits(allocatable) * 0.55) / 2 ** 20)}Mi`;
  const [gate, seen] = [join(bench.directory, 'gate'), join(bench.directory, 'seen')];
  await bench.createPod('large', { containers: [main(sh('exec sleep 3600'), { resources: resourcesOf(memory) })] });
  const script = `echo $LIMIT >> ${seen}; until rm ${gate} 2>/dev/null; do sleep 0.05; done`;
  await bench.createPod('small', { containers: [main(sh(script), { env, resources: resourcesOf('64Mi') })] });
  for (const name of ['large', 'small']) await bench.podUntil(name, isReady);
  const body = [{ op: 'replace', path: '/spec/containers/0/resources', value: resourcesOf(memory) }];
  await bench.client
    .resource(pods)
    .patch(
      { namespace: 'default', name: 'small' },
      { type: 'application/json-patch+json', body },
      { subresource: 'resize' },
    );
  await bench.podUntil('small', (pod) => findCondition(pod, 'PodResizePending')?.reason === 'Deferred');
  writeFileSync(gate, '');
  const pod = await bench.podUntil(
    'small',
    (one) => isReady(one) && one.status?.containerStatuses?.[0]?.restartCount === 1,
  );
  t.strictSame(pod.status?.containerStatuses?.[0]?.resources, resourcesOf('64Mi'));
  t.equal(await until(() => /^.+\n.+\n/.exec(readFileSync(seen, 'utf8'))?.[0]), '64\n64\n');
  const { spec } = openResizer(new Fixture(t), pod).granted(pod);
  t.strictSame(spec.containers[0]?.resources, resourcesOf('64Mi'));
});

t.test('a pod whose resize is deferred keeps its pod-level limits', async (t) => {
  const resizer = createResizer(limitedTo(before), fake({ rejectionOf: () => ({ reason: 'Deferred' }) }));
  const pod = limitedTo({ cpu: '4', memory: '900' });
  await resizer.run(pod, viewOf());
  t.strictSame(resizer.granted(pod).spec, limitedTo(before).spec);
});

t.test("a pod's CPU shares follow from its whole request, also after a resize", async (t) => {
  const f = new Fixture(t);
  const requesting = (cpu: string) =>
    podWith({
      main: { resources: { requests: { cpu } } },
      initContainers: [{ resources: { requests: { cpu: '1' } } }],
    });
  t.strictSame(podLinuxResources(requesting('100m')), { cpu_shares: 1024 });
  await openResizer(f, requesting('100m')).run(requesting('2'), viewOf());
  checkFields(t, f.takeCalls(), [call('pod', { resources: { cpu_shares: 2048 } })]);
});
