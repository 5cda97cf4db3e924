/** Tests what the daemons other than the kubelet pass to their libraries, and that they close what they start. */
import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { networkReport } from '@flotilla/api';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import { defaultConfiguration } from '@flotilla/scheduler';
import type { PolicyReport } from '@flotilla/network';
import t from 'tap';
import { createRecorder, hasFields, importWithFakes, refuse } from '../support/fakes.ts';
import type * as Controllers from '@flotilla/controllers/main';

/** Returns a recorder with fakes for a daemon's API client, its monitoring and its probes of other nodes. */
function createBench() {
  const r = createRecorder();
  const lend = (name: string) => (options: object, start: (...lent: unknown[]) => unknown) => {
    r.calls.set(name, [options]);
    return start(name, { server: 'url' });
  };
  const serve = (daemon: object, monitored: object) => r.record('monitoring', daemon)(monitored);
  const fakes = { startWithClient: lend('client'), parseMonitoringFlags: () => ({ serve }) };
  const election = () => {
    const { name, isLeader } = r.options('monitoring')['election'] as { name: string; isLeader(): boolean };
    return [name, isLeader()];
  };
  return { ...r, fakes, election, withSuspects: lend('suspects') };
}

const candidate = { transport: 'auto', grpcEngine: 'grpc-js', campaigns: true };
const identity = `${hostname()}_${process.pid}`;

void t.test("a controller manager's flags choose its credentials, load balancers and volumes", async (t) => {
  const { fakes, starts, start, options, invoke, election, record, calls } = createBench();
  const { createControllersDaemon } = await importWithFakes<typeof Controllers>(
    '../../../control-plane/controllers/dist/main.js',
    {
      ...fakes,
      startControllers: starts('manager', { isLeader: true, readiness: () => 'checks' }),
      readFlag: (flags: Record<string, unknown>, name: string) => flags[name],
      createServiceAccountClient: (access: object) => access,
      nodePortsCloud: (...args: unknown[]) => ['nodes', ...args],
      localCloud: (...args: unknown[]) => ['local', ...args],
    },
  );
  const controllers = createControllersDaemon({ trashVolume: record('trash', Promise.resolve()) as never });
  const signer = (name: string) => `--${name}-cert-file=c --${name}-key-file=k`;
  for (const [line, expected] of [
    ['', { identity, clientAs: undefined, cloud: undefined, localVolumes: undefined }],
    ['--node-monitor-grace-seconds=1 --pod-eviction-seconds=2', { nodeMonitorGraceSeconds: 1, podEvictionSeconds: 2 }],
    ['--terminated-pod-gc-threshold=3 --node-volumes', { terminatedPodThreshold: 3, localVolumes: 'nodes' }],
    ['--node-load-balancers --virtual-address=10.0.0.9', { cloud: ['nodes', [], '10.0.0.9'] }],
    ['--load-balancer-range=10.0.0.0/8 --reserved-node-ports=1/TCP', { cloud: ['local', '10.0.0.0/8', ['1/TCP']] }],
    ['--allocate-node-cidrs=false --cluster-cidr=10.0.0.0/16', { clusterCidrs: [] }],
    ['--service-account-private-key-file=k', { serviceAccountKey: 'k' }],
    ['--cluster-signing-duration=1h', { certificateLifeMs: 3_600_000 }],
    [signer('cluster-signing'), { certificateAuthority: { certificate: 'c', key: 'k' } }],
    [signer('cluster-signing-kubelet-serving'), { kubeletServingAuthority: { certificate: 'c', key: 'k' } }],
  ] as const) {
    await start(controllers, line);
    hasFields(t, options('manager'), expected);
  }
  await start(controllers, '--use-service-account-credentials --local-volume-directory=v');
  t.strictSame(invoke('manager', 'clientAs', 'a', 'i'), { server: 'url', account: 'a', issuer: 'i' });
  const volumes = options('manager')['localVolumes'] as { directory: string; remove(path: string): void };
  volumes.remove('v/one');
  t.strictSame([volumes.directory, calls.get('trash')?.[0]], [resolve('v'), 'v/one']);
  hasFields(t, options('client'), { ...candidate, fieldManager: 'kube-controller-manager' });
  t.strictSame([...election(), invoke('monitoring', 'readiness')], ['kube-controller-manager', true, 'checks']);
});

