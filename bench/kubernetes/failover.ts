/**
 * Measures the failover of the controller manager and the scheduler in a cluster of 150,000 pods on 5,000 nodes. Both
 * leaders are frozen at once, as if their machine had lost power. They are not killed, because the supervisor would
 * restart them. A restarted process revokes its predecessor's lease, so the standbys would not have to wait for the
 * lease to expire.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Service, deployments, isReady, leases, namespaces, pods, services } from '@flotilla/api';
import { type ApiClient, createApiClient, createLeaderElector, loadKubeconfig } from '@flotilla/api-client';
import { createEtcdClient } from '@flotilla/store-client';
import type { Cluster } from '#support/cluster.js';
import { readCpuSeconds, readProcessMemory } from '../proc.ts';
import { type ControlPlane, leaseSeconds, startFlotilla } from './control-planes.ts';
import { modelNamespace, readModel, storeCopy } from './copied-namespaces.ts';
import { type Planned, planNamespaceContent, workloadTypes } from './load-shape.ts';
import { type Row, type Turn, atLeast, atMost, reach, secondsSince } from './row.ts';
import { startMeter } from './usage.ts';
import { buildDeployment, callAll, followReadyPods, simulateNodes } from './workloads.ts';

const quantities = {
  pods: { title: 'Ready pods', goal: atLeast(150_000) },
  elected: { title: 'until the standby controller manager leads, s' },
  start: {
    title: 'until the pod of a Deployment created after the death is Ready, s',
    goal: atMost(leaseSeconds + 10),
  },
  replaced: { title: 'until a pod deleted after the death is replaced, s', goal: atMost(leaseSeconds + 10) },
  later: { title: 'the slowest pod start in the next 20 s, s' },
  extra: { title: 'pods too many or too few at the end', goal: atMost(0) },
  standby: { title: 'memory of the standby controller manager before the death, MiB' },
  leader: { title: 'memory of the leading controller manager before the death, MiB' },
};

interface Test extends Turn<keyof typeof quantities> {
  readonly plane: ControlPlane & { readonly cluster: Cluster };
  readonly api: ApiClient;
}

const managerElection = 'kube-controller-manager';
const managers = ['controllers-1', 'controllers-2'];
/**
 * The number of nodes that run the pods of the model namespace, which is the namespace that is copied to fill the
 * cluster.
 */
const modelNodes = 100;
/** The longest wait for a pod or for an election. */
const waitMaxSeconds = 120;

export const failover: Row<keyof typeof quantities> = {
  runs: 1,
  peer: undefined,
  quantities,
  async run(turn) {
    const { scope, side, sample, say } = turn;
    const plane = await startFlotilla(scope, { node: side.node ?? process.execPath, controllers: 2, schedulers: 2 });
    const api = createApiClient({ ...(await loadKubeconfig(plane.kubeconfig)), transport: 'grpc', timeoutMs: 60_000 });
    scope.teardown(() => api.close());
    const test: Test = { ...turn, plane, api };
    sample.figures.pods = await fill(test);
    await startDeployment(test, 'before');
    await untilManagersRest(test);
    say(`${sample.figures.pods} pods are Ready, and the controller managers are at rest`);
    await measureFailover(test);
  },
};

/**
 * Makes a Service headless. The cluster is filled with copies of one namespace, and the copies of a Service could not
 * share its cluster IP.
 */
function withoutClusterIp(planned: Planned): Planned {
  if (planned.type !== services) return planned;
  const service = planned.object as Service;
  const headless: Service = { ...service, spec: { ...service.spec, clusterIP: 'None' } };
  return { ...planned, object: headless };
}

/**
 * Fills the cluster: creates the nodes and one namespace of workloads, and then copies that namespace. Returns the
 * number of Ready pods, as their workloads report them.
 */
async function fill(test: Test): Promise<number> {
  const { scope, plane, api, scaled, say } = test;
  const [simulator, ready] = [simulateNodes(test, api, plane), followReadyPods(scope, api, workloadTypes)];
  const untilReady = async (total: number): Promise<void> => {
    const isDone = await reach(test, { what: 'pods are Ready', count: ready.count, total, seconds: 300 });
    if (!isDone) throw new Error('the cluster was not filled');
  };
  await simulator.growTo(modelNodes);
  const metadata = { name: modelNamespace };
  await api.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata, spec: {} });
  const content = planNamespaceContent(modelNamespace).map(withoutClusterIp);
  await callAll(content, ({ type, object }) => api.resource(type).create(object));
  const modelPods = content.reduce((sum, planned) => sum + planned.pods, 0);
  await untilReady(modelPods);
  await untilManagersRest(test);

  const nodeCount = Math.max(modelNodes, scaled(5_000));
  const namespaceCount = Math.ceil(scaled(150_000) / modelPods);
  const clients = { client: api, store: createEtcdClient(plane.store) };
  scope.teardown(() => clients.store.close());
  const model = await readModel(clients);
  await simulator.growTo(nodeCount);
  await withoutControllers(test, async () => {
    for (let number = 1; number < namespaceCount; number++) {
      await storeCopy(clients, model, { number, nodeFor: (node) => (node + number * modelNodes) % nodeCount });
      if (number % 10 === 0) say(`${number} of ${namespaceCount} namespaces are filled`);
    }
  });
  await untilReady(namespaceCount * modelPods);
  return ready.count();
}

