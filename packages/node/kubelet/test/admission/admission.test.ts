/** Tests the kubelet's admission of pods: node selectors, affinity, operating system, taints and resource capacity. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { nodes, type PodSpec } from '@flotilla/api';
import { main, openKubelet, type KubeletBench } from '../support/kubelet-bench.ts';

async function outcomeOf(bench: KubeletBench, name: string, spec: object) {
  await bench.createPod(name, { restartPolicy: 'Never', containers: [main(['true'])], ...spec } as PodSpec);
  const pod = await bench.podUntil(name, ({ status }) => ['Succeeded', 'Failed'].includes(status?.phase ?? ''));
  return { reason: pod.status?.reason, message: pod.status?.message };
}

async function changeNode(bench: KubeletBench, body: object): Promise<void> {
  await bench.kubelet.registered;
  await bench.client.resource(nodes).patch({ name: 'node-1' }, { type: 'application/merge-patch+json', body });
}

const requires = (term: object) => ({
  affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [term] } } },
});

t.test(
  "kubelet admission checks a pod's node selector, node affinity and OS, and sees node labels that were added just before the pod arrived",
  async (t) => {
    const bench = await openKubelet(t);
    await changeNode(bench, { metadata: { labels: { disk: 'ssd' } } });
    const cases: Readonly<Record<string, readonly [spec: object, reason: string | undefined]>> = {
      selector: [{ nodeSelector: { disk: 'ssd' } }, undefined],
      affine: [requires({ matchExpressions: [{ key: 'disk', operator: 'Exists' }] }), undefined],
      averse: [requires({ matchExpressions: [{ key: 'disk', operator: 'In', values: ['tape'] }] }), 'NodeAffinity'],
      named: [
        requires({ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['node-2'] }] }),
        'NodeAffinity',
      ],
      windows: [{ os: { name: 'windows' } }, 'PodOSNotSupported'],
    };
    for (const [name, [spec, reason]] of Object.entries(cases)) {
      t.equal((await outcomeOf(bench, name, spec)).reason, reason, name);
    }
  },
);

t.test('kubelet admission rejects a pod that does not tolerate a NoExecute taint', async (t) => {
  const bench = await openKubelet(t);
  const taints = [
    { key: 'repair', effect: 'NoExecute' },
    { key: 'full', effect: 'NoSchedule' },
  ];
  await changeNode(bench, { spec: { taints } });
  // Retry, because the kubelet sees the new taint only when its watch of the Node delivers it.
  let tries = 0;
  await until(async () => (await outcomeOf(bench, `plain-${tries++}`, {})).reason, { equals: 'TaintToleration' });
  const tolerations = [{ key: 'repair', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 60 }];
  t.equal((await outcomeOf(bench, 'tolerant', { tolerations })).reason, undefined);
  await changeNode(bench, { spec: { taints: null } });
  t.equal((await outcomeOf(bench, 'later', {})).reason, undefined);
});

t.test('kubelet admission reports insufficient CPU in millicores and insufficient memory in bytes', async (t) => {
  const bench = await openKubelet(t);
  const asking = (requests: object) => ({ containers: [main(['true'], { resources: { requests: { ...requests } } })] });
  const [cpu, memory] = [asking({ cpu: '10000' }), asking({ memory: '1Pi' })];
  t.match((await outcomeOf(bench, 'cpu', cpu)).message, /cpu, requested: 10000000, used: 0, capacity: \d{1,4}000$/);
  t.match((await outcomeOf(bench, 'memory', memory)).message, `memory, requested: ${2 ** 50}, used: 0`);
});

const device = { 'example.com/device': '1' };

for (const [resource, limits, maxPods] of [
  ['pods', {}, 2],
  ['example.com/device', device, 10],
] as const) {
  t.test(
    `kubelet admission does not exceed the node's allocatable ${resource} when pods arrive concurrently`,
    async (t) => {
      const bench = await openKubelet(t, { maxPods });
      await bench.kubelet.registered;
      const body = { status: { allocatable: { 'example.com/device': '2' } } };
      await bench.client
        .resource(nodes)
        .patch({ name: 'node-1' }, { type: 'application/merge-patch+json', body }, { subresource: 'status' });
      const names = ['a', 'b', 'c', 'd'];
      const containers = [main(['sleep', '3600'], { resources: { limits } })];
      await Promise.all(names.map((name) => bench.createPod(name, { containers })));
      const settled = await Promise.all(
        names.map((name) => bench.podUntil(name, ({ status }) => ['Running', 'Failed'].includes(status?.phase ?? ''))),
      );
      t.equal(settled.filter(({ status }) => status?.reason === `OutOf${resource}`).length, 2);
    },
  );
}
