/**
 * Tests whole runs of `flotilla chaos` with a fast simulated clock, an in-memory API server, and two real processes
 * that act as schedulers.
 */
import { home } from '../support/home.ts';
import { once } from 'node:events';
import { type Pod, configMaps, namespaces, nodes, pods, replicaSets, resourceClaims } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { OperatingError, sleep } from '@flotilla/base';
import { isPaused, processIdentity } from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { createFastClock } from '../support/clock.ts';
import { startProcess } from '../support/clusters.ts';
import { createMemoryKv } from '../support/register.ts';

const { Recording } = await import('../../dist/chaos/recording.js');
const { startWorkload } = await import('../../dist/chaos/workload.js');
const { runInNamespace } = await import('../../dist/chaos/run.js');
const { refuseIfDegraded } = await import('../../dist/chaos/chaos.js');
const { claimNamespace, deleteNamespace } = await import('../../dist/chaos/namespace.js');

const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;
const chaos = { name: 'flotilla-chaos' };

/**
 * Creates an in-memory API server that simulates the controllers: it binds new pods and updates new ReplicaSets' status
 * after a short delay, and it finalizes deleted namespaces.
 */
function createApi(clock = createFastClock()) {
  const memory = createMemoryServer({ keepsManagers: false });
  const api = memory.client();
  const created: Pod[] = [];
  memory.interceptAnswer = async ({ verb, ref, body }) => {
    const at = { ...ref, name: (body as Pod | undefined)?.metadata?.name };
    if (verb === 'delete' && ref.resource === 'namespaces')
      await api.transport.update(
        { ...ref, subresource: 'finalize' },
        { ...(await api.resource(namespaces).get(chaos)), spec: { finalizers: [] } },
        {},
      );
    if (verb !== 'create' || ref.subresource) return;
    if (ref.resource === 'replicasets')
      clock.after(
        60,
        () =>
          void api.transport.patch({ ...at, subresource: 'status' }, merge({ status: { observedGeneration: 1 } }), {}),
      );
    if (ref.resource !== 'pods') return;
    created.push(body as Pod);
    const binding = { apiVersion: 'v1', kind: 'Binding', metadata: { name: at.name }, target: { name: 'n' } };
    clock.after(40, () => void api.transport.create({ ...at, subresource: 'binding' }, binding, {}));
  };
  return { memory, api, created };
}

async function createCluster(t: Test) {
  const clock = createFastClock();
  const { memory, api, created } = createApi(clock);
  await api.resource(nodes).create({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: 'n' },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  } as never);
  const children = new Map(['scheduler-1', 'scheduler-2'].map((name) => [name, startProcess(t)]));
  const election = { name: 'kube-scheduler', holder: 'scheduler-1', state: 'leading', term: 1, changes: [] };
  const interrupt = new AbortController();
  const cluster = {
    memory,
    api,
    created,
    children,
    election,
    interrupt,
    clock,
    supervisor: process.pid,
    isUp: true,
    lostWrite: '',
    said: [] as string[],
    guarded: [] as unknown[],
    onFault: (): unknown => clock.after(300, takeOver),
  };

  function takeOver(): void {
    const { holder, term } = election;
    if (cluster.said.at(-1)?.includes('killed')) children.set(holder, startProcess(t));
    Object.assign(election, { holder: holder === 'scheduler-1' ? 'scheduler-2' : 'scheduler-1', term: term + 1 });
  }
  const running = () => {
    if (!cluster.isUp) throw new OperatingError('NOT_UP', 'it is down');
    const schedulers = [...children].map(([name, { pid }]) => ({ name, pid, component: 'scheduler', state: 'ready' }));
    return {
      cluster: 'dev',
      kubeconfig: `${home}/k`,
      pid: cluster.supervisor,
      ready: true,
      processes: [{ name: 'controllers-1', component: 'controllers', state: 'ready' }, ...schedulers],
    };
  };
  const range = async ({ key, rangeEnd }: Record<'key' | 'rangeEnd', string>) => {
    const { items, resourceVersion } = await api.resource(configMaps).list({});
    const kvs = items
      .filter(({ metadata }) => metadata.name !== cluster.lostWrite)
      .map(({ metadata }) => ({
        key: `/registry/configmaps/${metadata.namespace}/${metadata.name}`,
        modRevision: Number(metadata.resourceVersion),
      }));
    return {
      kvs: kvs.filter((one) => one.key >= key && one.key < rangeEnd),
      header: { revision: Number(resourceVersion) },
    };
  };
  const subject = {
    running,
    limitMs: 2_000,
    clock,
    admin: { api, endpoints: [], etcd: { kv: { range, deleteRange: async () => ({}) } } },
    elections: {
      read: async () => [
        election,
        { ...election, name: 'kube-controller-manager', holder: 'controllers-1', state: 'leading' },
      ],
    },
  };
  const say = (line: string): void =>
    void (cluster.said.push(line) && line.includes('the leader,') && cluster.onFault());
  const guard = { update: async (change: object) => void cluster.guarded.push(change) };
  return Object.assign(cluster, {
    startWorkload: () => startWorkload(subject.admin as never, clock, () => undefined),
    check: () => refuseIfDegraded(subject as never, interrupt.signal),
    run: (more: object = {}) =>
      runInNamespace({
        ...subject,
        guard,
        say,
        targets: ['scheduler'],
        skipped: [],
        faults: ['kill'],
        members: [createMemoryKv()],
        recording: new Recording(clock),
        rounds: 1,
        signal: interrupt.signal,
        ...more,
      } as never),
  });
}

