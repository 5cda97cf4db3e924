/** Tests the reasons and messages with which the kubelet refuses a pod, a resize or an address. */
import { type Pod, forbidden } from '@flotilla/api';
import t from 'tap';
import { createPodAdmission, type PodAdmissionOptions } from '../../dist/admission/admission.js';
import { createFieldChecks } from '../../dist/admission/unsupported-fields.js';
import { createTargetChecks } from '../../dist/pod/chosen-targets.js';
import { withPodLimits } from '../../dist/pod/pod-limits.js';
import { truncatePod } from '../../dist/pod/pod-size.js';
import { allContainers } from '../../dist/pod/pod-spec.js';
import { findForbiddenSysctl } from '../../dist/container/config/sysctls.js';
import { checkCases, checkFields, warningEvent } from '../support/expectations.ts';
import {
  fake,
  fakeClient,
  podWith,
  sidecar,
  staticPod,
  tenantNamespace,
  type PodSketch,
  type Sketch,
} from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const requesting = (requests: Record<string, string>) => ({ main: { resources: { requests } } });
const started = { status: { startTime: 'earlier' } };
const sharedMemory = { resources: { limits: { memory: '10' } }, initContainers: [sidecar] };
const many = (length: number, item = {}) => Array.from({ length }, (_, index) => ({ name: `n${index}`, ...item }));

function openAdmission(f: Fixture, options: Sketch<PodAdmissionOptions> = {}) {
  const client = fakeClient(f, {
    'Node/n': { metadata: { labels: { fresh: 'yes' } }, status: { allocatable: { 'a.b/gpu': '1' } } },
  });
  const node = {
    nodeName: 'n',
    labels: { own: 'yes' },
    allocatable: { cpu: '2', memory: '100', pods: '9', 'ephemeral-storage': '9' },
  };
  return createPodAdmission(
    fake({
      client,
      node,
      allowedUnsafeSysctls: [],
      currentNode: () => ({ metadata: {} }),
      pods: () => [],
      isShuttingDown: () => false,
      pressureRejectionOf: () => undefined,
      ...options,
    }),
  );
}

type AdmissionCase = PodSketch & { options?: Sketch<PodAdmissionOptions> };

t.test('admission rejects a new pod that does not suit the node', async (t) => {
  const f = new Fixture(t);
  const taints = [
    { key: 'a', effect: 'NoSchedule' },
    { key: 'b', effect: 'NoExecute' },
  ];
  const node = { metadata: {}, spec: { taints } };
  const tainted = { currentNode: () => node, client: fakeClient(f, { 'Node/n': node }) };
  const unsafe = { securityContext: { sysctls: [{ name: 'vm.x' }] } };
  const gpu = requesting({ 'a.b/gpu': '1' });
  const admit = ({ options, ...sketch }: AdmissionCase) => openAdmission(f, options).admit(podWith(sketch), f.signal);
  await checkCases(t, admit, [
    [gpu, undefined, 'an extended resource is read from the Node'],
    [{ ...gpu, options: { client: fakeClient(f), currentNode: () => undefined } }, undefined, 'no Node yet'],
    [{ nodeSelector: { fresh: 'yes' } }, undefined, 'a label that the cached Node lacks'],
    [{ os: { name: 'plan9' } }, { reason: 'PodOSNotSupported' }],
    [unsafe, { reason: 'SysctlForbidden', message: /"vm.x" not allowlisted/ }],
    [{ ...started, ...unsafe, os: { name: 'plan9' } }, undefined, 'a started pod is not checked again'],
    [{ options: tainted }, { reason: 'TaintToleration' }],
    [{ options: tainted, tolerations: [{ key: 'b', operator: 'Exists' }] }, undefined, 'only NoExecute counts'],
    [{ options: tainted, ...staticPod }, undefined, 'a static pod ignores taints'],
    [{ options: { isShuttingDown: () => true } }, { reason: 'NodeShutdown' }],
    [{ options: { pressureRejectionOf: () => ({ reason: 'Evicted' }) } }, { reason: 'Evicted' }],
  ]);
});

