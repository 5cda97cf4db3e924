/**
 * These tests check the objects that are generated for Docker settings that a plain pod cannot express: shared
 * networks, fixed addresses, name servers and restart limits.
 */
import t from 'tap';
import { type Service, dockerAnnotations } from '@flotilla/api';
import { type Task, buildManifests } from '@flotilla/compose';
import { hostsAnnotation } from '../../dist/plan/name-resolution.js';
import { networkObjects } from '../../dist/plan/network.js';
import { buildPodTemplate } from '../../dist/plan/pod-template.js';
import { keptLayersAnnotation } from '../../dist/plan/retention.js';
import type { ClusterFacts } from '../../dist/plan/subject.js';
import { buildWorkloads, replicaSlots } from '../../dist/plan/workloads.js';
import { pod, retention, spec, stackService, steadyPace, subject } from '../support/objects.ts';
import { asJson } from '../support/results.ts';

const back = [{ name: 'back' }];
const optionsOf = (task: Partial<Task>, cluster: Partial<ClusterFacts> = {}): unknown =>
  JSON.parse(buildPodTemplate(subject(spec(task), cluster)).metadata?.annotations?.[dockerAnnotations.options] ?? '{}');

await t.test(
  "a Compose service that shares another service's network is scheduled on that service's node, and its own network interface is blocked",
  async (t) => {
    const task = { networkMode: 'service', networkService: 'vpn' } as const;
    const matchLabels = { 'compose.flotilla.dev/service': 'vpn' };
    t.strictSame(optionsOf(task), { network: matchLabels });
    t.hasStrict(buildPodTemplate(subject(spec(task))).spec?.affinity?.podAffinity, {
      requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector: { matchLabels } }],
    });
    const [policy] = networkObjects(subject(spec(task)));
    t.hasStrict(policy?.spec, { policyTypes: ['Ingress', 'Egress'], egress: undefined });
    t.throws(() => buildManifests([stackService(spec(task))]), /plain manifests can't express/);
  },
);

await t.test(
  "host-gateway in extraHosts resolves to the user's machine on a local cluster, and is otherwise left for the kubelet to resolve",
  async (t) => {
    const task = { extraHosts: [{ name: 'host', address: 'host-gateway' }] };
    const local = { host: { address: '127.0.0.1', machine: '10.243.0.8', hasNftables: true } };
    t.strictSame([optionsOf(task), optionsOf(task, local)], [{ hosts: task.extraHosts }, {}]);
    t.strictSame(buildPodTemplate(subject(spec(task), local)).spec?.hostAliases, [
      { ip: '10.243.0.8', hostnames: ['host'] },
    ]);
  },
);

await t.test(
  "if another namespace shares a Compose service's network and declares it internal, the NetworkPolicy admits that namespace's pods and restricts egress",
  async (t) => {
    const membersOf = () => [{ namespace: 'blog', network: 'default', isInternal: true }];
    const [policy] = networkObjects(subject(spec({ networks: back }), { membersOf }));
    const peer = {
      namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'blog' } },
      podSelector: { matchLabels: { 'network.compose.flotilla.dev/default': '' } },
    };
    t.hasStrict(policy?.spec, { policyTypes: ['Ingress', 'Egress'], ingress: [{ from: [{}, peer] }] });
  },
);

await t.test(
  'a Compose service with a fixed IP address on a network gets DNS names for that address, and its replicas get numbered DNS names',
  async (t) => {
    const networks = [{ name: 'back', address: '172.22.1.9' }, { name: 'front' }];
    const namesOf = (replicas: number) =>
      networkObjects(subject(spec({ networks }, { replicas, replicaName: 'Shop-web' })))
        .filter((object): object is Service => object.kind === 'Service')
        .map(({ metadata, spec: { clusterIP } }) => [
          clusterIP,
          metadata.annotations?.[dockerAnnotations.aliases]?.split(',').filter((name) => !/^tasks|own-/.test(name)),
        ]);
    const numbered = ['None', ['shop-web-#.back', 'shop-web-#.front']];
    t.strictSame(namesOf(1), [
      [undefined, ['web.front', 'shop-web-1.front']],
      ['172.22.1.9', ['web.back', 'shop-web-1.back']],
      numbered,
    ]);
    t.strictSame(namesOf(2), [[undefined, ['web.front']], ['172.22.1.9', ['web.back']], numbered]);
  },
);

