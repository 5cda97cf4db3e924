/**
 * Tests a real in-process cluster with every standard component and add-on. The cluster uses fixed ports, so the test
 * runs in a separate network namespace.
 */
import { until } from '@flotilla/base/test/support/until';
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import {
  addonSettings,
  apiServices,
  configMaps,
  customResourceDefinitions,
  leases,
  mutatingAdmissionPolicyBindings,
  nodes,
  services,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import { createPod, mergePatch } from '@flotilla/api-client/test/support/objects';
import { silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import { createDirectory, createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { startEphemeralCluster } from '../../dist/assembly/ephemeral-cluster.js';
import { readImageServers, reopenRuntime } from '@flotilla/kubelet/daemon';
import * as cluster from '../../dist/index.js';
import { followElections, observeCluster } from '../../dist/observe/index.js';
import { componentContext } from '../support/bench.ts';

const { standardComponents, adminCredential } = cluster;
const catalog = { entries: [...Object.values(standardComponents), ...cluster.addonEntries({})] };
const signal = new AbortController().signal;
const fetchText = (url: string): Promise<string> =>
  fetch(url).then(
    (response) => response.text(),
    () => 'closed',
  );
const fetchSecurely = (port: number, path: string, tls: object = {}) =>
  new Promise((resolve) =>
    get({ host: '127.0.0.1', port, path, rejectUnauthorized: false, agent: false, ...tls }, (response) =>
      resolve(response.resume().statusCode),
    ).on('error', () => resolve('closed')),
  );

async function startCluster(t: Test) {
  let close = (): Promise<void> => Promise.resolve();
  const state = cluster.stateDirectoryAt(sh('mktemp -d /run/state-XXXX'));
  t.teardown(() => close());
  cluster.makeStateDirectory(state);
  const server = {
    member: { name: 'm', clientPort: 2379, peerPort: 2380 },
    apiServer: { name: 'api', port: 6443 },
    scheduler: { name: 's' },
    controllers: { name: 'c' },
  };
  const spec: cluster.ClusterSpec = {
    name: 'test',
    stateDirectory: state.root,
    machines: [{ name: 'one', address: '127.0.0.1', isAdmin: true, server, simulatedNodes: 1 }],
    store: { type: 'replicated', tls: true, heartbeatIntervalMs: 50, electionTimeoutMs: 250 },
    authentication: 'certificates',
    apiServer: { certSans: ['127.0.0.1'] },
    controllers: ['*'],
    grpcEngine: 'builtin',
    network: { serviceCidr: '127.41.0.0/16', loadBalancerCidr: '127.42.0.0/16' },
    metricsPorts: { s: 10259, c: 10257 },
    timings: { electionTtlSeconds: 15, monitorGraceSeconds: 50, podEvictionSeconds: 300, shutdownGraceSeconds: 0 },
    supervision: { processes: 'one', restart: false, logFiles: false },
  };
  const assembly = cluster.assembleCluster(spec, catalog, {
    clock: systemClock,
    randomness: systemRandomness,
    env: {},
    logger: silentLogger,
  });
  close = () => assembly.close();
  await assembly.ready();
  const logger = createRecordingLogger();
  const start = async (line: string) => {
    const [kind = '', ...flags] = line.split(/\s+/);
    const started = await cluster.startComponent(
      await cluster.loadComponent(catalog, kind),
      { argv: [`--kubeconfig=${state.kubeconfig}`, ...flags] },
      componentContext(undefined, { logger: () => logger }),
    );
    await started.ready;
    return started;
  };
  return { state, assembly, start, logger, admin: cluster.requireProvided(assembly.shared.admin, 'admin') };
}
type Cluster = Awaited<ReturnType<typeof startCluster>>;

async function checkControlPlane(t: Test, { admin, state }: Cluster): Promise<void> {
  let changes = 0;
  const ending = new AbortController();
  const elections = followElections(admin, {
    onChange: () => void changes++,
    clock: systemClock,
    signal: ending.signal,
  });
  await until(() => createPod(admin.api, 'web', {}).catch(() => undefined));
  const view = await until(() =>
    observeCluster({ ...admin, endpoints: [...admin.endpoints, 'https://127.0.0.1:1'] }, signal).then(
      (one) => one.members[0]?.status === 'leader' && one.pods[0]?.ready && one,
    ),
  );
  t.match(view, {
    apiAnswers: true,
    nodes: [{ name: /^node-\d+$/, ready: true }],
    pods: [{ name: 'web', namespace: 'default', status: 'Running', node: /^node-/, address: /^\d/ }],
    members: [
      { status: 'leader', term: Number },
      { status: 'down', term: 0, revision: 0 },
    ],
  });
  t.strictSame(
    (await elections.read(signal))
      .filter(({ method }) => method === 'fenced')
      .map(({ name, holder }) => `${name} ${holder}`)
      .sort(),
    ['kube-controller-manager c', 'kube-scheduler s'],
  );
  await admin.etcd.kv.put({ key: Buffer.from('/flotilla/test'), value: Buffer.from('') });
  await until(() => changes);
  ending.abort();
  await elections.close();
  const unanswered = await observeCluster(admin, signal, { objects: () => Promise.reject(new Error('down')) });
  t.strictSame(
    { ...unanswered, members: undefined },
    { members: undefined, apiAnswers: false, nodes: [], pods: [], elections: [] },
  );
  for (const port of [10257, 10259])
    t.strictSame(
      [
        await fetchSecurely(port, '/healthz'),
        await fetchSecurely(port, '/metrics'),
        await fetchSecurely(port, '/metrics', adminCredential(state)),
      ],
      [200, 403, 200],
    );
  await admin.api.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { namespace: 'default', name: 'lb' },
    spec: { type: 'LoadBalancer', clusterIP: '127.41.0.77', ports: [{ port: 8080 }] },
  });
  t.match(
    await until(
      async () =>
        (await admin.api.resource(services).get({ namespace: 'default', name: 'lb' })).status?.loadBalancer
          ?.ingress?.[0]?.ip,
    ),
    /^127\.42\./,
  );
  writeFileSync(state.apiServers, '["a:1"]');
  t.hasStrict(await readImageServers({ kubeconfig: state.kubeconfig, serversFile: state.apiServers }), {
    addresses: ['a:1'],
    tls: adminCredential(state),
  });
}

async function checkMonitoring(t: Test, { start, state, logger }: Cluster): Promise<void> {
  const standby = await start('scheduler --health-address=127.0.0.1:9000 --api-transport=rest');
  const metrics = await fetchText('http://127.0.0.1:9000/metrics');
  for (const line of [
    'leader_election_master_status{name="kube-scheduler"} 0',
    'kubernetes_build_info',
    'process_cpu_seconds_total',
    'rest_client_requests_total',
  ])
    t.match(metrics, line);
  t.strictSame(
    logger.take().filter(([, message]) => message.includes('metrics')),
    [['info', 'health and metrics are served', { port: 9000 }]],
  );
  await standby.close?.();
  t.equal(await fetchText('http://127.0.0.1:9000/healthz'), 'closed');
  const dns = 'dns --address=127.0.0.1 --port=5353 --bind-address=127.0.0.1';
  t.equal(
    await describeFailure(start(`${dns} --tls-cert-file=/dev/null`)),
    'INVALID_OPTIONS: --tls-cert-file and --tls-private-key-file must be set together',
  );
  const server = await start(
    `${dns} --cluster-domain=test --health-address=127.0.0.1:9000 --authentication-kubeconfig=${state.kubeconfigOf('controllers')}`,
  );
  const resolver = new Resolver();
  resolver.setServers(['127.0.0.1:5353']);
  t.strictSame(await resolver.resolve4('lb.default.svc.test'), ['127.41.0.77']);
  t.equal(await fetchText('http://127.0.0.1:9000/readyz'), 'ok');
  await until(() => fetchSecurely(9153, '/metrics', adminCredential(state)), { equals: 200 });
  const frontProxy = {
    cert: readFileSync(`${state.pki}/front-proxy-client.crt`),
    key: readFileSync(`${state.pki}/front-proxy-client.key`),
  };
  t.equal(
    await fetchSecurely(9153, '/metrics', {
      ...frontProxy,
      headers: { 'X-Remote-User': 'me', 'X-Remote-Group': 'system:masters' },
    }),
    200,
    'the published front proxy is trusted',
  );
  await server.close?.();
  t.equal(await fetchSecurely(9153, '/healthz'), 'closed');
}

async function checkNode(t: Test, { start, state, admin, logger }: Cluster): Promise<void> {
  const directory = createDirectory(t, {
    config: JSON.stringify({
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      maxPods: 7,
      other: 1,
    }),
  });
  const flags = `kubelet --hostname-override=n --root-dir=${state.node('n')} --client-ca-file=${state.pki}/ca.crt --config=${directory}/config --runtime=process --node-ip=127.0.0.1 --pod-cidr=127.40.0.0/24
    --node-log-dir=${state.root}/log --device-plugin-dir=${state.root}/device-plugins`;
  t.match(await describeFailure(start(`${flags} --resolv-conf=/none`)), 'INVALID_OPTIONS: --resolv-conf: ENOENT');
  logger.take();
  const kubelet = await start(
    `${flags} --node-labels=a=b --shutdown-grace-period=9s --shutdown-grace-period-critical-pods=3s`,
  );
  t.strictSame(logger.take()[0], ['warn', 'ignoring unsupported fields of --config', { fields: 'other' }]);
  t.strictSame(
    [kubelet.shutdownMs, kubelet.prepareToClose, await fetchText('http://127.0.0.1:10248/healthz')],
    [9_000, undefined, 'ok'],
  );
  t.hasStrict(await admin.api.resource(nodes).get({ name: 'n' }), {
    metadata: { labels: { a: 'b' } },
    status: { capacity: { pods: '7' } },
  });
  t.strictSame(
    [await fetchSecurely(10250, '/pods'), await fetchSecurely(10250, '/pods', adminCredential(state))],
    [401, 200],
  );
  await kubelet.close?.();
  t.strictSame(
    [await fetchText('http://127.0.0.1:10248/healthz'), await fetchSecurely(10250, '/pods')],
    ['closed', 'closed'],
  );
  const runtime = await reopenRuntime(state.node('n'), silentLogger);
  t.ok(runtime, 'the runtime of pods that are kept can be opened again');
  await runtime?.close();
  const stopping = await start(
    `${flags} --stop-pods-on-exit --healthz-port=0 --authorization-mode=AlwaysAllow --anonymous-auth`,
  );
  t.strictSame([typeof stopping.prepareToClose, await fetchSecurely(10250, '/pods')], ['function', 200]);
  await stopping.close?.();

  const proxy = await start(
    'proxy --hostname-override=n --proxy-mode=userspace --probe-nodes --health-address=127.0.0.1:9000',
  );
  const ingress = await start('ingress --address=127.0.0.1 --http-port=8000 --https-port=8443');
  t.equal(await fetchText('http://127.0.0.1:9000/readyz'), 'ok');
  t.match(sh('ss -Hltn'), '127.41.0.77:8080');
  await Promise.all([proxy.close?.(), ingress.close?.()]);
  t.notMatch(sh('ss -Hltn'), /:8080\b/);
}

async function checkAddons(t: Test, { admin: { api } }: Cluster): Promise<void> {
  const list = async (type: typeof leases) => (await api.resource(type).list({})).items;
  const names = async (type: object) =>
    (await list(type as typeof leases)).map(({ metadata }) => metadata.name).join(' ');
  await api.resource(configMaps).create({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: addonSettings,
    data: { capacity: 'enabled', compose: 'enabled', multicluster: 'enabled' },
  });
  await until(async () => (await list(leases)).filter(({ spec }) => spec?.holderIdentity === 'one').length, {
    equals: 3,
  });
  for (const plural of ['verticalpodautoscalers', 'stackservices', 'subscriptions'])
    t.match(await names(customResourceDefinitions), plural);
  t.ok(
    (await names(validatingAdmissionPolicyBindings)).split(' ').length >= 2 &&
      (await names(mutatingAdmissionPolicyBindings)),
  );
  const hubServices = async () =>
    (await api.resource(apiServices).list({})).items.filter(({ spec }) => spec.service).length;
  await until(hubServices);
  await api.resource(configMaps).patch(addonSettings, mergePatch({ data: null }));
  await until(hubServices, { equals: 0 });
}

void t.test(
  'an in-process cluster built from the standard components runs its control plane, node daemons and add-ons',
  onOwnMachine('ss'),
  async (t) => {
    const running = await startCluster(t);
    await t.test(
      "an in-process control plane schedules a pod, and observeCluster reports the cluster's pods, nodes and store members",
      (t) => checkControlPlane(t, running),
    );
    await t.test('daemons serve health checks and metrics to authorized clients', (t) => checkMonitoring(t, running));
    await t.test('the kubelet, the proxy and the ingress controller listen on their ports until they are closed', (t) =>
      checkNode(t, running),
    );
    await t.test(
      "enabled add-ons install their objects and win their elections, and disabling multicluster deletes the hub's APIServices",
      (t) => checkAddons(t, running),
    );
  },
);

void t.test(
  'startEphemeralCluster registers its simulated nodes and returns a kubeconfig with an embedded token',
  async (t) => {
    const { admin, kubeconfig, close } = await startEphemeralCluster({
      store: { type: 'memory' },
      controllers: ['namespace'],
      nodes: 2,
    });
    t.teardown(close);
    t.equal((await admin.api.resource(nodes).list({})).items.length, 2);
    t.match(kubeconfig, /"token": "[\da-f]{48}"/);
  },
);
