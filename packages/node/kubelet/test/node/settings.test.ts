/** Tests the kubelet's flags, the configuration that it reports, and its credentials. */
import { certificateSigningRequests } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { parseOptions } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { Metrics } from '@flotilla/base/metrics';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { joinCluster } from '../../dist/certificates/join-cluster.js';
import { clientCertificate, keptCertificate, servingCertificate } from '../../dist/certificates/node-certificate.js';
import { writePair } from '../../dist/certificates/pair-file.js';
import { withRenewalMetrics } from '../../dist/certificates/renewal-metrics.js';
import { keepRenewed } from '../../dist/certificates/renewal.js';
import { requestCertificate } from '../../dist/certificates/request-certificate.js';
import { toKubeletConfiguration } from '../../dist/configuration.js';
import { evictionSettings } from '../../dist/eviction/thresholds.js';
import type { KubeletOptions } from '../../dist/kubelet.js';
import { parseReserved } from '../../dist/node/allocatable.js';
import { imageGcLimits } from '../../dist/node/image-gc.js';
import { kubeletOptions } from '../../dist/options.js';
import { shutdownPeriods } from '../../dist/shutdown/node-shutdown.js';
import { call, callAt, checkCases, checkFields, fails, parseSamples } from '../support/expectations.ts';
import { fake, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const parse = (line: string) => parseOptions(kubeletOptions, { argv: line.split(' ').filter(Boolean), env: {} });

t.test("the flags have Kubernetes' defaults, except where a safer default exists", async (t) => {
  checkFields(t, parse(''), {
    port: 10_250,
    'cluster-domain': 'cluster.local',
    'max-pods': 110,
    'node-lease-duration-seconds': 40,
    'eviction-hard': [
      'memory.available<100Mi',
      'nodefs.available<10%',
      'nodefs.inodesFree<5%',
      'imagefs.available<15%',
      'imagefs.inodesFree<5%',
    ],
    'eviction-pressure-transition-period': '5m0s',
    'allowed-unsafe-sysctls': [],
  });
  checkFields(t, parse(''), {
    address: '127.0.0.1',
    'anonymous-auth': false,
    'authorization-mode': 'Webhook',
    'seccomp-default': true,
    'pod-max-pids': 4096,
    'image-fallback': false,
    'allow-localhost-registries': false,
  });
});

t.test('wrong and contradictory flags are rejected with the reason', (t) => {
  const settingsOf = (line: string) => {
    const flags = parse(line);
    const reserved = parseReserved('kube-reserved', flags['kube-reserved']);
    return { flags, ...imageGcLimits(flags), periods: shutdownPeriods(flags), reserved };
  };
  const invalid = (message: RegExp) => fails('INVALID_OPTIONS', message);
  const byPriority = '--shutdown-grace-period-by-pod-priority';
  return checkCases(t, settingsOf, [
    [
      '',
      {
        imageGCHighThresholdPercent: 85,
        imageGCLowThresholdPercent: 80,
        imageMinimumGCAgeMs: 120_000,
        imageMaximumGCAgeMs: 0,
        periods: [],
      },
    ],
    ['--pod-max-pids=-1 --oom-score-adj=-1000', { flags: { 'pod-max-pids': -1, 'oom-score-adj': -1000 } }],
    ['--runtime=x', invalid(/not one of process, sandbox, containerd/)],
    ['--pod-routes=x', invalid(/not one of auto, direct, vxlan, none/)],
    ['--authorization-mode=x', invalid(/not one of Webhook, AlwaysAllow/)],
    ['--image-gc-low-threshold=85', invalid(/85 is not less than the high threshold/)],
    ['--maximum-image-ttl-duration=2m', invalid(/must be greater than the minimum/)],
    ['--maximum-image-ttl-duration=3m', { imageMaximumGCAgeMs: 180_000 }],
    ['--kube-reserved=cpu=0', { reserved: { cpu: 0n } }],
    ['--kube-reserved=pods=1', invalid(/"pods" is not one of cpu, memory, ephemeral-storage/)],
    ['--kube-reserved=cpu=-1', invalid(/must not be negative/)],
    [
      '--shutdown-grace-period=5s --shutdown-grace-period-critical-pods=5s',
      { periods: [{ graceSeconds: 0 }, { graceSeconds: 5 }] },
    ],
    ['--shutdown-grace-period-critical-pods=5s', invalid(/must not exceed --shutdown-grace-period/)],
    [`${byPriority}=-10=20`, { periods: [{ priority: -10, graceSeconds: 20 }] }],
    [`${byPriority}=x1=2`, invalid(/not of the form PRIORITY=SECONDS/)],
    [`${byPriority}=1=2s`, invalid(/not of the form PRIORITY=SECONDS/)],
    [`${byPriority}=1=2 --shutdown-grace-period=5s`, invalid(/mutually exclusive/)],
  ]);
});

t.test('the options are reported as a KubeletConfiguration', (t) => {
  const server = { host: '::', port: 1 };
  const pods = { maxPods: 1, nodeLeaseDurationSeconds: 2, seccompDefault: false };
  const flags =
    '--eviction-hard=nodefs.available<7% --eviction-soft=pid.available<5 --eviction-soft-grace-period=pid.available=1m';
  return checkCases(t, (options: Sketch<KubeletOptions>) => toKubeletConfiguration(fake({ server, ...options })), [
    [{}, { kind: 'KubeletConfiguration', apiVersion: 'kubelet.config.k8s.io/v1beta1', address: '::', port: 1 }],
    [{}, { authentication: { anonymous: { enabled: false } }, authorization: { mode: 'Webhook' } }],
    [{}, { rotateCertificates: false, serverTLSBootstrap: false, seccompDefault: true, cgroupsPerQOS: false }],
    [{}, { maxPods: 110, nodeLeaseDurationSeconds: 40, imageGCHighThresholdPercent: 85, imageMinimumGCAge: '120s' }],
    [
      { server: { ...server, anonymousAuth: true, authorizationMode: 'AlwaysAllow' } },
      { authentication: { anonymous: { enabled: true } }, authorization: { mode: 'AlwaysAllow' } },
    ],
    [{ ownCertificates: { client: {}, serving: {} } }, { rotateCertificates: true, serverTLSBootstrap: true }],
    [
      { ...pods, dns: { clusterDomain: 'corp' } },
      { ...pods, clusterDomain: 'corp' },
    ],
    [
      { shutdownPeriods: [{ priority: 1, graceSeconds: 2 }] },
      { shutdownGracePeriodByPodPriority: [{ priority: 1, shutdownGracePeriodSeconds: 2 }] },
    ],
    [
      { eviction: evictionSettings(parse(flags)) },
      {
        evictionHard: { 'nodefs.available': '7%', 'pid.available': undefined },
        evictionSoft: { 'pid.available': '5', 'nodefs.available': undefined },
        evictionSoftGracePeriod: { 'pid.available': '60s' },
        evictionPressureTransitionPeriod: '300s',
      },
      'eviction',
    ],
  ]);
});

const january = await makeCertificate({
  subject: { commonName: 'system:node:n', organization: 'system:nodes' },
  purpose: { type: 'authority' },
  notBefore: new Date('2020-01-01'),
  notAfter: new Date('2020-02-01'),
});

t.test("a node asks Kubernetes' signers for certificates in its own name", async (t) => {
  const node = { nodeName: 'n', directory: '/pki' };
  const subject = { commonName: 'system:node:n', organization: 'system:nodes' };
  t.strictSame(clientCertificate(node), {
    signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
    usages: ['digital signature', 'client auth'],
    subject,
    hosts: [],
    file: '/pki/kubelet-client-current.pem',
  });
  t.strictSame(servingCertificate(node, ['a', 'a', 'b']), {
    signerName: 'kubernetes.io/kubelet-serving',
    usages: ['digital signature', 'server auth'],
    subject,
    hosts: ['a', 'b'],
    file: '/pki/kubelet-server-current.pem',
  });
});

t.test('a stored certificate is used only while it is valid', async (t) => {
  const wanted = clientCertificate({ nodeName: 'n', directory: new Fixture(t).path('pki') });
  const isKept = (day: string) =>
    keptCertificate(wanted, { authorities: undefined, nowMs: Date.parse(day) }) !== undefined;
  t.equal(isKept('2020-01-02'), false, 'there is no file');
  writePair(wanted.file, january);
  await checkCases(t, isKept, [
    ['2019-12-31', false],
    ['2020-01-01', true],
    ['2020-02-02', false],
  ]);
});

for (const [use, errors] of [
  ['client', 'kubelet_certificate_manager_client_expiration_renew_errors'],
  ['server', 'kubelet_server_expiration_renew_errors'],
] as const) {
  t.test(`the metrics of the ${use} certificate show its remaining time and its failed renewals`, async (t) => {
    const f = new Fixture(t);
    const metrics = new Metrics();
    const clock = { ...f.clock, wallMs: () => Date.parse('2020-01-31') };
    const renewal = withRenewalMetrics(fake(f.spies('onRenewed')), { use, metrics, clock });
    const ttl = `kubelet_certificate_manager_${use}_ttl_seconds`;
    renewal.onFailed?.();
    checkFields(t, parseSamples(await metrics.text()), { [errors]: 1, [ttl]: Infinity });
    renewal.onRenewed(january);
    checkFields(t, parseSamples(await metrics.text()), { [errors]: 1, [ttl]: 86_400 });
    checkFields(t, f.takeCalls(), [call('onRenewed', january)]);
  });
}

t.test('a node bootstraps only if it has no usable kubeconfig', (t) => {
  const f = new Fixture(t);
  const kubeconfigOf = (
    user: object,
    cluster: object = { server: 'https://api', 'certificate-authority-data': btoa(january.certificate) },
  ) =>
    JSON.stringify({
      'current-context': 'c',
      contexts: [{ name: 'c', context: { cluster: 'c', user: 'c' } }],
      clusters: [{ name: 'c', cluster }],
      users: [{ name: 'c', user }],
    });
  const withoutCa = f.write('bootstrap', kubeconfigOf({ token: 'bootstrap' }, { server: 'http://api' }));
  const expired = kubeconfigOf({
    'client-certificate-data': btoa(january.certificate),
    'client-key-data': btoa(january.key),
  });
  const join = ([text, bootstrapKubeconfig]: (string | undefined)[]) =>
    joinCluster(fake({ ...f.context, bootstrapKubeconfig, kubeconfig: text ? f.write('own', text) : f.path('none') }));
  // The bootstrap kubeconfig is invalid, so its error shows that the node has begun to bootstrap.
  const bootstraps = fails('INVALID_KUBECONFIG', /bootstrap: it has no CA/);
  return checkCases(t, join, [
    [[undefined, withoutCa], bootstraps, 'missing'],
    [['{}', withoutCa], bootstraps, 'damaged'],
    [[expired, withoutCa], bootstraps, 'expired'],
    [[kubeconfigOf({ token: 'own' }), withoutCa], { server: 'https://api' }, 'usable'],
    [[expired], { server: 'https://api' }, 'expired, but there is no bootstrap credential'],
  ]);
});

t.test('a signing request that gets no certificate fails with the reason', (t) => {
  const refusal = (type: string, message?: string) => ({
    conditions: [{ type, status: 'True', reason: 'No', message }],
  });
  const ask = async ([subresource, status]: [string?, object?]) => {
    const [client, abort] = [createMemoryServer().client(), new AbortController()];
    const requests = client.resource(certificateSigningRequests);
    const answer = async () => {
      const request = await until(async () => (await requests.list()).items[0]);
      return subresource
        ? requests.subresource(subresource).update(request.metadata, { ...request, status } as typeof request)
        : abort.abort();
    };
    await Promise.all([
      requestCertificate(client, clientCertificate({ nodeName: 'n', directory: '' }), abort.signal),
      answer(),
    ]);
  };
  return checkCases(t, ask, [
    [['approval', refusal('Denied', 'not now')], fails('CERTIFICATE_DENIED', /denied \(No: not now\)/)],
    [['status', refusal('Failed')], fails('CERTIFICATE_DENIED', /failed \(No\)/)],
    [[], fails('ABORTED', /was aborted/)],
  ]);
});

for (const day of ['2020-01-26', '2019-12-31']) {
  t.test(`a certificate for January is renewed within 20 s after the clock jumps to ${day}`, async (t) => {
    const f = new Fixture(t);
    let nowMs = Date.parse('2020-01-25');
    const options = {
      ...f.context,
      ...f.spies('onFailed'),
      clock: { ...f.clock, wallMs: () => nowMs },
      kept: january,
      randomness: { next: () => 0.5 },
    };
    const client = { resource: () => ({ create: () => Promise.reject(new Error('refused')) }) };
    const certificate = clientCertificate({ nodeName: 'n', directory: f.path() });
    f.group.run('renewal', (signal) => keepRenewed(fake({ ...options, client, certificate }), signal));
    await f.clock.advance(20_000);
    nowMs = Date.parse(day);
    await f.clock.advance(20_000);
    await until(() => f.clock.pending, { equals: 1 });
    checkFields(t, f.takeCalls(), [callAt(40_000, 'onFailed')]);
  });
}
