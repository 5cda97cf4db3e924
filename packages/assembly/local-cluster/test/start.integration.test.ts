/**
 * Tests what the startup of a local cluster determines before and after it launches components: ports, address ranges,
 * store members, the runtime, and readiness.
 */
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { once } from 'node:events';
import { cpSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { leases } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createReadyNode, setNodeReady } from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { createHurriedClock } from '@flotilla/base/test/support/clocks';
import {
  type AdminClients,
  markAsOriginal,
  prepareStateDirectory,
  processIdentity,
  stateDirectory,
  writeRunning,
} from '@flotilla/cluster';
import { createDirectory, createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { portUses } from '../dist/config/cluster-config.js';
import { parseClusterConfig } from '../dist/config/load.js';
import { drawPorts } from '../dist/config/ports.js';
import { claimRanges, freeNodeRange } from '../dist/config/ranges.js';
import { createSocketLocks } from '../dist/config/socket-locks.js';
import { SandboxUnavailableError } from '../dist/spec.js';
import { failWhenMoved } from '../dist/state/moved-state.js';
import { settleRuntime } from '../dist/supervisor/choose-runtime.js';
import { prepareStart } from '../dist/supervisor/prepare.js';
import { untilReady, untilStarted } from '../dist/supervisor/readiness.js';

const parse = (text: string) => parseClusterConfig(text, 'c.yaml');
const steady = (value: number) => ({ next: () => value }) as never;
const readJson = (file: string): unknown => JSON.parse(readFileSync(file, 'utf8'));
async function occupy(t: Test, port: number): Promise<void> {
  const server = createServer().listen(port, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
}
function setUp(t: Test) {
  const [base, clock] = [createDirectory(t), createHurriedClock()];
  let draws = 0;
  const randomness = { next: () => (draws++ + 0.5) / 10_000 } as never;
  const portLocks = createSocketLocks();
  t.teardown(portLocks.releaseAll);
  const prepare = (text = '', name = 'c') =>
    prepareStart(
      { config: parse(text), configFile: 'c.yaml', clock, randomness, portLocks },
      stateDirectory(name, base),
    );
  const ports = async (...args: Parameters<typeof prepare>) =>
    portUses(await prepare(...args)).map(({ port }) => port - 20_000);
  return { base, clock, prepare, ports, portLocks, state: stateDirectory('c', base) };
}

void t.test(
  'a cluster whose store members have lost their data does not start, and says what can be done',
  async (t) => {
    const { prepare, state } = setUp(t);
    prepareStateDirectory(state);
    createFiles(state.root, { 'founded/store-1': '' });
    t.match(await describeFailure(prepare()), /^DATA_LOST: .* of store-1 in .* move .* aside/);
    createFiles(state.root, { 'founded/store-2': '', 'store/store-2/witness': '', 'store/store-1/lost+found/': '' });
    t.match(await describeFailure(prepare()), /^DATA_LOST: .* of store-1 in .*`flotilla store recover .*store`$/);
  },
);

void t.test(
  'randomly chosen ports are reused at each start until another program takes them, and a copied cluster chooses new ports',
  onOwnMachine(),
  async (t) => {
    const { base, clock, ports, portLocks, state } = setUp(t);
    await occupy(t, 20_000);
    t.strictSame(await ports('apiServers: [{ port: 20002 }]'), [1, 3, 4, 2, 5]);
    t.strictSame([await ports(), clock.monotonicMs()], [[1, 3, 4, 6, 5], 0]);
    createFiles(state.root, {
      'store/store-1/': '',
      'pki/store/ca.crt': '',
      'kept-world.json': '',
      'nodes/n/runtime/x': '',
      'nodes/n/pods/x': '',
      'ranges.json': '{"pods":"10.1.0.0/16","loadBalancers":"127.9.0.0/16"}',
    });
    await occupy(t, 20_004);
    for (let i = 0; i < 2; i++)
      t.strictSame(
        [await ports(), clock.monotonicMs(), readJson(state.firstPeerPorts)],
        [[1, 3, 7, 6, 5], 3_000, { 'store-1': 20_004 }],
      );
    const copy = stateDirectory('copy', base);
    cpSync(state.root, copy.root, { recursive: true });
    for (let i = 0; i < 2; i++) t.strictSame(await ports('', 'copy'), [8, 9, 10, 11, 12]);
    t.strictSame(
      [
        readJson(copy.ranges),
        ...[copy.keptNamespaces, `${copy.node('n')}/runtime`, `${copy.node('n')}/pods`, state.keptNamespaces].map(
          existsSync,
        ),
      ],
      [{ pods: '10.1.0.0/16' }, false, false, true, true],
    );
    t.equal(
      await describeFailure(drawPorts(parse(''), `${base}/ports`, { randomness: steady(0), portLocks })),
      'NO_FREE_PORT: no free port found from 20000 to 29999',
    );
  },
);

void t.test(
  'a cluster does not choose a port that another cluster has chosen but does not listen on yet',
  onOwnMachine(),
  async (t) => {
    // Each call of `setUp` tries the same sequence of ports, so the second cluster must skip those that the first one
    // chose.
    t.strictSame(await setUp(t).ports(), [0, 1, 2, 3, 4]);
    t.strictSame(await setUp(t).ports(), [5, 6, 7, 8, 9]);
  },
);

void t.test(
  'a restarted cluster locks its saved ports, and replaces those that another cluster has locked',
  onOwnMachine(),
  async (t) => {
    const [first, second, third] = [setUp(t), setUp(t), setUp(t)];
    await first.ports();
    first.portLocks.releaseAll();
    t.strictSame(await first.ports(), [0, 1, 2, 3, 4]);
    t.strictSame(await second.ports(), [5, 6, 7, 8, 9]);
    first.portLocks.releaseAll();
    t.strictSame(await third.ports(), [0, 1, 2, 3, 4]);
    t.strictSame(await first.ports(), [10, 11, 12, 13, 14]);
  },
);

void t.test(
  'a cluster keeps no lock on a port that it has skipped because a program listens on it',
  onOwnMachine(),
  async (t) => {
    await occupy(t, 20_000);
    await setUp(t).ports();
    t.ok(await setUp(t).portLocks.take('127.0.0.1', 20_000));
  },
);

void t.test(
  'prepareStart refuses to start a cluster with an error that gives the reason and the remedy',
  onOwnMachine(),
  async (t) => {
    const { prepare, state } = setUp(t);
    const refusal = (text = '') => describeFailure(prepare(text));
    for (const port of [7_001, 7_002]) await occupy(t, port);
    const inUse = (port: number, owner: string, path: string) =>
      `port ${port}, for ${owner}, is in use by another program: stop that program, or change ${path} in c.yaml`;
    t.equal(
      await refusal('apiServers: [{ port: 7001 }, { port: 7002 }]'),
      `PORT_IN_USE: ${inUse(7001, 'apiserver-1', 'apiServers[0].port')}\n${inUse(7002, 'apiserver-2', 'apiServers[1].port')}`,
    );
    t.equal(await refusal('kubelets: [{ port: 7001 }]'), 'no failure');
    t.equal(
      await refusal('{ kubelets: [{ port: 7001 }], runtime: process }'),
      `PORT_IN_USE: ${inUse(7001, 'node-1', 'kubelets[0].port')}`,
    );
    t.equal(await refusal('store: { members: 3 }'), 'no failure', 'members may change until one has data');
    createFiles(state.root, { 'store/store-1/': '' });
    const changed = (remedy: string) =>
      `MEMBERS_CHANGED: this cluster's store consists of store-1, store-2, store-3, and a local cluster's members can't change: start it with ${remedy}, or create another cluster with --name`;
    t.equal(await refusal(), changed('--members 3'));
    t.equal(await refusal('store: { members: [{ name: x }, {}, {}] }'), changed('those `store.members`'));
    t.equal(await refusal('store: { tls: false, members: [{ name: store-2 }, { name: store-1 }, {}] }'), 'no failure');
    t.equal(
      await refusal('store: { members: 3 }'),
      `STORE_TLS_CHANGED: the store of cluster c was created without TLS, so every user of this machine can access it, and TLS can't be turned on later: write \`tls: false\` below \`store:\` in c.yaml to keep using it, or remove ${state.root} to start over`,
    );
    createFiles(state.root, { 'pki/store/ca.crt': '' });
    t.equal(
      await refusal('store: { members: 3, tls: false }'),
      `STORE_TLS_CHANGED: the store of cluster c was created with TLS, which can't be turned off: take \`tls: false\` out of c.yaml, or remove ${state.root} to start over`,
    );
    writeFileSync(state.drawn, '{');
    t.equal(
      await refusal('store: { members: 3 }'),
      `STATE_BROKEN: ${state.drawn} is damaged: repair it, or choose another --state-dir`,
    );
    writeFileSync(state.machine, '');
    t.equal(
      await refusal(),
      `STATE_UNUSABLE: ${state.root} belongs to a machine that was set up with \`init\` or \`join\`, not to a local cluster: choose another --state-dir`,
    );
    writeRunning(state.running, { cluster: 'c', pid: process.pid, identity: processIdentity(process.pid) } as never);
    t.equal(await refusal(), `ALREADY_UP: cluster c is up already (process ${process.pid})`);
  },
);

void t.test(
  "claimRanges avoids the host's routes and the ranges of other clusters, and reports when it changes a range",
  onOwnMachine(),
  async (t) => {
    const base = createDirectory(t, {
      'a/': '',
      'b/': '',
      'c/kept-world.json': '',
    });
    const claim = async (name: string, text = '', keeps = false) => {
      const { ranges, notices, release } = await claimRanges(
        { ...parse(text), name },
        stateDirectory(name, base),
        steady(0.5),
      );
      if (keeps) t.teardown(release);
      else release();
      await new Promise(setImmediate);
      return [
        [ranges.loadBalancers, ranges.processPods, ranges.processServices, ranges.pods, ranges.services, ranges.nodes]
          .join(' ')
          .replaceAll(/\.0\.0\/16|127/g, ''),
        ...notices,
      ];
    };
    for (const name of ['b', 'c', 'a'])
      t.strictSame(await claim(name, '', name === 'a'), ['.144 .145 .146 10.244 10.96 10.243.0.0/24']);
    const taken = "is in another running cluster's /16";
    sh(
      'ip route add 10.244.5.0/24 dev lo; ip route add 10.243.0.9 dev lo table 7; ip route add blackhole 10.96.0.0/16; ip route add 0.0.0.0/1 dev lo',
    );
    t.strictSame(await claim('b'), [
      '.147 .148 .149 10.245 10.96 10.246.0.0/24',
      `network.loadBalancerRange 127.144.0.0/16 ${taken}: it is now 127.147.0.0/16`,
      "network.podRange 10.244.0.0/16 overlaps this machine's route to 10.244.5.0/24: it is now 10.245.0.0/16",
      "network.nodeRange 10.243.0.0/24 overlaps this machine's route to 10.243.0.9/32: it is now 10.246.0.0/24",
    ]);
    t.strictSame(await claim('b', '{ runtime: process, network: { podRange: 127.145.1.0/24 } }'), [
      '.147 .145.1.0/24 .149 10.245 10.96 10.246.0.0/24',
      `network.podRange 127.145.1.0/24 ${taken}: set another range in the config`,
    ]);
    t.strictSame((await claim('c', 'nodes: { keepPods: true }')).slice(1, 3), [
      `network.loadBalancerRange 127.144.0.0/16 ${taken}: it is now 127.147.0.0/16`,
      "network.podRange 10.244.0.0/16 overlaps this machine's route to 10.244.5.0/24: start once without `nodes.keepPods` to move it",
    ]);
    const free = [];
    for (const route of ['10.0.0.0/8', '172.16.0.0/12', '100.64.0.0/10', '198.18.0.0/15'])
      free.push(sh(`ip route add ${route} dev lo`) + (await freeNodeRange()));
    t.strictSame(free, ['172.24.0.0/24', '100.120.0.0/24', '198.18.0.0/24', '10.243.0.0/24']);
  },
);

void t.test(
  'settleRuntime falls back to the process runtime, unless the cluster requires or has had the sandbox',
  async (t) => {
    const [plain, sandboxed] = [
      'images will not run, and pods are plain processes that share this machine’s ports and files',
      'pods have their own network, mount and PID namespaces',
    ];
    const [unavailable, used] = [new SandboxUnavailableError({ reason: 'no', remedy: 'do this' }), [] as unknown[]];
    const settle = (text: string, error?: Error, shared = {}, hadSandbox = false) =>
      settleRuntime(
        {
          shared,
          ready: (kinds) => (error && kinds?.join() === 'namespaces' ? Promise.reject(error) : Promise.resolve()),
        },
        { config: parse(text), configFile: 'c', hadSandbox, useRuntime: (runtime) => void used.push(runtime) },
      );
    t.strictSame(
      [
        await settle('runtime: process'),
        await settle(''),
        await settle('', undefined, { clusterNetwork: { limitation: 'but' } }),
      ],
      [plain, sandboxed, `${sandboxed}; but`],
    );
    for (const field of ['runtime: sandbox', 'dualStack: true'])
      t.equal(
        await describeFailure(settle(field, unavailable)),
        `SANDBOX_UNAVAILABLE: ${field}: a trial pod did not start: no; do this`,
      );
    t.match(
      await describeFailure(settle('', unavailable, {}, true)),
      /^SANDBOX_UNAVAILABLE: .* would now lose their isolation: .* no; do this\. .*`runtime: process`$/,
    );
    t.equal(await settle('runtime: process', unavailable, {}, true), plain);
    await t.rejects(settle('', new Error('other')), { message: 'other' });
    const because = ', because a sandbox did not start (no): `flotilla doctor` shows what to do';
    t.equal(await settle('', unavailable), plain + because);
    t.strictSame(used, [{ type: 'process', advice: 'for a sandbox, do this' }]);
    t.equal(
      await settle('network: { hostPorts: [1] }', unavailable),
      `${plain}, and reach it as localhost, not as host.flotilla.internal${because}`,
    );
  },
);

void t.test('failWhenMoved fails with STATE_MOVED when the state directory is moved or replaced', async (t) => {
  for (const isReplaced of [false, true]) {
    const [state, clock] = [stateDirectory('c', createDirectory(t, { 'c/': '' })), createManualClock()];
    markAsOriginal(state);
    const failure = describeFailure(failWhenMoved(state, clock, new AbortController().signal));
    await clock.advance(0);
    t.equal(clock.pending, 1);
    renameSync(state.root, `${state.root}2`);
    if (isReplaced) createFiles(state.root, { origin: '' });
    await clock.advance(1_000);
    t.equal(
      await failure,
      `STATE_MOVED: ${state.root} was moved or removed, so its cluster has stopped: \`flotilla up\` starts it in its new place`,
    );
  }
});

void t.test('the progress of a start never names a component that became ready after the last check', async (t) => {
  const assembly = { starting: ['a', 'b'], processes: [], ready: () => new Promise<void>(() => undefined) };
  const shown: (() => string)[] = [];
  const waits = {
    hasTimeout: false,
    isBusy: () => false,
    show(describe: () => string) {
      shown.push(describe);
      return () => undefined;
    },
  };
  const clock = createManualClock();
  const options = { assembly, clock, waits, signal: new AbortController().signal, logs: '' };
  void untilStarted([], options);
  void untilReady(options as never);
  await clock.advance(1);
  for (const expected of ['starting b', 'checking that the cluster serves']) {
    assembly.starting.shift();
    t.strictSame(
      shown.map((describe) => describe()),
      [expected, expected],
    );
  }
});

void t.test(
  'untilStarted times out after a minute without progress, and names the components that have not started and their logs',
  async (t) => {
    const assembly = {
      starting: ['apiserver-2', 'node-1'],
      processes: [],
      ready: () => new Promise<void>(() => undefined),
    };
    const options = { assembly, clock: createHurriedClock(), signal: new AbortController().signal, logs: '*.log' };
    t.equal(
      await describeFailure(untilStarted(['apiserver'], options)),
      'NOT_READY: gave up after 60 s without progress: apiserver-2, node-1 did not start yet; the logs are *.log',
    );
    const broken = new Error('broken');
    await t.rejects(
      untilStarted([], { ...options, assembly: { ...assembly, ready: () => Promise.reject(broken) } }),
      broken,
    );
  },
);

void t.test(
  'untilReady waits until leaders are elected, nodes are Ready and a write succeeds, and reports which of these is delaying the start',
  async (t) => {
    const [server, clock, late] = [createMemoryServer(), createManualClock(), [] as string[]];
    const [api, startedAtMs] = [server.client(), Date.UTC(2026, 0, 1)];
    let [leader, isReady, start] = [0n, false, (): void => undefined];
    const etcd = {
      maintenance: {
        status: (endpoint: string) => Promise.resolve({ header: { memberId: BigInt(endpoint) }, leader }),
      },
    };
    const assembly = {
      starting: ['a', 'b'],
      processes: [],
      ready: () => new Promise<void>((resolve) => (start = resolve)),
    };
    const hasty = { ...clock, monotonicMs: () => clock.monotonicMs() * 600 };
    const options = {
      assembly,
      admin: { api, etcd, endpoints: ['1', '2'] } as unknown as AdminClients,
      config: parse('kubelets: 2'),
      startedAtMs,
      clock: hasty,
      signal: new AbortController().signal,
      logs: '*.log',
      onLate: (problem: string) => void late.push(problem),
    };
    const lead = (name: string, holderIdentity: string, ms = 0) =>
      api.resource(leases).patch(
        { namespace: 'kube-system', name },
        {
          type: 'application/apply-patch+yaml',
          body: {
            apiVersion: 'coordination.k8s.io/v1',
            kind: 'Lease',
            metadata: { name },
            spec: { holderIdentity, renewTime: new Date(startedAtMs + ms).toISOString().replace('Z', '000Z') },
          },
        },
      );
    const refuse =
      (resource: string, message = 'down') =>
      () =>
        (server.intercept = ({ ref }) => (ref.resource === resource ? Promise.reject(new Error(message)) : undefined));
    void untilReady(options).then(() => (isReady = true));
    await clock.advance(40);
    t.strictSame(late, []);
    for (const [step, missing] of [
      [() => undefined, 'a, b did not start yet'],
      [() => start(), 'the members have elected no leader'],
      [() => [(leader = 1n), refuse('nodes')()], 'no API server answers'],
      [refuse('leases'), 'kube-scheduler has no leader (down)'],
      [refuse('configmaps'), 'kube-scheduler has no leader'],
      [() => lead('kube-scheduler', ''), 'kube-scheduler has no leader'],
      [() => lead('kube-scheduler', 's', -1), 'kube-scheduler has no leader'],
      [() => lead('kube-scheduler', 's'), 'kube-controller-manager has no leader'],
      [() => lead('kube-controller-manager', 'c'), 'node node-1 is not ready'],
      [() => createReadyNode(api, 'node-1'), 'node node-2 is not ready'],
      [() => createReadyNode(api, 'node-2').then(() => setNodeReady(api, 'node-2', false)), 'node node-2 is not ready'],
      [() => setNodeReady(api, 'node-2', true), 'the first write failed (down)'],
    ] as const) {
      await step();
      await clock.advance(2_000);
      t.equal(late.splice(0).at(-1), `not ready after 60 s without progress: ${missing}; the logs are *.log`);
    }
    refuse('configmaps', 'admission webhook "x" denied')();
    await clock.advance(2_000);
    t.ok(isReady, "a user's webhook does not count");
    refuse('leases')();
    for (const ms of [0, 1_000]) {
      await untilReady({
        ...options,
        assembly: { starting: [], processes: [], ready: () => Promise.resolve() },
        config: parse('{ schedulers: 0, controllers: 0 }'),
        startedAtMs: ms,
        clock: createHurriedClock(),
        onLate: (problem) => {
          throw new Error(problem);
        },
      });
      t.has(
        await api.transport.get(
          { group: '', version: 'v1', resource: 'configmaps', namespace: 'kube-system', name: 'flotilla-up' },
          {},
        ),
        { data: { startedAt: new Date(ms).toISOString() } },
      );
    }
  },
);