void t.test("a scheduler's flags override the kubeconfig and the election of its --config", async (t) => {
  const { fakes, starts, start, options, election } = createBench();
  const file = { kubeconfig: 'configured', election: 'own' };
  const own = { startScheduler: starts('scheduler', { isLeader: true }), readConfiguration: () => file };
  const { daemon: scheduler } = await importWithFakes('../../../control-plane/scheduler/dist/main.js', {
    ...fakes,
    ...own,
  });
  for (const [line, kubeconfig, configuration, name] of [
    ['--config=c', 'configured', file, 'own'],
    ['--config=c --kubeconfig=k --leader-elect=false', 'k', { ...file, election: undefined }, 'own'],
    ['--leader-elect=false', undefined, { ...defaultConfiguration, election: undefined }, 'kube-scheduler'],
  ] as const) {
    await start(scheduler, line);
    hasFields(t, options('client'), { ...candidate, kubeconfig, fieldManager: 'kube-scheduler' });
    hasFields(t, options('scheduler'), { identity, configuration });
    t.strictSame(election(), [name, true]);
  }
});

void t.test('a store member warns about settings that it ignores, and allows partitions only on request', async (t) => {
  const { starts, opens, start, options, logger, closed } = createRecorder();
  const fakes = {
    openLogOutputs: opens('log', { logger }),
    listenForPartitions: opens('partitions', { isCutOff: 'cut' }),
  };
  const run = async (line: string, env = {}, startStore: unknown = starts('member')) => {
    const { store } = await importWithFakes('../../../state-store/store-server/dist/daemon/daemon.js', {
      ...fakes,
      startStore,
    });
    await (await start(store, line, env)).close();
    return [options('member')['isCutOff'], closed.splice(0).join(' '), ...logger.take()];
  };
  t.strictSame(await run(''), [undefined, 'member log']);
  hasFields(t, options('log'), { 'allow-plaintext': false });
  const config = `--config-file=${createDirectory(t, { config: 'name: a' })}/config`;
  const env = { ETCD_NAME: '', ETCD_NAEM: 'a', HOME: '/' };
  t.strictSame(await run(`${config} --log-level=warn --allow-plaintext --partition-on-signal`, env), [
    'cut',
    'member partitions log',
    ['warn', 'ignoring unrecognized environment variables', { variables: ['ETCD_NAEM'] }],
    ['warn', '--config-file replaces these flags and their variables', { flags: ['log-level'] }],
  ]);
  hasFields(t, options('log'), { name: 'a', 'allow-plaintext': true });
  await t.rejects(run(config, {}, refuse), /refused/);
  t.strictSame([closed, options('log')['allow-plaintext']], [['log'], false]);
});

void t.test('a DNS server excludes its own address from the upstream servers only if it uses port 53', async (t) => {
  const { fakes, starts, record, start, options } = createBench();
  const own = { startDns: starts('dns', { synced: Promise.resolve() }), hostResolver: record('resolver') };
  const { daemon: dns } = await importWithFakes('../../../node/dns/dist/main.js', { ...fakes, ...own });
  for (const [port, ownAddress] of [[53, '127.0.0.1'], [5353]]) {
    await start(dns, `--port=${port} --resolv-conf=r --hosts-file=h`);
    t.strictSame(options('resolver'), { resolvConf: 'r', hostsFile: 'h', ownAddress });
  }
  hasFields(t, options('client'), { transport: 'auto', fieldManager: 'kube-dns' });
});