t.test('admission needs the API server only for what the kubelet does not know itself', async (t) => {
  const f = new Fixture(t);
  const gpu = requesting({ cpu: '1', 'a.b/gpu': '1' });
  f.failNext('get Node');
  await checkCases(t, (sketch: PodSketch) => openAdmission(f).admit(podWith(sketch), f.signal), [
    [{ nodeSelector: { own: 'yes' }, ...requesting({ cpu: '1' }) }, undefined],
    [{ ...staticPod, ...gpu, nodeSelector: { fresh: 'yes' } }, { reason: 'NodeAffinity' }],
    [{ ...started, ...gpu }, undefined],
    [gpu, { thrown: { message: 'it broke' } }],
  ]);
});

t.test('a deferred resize holds nothing, and freed resources go to the resize with the highest priority', async (t) => {
  const f = new Fixture(t);
  const sized = (name: string, cpu: string, priority = 0) =>
    podWith({ name, priority, ...requesting({ cpu }), ...started });
  let pods = [sized('low', '100m'), sized('high', '100m', 1), sized('large', '1500m')];
  const admission = openAdmission(f, { pods: () => pods });
  for (const pod of pods) await admission.admit(pod, f.signal);
  const resizes = [sized('low', '1500m'), sized('high', '1500m', 1)];
  const reasons = () => resizes.map((pod) => admission.admitResize(pod)?.reason);
  pods = [...resizes, sized('large', '1500m')];
  t.strictSame(reasons(), ['Deferred', 'Deferred']);
  t.equal(await admission.admit(podWith({ name: 'new', ...requesting({ cpu: '300m' }) }), f.signal), undefined);
  pods = resizes;
  t.strictSame(reasons(), ['Deferred', undefined]);
});

t.test('admitted pods hold their resources against new pods and resizes', async (t) => {
  const f = new Fixture(t);
  const pods = [podWith({ name: 'done', ...requesting({ cpu: '2' }), status: { ...started.status, phase: 'Failed' } })];
  const admission = openAdmission(f, { pods: () => pods });
  const admit = (name: string, cpu: string) => {
    const pod = podWith({ name, ...requesting({ cpu }) });
    pods.push(pod);
    return admission.admit(pod, f.signal);
  };
  const message = "Node didn't have enough resource: cpu, requested: 2000, used: 1000, capacity: 2000";
  t.equal(await admit('web', '1'), undefined, 'a finished pod holds nothing');
  t.strictSame(await admit('large', '2'), { reason: 'OutOfcpu', message });
  t.equal(await admit('small', '1'), undefined, 'a rejected pod holds nothing');
  await checkCases(t, (sketch: PodSketch) => admission.admitResize(podWith(sketch)), [
    [requesting({ cpu: '1' }), undefined],
    [requesting({ cpu: '2' }), { reason: 'Deferred', message }],
    [requesting({ memory: '101' }), { reason: 'Infeasible', message: /memory, requested: 101/ }],
    [sharedMemory, { reason: 'Infeasible', message: /share a pod-level memory limit/ }],
  ]);
});

const rejects = [
  'PodSpec.hostUsers',
  'PodSpec.dnsPolicy',
  'SeccompProfile.localhostProfile',
  'SecurityContext.appArmorProfile',
  'VolumeMount.mountPropagation',
  'VolumeMount.readOnly',
  'ContainerPort.hostPort',
  'Container.workingDir',
  'ResourceRequirements.claims',
  'PersistentVolumeClaimVolumeSource.readOnly',
  'PodSecurityContext.supplementalGroupsPolicy',
  ...['seccompProfile', 'seLinuxOptions', 'allowPrivilegeEscalation', 'procMount', 'privileged'].map(
    (name) => `SecurityContext.${name}`,
  ),
];