void t.test(
  'each chaos round kills the leader, waits for a new leader, and reports how long the workload was paused',
  async (t) => {
    const cluster = await createCluster(t);
    const [first, second] = [...cluster.children.values()];
    const exits = [first, second].map((child) => once(child as never, 'exit'));
    await cluster.api
      .resource(configMaps)
      .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: chaos.name, name: 'kube-root-ca.crt' } });
    const { timeline, verification, linearizability, gangs, ...report } = await cluster.run({
      rounds: 2,
      skipped: ['store', 'controllers'],
    });
    t.strictSame(report, {
      cluster: 'dev',
      faults: ['kill'],
      seed: undefined,
      commandExit: undefined,
      ok: true,
      interrupted: false,
      skipped: ['store', 'controllers'],
      errors: [],
    });
    t.strictSame(await Promise.all(exits), [
      [null, 'SIGKILL'],
      [null, 'SIGKILL'],
    ]);
    t.strictSame(
      timeline.map(({ type, process }) => `${type} ${process}`),
      [
        'killed scheduler-1',
        'took-over scheduler-2',
        'recovered scheduler-1',
        'killed scheduler-2',
        'took-over scheduler-1',
        'recovered scheduler-2',
      ],
    );
    const count = verification?.acknowledgedWrites ?? 0;
    t.ok(count > 10);
    t.match(cluster.said.slice(0, 5), [
      'Cluster dev: writing, watching and scheduling in namespace flotilla-chaos.',
      /^Left out for lack of replicas: store, controllers\. `\S+ up --detach --config local` .* chaos --cluster local` tests it\.$/,
      `  0.08 s  scheduler: killed the leader, scheduler-1 (pid ${first?.pid})`,
      '  0.38 s  scheduler: scheduler-2 took over after 300 ms',
      /^ {2}0\.\d\d s {2}scheduler: scheduler-1 is back\n {10}longest pauses: writes 0 ms, scheduling 50 ms, controllers 75 ms$/,
    ]);
    t.strictSame(cluster.said.slice(8), [
      `All ${count} acknowledged writes are in the store.`,
      `All ${count} watch events arrived, once and in order.`,
      `The history of ${linearizability.answeredCalls} calls by 2 concurrent store clients is linearizable.`,
      `All ${gangs?.placed} gangs were bound as a whole, and no device had two owners.`,
      'The namespace is deleted.',
    ]);
    t.match(cluster.guarded, [{ namespace: { kubeconfig: `${home}/k`, uid: /./ } }, { namespace: undefined }]);
    t.strictSame((await cluster.api.resource(namespaces).list({})).items, []);
    for (const kind of [pods, replicaSets])
      t.ok(
        (await cluster.api.resource(kind as typeof pods).list({})).items.length <= 1,
        'a probe deletes what it creates',
      );
    t.hasStrict(
      cluster.created[0]?.spec,
      {
        containers: [
          {
            imagePullPolicy: 'Never',
            volumeMounts: [{ name: 'missing' }],
            securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
          },
        ],
        volumes: [{ configMap: { name: 'missing' } }],
        securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
        tolerations: [{ operator: 'Exists' }],
        automountServiceAccountToken: false,
      },
      'its pod meets the restricted standard, fits any node, and never starts',
    );
  },
);

void t.test(
  'chaos --pause tells its watchdog process before it pauses the leader, and resumes the leader even if no replica takes over',
  async (t) => {
    const cluster = await createCluster(t);
    const pid = cluster.children.get('scheduler-1')?.pid ?? 0;
    cluster.onFault = () => {
      t.strictSame(cluster.guarded.at(-1), { paused: { pid, identity: processIdentity(pid), limitMs: 4_000 } });
      while (!isPaused(pid)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    };
    t.hasStrict(await cluster.run({ faults: ['pause'] }), {
      ok: false,
      errors: ['after 2 s, nobody took over from scheduler-1'],
      verification: { ok: true },
    });
    t.match(cluster.said.slice(1, 4), [
      'paused the leader, scheduler-1',
      '  2.18 s  scheduler: resumed scheduler-1',
      'Failed: after 2 s',
    ]);
    t.strictSame([isPaused(pid), cluster.guarded[2]], [false, { paused: undefined }]);
  },
);

void t.test(
  'flotilla chaos fails if the store loses an acknowledged write, and reports how long writes were unavailable',
  async (t) => {
    const cluster = await createCluster(t);
    const { onFault, clock } = cluster;
    cluster.lostWrite = 'write-1';
    cluster.onFault = () => {
      const endMs = clock.monotonicMs() + 500;
      cluster.memory.intercept = ({ verb, ref }) => {
        if (verb === 'create' && ref.resource === 'configmaps' && clock.monotonicMs() < endMs)
          throw new Error('no leader');
      };
      onFault();
    };
    const { ok, errors, timeline } = await cluster.run();
    const { writes = 0 } = timeline.find((event) => event.type === 'recovered')?.pausesMs ?? {};
    t.strictSame([ok, errors, writes >= 450 && writes <= 525], [false, [], true]);
    t.equal(cluster.said.at(-4), 'Acknowledged writes that are not in the store: 1 (write-1)');
  },
);

void t.test(
  'chaos kills no process unless its probes succeed, a leader exists, and that leader is a child of the supervisor',
  async (t) => {
    const cluster = await createCluster(t);
    cluster.supervisor = 1;
    t.hasStrict(await cluster.run(), {
      ok: false,
      errors: ['the leader scheduler-1 is not a process of this cluster, so it is left alone'],
    });
    const stalled = await createCluster(t);
    stalled.memory.intercept = ({ ref }) => {
      if (ref.resource === 'pods') throw new Error('denied');
    };
    t.hasStrict(await stalled.run(), { errors: ['after 2 s, scheduling did not succeed (denied)'] });
    const leaderless = await createCluster(t);
    leaderless.election.state = 'vacant';
    t.hasStrict(await leaderless.run(), { errors: ['after 2 s, the scheduler has no leader'] });
    t.notMatch([cluster, stalled, leaderless].flatMap(({ said }) => said).join(), 'killed');
  },
);

void t.test(
  'flotilla chaos still verifies the data and cleans up after Ctrl-C, but skips the verification if the cluster is down',
  async (t) => {
    const cluster = await createCluster(t);
    cluster.onFault = () => cluster.interrupt.abort();
    t.hasStrict(await cluster.run(), { ok: false, interrupted: true, verification: { ok: true } });
    t.strictSame(
      [cluster.said[2], cluster.said.at(-1)],
      ['Interrupted. Waiting for the cluster to recover, and cleaning up.', 'The namespace is deleted.'],
    );
    const stopped = await createCluster(t);
    stopped.onFault = () => stopped.clock.after(50, () => (stopped.isUp = false));
    t.hasStrict(await stopped.run(), {
      ok: false,
      interrupted: false,
      verification: undefined,
      errors: ['it is down', 'it is down', 'it is down'],
    });
  },
);

void t.test(
  'a long chaos run verifies and deletes its writes in batches, and stops at the first bad batch',
  async (t) => {
    const long = { faults: ['pause'], seed: 1, rounds: Infinity, durationMs: 40_000 };
    const cluster = await createCluster(t);
    const { ok, verification } = await cluster.run(long);
    const writes = verification?.acknowledgedWrites ?? 0;
    t.strictSame([ok, writes >= 800, verification?.watchEvents], [true, true, writes]);
    t.ok((await cluster.api.resource(configMaps).list({})).items.length <= writes - 500);
    t.equal(cluster.said[1], '--seed 1 repeats this schedule of faults.');

    const lossy = Object.assign(await createCluster(t), { lostWrite: 'write-7' });
    t.hasStrict(await lossy.run({ ...long, durationMs: undefined }), {
      ok: false,
      verification: { lostWrites: ['write-7'] },
    });
  },
);

void t.test('flotilla chaos fails if two members give different answers', async (t) => {
  const cluster = await createCluster(t);
  const report = await cluster.run({
    faults: ['pause'],
    rounds: Infinity,
    members: [createMemoryKv(), createMemoryKv()],
  });
  t.hasStrict(report, { ok: false, linearizability: { verdict: 'violated' } });
});

void t.test(
  "flotilla chaos injects faults until the user's command ends, and fails if that command fails",
  async (t) => {
    const options = (...argv: string[]) => ({
      faults: ['pause'],
      rounds: Infinity,
      command: { argv, env: { ...process.env, CODE: '3' }, outputFd: 2 },
    });
    const run = async (...argv: string[]) => (await createCluster(t)).run(options(...argv));
    t.hasStrict(await run('true'), { ok: true, commandExit: 0 });
    t.match(await run('sh', '-c', 'exit $CODE'), { ok: false, commandExit: 3, errors: [/command ended with code 3/] });
    const { ok, errors, timeline } = await run('/nonexistent');
    t.match([ok, errors, timeline.length], [false, [/can't be started/], 0]);
    const cluster = await createCluster(t);
    cluster.onFault = () => cluster.interrupt.abort();
    t.hasStrict(await cluster.run(options('sleep', '600')), { interrupted: true, commandExit: 'SIGTERM' });
    t.ok(cluster.said.includes('Failed: your command ended with SIGTERM after 1 fault'));
    t.match(cluster.guarded[1], { command: { pid: Number, identity: /./ } });
  },
);

void t.test('chaos refuses to test a cluster that is already degraded', async (t) => {
  const cluster = await createCluster(t);
  await cluster.check();
  await cluster.api.resource(nodes).delete({ name: 'n' });
  cluster.election.holder = '';
  await t.rejects(cluster.check(), {
    code: 'CLUSTER_DEGRADED',
    message:
      'cluster dev is already degraded, so nothing was done: no replica of the scheduler leads; it has no node to schedule a pod on',
  });
});

void t.test(
  'claimNamespace replaces the test namespace left by a crashed chaos run, but fails if a running chaos command or a user owns the namespace',
  async (t) => {
    const { api, memory } = createApi();
    const { signal } = new AbortController();
    const owner = (identity: string | null) =>
      api
        .resource(namespaces)
        .patch(chaos, merge({ metadata: { annotations: { 'flotilla.dev/chaos-process': identity } } }));
    const first = await claimNamespace(api, signal);
    await t.rejects(claimNamespace(api, signal), {
      code: 'CHAOS_RUNNING',
      message: /another `flotilla chaos` is running/,
    });
    await owner(null);
    await t.rejects(claimNamespace(api, signal), { code: 'NAMESPACE_TAKEN', message: /somebody else has created one/ });
    await owner('1:long ago');
    const second = await claimNamespace(api, signal);
    await deleteNamespace(api, first, signal);
    t.strictSame([second === first, (await api.resource(namespaces).get(chaos)).metadata.uid], [false, second]);

    await t.rejects(deleteNamespace(api, second, AbortSignal.abort()), {
      code: 'CLEANUP_FAILED',
      message: /\(it is still terminating\); the next run deletes it/,
    });
    const limit = new AbortController();
    memory.intercept = () => {
      setImmediate(() => limit.abort());
      throw new Error('no answer');
    };
    await t.rejects(deleteNamespace(api, second, limit.signal), { message: /not deleted yet \(no answer\)/ });
  },
);

void t.test('a write belongs to only one batch, even if it has not been deleted yet', async (t) => {
  const cluster = await createCluster(t);
  const [workload, { signal }] = [cluster.startWorkload(), cluster.interrupt];
  t.teardown(() => workload.close());
  await new Promise<void>((resolve) => cluster.clock.after(200, resolve));
  const batches = [await workload.takeBatch(signal), await workload.finish(signal)];
  t.ok(batches[0]?.stored.length);
  for (const { stored, acknowledged } of batches) t.equal(stored.length, acknowledged.length);
});

void t.test('the workload names each stalled probe, and deletes what a failed attempt has left behind', async (t) => {
  const cluster = await createCluster(t);
  const failing = new Set(['pods', 'replicasets']);
  const abandoned: string[] = [];
  cluster.memory.intercept = ({ verb, ref }) => {
    if (verb === 'get' && failing.has(ref.resource)) throw new Error(`no ${ref.resource}`);
    if (verb === 'delete' && ref.name?.endsWith('-1')) abandoned.push(`${ref.resource}/${ref.name}`);
  };
  const workload = cluster.startWorkload();
  t.teardown(() => workload.close());
  t.equal(workload.stalledSince(0)[0], 'writes did not succeed (no error was returned)');
  await sleep(cluster.clock, 200);
  t.strictSame(workload.stalledSince(0), [
    'scheduling did not succeed (no pods)',
    'controllers did not succeed (no replicasets)',
  ]);
  failing.clear();
  await sleep(cluster.clock, 1000);
  t.strictSame([workload.stalledSince(200), abandoned.sort()], [[], ['pods/pod-1', 'replicasets/set-1']]);
  const { scheduling, controllers } = workload.takePauses();
  t.ok(scheduling > 200 && controllers > 200, 'a pause includes the failed attempts');
  t.strictSame(workload.takePauses(), { writes: 0, scheduling: 0, controllers: 0 });
});

void t.test('a batch waits up to 30 s for a broken watch, and has no events if it stays broken', async (t) => {
  for (const brokenMs of [500, Infinity]) {
    const cluster = await createCluster(t);
    const { memory, clock, interrupt } = cluster;
    memory.intercept = ({ verb }) => {
      if (verb === 'watch' && clock.monotonicMs() < brokenMs) throw new Error('no watch');
    };
    const workload = cluster.startWorkload();
    await sleep(clock, 200);
    const { stored, events } = await workload.finish(interrupt.signal);
    const endMs = clock.monotonicMs();
    await workload.close();
    t.ok(stored.length > 0);
    t.strictSame(events, brokenMs === Infinity ? [] : stored);
    t.equal(Math.floor(endMs / 1000), brokenMs === Infinity ? 30 : 0);
  }
});

void t.test('flotilla chaos fails if a gang stays partly bound, or if a device has two owners', async (t) => {
  const cluster = await createCluster(t);
  const bind = cluster.memory.interceptAnswer;
  const results = [{ request: 'device', driver: 'example.com', pool: 'pool', device: 'device-0' }];
  cluster.memory.interceptAnswer = async (call) => {
    const name = (call.body as Pod | undefined)?.metadata?.name ?? '';
    if (call.verb === 'create' && call.ref.resource === 'resourceclaims' && name.startsWith('gang-1-')) {
      const patch = merge({ status: { allocation: { devices: { results } } } });
      await cluster.api
        .resource(resourceClaims)
        .patch({ namespace: chaos.name, name }, patch, { subresource: 'status' });
    }
    if (!/^gang-[12]-2$/.test(name)) await bind(call);
  };
  const { ok, gangs } = await cluster.run();
  t.hasStrict(
    { ok, gangs },
    { ok: false, gangs: { partlyBound: ['gang-1', 'gang-2'], doublyAllocated: ['device-0'] } },
  );
  t.ok(cluster.said.includes('Gangs that stayed partly bound: gang-1, gang-2'));
});
