/**
 * Tests the whole scheduler against an in-memory API server: binding, preemption, volumes, custom plugins and leader
 * election.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  type PersistentVolumeClaim,
  type Pod,
  events,
  leases,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  storageClasses,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { defaultConfiguration, readConfiguration, startScheduler } from '@flotilla/scheduler';
import { schedulerMetrics } from '@flotilla/scheduler/metrics';
import t from 'tap';
import { cluster, configured } from './support/cluster.ts';
import { node, pod } from './support/objects.ts';

const started = (one: Pod, second: number): Pod => ({
  ...one,
  status: { phase: 'Running', startTime: `2026-01-01T00:00:0${second}Z` },
});

t.test(
  'the scheduler binds a pod that fits, and reports why an oversized pod is unschedulable and which node comes closest to fitting it',
  async (t) => {
    const { client, run, place, metrics } = await cluster(t);
    await client.resource(nodes).create(node('a', { cpu: '2' }));
    await client.resource(nodes).create(node('b', { cpu: '1' }));
    await client.resource(pods).create(pod('small', { cpu: '500m' }));
    await client.resource(pods).create(pod('large', { cpu: '2500m' }));
    await run(2000);
    t.equal(await place('small'), 'a');
    t.equal(
      await place('large'),
      '0/2 nodes are available: 2 Insufficient cpu. ' +
        'preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling.',
    );
    const told = (await client.resource(events).list()).items.filter(
      ({ involvedObject }) => involvedObject.name === 'large',
    );
    t.match(told[0]?.message, /Node a comes closest: it is short by 1 cpu\.$/);
    const seen = await metrics();
    t.match(seen, /^scheduler_pending_pods\{queue="unschedulable"\} 1$/m);
    t.match(seen, /^scheduler_schedule_attempts_total\{result="scheduled",profile="default-scheduler"\} 1$/m);
    await client.resource(nodes).create(node('c', { cpu: '4' }));
    await run(2000);
    t.equal(await place('large'), 'c', 'a new node is reason enough to try again');
    const incoming = (await metrics())
      .split('\n')
      .filter((line) => line.startsWith('scheduler_queue_incoming_pods_total'));
    t.same(
      incoming.map((line) => line.slice(line.indexOf('{'))),
      [
        '{queue="active",event="UnschedulablePodAdd"} 2',
        '{queue="unschedulable",event="ScheduleAttemptFailure"} 1',
        '{queue="active",event="NodeAdd"} 1',
      ],
    );
  },
);

t.test(
  'a pod with scheduling gates reports SchedulingGated and is scheduled once its last gate is removed',
  async (t) => {
    const { client, run, pod: get, metrics } = await cluster(t);
    const setGates = async (schedulingGates: readonly { name: string }[]): Promise<void> => {
      const patch = { type: 'application/merge-patch+json', body: { spec: { schedulingGates } } } as const;
      await client.resource(pods).patch({ namespace: 'default', name: 'held' }, patch);
      await run(300);
    };
    await client.resource(nodes).create(node('a'));
    await client.resource(pods).create(pod('held', { schedulingGates: [{ name: 'one' }, { name: 'two' }] }));
    await setGates([{ name: 'two' }]);
    const { spec, status } = await get('held');
    t.equal(spec.nodeName, undefined);
    t.has(status?.conditions, [{ type: 'PodScheduled', status: 'False', reason: 'SchedulingGated' }]);
    t.match(await metrics(), /^scheduler_pending_pods\{queue="gated"\} 1$/m);
    await setGates([]);
    t.has(await get('held'), { spec: { nodeName: 'a' }, status: { conditions: [{ status: 'True' }] } });
  },
);

t.test('the scheduler preempts the least disruptive victim for a higher-priority pod', async (t) => {
  const { client, run, place, pod: get, metrics } = await cluster(t);
  const put = async (one: Pod, nodeName: string, second: number): Promise<void> => {
    const made = await client.resource(pods).create({ ...one, spec: { ...one.spec, nodeName } });
    await client.resource(pods).updateStatus({ ...started(made, second) });
  };
  for (const name of ['a', 'b', 'c']) await client.resource(nodes).create(node(name, { cpu: '2' }));
  await put(pod('guarded', { cpu: '2', labels: { app: 'guarded' } }), 'a', 1);
  await put(pod('important', { cpu: '2', priority: 5 }), 'b', 2);
  await put(pod('old', { cpu: '1' }), 'c', 3);
  await put(pod('young', { cpu: '1' }), 'c', 4);
  const budget = await client.resource(podDisruptionBudgets).create({
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'guarded', namespace: 'default' },
    spec: { minAvailable: 1, selector: { matchLabels: { app: 'guarded' } } },
  });
  t.equal(budget.spec.minAvailable, 1);
  await client.resource(pods).create(pod('urgent', { cpu: '1', priority: 10 }));
  await client.resource(pods).create(pod('modest', { cpu: '1', priority: 10, preemptionPolicy: 'Never' }));
  await run(1000);
  const victim = await get('young');
  t.equal(victim.status?.conditions?.find(({ type }) => type === 'DisruptionTarget')?.reason, 'PreemptionByScheduler');
  t.equal((await get('urgent')).status?.nominatedNodeName, 'c');
  t.match(await metrics(), /^scheduler_preemption_victims_sum 1$/m);
  t.match(await metrics(), /_count\{extension_point="PostFilter",status="Success"/);
  t.match(await place('modest'), /not eligible due to preemptionPolicy=Never/);
  const ending = (await client.resource(pods).list()).items.filter(({ metadata }) => metadata.deletionTimestamp);
  t.same(
    ending.map(({ metadata }) => metadata.name),
    ['young'],
    'the younger of two equal pods has to go',
  );
  await client.resource(pods).delete({ namespace: 'default', name: 'young' }, { gracePeriodSeconds: 0 });
  await run(3000);
  t.equal(await place('urgent'), 'c');
});

for (const [where, other] of Object.entries({ 'on one node': 'a', 'on two nodes': 'b' })) {
  t.test(`of two equal-priority pods ${where}, preemption evicts the one that has not started`, async (t) => {
    const { client, run } = await cluster(t);
    for (const name of new Set(['a', other])) {
      await client.resource(nodes).create(node(name, { cpu: other === 'a' ? '2' : '1' }));
    }
    const running = await client.resource(pods).create(pod('running', { cpu: '1', nodeName: 'a' }));
    await client.resource(pods).updateStatus(started(running, 1));
    await client.resource(pods).create(pod('starting', { cpu: '1', nodeName: other }));
    await client.resource(pods).create(pod('urgent', { cpu: '1', priority: 10 }));
    await run(1000);
    const ending = (await client.resource(pods).list()).items.filter(({ metadata }) => metadata.deletionTimestamp);
    t.same(
      ending.map(({ metadata }) => metadata.name),
      ['starting'],
    );
  });
}

t.test(
  'the scheduler binds a WaitForFirstConsumer PVC to a volume and then binds the pod to a node that can access it',
  async (t) => {
    const { client, run, place } = await cluster(t);
    for (const name of ['a', 'b']) await client.resource(nodes).create(node(name));
    await client.resource(storageClasses).create({
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'local' },
      provisioner: 'kubernetes.io/no-provisioner',
      volumeBindingMode: 'WaitForFirstConsumer',
    });
    const volume = await client.resource(persistentVolumes).create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'disk' },
      spec: {
        capacity: { storage: '5Gi' },
        accessModes: ['ReadWriteOnce'],
        storageClassName: 'local',
        local: { path: '/disk' },
        nodeAffinity: {
          required: {
            nodeSelectorTerms: [
              { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['b'] }] },
            ],
          },
        },
      },
    });
    await client.resource(persistentVolumes).updateStatus({ ...volume, status: { phase: 'Available' } });
    const claim = (name: string): PersistentVolumeClaim => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, namespace: 'default' },
      spec: { accessModes: ['ReadWriteOnce'], storageClassName: 'local', resources: { requests: { storage: '1Gi' } } },
    });
    const using = (name: string): Pod =>
      pod(name, { volumes: [{ name: 'v', persistentVolumeClaim: { claimName: name } }] });
    await client.resource(persistentVolumeClaims).create(claim('data'));
    await client.resource(pods).create(using('data'));
    await client.resource(pods).create(using('lost'));
    await run(1000);
    t.match(await place('lost'), /persistentvolumeclaim "lost" not found/);
    const { claimRef } = (await client.resource(persistentVolumes).get({ name: 'disk' })).spec;
    t.match(claimRef, { name: 'data', resourceVersion: /^\d+$/ });
    t.equal(await place('data'), '', 'the pod waits until the claim is bound');
    const current = await client.resource(persistentVolumeClaims).get({ namespace: 'default', name: 'data' });
    const annotations = { 'pv.kubernetes.io/bind-completed': 'yes' };
    await client.resource(persistentVolumeClaims).update({
      ...current,
      metadata: { ...current.metadata, annotations },
      spec: { ...current.spec, volumeName: 'disk' },
    });
    await run(1000);
    t.equal(await place('data'), 'b');
  },
);

// The path is relative to the package's dist-test/ directory, from which the compiled test runs.
const examples = join(dirname(fileURLToPath(import.meta.url)), '../../../../examples/scheduler-plugin');

t.test('the scheduler loads a custom plugin from the module that its configuration names', async (t) => {
  // The example plugin is written in TypeScript, so compile it into a temporary directory that also holds a copy of its
  // scheduler configuration.
  const directory = t.testdir({
    'package.json': '{ "type": "module" }',
    'scheduler.yaml': readFileSync(join(examples, 'scheduler.yaml'), 'utf8'),
  });
  const esbuild = join(examples, '../../node_modules/esbuild/bin/esbuild');
  execFileSync(esbuild, [join(examples, 'one-per-rack.ts'), `--outdir=${directory}`, '--log-level=error']);
  const { client, run, place } = await cluster(t, await readConfiguration(join(directory, 'scheduler.yaml')));
  await run(100);
  for (const [name, rack] of Object.entries({ a: 'r1', b: 'r1', c: 'r2' })) {
    await client.resource(nodes).create(node(name, { labels: { rack } }));
  }
  for (const name of ['p1', 'p2', 'p3']) await client.resource(pods).create(pod(name, { labels: { spread: 'racks' } }));
  for (const name of ['q1', 'q2', 'q3']) {
    await client.resource(pods).create(pod(name, { cpu: '100m', schedulerName: 'packed' }));
  }
  await run(1000);
  const racks = await Promise.all(['p1', 'p2'].map(async (name) => ((await place(name)) === 'c' ? 'r2' : 'r1')));
  t.same(racks.sort(), ['r1', 'r2']);
  t.match(await place('p3'), /3 node\(s\) were in a rack that is taken/);
  t.equal(new Set(await Promise.all(['q1', 'q2', 'q3'].map(place))).size, 1, 'the second profile packs');
});

for (const [how, leaderElection, elections] of [
  ['with its own leader election', { resourceName: 'second' }, ['kube-scheduler', 'second']],
  ['without an election', { leaderElect: false }, ['kube-scheduler']],
] as const) {
  t.test(`a second scheduler with another schedulerName runs alongside the first, ${how}`, async (t) => {
    const { client, start, run, place } = await cluster(t);
    await run(500);
    await start(await configured(t, { leaderElection, profiles: [{ schedulerName: 'second' }] }));
    await client.resource(nodes).create(node('a'));
    await client.resource(pods).create(pod('one'));
    await client.resource(pods).create(pod('two', { schedulerName: 'second' }));
    await run(1000);
    t.same([await place('one'), await place('two')], ['a', 'a']);
    const { items } = await client.resource(leases).list();
    t.same(items.map(({ metadata }) => metadata.name).sort(), elections);
  });
}

t.test(
  "while a pod is being resized, the scheduler uses the larger of the pod's old and new requests, unless the resize is infeasible",
  async (t) => {
    const infeasible = [{ type: 'PodResizePending', status: 'True', reason: 'Infeasible' }];
    const cases = [
      { rule: 'a pod that shrinks still has its old size', asks: '1', has: '4', conditions: [], fits: false },
      { rule: 'a pod that grows has its new size at once', asks: '4', has: '1', conditions: [], fits: false },
      { rule: 'a size that the node refused does not count', asks: '9', has: '1', conditions: infeasible, fits: true },
    ];
    const ofWholePods = cases.map((one) => ({ ...one, rule: `${one.rule}, also as a whole`, isWhole: true }));
    for (const { rule, asks, has, conditions, fits, ...level } of [...cases, ...ofWholePods]) {
      const isWhole = 'isWhole' in level;
      const { client, run, place, pod: get } = await cluster(t);
      const show = async (cpu: string): Promise<void> => {
        const container = { name: 'main', image: 'node', imageID: '', ready: true, restartCount: 0 };
        const size = { resources: { requests: { cpu } }, allocatedResources: { cpu } };
        const status = { conditions, ...(isWhole ? size : { containerStatuses: [{ ...container, ...size }] }) };
        await client.resource(pods).updateStatus({ ...(await get('resized')), status });
      };
      await client.resource(nodes).create(node('a'));
      const resized = pod('resized', { cpu: isWhole ? '100m' : asks, nodeName: 'a' });
      const resources = isWhole ? { requests: { cpu: asks } } : undefined;
      await client.resource(pods).create({ ...resized, spec: { ...resized.spec, resources } });
      await show(has);
      await client.resource(pods).create(pod('new', { cpu: '1' }));
      await run(500);
      t.match(await place('new'), fits ? /^a$/ : /Insufficient cpu/, rule);
      if (asks !== '1') continue;
      await show(asks);
      await run(500);
      t.equal(await place('new'), 'a', 'the room is free once the pod has shrunk');
    }
  },
);

t.test(
  'a delayed status write from a failed scheduling attempt does not overwrite the PodScheduled condition of a pod that has since been bound',
  async (t) => {
    const { client, run, hold, pod: get } = await cluster(t);
    const release = hold(({ verb }) => verb === 'patch');
    await client.resource(pods).create(pod('late'));
    await run(500);
    await client.resource(nodes).create(node('a'));
    await run(200);
    release();
    await run(200);
    t.match(await get('late'), {
      spec: { nodeName: 'a' },
      status: { conditions: [{ type: 'PodScheduled', status: 'True' }] },
    });
  },
);

t.test('a delayed status write for an unschedulable pod is not applied to a new pod with the same name', async (t) => {
  const { client, run, hold, place } = await cluster(t);
  const release = hold(({ verb }) => verb === 'patch');
  await client.resource(pods).create(pod('twice'));
  await run(500);
  await client.resource(pods).delete({ namespace: 'default', name: 'twice' });
  await client.resource(pods).create(pod('twice', { schedulerName: 'another' }));
  release();
  await run(200);
  t.equal(await place('twice'), '');
});

t.test('a scheduler whose caches are still syncing does not take leadership ahead of one that is ready', async (t) => {
  const { client, start, stop, run, hold, place } = await cluster(t);
  await stop();
  await client.resource(nodes).create(node('a'));
  await client.resource(pods).create(pod('p'));
  let isFirstScheduler = true;
  const release = hold(({ verb }) => isFirstScheduler && verb === 'list');
  await start(defaultConfiguration);
  await run(200);
  isFirstScheduler = false;
  await start(defaultConfiguration);
  await run(500);
  t.equal(await place('p'), 'a');
  release();
});

t.test('a scheduler whose lease has expired resumes its term if nobody has led meanwhile', async (t) => {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const logged: string[] = [];
  const logger = { ...silentLogger, info: (message: string) => void logged.push(message), child: () => logger };
  const configuration = defaultConfiguration;
  const scheduler = await startScheduler({ client: server.client(), configuration, identity: 's', clock, logger });
  t.teardown(() => scheduler.close());
  await clock.advance(1_000);
  server.elections.expireLease('kube-scheduler');
  await clock.advance(10_000);
  t.ok(logged.includes('nobody led in between; the term continues'));
  t.notOk(logged.includes('no longer leading'));
});

t.test('the scheduler yields to the event loop between slow scheduling cycles', async (t) => {
  const client = createMemoryServer().client();
  await client.resource(nodes).create(node('a'));
  for (let i = 0; i < 10; i++) await client.resource(pods).create(pod(`p${i}`));
  let nowMs = 0;
  let inThisTurn = 0;
  const cyclesInTurn: number[] = [];
  let allDecided: () => void;
  const decisions = new Promise<void>((resolve) => (allDecided = resolve));
  const decided = (): void => {
    nowMs += 100;
    cyclesInTurn.push(++inThisTurn);
    queueMicrotask(() => (inThisTurn = 0));
    if (cyclesInTurn.length === 10) allDecided();
  };
  const scheduler = await startScheduler({
    client,
    identity: 's',
    clock: { ...systemClock, monotonicMs: () => nowMs },
    metrics: { ...schedulerMetrics(new Metrics()), decided },
  });
  t.teardown(() => scheduler.close());
  await decisions;
  t.equal(Math.max(...cyclesInTurn), 1);
});

t.test('a pod that restarts all its containers waits for a node that declares the feature', async (t) => {
  const { client, run, place } = await cluster(t);
  const old = await client.resource(nodes).create(node('a'));
  const restartPolicyRules = [{ action: 'RestartAllContainers', exitCodes: { operator: 'In', values: [1] } }];
  const containers = [{ name: 'app', image: 'app', restartPolicy: 'Never', restartPolicyRules }];
  await client.resource(pods).create(pod('new', { containers }));
  await run(500);
  t.match(await place('new'), /1 node\(s\) didn't match Pod's required features/);
  const declaredFeatures = ['RestartAllContainersOnContainerExits'];
  await client.resource(nodes).updateStatus({ ...old, status: { ...old.status, declaredFeatures } });
  await run(2000);
  t.equal(await place('new'), 'a');
});