/** Returns the messages of the FieldsRefused Events, and the names of the containers that may not start. */
function checkSupport(f: Fixture, sketch: PodSketch) {
  const checks = createFieldChecks({ ...f.context, ignores: [], rejects, podLimits: ['cpu'] });
  const pod = podWith(sketch);
  const refused = allContainers(pod).filter((one) => checks.rejectionOf(pod, one)?.reason === 'FieldsRefused');
  return { refused: refused.map(({ name }) => name), events: f.takeEvents() };
}

t.test('a field is refused only if its value needs support from the runtime', async (t) => {
  const f = new Fixture(t);
  const refusedFields = (sketch: PodSketch) =>
    checkSupport(f, sketch).events.map(({ message }) => message.split('these fields: ')[1]);
  const context = (securityContext: object) => ({ main: { securityContext } });
  const main = 'spec.containers[0]';
  await checkCases(t, refusedFields, [
    [{ hostUsers: true, dnsPolicy: 'ClusterFirst', securityContext: { supplementalGroupsPolicy: 'Merge' } }, []],
    [{ main: { workingDir: '', ports: [{ hostPort: 0 }], resources: { claims: [] } } }, []],
    [context({ privileged: false, procMount: 'Default', allowPrivilegeEscalation: true }), []],
    [context({ seccompProfile: { type: 'Unconfined' }, seLinuxOptions: { type: 'spc_t' } }), []],
    [{ hostUsers: false, dnsPolicy: 'None' }, ['spec.hostUsers, spec.dnsPolicy']],
    [{ dnsPolicy: 'ClusterFirstWithHostNet' }, ['spec.dnsPolicy']],
    [{ securityContext: { seccompProfile: { localhostProfile: '' } } }, [/seccompProfile.localhostProfile$/]],
    [{ volumes: [{ persistentVolumeClaim: { readOnly: true } }] }, ['spec.volumes[0].persistentVolumeClaim.readOnly']],
    [{ initContainers: [{ workingDir: '/' }] }, ['spec.initContainers[0].workingDir']],
    [{ main: { ports: [{ hostPort: 1 }] } }, [`${main}.ports[0].hostPort`]],
    [{ main: { resources: { claims: [{}] } } }, [`${main}.resources.claims`]],
    [context({ allowPrivilegeEscalation: false }), [`${main}.securityContext.allowPrivilegeEscalation`]],
    [context({ seccompProfile: {} }), [`${main}.securityContext.seccompProfile`]],
    [context({ appArmorProfile: { localhostProfile: 'p' } }), [/securityContext.appArmorProfile$/]],
    [context({ seLinuxOptions: { level: 's0', user: '' } }), [`${main}.securityContext.seLinuxOptions`]],
    [
      { volumes: [{ name: 'a' }], main: { volumeMounts: [{ name: 'a', mountPropagation: 'Bidirectional' }] } },
      [`${main}.volumeMounts[0].mountPropagation`],
    ],
    [
      {
        volumes: [{ name: 'n0', secret: {} }, { name: 'n1', configMap: {} }, { name: 'n2' }],
        main: { volumeMounts: many(3, { readOnly: true }) },
      },
      [`${main}.volumeMounts[2].readOnly`],
    ],
    [{ main: { resources: { limits: { 'hugepages-2Mi': '1' } } } }, ['hugepages-2Mi']],
    [{ ...sharedMemory, resources: { limits: { cpu: '1', memory: '1' } } }, [/^spec.resources.limits.memory \(/]],
  ]);
});

t.test('a pod with hostUsers: false is refused with the reason why the node has no user namespaces', async (t) => {
  const f = new Fixture(t);
  const checks = createFieldChecks({ ...f.context, ignores: [], rejects: [], userNamespaceProblem: () => 'no idmap' });
  checkFields(t, checks.rejectionOf(podWith({ hostUsers: false }), { name: 'main' })?.reason, 'FieldsRefused');
  checkFields(t, f.takeEvents(), [warningEvent('FieldsRefused', /spec.hostUsers \(no idmap\)$/)]);
});

t.test('an oversized pod is refused, and a refused ephemeral container blocks no other container', async (t) => {
  const f = new Fixture(t);
  const refusal = (message: RegExp) => [warningEvent('FieldsRefused', message)];
  const sources = Array.from({ length: 256 }, () => ({}));
  await checkCases(t, (sketch: PodSketch) => checkSupport(f, sketch), [
    [
      { initContainers: many(63), volumes: many(256), main: { volumeMounts: many(256) } },
      { refused: [], events: [] },
      'at every limit',
    ],
    [
      { volumes: [{}, { projected: { sources } }] },
      { refused: ['main'], events: refusal(/than 256 volumes/) },
      'sources',
    ],
    [{ main: { volumeMounts: many(257) } }, { refused: ['main'], events: refusal(/256 volumeMounts/) }, 'mounts'],
    [
      { initContainers: many(62), ephemeralContainers: [{ name: 'a' }, { name: 'b' }] },
      { refused: ['b'], events: refusal(/more than 64 containers/) },
      'containers',
    ],
    [{ ephemeralContainers: [{ name: 'a' }, { name: 'b', workingDir: '/' }] }, { refused: ['b'] }],
  ]);
});

t.test('ignored fields and annotations are reported once', async (t) => {
  const f = new Fixture(t);
  const ignores = ['PodSpec.hostPID'];
  const checks = createFieldChecks({ ...f.context, ignores, rejects: [], ignoredAnnotations: ['a', 'b'] });
  const using = { hostPID: true, metadata: { annotations: { a: '' } } };
  for (const sketch of [{}, using, using]) checks.warnAboutIgnored(podWith(sketch));
  checkFields(t, f.takeEvents(), [warningEvent('FieldsIgnored', /: spec.hostPID, metadata.annotations\[a\]$/)]);
});

t.test(
  'each list of containers is truncated to one more than the limit, so that the pod is still refused',
  async (t) => {
    const { spec } = truncatePod(
      podWith({ containers: many(70), initContainers: many(70), ephemeralContainers: many(70) }),
    );
    t.strictSame([spec.containers.length, spec.initContainers?.length, spec.ephemeralContainers?.length], [65, 65, 65]);
  },
);

t.test('a container without a limit of its own gets the pod-level limit', async (t) => {
  const pod = podWith({ ...sharedMemory, ephemeralContainers: [{}], main: { resources: { limits: { memory: '5' } } } });
  const limits = allContainers(withPodLimits(pod)).map(({ resources }) => resources?.limits?.['memory']);
  t.strictSame(limits, ['10', '5', '10']);
});

t.test("Kubernetes' safe sysctls need no allow list, unless the pod shares their namespace with the host", (t) => {
  const ofIpv4 = [
    'ip_local_port_range',
    'ip_local_reserved_ports',
    'ip_unprivileged_port_start',
    'ping_group_range',
    'tcp_fin_timeout',
    'tcp_keepalive_intvl',
    'tcp_keepalive_probes',
    'tcp_keepalive_time',
    'tcp_rmem',
    'tcp_syncookies',
    'tcp_wmem',
  ];
  const sysctls = ['kernel.shm_rmid_forced', ...ofIpv4.map((name) => `net.ipv4.${name}`)].map((name) => ({ name }));
  const check = (sketch: PodSketch) => findForbiddenSysctl(podWith({ ...sketch, securityContext: { sysctls } }), []);
  return checkCases(t, check, [
    [{}, undefined],
    [{ hostIPC: true }, /"kernel.shm_rmid_forced" not allowed with host ipc enabled/],
    [{ hostNetwork: true }, /"net.ipv4.ip_local_port_range" not allowed with host net enabled/],
  ]);
});

function openTargets(f: Fixture) {
  const nodeAt = (address: string) => ({
    metadata: {},
    spec: {},
    status: { addresses: [{ type: 'InternalIP', address }] },
  });
  const tenant = podWith({ status: { podIP: '10.0.0.5', podIPs: [{ ip: '10.0.0.5' }] } });
  const client = fakeClient(f, {
    'Namespace/shop': tenantNamespace,
    'Node/a': nodeAt('203.0.113.1'),
    'Node/b': nodeAt('203.0.113.2'),
  });
  const targets = createTargetChecks(
    fake({
      clock: f.clock,
      client,
      services: { listSynced: () => [] },
      podCidrs: ['10.0.0.0/16'],
      pods: () => [tenant],
      currentNode: () => nodeAt('203.0.113.1'),
    }),
  );
  const probe = async (address: string) => (await targets.forProbes(tenant, f.signal))?.(address);
  return { targets, tenant, probe };
}

t.test("a tenant's probes reach only its own pods, and its pulls nothing in the cluster", async (t) => {
  const f = new Fixture(t);
  const { targets, tenant, probe } = openTargets(f);
  await checkCases(t, probe, [
    ['10.0.0.5', undefined],
    ['10.0.0.6', /is an address of the cluster's pods or Services/],
    ['203.0.113.1', /is an address of a node/],
    ['203.0.113.2', /is an address of a node/],
    ['203.0.113.3', undefined],
  ]);
  t.match(await (await targets.forPulls(tenant, f.signal))?.('10.0.0.5'), /is an address of the cluster's pods/);
  t.strictSame(f.takeCallNames(), ['list Node'], 'the addresses are cached');
  await f.clock.advance(10_000);
  f.failNext('list Node');
  t.match(await probe('203.0.113.2'), /is an address of a node/, 'the last known addresses still apply');
  t.strictSame(f.takeCallNames(), ['list Node']);
});

t.test(
  "until Nodes have been listed, a tenant's probes and pulls reach no address that could be a node's",
  async (t) => {
    const f = new Fixture(t);
    const { targets, tenant, probe } = openTargets(f);
    const pull = async (address: string) => (await targets.forPulls(tenant, f.signal))?.(address);
    f.failNext('list Node');
    t.match(await probe('203.0.113.1'), /is an address of a node/);
    t.match(await probe('203.0.113.2'), /failed to list Nodes/);
    t.match(await pull('203.0.113.2'), /failed to list Nodes/);
    t.equal(await probe('10.0.0.5'), undefined);
    await f.clock.advance(10_000);
    t.equal(await probe('203.0.113.3'), undefined);
  },
);

t.test("a kubelet that may not list Nodes restricts a tenant's probes, but still pulls its images", async (t) => {
  const f = new Fixture(t);
  const { targets, tenant, probe } = openTargets(f);
  f.failNext('list Node', forbidden({ group: '', resource: 'nodes' }, '', 'only its own Node object'));
  t.match(await probe('203.0.113.2'), /failed to list Nodes/);
  const pull = await targets.forPulls(tenant, f.signal);
  t.equal(await pull?.('203.0.113.3'), undefined);
  t.match(await pull?.('203.0.113.1'), /is an address of a node/);
});

t.test("a pod's probes are restricted until its namespace is known to enforce no Pod Security level", async (t) => {
  const f = new Fixture(t);
  const { targets } = openTargets(f);
  const isRestricted = async (pod: Pod) => (await targets.forProbes(pod, f.signal)) !== undefined;
  const trusted = podWith({ metadata: { namespace: 'system' } });
  f.failNext('get Namespace');
  t.equal(await isRestricted(trusted), true);
  t.equal(await isRestricted(trusted), false);
  t.equal(await isRestricted(podWith({ hostNetwork: true })), false, 'a hostNetwork pod reaches everything anyway');
  await f.clock.advance(10_000);
  f.failNext('get Namespace');
  t.equal(await isRestricted(trusted), false, 'the last known level applies while the API server is down');
});