void t.test('a proxy honors its flags, and reports problems on its Node only in nftables mode', async (t) => {
  const { fakes, withSuspects, starts, opens, start, options, invoke, closed } = createBench();
  const own = { withSuspects, hostname: () => 'Host', startNetworkReport: opens('report', { set: 'set' }) };
  const directory = createDirectory(t);
  const run = async (line: string, startProxy: unknown = starts('proxy', { synced: Promise.resolve() })) => {
    const { daemon: proxy } = await importWithFakes('../../../node/proxy/dist/main.js', {
      ...fakes,
      ...own,
      startProxy,
      defaultPolicyReportFile: (node: string) => `${directory}/${node}`,
    });
    await (await start(proxy, line)).close();
    invoke('proxy', 'onPoliciesLoaded');
  };
  const marker = `${directory}/a/b/loaded`;
  const furtherAddresses = { externalAddresses: ['e'], virtualAddress: 'v' };
  for (const [line, expected] of [
    ['', { nodeName: 'host', mode: 'auto', furtherAddresses: undefined, onRulesProblem: undefined }],
    ['--nodeport-addresses=a --cluster-cidr=c', { nodePortAddresses: ['a'], clusterRanges: ['c'] }],
    ['--node-load-balancers --reserved-node-ports=1/TCP', { nodeLoadBalancers: true, reservedPorts: ['1/TCP'] }],
    ['--further-addresses --external-addresses=e --virtual-address=v', { furtherAddresses }],
    ['--external-ip-allow-list --local-dns=d', { needsExternalIpAllowList: true, localDns: 'd' }],
    [`--cluster-only --policies-loaded-file=${marker}`, { clusterOnly: true }],
    ['--proxy-mode=nftables --hostname-override=n --probe-nodes', { mode: 'nftables', onRulesProblem: 'set' }],
  ] as const) {
    await run(line);
    hasFields(t, options('proxy'), expected);
  }
  hasFields(t, options('client'), { transport: 'auto', fieldManager: 'kube-proxy' });
  hasFields(t, options('suspects'), { isEnabled: true, nodeName: 'n', client: 'client' });
  hasFields(t, options('report'), { nodeName: 'n', annotation: networkReport.proxy });
  const { writer, policies } = JSON.parse(readFileSync(marker, 'utf8')) as PolicyReport;
  t.strictSame([writer.pid, policies], [process.pid, []]);
  t.equal(readFileSync(`${directory}/host`, 'utf8'), readFileSync(marker, 'utf8'), 'the default file has the report');
  t.strictSame(closed.splice(0).slice(-2), ['proxy', 'report']);
  await t.rejects(run('--proxy-mode=nftables', refuse), /refused/);
  t.strictSame(closed, ['report']);
});

async function createIngress(more: object = {}) {
  const bench = createBench();
  const listeners = new Map<string, EventEmitter>();
  async function listen({ host, port }: { host: string; port: number }) {
    if (port === 1) await refuse();
    const listener = Object.assign(new EventEmitter(), { close: () => listeners.delete(`${host}:${port}`) });
    listeners.set(`${host}:${port}`, listener);
    return listener;
  }
  const { daemon: ingress } = await importWithFakes('../../../node/ingress/dist/main.js', {
    startWithClient: bench.fakes.startWithClient,
    withSuspects: bench.withSuspects,
    startIngress: bench.starts('ingress', { serving: 'serving', accept: (_: unknown, scheme: string) => scheme }),
    createSocketFactory: bench.opens('network', { listen }),
    createIngressWorkers: bench.opens('workers', { handOver: 'handOver' }),
    startSupervisedProcess: bench.record('process'),
    setPriority: bench.record('priority'),
    ...more,
  });
  return { ...bench, listeners, run: (line: string) => bench.start(ingress, line) };
}

