/** Tests the scheduler's Prometheus metrics, including the sampled latency of each extension point. */
import { nodes, pods } from '@flotilla/api';
import { formatExposition } from '@flotilla/base/metrics';
import { podResourceMetrics } from '@flotilla/scheduler/metrics';
import t from 'tap';
import { cluster } from './support/cluster.ts';
import { node, pod } from './support/objects.ts';

/** The metrics that kube-scheduler 1.36 marks as stable. */
const stable = [
  'framework_extension_point_duration_seconds',
  'pending_pods',
  'pod_scheduling_attempts',
  'preemption_attempts_total',
  'preemption_victims',
  'queue_incoming_pods_total',
  'schedule_attempts_total',
  'scheduling_attempt_duration_seconds',
];

/**
 * Parses the count or sum of the extension point latency metric into a record with keys such as `Filter Success`
 * (extension point and status).
 */
function byPoint(metrics: string, figure: 'count' | 'sum'): Record<string, number> {
  const line = `point_duration_seconds_${figure}{extension_point="(\\w+)",status="(\\w+)",profile="default-scheduler"} (.+)`;
  const found = [...metrics.matchAll(new RegExp(line, 'g'))];
  return Object.fromEntries(found.map(([, point, status, value]) => [`${point} ${status}`, Number(value)]));
}

t.test('the scheduler exports every stable metric of kube-scheduler', async (t) => {
  const seen = await (await cluster(t)).metrics();
  t.same(
    stable.filter((name) => !seen.includes(`# TYPE scheduler_${name} `)),
    [],
  );
});

t.test(
  'the scheduler records the latency of each extension point that a scheduling attempt passes through',
  async (t) => {
    const { client, run, hold, metrics } = await cluster(t);
    await client.resource(nodes).create(node('a'));
    await run(500);
    const release = hold(({ ref }) => ref.subresource === 'binding');
    await client.resource(pods).create(pod('small'));
    await run(1000);
    release();
    await run(200);
    const { 'Bind Success': bindSeconds = 0, ...others } = byPoint(await metrics(), 'sum');
    t.ok(bindSeconds >= 0.9 && bindSeconds <= 1.1, `${bindSeconds} s for the binding`);
    t.strictSame(
      others,
      Object.fromEntries(
        ['PreFilter', 'Filter', 'PreScore', 'Score', 'Reserve', 'PreBind'].map((point) => [`${point} Success`, 0]),
      ),
    );
    await client.resource(pods).create(pod('large', { cpu: '9' }));
    await run(200);
    t.has(byPoint(await metrics(), 'count'), {
      'PreFilter Success': 2,
      'Filter Unschedulable': 1,
      'PostFilter Unschedulable': 1,
    });
  },
);

t.test(
  'during a burst of scheduling attempts, the scheduler records the extension point latency metric for only one attempt',
  async (t) => {
    const { client, run, metrics } = await cluster(t);
    await client.resource(nodes).create(node('a'));
    await run(500);
    await Promise.all(Array.from({ length: 20 }, (_none, i) => client.resource(pods).create(pod(`p${i}`))));
    await run(500);
    t.match(await metrics(), /^scheduler_schedule_attempts_total\{result="scheduled".* 20$/m);
    t.equal(byPoint(await metrics(), 'count')['Bind Success'], 1);
  },
);

t.test('podResourceMetrics reports the requests of unfinished pods in cores and bytes', async (t) => {
  const placed = pod('placed', { cpu: '250m', memory: '1Ki', nodeName: 'a', priority: 3 });
  const ended = { ...pod('ended', { cpu: '1', nodeName: 'a' }), status: { phase: 'Succeeded' } };
  const page = formatExposition(podResourceMetrics([placed, ended, pod('modest', { cpu: '0' })]));
  const ofPod = 'namespace="default",pod="placed",node="a",scheduler="default-scheduler",priority="3"';
  t.same(
    page.split('\n').filter((line) => line.startsWith('kube_')),
    [
      `kube_pod_resource_request{${ofPod},resource="cpu",unit="cores"} 0.25`,
      `kube_pod_resource_request{${ofPod},resource="memory",unit="bytes"} 1024`,
    ],
  );
});
