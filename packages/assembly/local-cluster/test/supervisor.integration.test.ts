/** Runs a real local cluster in the test process, and tests adding, stopping, starting and removing its nodes. */
import { until } from '@flotilla/base/test/support/until';
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { existsSync, readFileSync } from 'node:fs';
import { configMaps, ingressClasses, nodes, revokedNodeKeys, storageClasses } from '@flotilla/api';
import { systemClock as clock, systemRandomness } from '@flotilla/base';
import { requireProvided, readRunning, stateDirectory } from '@flotilla/cluster';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { readNodeChanges } from '../dist/config/node-changes.js';
import { type LocalCluster, type Progress, parseClusterConfig, withLocalCluster } from '../dist/index.js';
import { addLocalNode, removeLocalNode, startLocalNode, stopLocalNode } from '../dist/nodes/index.js';

const signal = new AbortController().signal;
const config = parseClusterConfig(
  '{ processes: one, runtime: process, store: { heartbeatIntervalMs: 50, electionTimeoutMs: 250 } }',
  'c.yaml',
);

async function checkStart(
  t: Test,
  { state, admin, unready, onProblem, processes }: LocalCluster,
  progress: Progress[],
): Promise<void> {
  const names = ['store-1', 'apiserver-1', 'scheduler-1', 'controllers-1', 'node-1', 'node-1-proxy'];
  t.strictSame(
    [unready, processes().map(({ name }) => name), readFileSync(state.firstName, 'utf8')],
    [undefined, names, 'c'],
  );
  t.strictSame(
    progress.flatMap((one) => (one.type === 'process' ? one.event.name : one.type)).sort(),
    [...names, 'ready', 'runtime'].sort(),
  );
  t.match(readRunning(state.running), {
    ready: true,
    pods: /^images will not run/,
    configFile: 'c.yaml',
    config: { name: 'c' },
    processes: [{ state: 'ready' }],
  });
  t.match(readFileSync(state.etcdctl, 'utf8'), "export ETCDCTL_ENDPOINTS='https://127.0.0.1:");
  t.match(readFileSync(state.kubeconfig, 'utf8'), '"current-context": "flotilla-state-');
  progress.length = 0;
  for (const [source, problem] of [
    ['a', 'one'],
    ['a', 'one'],
    ['b', 'two'],
    ['a', undefined],
  ] as const)
    onProblem(source, problem);
  t.strictSame(
    [progress, readRunning(state.running)?.problems],
    [['one', 'two'].map((problem) => ({ type: 'problem', problem })), ['two']],
  );
  onProblem('b', undefined);
  await until(
    async () =>
      (await admin.api.resource(ingressClasses).list({})).items.length +
      (await admin.api.resource(storageClasses).list({})).items.length,
    { equals: 2 },
  );
}

async function checkNodes(t: Test, { state, admin: { api }, processes }: LocalCluster): Promise<void> {
  const [running, reports] = [requireProvided(readRunning(state.running), 'the record'), [] as string[]];
  const context = { api, running, clock, signal, kill: signal, report: (text: string) => void reports.push(text) };
  const add = (name: string | undefined, more = {}, record = running) =>
    addLocalNode({ name, labels: {}, taints: [], ...more }, { ...context, running: record });
  const remove = (name: string) =>
    removeLocalNode(context, { name, force: false, confirm: () => Promise.resolve() }, context);
  const kubelets = () => processes().flatMap(({ name, component }) => (component === 'kubelet' ? name : []));
  const problems = () => readRunning(state.running)?.problems;
  t.equal(await describeFailure(add('node-1')), 'INVALID_OPTIONS: there is a node node-1 already');
  t.match(
    await describeFailure(add('X', { taints: ['a'] })),
    /^INVALID_OPTIONS: name must be .*\ntaints\.0\.effect must be/,
  );
  t.equal(
    await describeFailure(add('x', {}, { ...running, config: { nodes: { keepPods: true } } })),
    "INVALID_OPTIONS: the network of kept pods can't grow: start the cluster without `nodes.keepPods`",
  );
  t.equal(await describeFailure(add('x', {}, { cluster: 'c' } as never)), 'NOT_UP: cluster c is still starting');
  t.equal(await add(undefined, { labels: { disk: 'ssd' } }), 'node-2');
  t.has(await api.resource(nodes).get({ name: 'node-2' }), { metadata: { labels: { disk: 'ssd' } } });
  t.equal(
    await describeFailure(stopLocalNode('x', context, context)),
    'NODE_NOT_FOUND: cluster c has no node x; it has node-1, node-2',
  );
  await stopLocalNode('node-2', context, context);
  t.strictSame([kubelets(), problems()], [['node-1'], ['stopped until `node start`: node-2']]);
  const key = readFileSync(`${state.pki}/kubelet-node-1.key`, 'utf8');
  await remove('node-1');
  t.strictSame(reports, ['draining node node-1', 'stopped node-1; `node add node-1` brings it back']);
  t.strictSame(
    [kubelets(), (await api.resource(nodes).list({})).items.map(({ metadata }) => metadata.name)],
    [[], ['node-2']],
  );
  t.strictSame(
    [...new Set(Object.values((await api.resource(configMaps).get(revokedNodeKeys)).data ?? {}))],
    ['node-1'],
  );
  t.not(readFileSync(`${state.pki}/kubelet-node-1.key`, 'utf8'), key);
  t.equal(
    await describeFailure(add('node-1', { labels: { a: 'b' } })),
    'INVALID_OPTIONS: node-1 gets its labels and taints from the config: add it without, or choose another name',
  );
  await startLocalNode('node-2', context, context.report);
  t.strictSame([kubelets(), problems()], [['node-2'], []]);
  await add('node-1');
  t.strictSame(
    [kubelets(), readNodeChanges(state)],
    [
      ['node-1', 'node-2'],
      { added: [{ name: 'node-2', port: 0, labels: { disk: 'ssd' }, taints: [] }], stopped: [], removed: [] },
    ],
  );
}

void t.test(
  'withLocalCluster runs a cluster, and leaves no status file, open port or signal listener behind',
  onOwnMachine('ss'),
  async (t) => {
    const [stateBase, progress] = [sh('mktemp -d /run/state-XXXX'), [] as Progress[]];
    const options = {
      config,
      configFile: 'c.yaml',
      stateBase,
      clock,
      randomness: systemRandomness,
      env: {},
      signal,
      killPods: signal,
      grpcEngine: 'builtin',
      onProgress: (one: Progress) => void progress.push(one),
    } as const;
    const listeners = process.listenerCount('SIGUSR2');
    await withLocalCluster(options, async (cluster) => {
      await t.test('a local cluster becomes ready, and reports its progress and problems', (t) =>
        checkStart(t, cluster, progress),
      );
      await t.test('a running local cluster applies node additions, stops, starts and removals', (t) =>
        checkNodes(t, cluster),
      );
    });
    t.strictSame(
      [existsSync(stateDirectory('c', stateBase).running), sh('ss -Hltun'), process.listenerCount('SIGUSR2')],
      [false, '', listeners],
      'it leaves no record, port or listener behind',
    );
  },
);