void t.test('an ingress controller hands connections over, and only a worker accepts them', async (t) => {
  const { run, options, closed } = await createIngress();
  const controller = await run('--publish-service=a/b --probe-nodes --pod-network=--net');
  hasFields(t, options('ingress'), { httpPort: 80, httpsPort: 443, publishService: 'a/b', localhostPorts: undefined });
  hasFields(t, options('ingress'), { handOver: 'handOver', suspects: 'suspects', listenForPods: undefined });
  hasFields(t, options('client'), { transport: 'auto', fieldManager: 'ingress-controller' });
  t.ok(options('suspects')['isEnabled'] && options('ingress')['network']);
  await controller.close();
  t.strictSame([controller.accept, closed], [undefined, ['ingress', 'workers', 'network']]);
  const { ready, accept, close } = await run('--worker --pod-network-address=h');
  hasFields(t, options('ingress'), {
    isWorker: true,
    handOver: undefined,
    network: undefined,
    listenForPods: undefined,
  });
  const schemes = [{}, { isTls: true }].map((details) => accept?.({} as never, details));
  t.strictSame([ready, schemes], ['serving', ['http', 'https']]);
  await close();
  for (const line of ['--localhost-http-port=2', '--localhost-https-port=2'])
    t.match(await describeFailure(run(line)), 'INVALID_OPTIONS: give both');
});

void t.test(
  'pods reach Ingresses at the usual ports and at those of localhost, or at none if one is taken',
  async (t) => {
    const { run, invoke, listeners, logger } = await createIngress();
    const accepted: string[] = [];
    const listen = async (line: string) => {
      await run(`${line} --pod-network=--net --pod-network-address=h`);
      return invoke('ingress', 'listenForPods', (...args: string[]) => accepted.push(args.join('='))) as () => void;
    };
    for (const [line, more] of [
      ['', ''],
      ['--localhost-http-port=2 --localhost-https-port=3', ' h:2=http h:3=https'],
    ] as const) {
      const close = await listen(line);
      for (const [address, listener] of listeners) listener.emit('connection', address);
      t.equal(accepted.splice(0).join(' '), `h:80=http h:8080=http h:443=https h:8443=https${more}`);
      hasFields(t, listeners.get('h:80') ?? {}, { pauseOnConnect: true });
      listeners.get('h:80')?.emit('error', new Error('EMFILE'));
      t.strictSame(logger.take(), [['warn', 'failed to accept a connection', { port: 80, reason: 'EMFILE' }]]);
      close();
    }
    await t.rejects(listen('--localhost-http-port=1 --localhost-https-port=3'), /refused/);
    t.equal(listeners.size, 0);
  },
);

void t.test('a busy ingress controller uses up to eight cores by default, and never raises its priority', async (t) => {
  for (const [line, cores, maxWorkers, niceness, newNiceness] of [
    ['', 2, 1, 0, [10]],
    ['', 64, 7, 10, undefined],
    ['--max-processes=20', 2, 19, 15, undefined],
  ] as const) {
    const { run, options, invoke, calls } = await createIngress({
      readResourceLimits: () => ({ cores }),
      getPriority: () => niceness,
    });
    await run(line);
    invoke('workers', 'onBusy');
    t.strictSame([options('workers')['maxWorkers'], calls.get('priority')], [maxWorkers, newNiceness]);
  }
});

void t.test("an ingress controller's workers get its flags, and their starts and exits are logged", async (t) => {
  const { run, options, invoke, logger } = await createIngress();
  await run('--http-port=81');
  override(t, process, 'cpuUsage', () => ({ user: 3_000, system: 1_000 }));
  t.equal(invoke('workers', 'cpuMs'), 4);
  invoke('workers', 'startWorker', 'w');
  const args = [process.argv[1], 'ingress', /"http-port":81,.*"worker":true/];
  t.match(options('process'), { retriesStart: true, spec: { name: 'w', command: process.execPath, args } });
  for (const event of [{ type: 'ready' }, { type: 'ended', how: 'was killed' }]) invoke('process', 'onEvent', event);
  t.strictSame(logger.lines, [
    ['info', 'a worker is ready', { name: 'w' }],
    ['warn', 'a worker has exited; restarting it', { name: 'w', how: 'was killed' }],
  ]);
});
