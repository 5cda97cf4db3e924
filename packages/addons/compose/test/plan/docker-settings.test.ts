/**
 * These tests check the objects that are generated for Docker settings that a plain pod cannot express: shared
 * networks, fixed addresses, name servers and restart limits.
 */
import t from 'tap';
import { type Service, dockerOptionsOf, dockerServiceOptionsOf, encodeDockerServiceOptions } from '@flotilla/api';
import { type Task, buildManifests } from '@flotilla/compose';
import { listNeighborHosts } from '../../dist/plan/name-resolution.js';
import { networkObjects } from '../../dist/plan/network.js';
import { buildPodTemplate } from '../../dist/plan/pod-template.js';
import type { ClusterFacts } from '../../dist/plan/subject.js';
import { buildWorkloads, listReplicaIds } from '../../dist/plan/workloads.js';
import { pod, retention, spec, stackService, steadyPace, subject } from '../support/objects.ts';
import { asJson } from '../support/results.ts';

const back = [{ name: 'back' }];
const optionsOf = (task: Partial<Task>, cluster: Partial<ClusterFacts> = {}): unknown =>
  asJson({
    ...dockerOptionsOf(buildPodTemplate(subject(spec(task), cluster))),
    healthcheck: undefined,
    searchedNetworks: undefined,
  });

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
          dockerServiceOptionsOf({ metadata })?.aliases?.filter((name) => !/^tasks|own-/.test(name)),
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

await t.test('the name of a replica that keeps its number resolves to that replica alone', async (t) => {
  const task = { networks: back, retention: { containerId: 'a', volumesId: 'b' } };
  const named = networkObjects(subject(spec(task, { replicas: 2, replicaName: 'shop-web' })))
    .filter((object): object is Service => object.kind === 'Service')
    .flatMap(({ metadata, spec: { selector } }) =>
      (dockerServiceOptionsOf({ metadata })?.aliases ?? [])
        .filter((alias) => /^shop-web-.*back$/.test(alias))
        .map((alias) => [alias, selector?.['compose.flotilla.dev/slot']]),
    );
  t.strictSame(named, [
    ['shop-web-1.back', '1'],
    ['shop-web-2.back', '2'],
  ]);
});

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
        annotations: encodeDockerServiceOptions({ aliases: aliases.split(',') }),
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
    t.strictSame(listNeighborHosts(subject(spec(task)), neighborhood), [
      '10.244.0.1 shop-pool-1',
      '10.244.0.2 shop-pool-2',
      '10.96.0.2 db',
    ]);
    t.strictSame(optionsOf(task), { ownNames: ['web'], hostsFrom: 'web' });
    t.strictSame(listNeighborHosts(subject(spec({ networks: back })), neighborhood), undefined);
  },
);

await t.test(
  'a service with restart condition any and maxAttempts becomes a Job whose pod the kubelet restarts at most that many times',
  async (t) => {
    const workloads = buildWorkloads(subject(spec({ restart: { condition: 'any', maxAttempts: 2 } })), steadyPace);
    t.strictSame(
      workloads.map((one) => dockerOptionsOf(one.spec.template).maxRestarts),
      [2],
    );
    const template = {
      spec: { restartPolicy: 'Never' },
    };
    t.hasStrict(asJson(workloads), [{ kind: 'Job', spec: { backoffLimit: 0, template } }]);
  },
);

await t.test(
  'each replica of a Compose service has its own workload, and an ID that only recreation changes',
  async (t) => {
    const idsOf = (task: Partial<Task>) => listReplicaIds(subject(spec({ retention, ...task }, { replicas: 2 })));
    const ids = idsOf({});
    t.match(ids.join(), /^([0-9a-f]{12}),(?!\1)[0-9a-f]{12}$/);
    for (const [maxAttempts, kind] of [
      [0, 'Deployment'],
      [2, 'Job'],
    ] as const) {
      const workloads = buildWorkloads(
        subject(spec({ restart: { maxAttempts }, retention }, { replicas: 2 })),
        steadyPace,
      );
      t.strictSame(
        workloads.map((one) => [one.kind, dockerOptionsOf(one.spec.template).replica?.id]),
        ids.map((id) => [kind, id]),
      );
    }
    t.strictSame(idsOf({ forceUpdate: 7 }), ids);
    t.notSame(idsOf({ retention: { ...retention, containerId: 'other' } }), ids);
  },
);

await t.test('buildPodTemplate passes maxPids and mount flags to the kubelet in the options annotation', async (t) => {
  const mounts = [
    { type: 'tmpfs', target: '/a', flags: ['noexec'] },
    { type: 'tmpfs', target: '/b', mode: 0o700 },
    { type: 'bind', source: '/c', target: '/c', mustExist: true },
  ] as const;
  t.strictSame(optionsOf({ maxPids: 9, mounts }), {
    maxPids: 9,
    mounts: { '/a': { flags: ['noexec'], tmpfsMode: 0o1777 }, '/b': { tmpfsMode: 0o700 }, '/c': { mustExist: true } },
  });
});

t.test("a bind mount's `recursive` becomes the mount's recursiveReadOnly, or an option of the node", async (t) => {
  const mounts = ([undefined, 'readonly', 'writable', 'disabled'] as const).map(
    (recursive) => ({ type: 'bind', source: '/', target: `/${recursive}`, readOnly: true, recursive }) as const,
  );
  const template = buildPodTemplate(subject(spec({ mounts, keepsNoLog: true })));
  t.strictSame(
    template.spec?.containers[0]?.volumeMounts?.map(({ recursiveReadOnly }) => recursiveReadOnly),
    [undefined, 'Enabled', 'Disabled', 'Disabled'],
  );
  t.hasStrict(dockerOptionsOf(template), { keepsNoLog: true, mounts: { '/disabled': { omitsSubmounts: true } } });
});
