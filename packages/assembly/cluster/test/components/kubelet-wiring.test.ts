/** Tests which parts a kubelet's flags start, what each part is told, and the order in which the parts are closed. */
import { join, resolve } from 'node:path';
import { networkReport } from '@flotilla/api';
import { daemonOomScore } from '@flotilla/linux';
import { describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import t from 'tap';
import type * as KubeletRuntime from '../../../../node/kubelet/dist/daemon/runtime.js';
import type * as NodeReporter from '../../dist/programs/node-reporter.js';
import { createRecorder, hasFields, importWithFakes, refuse } from '../support/fakes.ts';
import type * as Kubelet from '@flotilla/kubelet/daemon';
import { kubeletHost } from '../../dist/programs/kubelet.js';

async function createKubelet(more: object = {}) {
  const r = createRecorder();
  const { createKubeletDaemon } = await importWithFakes<typeof Kubelet>('../../../node/kubelet/dist/daemon/daemon.js', {
    hostname: () => 'Host',
    readFile: async (file: string) => (file === '/etc/resolv.conf' ? refuse() : file),
    readTextFile: (file: string) => `utf8 ${file}`,
    readImageServers: (files: object) => files,
    readRegistrySettings: r.record('registries'),
    setOwnOomScore: r.record('oom', 'denied'),
    openNodeClient: r.record('client', { client: r.closable('client'), access: 'access', certificatesFor: () => ({}) }),
    awaitPodCidr: r.record('allocation', '10.244.7.0/24'),
    chooseNetwork: (_: object, allocated?: string) => ({ routes: allocated && { isManaged: true } }),
    writeCniConfig: r.record('cni'),
    openRuntime: r.starts('runtime'),
    recordRuntimeChoice: r.record('choice'),
    startNetworkReport: r.opens('report', { set: 'set' }),
    startKubelet: r.starts('kubelet'),
    serveShutdown: r.starts('shutdown', { stopPods: 'stopPods' }),
    ...more,
  });
  const kubelet = createKubeletDaemon({
    ...kubeletHost,
    startNodeReporter: r.opens('reporter', { report: 'report' }) as never,
  });
  const run = (line: string) => {
    r.calls.clear();
    return r.start(kubelet, `${line} --tls-cert-file=crt --tls-private-key-file=key --client-ca-file=ca`);
  };
  return { ...r, run, kubelet };
}

void t.test("a kubelet's flags reach its server, volumes, DNS settings and Lease", async (t) => {
  const { run, options, calls, invoke } = await createKubelet();
  await run('--kubeconfig=k');
  const tls = { cert: 'utf8 crt', key: 'utf8 key', clientCa: 'utf8 ca' };
  const server = {
    host: '127.0.0.1',
    port: 10250,
    tls,
    authorizationMode: 'Webhook',
    servesNodeLogs: true,
    anonymousAuth: false,
    report: 'report',
  };
  const serverOptions = (): object => {
    const { flags, ...rest } = (options('kubelet') as { server: { flags: object } }).server;
    t.match(flags, { kubeconfig: 'k' }, 'the flags for /flagz');
    return rest;
  };
  t.strictSame(serverOptions(), server);
  hasFields(t, options('kubelet'), { nodeName: 'host', leaseThreadAccess: 'access', imageServers: undefined });
  hasFields(t, options('kubelet'), {
    podRoutes: undefined,
    volumeDirectory: undefined,
    sharedVolumeDirectory: undefined,
  });
  await run(`--node-log-dir=log --runtime-advice=advice --local-volume-directory=shared --volume-directory=own
    --volume-trash-seconds=1 --csi-dir=csi --device-plugin-dir=devices --pod-manifest-path=static --image-fallback
    --policies-loaded-file=loaded --node-lease-duration-seconds=2 --restart-lease-duration-seconds=3
    --node-lease-thread=false --allowed-unsafe-sysctls=net.* --cluster-dns=10.0.0.10 --cluster-domain=test
    --kubeconfig=k --image-servers=servers --registries=mirrors --allow-localhost-registries --root-dir=root
    --enable-system-log-handler=false --project-paths-file=projects`);
  t.strictSame(serverOptions(), { ...server, servesNodeLogs: false });
  hasFields(t, options('kubelet'), {
    dataDirectory: 'root',
    logDirectory: 'log',
    runtimeAdvice: 'advice',
    sharedVolumeDirectory: resolve('shared'),
    volumeDirectory: resolve('own'),
    volumeTrashSeconds: 1,
    csiDirectory: 'csi',
    devicePluginDirectory: 'devices',
    staticPodPath: 'static',
    imageFallback: true,
    seccompDefault: true,
    policiesLoadedFile: 'loaded',
    projectPathsFile: 'projects',
    nodeLeaseDurationSeconds: 2,
    restartLeaseDurationSeconds: 3,
    leaseThreadAccess: undefined,
    allowedUnsafeSysctls: ['net.*'],
    dns: { clusterDns: ['10.0.0.10'], clusterDomain: 'test', node: options('reporter')['nodeResolver'] },
  });
  t.strictSame(invoke('kubelet', 'imageServers'), { kubeconfig: 'k', serversFile: 'servers' });
  t.strictSame(calls.get('registries'), ['mirrors', { allowsLocalhost: true }]);
  hasFields(t, options('runtime'), { privatePaths: ['root', 'k', 'key', 'mirrors'] });
  t.match(
    await describeFailure(run('--allowed-unsafe-sysctls=vm.swappiness')),
    'INVALID_OPTIONS: --allowed-unsafe-sysctls: ',
  );
});

void t.test("by default, pods wait for their NetworkPolicies only on the sandbox's own network", async (t) => {
  for (const [linkMaker, line, policiesLoadedFile] of [
    ['sandbox', '--runtime=sandbox', 'report of host'],
    ['sandbox', '--runtime=sandbox --policies-loaded-file=', undefined],
    ['plugins', '--runtime=sandbox', undefined],
  ] as const) {
    const { run, options } = await createKubelet({
      chooseNetwork: () => ({ routes: { linkMaker } }),
      defaultPolicyReportFile: (node: string) => `report of ${node}`,
    });
    await run(line);
    hasFields(t, options('kubelet'), { policiesLoadedFile });
  }
});

void t.test('a kubelet either stops its pods before it closes, or records how to find them again', async (t) => {
  const { run, calls } = await createKubelet();
  for (const [line, stops] of [
    ['--stop-pods-on-exit', true],
    ['--runtime=sandbox --end-pods-when-killed', true],
    ['--runtime=sandbox', false],
    ['--end-pods-when-killed', false],
  ] as const)
    t.strictSame([(await run(line)).prepareToClose !== undefined, calls.has('choice')], [stops, !stops], line);
});

void t.test(
  'with --pod-cidr=auto, a kubelet routes its allocated CIDR, and configures CNI for containerd',
  onLinux,
  async (t) => {
    const { run, calls, options } = await createKubelet();
    await run('--pod-cidr=auto --runtime=containerd');
    hasFields(t, options('allocation'), { nodeName: 'host' });
    hasFields(t, options('kubelet'), {
      podCidr: '10.244.7.0/24',
      podRoutes: { isManaged: true, onRepairProblem: 'set' },
    });
    hasFields(t, options('report'), { nodeName: 'host', annotation: networkReport.kubelet });
    t.strictSame(calls.get('cni'), ['/etc/cni/net.d', { isManaged: true }]);
    for (const line of ['--pod-cidr=auto --runtime=sandbox', '--runtime=containerd']) {
      await run(line);
      t.notOk(calls.has('cni'), line);
    }
    for (const [line, guardedCniDirectory] of [
      ['--runtime=containerd --own-pod-network', '/etc/cni/net.d'],
      ['--runtime=sandbox --own-pod-network', undefined],
      ['--runtime=containerd', undefined],
    ] as const) {
      await run(line);
      hasFields(t, options('kubelet'), { guardedCniDirectory });
    }
  },
);

void t.test('a kubelet rejects a shutdownGracePeriod in its config file that would have no effect', async (t) => {
  const { kubelet } = await createKubelet();
  const fields = { apiVersion: 'kubelet.config.k8s.io/v1beta1', kind: 'KubeletConfiguration' };
  const config = join(t.testdir({ config: JSON.stringify({ ...fields, shutdownGracePeriod: '30s' }) }), 'config');
  await t.rejects(async () => kubelet.configFlags?.({ config } as never, {} as never), {
    code: 'CONFIG_INVALID',
    message: /add --stop-pods-on-exit/,
  });
});

void t.test('a kubelet closes every part that it has started, also after a failed start', async (t) => {
  for (const [fakes, outcome, expected] of [
    [{}, 'no failure', 'shutdown kubelet reporter report runtime client'],
    [{ serveShutdown: refuse }, 'refused', 'kubelet reporter report runtime client'],
    [{ startKubelet: refuse }, 'refused', 'reporter report runtime client'],
  ] as const) {
    const { run, closed } = await createKubelet(fakes);
    t.match(await describeFailure(run('--pod-cidr=auto').then((running) => running.close())), outcome);
    t.equal(closed.join(' '), expected);
  }
});

void t.test(
  'a kubelet changes its OOM score only with --oom-score-adj or --config, and warns if it may not',
  async (t) => {
    const { run, calls, logger } = await createKubelet();
    const warning = ['warn', 'the kubelet is not shielded from the OOM killer', { reason: 'denied' }];
    for (const [line, expected] of [
      ['', [undefined]],
      ['--config=c', [[daemonOomScore], warning]],
      ['--config=c --oom-score-adj=5', [[5], warning]],
    ] as const) {
      await run(line);
      t.strictSame([calls.get('oom'), ...logger.take()], expected, line);
    }
  },
);

void t.test("pods get systemd-resolved's upstream servers instead of its stub, which they can't reach", async (t) => {
  for (const [own, upstream, servers] of [
    [['127.0.0.53'], ['10.0.0.2'], ['10.0.0.2']],
    [['127.0.0.53'], [], ['127.0.0.53']],
    [['10.0.0.1'], ['10.0.0.2'], ['10.0.0.1']],
  ]) {
    const files: Record<string, unknown> = { '/etc/resolv.conf': own, '/run/systemd/resolve/resolv.conf': upstream };
    const { run, invoke } = await createKubelet({ followFile: (file: string) => () => ({ servers: files[file] }) });
    await run('');
    t.strictSame(invoke('reporter', 'nodeResolver'), { servers });
  }
});

void t.test('openRuntime gives each container runtime its directories and its network', async (t) => {
  const { record, options, calls, logger } = createRecorder();
  const { openRuntime, endPods } = await importWithFakes<typeof KubeletRuntime>(
    '../../../node/kubelet/dist/daemon/runtime.js',
    {
      openProcessRuntime: record('process'),
      openContainerdRuntime: record('containerd'),
      openSandboxRuntime: record('joined'),
      openStandaloneSandbox: record('standalone'),
      endStandaloneSandbox: record('end'),
      joinClusterNamespaces: (...args: unknown[]) => args,
    },
  );
  const node = { rootDirectory: '/r', clusterId: 'c', nodeName: 'n', nodeAddress: 'a', privatePaths: ['/p'], logger };
  const folders = {
    seccompDirectory: '/r/seccomp',
    subPathDirectory: '/r/sub-paths',
    importDirectory: '/r/image-imports',
  };
  for (const [opened, choice, expected] of [
    ['process', { name: 'process' }, { podCidr: undefined, hostAddress: 'a' }],
    ['containerd', { name: 'containerd' }, { podCidr: undefined, ...folders }],
    ['containerd', { name: 'containerd', podCidr: 'v4', ipv6: { podCidr: 'v6' } }, { podCidr: 'v4,v6' }],
    ['containerd', { name: 'containerd', network: { reportedAddress: 't' } }, { nodeAddress: 't' }],
    ['standalone', { network: { usesMachine: true, reportedAddress: 't' } }, { nodeAddress: 'a', hostPodAddress: 't' }],
    ['joined', { namespacesPid: 7 }, { namespaces: [7, 'n'], podCidr: '10.244.0.0/24', privatePaths: ['/p'] }],
    ['standalone', { network: { usesMachine: true, cni: 'cni' } }, { hasMachineNetwork: true, cni: 'cni' }],
    ['standalone', { network: { usesMachine: false } }, { hasMachineNetwork: false, nodeAddress: undefined }],
  ] as const) {
    t.strictSame(logger.lines, []);
    await openRuntime({ name: 'sandbox', network: {}, ...node, ...choice } as never);
    hasFields(t, options(opened), { directory: '/r/runtime', owner: { clusterId: 'c', nodeName: 'n' }, ...expected });
  }
  t.match(logger.lines, [['warn', 'pods can reach only each other']]);
  await endPods('/r');
  t.equal(calls.get('end')?.[0], '/r/runtime');
});

void t.test(
  "concurrent reports of a local cluster's node share the setup of the namespace that they probe from",
  async (t) => {
    const { record, options, clock } = createRecorder();
    const [setups, deadline] = [[] as string[], new AbortController()];
    const { startNodeReporter } = await importWithFakes<typeof NodeReporter>('programs/node-reporter.js', {
      joinClusterNamespaces: () => ({ run: (_: string, args: string[]) => setups.push(args.join(' ')) }),
      probePodNetwork: record('probe', []),
      measureDisks: () => [],
      createDiskWriter: () => () => undefined,
      timeoutSignal: () => deadline.signal,
    });
    const choice = { namespacesPid: 7, nodeName: 'n', nodeAddress: 'a', podCidr: '10.1.0.0/24' };
    const node = {
      choice,
      network: {},
      runtime: {},
      flags: { 'cluster-dns': [] },
      nodeResolver: () => ({ servers: ['s'] }),
    };
    const { report, close } = startNodeReporter({ ...node, clock } as never);
    t.teardown(close);
    const ask = () => report(new URLSearchParams('timeoutMs=9000'));
    for (const answer of await Promise.all([ask(), ask()]))
      hasFields(t, answer, { network: { type: 'probed', failures: [], missingTables: [], hadUpstream: undefined } });
    t.match(setups.join(), /^probe-n 10\.1\.0\.\d+ a flotilla-probe$/);
    hasFields(t, options('probe'), { namespace: '/proc/7/root/run/netns/probe-n', hasTunnel: false, dns: undefined });
    const late = ask();
    deadline.abort();
    hasFields(t, await late, { network: { type: 'failed', reason: 'the probe did not end within 9 s' } });
    t.equal(setups.length, 2, 'a later report repairs the namespace');
  },
);