/** Runs `work` while this process leads the controllers' election, so that both controller managers are standbys. */
async function withoutControllers({ plane: { cluster }, api }: Test, work: () => Promise<void>): Promise<void> {
  const done = new AbortController();
  const onStartedLeading = async (): Promise<void> => {
    await work();
    done.abort();
  };
  const candidate = { client: api, name: managerElection, identity: 'benchmark', ttlSeconds: 90, onStartedLeading };
  const campaign = createLeaderElector(candidate).run(done.signal);
  // Stop the controller managers. The supervisor restarts them, and they then queue behind this process in the leader
  // election.
  for (const name of managers) cluster.kill(name, 'SIGTERM');
  await campaign;
}

/** Waits until the controller managers together have used less than a fifth of a core for 3 s. */
async function untilManagersRest({ plane: { cluster } }: Test): Promise<void> {
  const cpuSeconds = (): number => managers.reduce((sum, name) => sum + readCpuSeconds(cluster.pidOf(name)), 0);
  for (const startMs = performance.now(); secondsSince(startMs) < waitMaxSeconds;) {
    const before = cpuSeconds();
    await sleep(3_000);
    if (cpuSeconds() - before < 0.6) return;
  }
  throw new Error('the controller managers did not come to rest');
}

async function poll(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const startMs = performance.now(); !(await isDone()); await sleep(100)) {
    if (secondsSince(startMs) > waitMaxSeconds) throw new Error(`${what} took more than ${waitMaxSeconds} s`);
  }
}

/** Creates a Deployment of one pod, and waits until the Deployment reports the pod Ready. */
async function startDeployment({ api }: Test, name: string): Promise<void> {
  const [resource, at] = [api.resource(deployments), { namespace: 'default', name }];
  await resource.create(buildDeployment(at, 1));
  await poll(`the start of ${name}`, async () => (await resource.get(at)).status?.readyReplicas === 1);
}

/** Deletes a pod of one of the benchmark's small Deployments, and waits until another pod is Ready in its place. */
async function replacePod({ api, scaled }: Test): Promise<void> {
  const selection = {
    namespace: scaled(25) > 1 ? `load-${scaled(25)}` : modelNamespace,
    labelSelector: 'app=small-100',
  };
  const { items } = await api.resource(pods).list(selection);
  if (!items[0]) throw new Error(`no pod has the label ${selection.labelSelector}`);
  await api.resource(pods).delete(items[0].metadata, { gracePeriodSeconds: 0 });
  const countReady = async (): Promise<number> =>
    (await api.resource(pods).list(selection)).items.filter(isReady).length;
  await poll('the replacement of a pod', async () => (await countReady()) === items.length);
}

async function measureFailover(test: Test): Promise<void> {
  const { scope, plane, api, sample, say } = test;
  const { figures } = sample;
  const leaderOf = async (name: string): Promise<string> =>
    (await api.resource(leases).get({ namespace: 'kube-system', name })).spec?.holderIdentity ?? '';
  const countPods = async (): Promise<number> =>
    1 + ((await api.resource(pods).list({ limit: 1 })).remainingItemCount ?? NaN);
  const [leader, scheduler] = [await leaderOf(managerElection), await leaderOf('kube-scheduler')];
  for (const name of managers) {
    figures[name === leader ? 'leader' : 'standby'] = readProcessMemory(plane.cluster.pidOf(name)).pssMiB;
  }
  const podsBefore = await countPods();

  const meter = startMeter(plane.processes());
  for (const name of [leader, scheduler]) {
    plane.cluster.kill(name, 'SIGSTOP');
    scope.teardown(() => plane.cluster.kill(name));
  }
  const deathMs = performance.now();
  say(`froze ${leader} and ${scheduler}`);
  const timed = async (key: keyof typeof quantities, work: Promise<void>): Promise<void> => {
    await work;
    figures[key] = secondsSince(deathMs);
  };
  const isElected = async (): Promise<boolean> => (await leaderOf(managerElection)) !== leader;
  await Promise.all([
    timed('elected', poll('the election', isElected)),
    timed('start', startDeployment(test, 'during')),
    timed('replaced', replacePod(test)),
  ]);

  const laterStarts = Array.from({ length: 20 }, async (_, second) => {
    await sleep(1_000 * second);
    const startMs = performance.now();
    await startDeployment(test, `after-${second}`);
    return secondsSince(startMs);
  });
  figures.later = Math.max(...(await Promise.all(laterStarts)));
  figures.extra = Math.abs((await countPods()) - (podsBefore + 1 + laterStarts.length));
  sample.usage['from the death to the end'] = meter().processes;
}