await t.test(
  'a service with custom name servers gets the names of the services on its networks as /etc/hosts entries',
  async (t) => {
    const service = (name: string, aliases: string, clusterIP: string): Service => ({
      apiVersion: 'v1',
      kind: 'Service',
      metadata: {
        namespace: 'shop',
        name,
        labels: { 'compose.flotilla.dev/service': name },
        annotations: { [dockerAnnotations.aliases]: aliases },
      },
      spec: { clusterIP, clusterIPs: [clusterIP] },
    });
    const neighborhood = {
      servicesIn: () => [
        service('web', 'web.back', '10.96.0.1'),
        service('db', 'db.back,db.other', '10.96.0.2'),
        service('far', 'db.front,hidden.other', '10.96.0.3'),
        service('pool', 'tasks.pool.back,shop-pool-#.back', 'None'),
      ],
      podsOf: () => [pod({ podIP: '10.244.0.2' }), pod({ podIP: '10.244.0.1' }), pod({ phase: 'Pending' })],
    };
    const task = { networks: [...back, { name: 'front' }], dns: ['192.0.2.53'] };
    t.strictSame(hostsAnnotation(subject(spec(task)), neighborhood), {
      [dockerAnnotations.hosts]: '10.244.0.1 shop-pool-1\n10.244.0.2 shop-pool-2\n10.96.0.2 db',
    });
    t.strictSame(optionsOf(task), { ownNames: ['web'], hostsFrom: 'web' });
    t.strictSame(hostsAnnotation(subject(spec({ networks: back })), neighborhood), {});
  },
);

await t.test(
  'a service with restart condition any and maxAttempts becomes a Job whose pod the kubelet restarts at most that many times',
  async (t) => {
    const workloads = buildWorkloads(subject(spec({ restart: { condition: 'any', maxAttempts: 2 } })), steadyPace);
    const template = {
      metadata: { annotations: { [dockerAnnotations.maxRestarts]: '2' } },
      spec: { restartPolicy: 'Never' },
    };
    t.hasStrict(asJson(workloads), [{ kind: 'Job', spec: { backoffLimit: 0, template } }]);
  },
);

await t.test(
  'a Compose service that always restarts runs as a Deployment, but with maxAttempts as Jobs that each have a writable layer',
  async (t) => {
    const describe = (restart: Task['restart']) => {
      const service = subject(spec({ restart, retention }, { replicas: 2 }));
      const workloads = buildWorkloads(service, steadyPace);
      const layers = workloads.map((one) => one.spec.template.metadata?.annotations?.[dockerAnnotations.keptLayer]);
      return [workloads[0]?.kind, [...new Set(layers)], keptLayersAnnotation(service, replicaSlots(service))];
    };
    const keys = [1, 2].map((slot) => `${retention.containerId}-${slot}`);
    const layers = [[`web/${retention.containerId}`], { [dockerAnnotations.keptLayers]: `${retention.containerId}=2` }];
    t.strictSame(describe({ condition: 'any' }), ['Deployment', ...layers]);
    t.strictSame(describe({ condition: 'any', maxAttempts: 2 }), [
      'Job',
      keys.map((key) => `web/${key}`),
      { [dockerAnnotations.keptLayers]: keys.map((key) => `${key}=1`).join() },
    ]);
  },
);

await t.test('buildPodTemplate passes maxPids and mount flags to the kubelet in the options annotation', async (t) => {
  const mounts = [
    { type: 'tmpfs', target: '/a', flags: ['noexec'] },
    { type: 'tmpfs', target: '/b' },
  ] as const;
  t.strictSame(optionsOf({ maxPids: 9, mounts }), { maxPids: 9, mountFlags: { '/a': ['noexec'] } });
});
