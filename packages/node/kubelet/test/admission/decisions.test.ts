/** Tests the reasons and messages with which the kubelet refuses a pod, a resize or an address. */
import type { Pod } from '@flotilla/api';
import { createPodAdmission, type PodAdmissionOptions } from '../../dist/admission/admission.js';
import { createFieldChecks } from '../../dist/admission/unsupported-fields.js';
import { createTargetChecks } from '../../dist/pod/chosen-targets.js';
import { withPodLimits } from '../../dist/pod/pod-limits.js';
import { truncatePod } from '../../dist/pod/pod-size.js';
import { allContainers } from '../../dist/pod/pod-spec.js';
import { findForbiddenSysctl } from '../../dist/container/config/sysctls.js';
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
import { transcriptTests, type Scene } from '../support/transcript.ts';

const test = transcriptTests(import.meta.url);

const requesting = (requests: Record<string, string>) => ({ main: { resources: { requests } } });
const started = { status: { startTime: 'earlier' } };
const sharedMemory = { resources: { limits: { memory: '10' } }, initContainers: [sidecar] };
const many = (length: number, item = {}) => Array.from({ length }, (_, index) => ({ name: `n${index}`, ...item }));

function openAdmission(s: Scene, options: Sketch<PodAdmissionOptions> = {}) {
  const client = fakeClient(s, {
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

test('admission checks a new pod against the node, and reads the Node only if it must', async (s) => {
  const admit = ({ options, ...sketch }: PodSketch & { options?: Sketch<PodAdmissionOptions> }) =>
    openAdmission(s, options).admit(podWith(sketch), s.signal);
  const node = {
    metadata: {},
    spec: {
      taints: [
        { key: 'a', effect: 'NoSchedule' },
        { key: 'b', effect: 'NoExecute' },
      ],
    },
  };
  const options = { currentNode: () => node, client: fakeClient(s, { 'Node/n': node }) };
  const unsafe = { securityContext: { sysctls: [{ name: 'vm.x' }] } };
  const gpu = requesting({ cpu: '1', 'a.b/gpu': '1' });
  s.failNext('get Node');
  await s.table(admit, {
    'offline, own label': { nodeSelector: { own: 'yes' }, ...requesting({ cpu: '1' }) },
    'offline, static': { ...staticPod, ...gpu, nodeSelector: { fresh: 'yes' } },
    'offline, started': { ...started, ...unsafe, ...gpu, os: { name: 'plan9' } },
    'offline, GPU': gpu,
    GPU: gpu,
    unregistered: { ...gpu, options: { client: fakeClient(s), currentNode: () => undefined } },
    'new label': { nodeSelector: { fresh: 'yes' } },
    OS: { os: { name: 'plan9' } },
    sysctl: unsafe,
    tainted: { options },
    tolerated: { options, tolerations: [{ key: 'b', operator: 'Exists' }] },
    'tainted, static': { options, ...staticPod },
    shutdown: { options: { isShuttingDown: () => true } },
    pressure: { options: { pressureRejectionOf: () => ({ reason: 'Evicted' }) } },
  });
});

test('admitted pods hold their resources against new pods and resizes', async (s) => {
  const pods = [
    podWith({ name: 'done', ...requesting({ cpu: '2' }), status: { startTime: 'earlier', phase: 'Failed' } }),
  ];
  const admission = openAdmission(s, { pods: () => pods });
  await s.table(
    ([name, cpu = '']: string[]) => {
      const pod = podWith({ name, ...requesting({ cpu }) });
      pods.push(pod);
      return admission.admit(pod, s.signal);
    },
    [
      ['web', '1'],
      ['large', '2'],
      ['small', '1'],
    ],
  );
  await s.table(
    (sketch: PodSketch) => admission.admitResize(podWith(sketch)),
    [requesting({ cpu: '1' }), requesting({ cpu: '2' }), requesting({ memory: '101' }), sharedMemory],
  );
});

test('a field is refused only if its value needs support from the runtime', (s) => {
  const rejects = [
    'PodSpec.hostUsers',
    'PodSpec.dnsPolicy',
    'SeccompProfile.localhostProfile',
    'AppArmorProfile.localhostProfile',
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
  return s.table(
    (sketch: PodSketch) => {
      const checks = createFieldChecks({
        ...s.context,
        ignores: [],
        rejects,
        podLimits: ['cpu'],
        userNamespaceProblem: () => 'no idmap',
      });
      const pod = podWith(sketch);
      return [...new Set(allContainers(pod).map((container) => checks.rejectionOf(pod, container)?.reason))];
    },
    {
      harmless: {
        hostUsers: true,
        dnsPolicy: 'ClusterFirst',
        securityContext: { supplementalGroupsPolicy: 'Merge' },
        main: {
          workingDir: '',
          ports: [{ hostPort: 0 }],
          resources: { claims: [] },
          securityContext: {
            privileged: false,
            procMount: 'Default',
            allowPrivilegeEscalation: true,
            seccompProfile: { type: 'Unconfined' },
            seLinuxOptions: { type: 'spc_t' },
          },
        },
      },
      pod: {
        hostUsers: false,
        dnsPolicy: 'None',
        securityContext: { seccompProfile: { localhostProfile: '' } },
        volumes: [{ persistentVolumeClaim: { readOnly: true } }],
      },
      container: {
        dnsPolicy: 'ClusterFirstWithHostNet',
        initContainers: [
          {
            workingDir: '/',
            ports: [{ hostPort: 1 }],
            resources: { claims: [{}] },
            securityContext: {
              allowPrivilegeEscalation: false,
              seccompProfile: {},
              appArmorProfile: { localhostProfile: 'p' },
              seLinuxOptions: { level: 's0', user: '' },
            },
          },
        ],
      },
      mounts: {
        volumes: [{ name: 'n0', secret: {} }, { name: 'n1', configMap: {} }, { name: 'n2' }],
        main: { volumeMounts: [...many(3, { readOnly: true }), { mountPropagation: 'Bidirectional' }] },
      },
      debugger: { ephemeralContainers: [{ name: 'a' }, { name: 'b', workingDir: '/' }] },
      limits: {
        ...sharedMemory,
        resources: { limits: { cpu: '1', memory: '1' } },
        main: { resources: { limits: { 'hugepages-2Mi': '1' } } },
      },
      'at every size limit': { initContainers: many(63), volumes: many(256), main: { volumeMounts: many(256) } },
      'one debugger too many': { initContainers: many(62), ephemeralContainers: [{ name: 'a' }, { name: 'b' }] },
      'too many sources': { volumes: [{}, { projected: { sources: Array.from({ length: 256 }, () => ({})) } }] },
      'too many mounts': { initContainers: [{ volumeMounts: many(257) }] },
    },
  );
});

test('ignored fields and annotations are reported once', (s) => {
  const checks = createFieldChecks({
    ...s.context,
    ignores: ['PodSpec.hostPID'],
    rejects: [],
    ignoredAnnotations: ['a', 'b'],
  });
  const sketch = { hostPID: true, metadata: { annotations: { a: '' } } };
  return s.table((one: PodSketch) => checks.warnAboutIgnored(podWith(one)), {
    plain: {},
    first: sketch,
    second: sketch,
  });
});

test('a worker gets a pod with bounded lists, whose containers have the pod-level limits', (s) => {
  s.note(
    'containers',
    allContainers(
      truncatePod(podWith({ containers: many(70), initContainers: many(70), ephemeralContainers: many(70) })),
    ).length,
  );
  s.note(
    'limits',
    allContainers(
      withPodLimits(
        podWith({ ...sharedMemory, ephemeralContainers: [{}], main: { resources: { limits: { memory: '5' } } } }),
      ),
    ),
  );
});

test("Kubernetes' safe sysctls need no allow list", (s) => {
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
  return s.table(
    (sketch: PodSketch) => findForbiddenSysctl(podWith({ ...sketch, securityContext: { sysctls } }), []),
    [{}, { hostIPC: true }, { hostNetwork: true }],
  );
});

test("a tenant's probes and pulls are checked against the last known addresses of the cluster", async (s) => {
  const nodeAt = (address: string) => ({
    metadata: {},
    spec: {},
    status: { addresses: [{ type: 'InternalIP', address }] },
  });
  const tenant = podWith({ status: { podIP: '10.0.0.5', podIPs: [{ ip: '10.0.0.5' }] } });
  const trusted = podWith({ metadata: { namespace: 'system' } });
  const client = fakeClient(s, { 'Namespace/shop': tenantNamespace, 'Node/b': nodeAt('203.0.113.2') });
  const targets = createTargetChecks(
    fake({
      clock: s.clock,
      client,
      services: { listSynced: () => [] },
      podCidrs: ['10.0.0.0/16'],
      pods: () => [tenant],
      currentNode: () => nodeAt('203.0.113.1'),
    }),
  );
  const probe = async (address: string) => (await targets.forProbes(tenant, s.signal))?.(address);
  const checkOf = (pod: Pod) => targets.forProbes(pod, s.signal);
  s.failNext('list Node');
  await s.table(probe, ['10.0.0.5', '10.0.0.6', '203.0.113.1', '203.0.113.2']);
  await s.show('pull from its own pod', async () => (await targets.forPulls(tenant, s.signal))?.('10.0.0.5'));
  s.failNext('get Namespace');
  await s.table(checkOf, {
    cached: tenant,
    'unknown level': trusted,
    trusted,
    'host network': podWith({ hostNetwork: true }),
  });
  await s.clock.advance(10_000);
  s.failNext('get Namespace');
  await s.table(checkOf, { 'last known level': trusted, 'new pod': { ...trusted } });
  await s.table(probe, ['203.0.113.2', '203.0.113.3']);
  await s.step('the Nodes cannot be listed', () => s.failNext('list Node'), 10_000);
  await s.table(probe, ['203.0.113.2']);
});
