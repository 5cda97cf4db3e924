/**
 * Tests how the kubelet handles pod fields that a runtime ignores or rejects, and checks that `docs/reference/pods.md`
 * lists every pod field and matches what each runtime declares.
 */
import { readFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { type Pod, type PodSpec, events, isFinished, loadModel, nodes, pods } from '@flotilla/api';
import { findIgnoredFields, findRejectedFields } from '@flotilla/runtime';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

const page = readFileSync(new URL('../../../../../docs/reference/pods.md', import.meta.url), 'utf8');
const runtimes = ['process', 'sandbox', 'containerd'] as const;
const answers = ['yes', 'no', 'in part', 'refused', '–'];

const structs = [
  'PodSpec',
  'Container',
  'PodSecurityContext',
  'SecurityContext',
  'SeccompProfile',
  'AppArmorProfile',
  'ContainerPort',
  'VolumeMount',
  'Volume',
  'Lifecycle',
  'Probe',
  'LifecycleHandler',
  'HTTPGetAction',
  'TCPSocketAction',
  'GRPCAction',
  'EnvVar',
  'EnvVarSource',
  'FileKeySelector',
  'EnvFromSource',
  'ResourceRequirements',
  'HostPathVolumeSource',
  'EmptyDirVolumeSource',
  'SecretVolumeSource',
  'ConfigMapVolumeSource',
  'KeyToPath',
  'DownwardAPIVolumeSource',
  'DownwardAPIVolumeFile',
  'ProjectedVolumeSource',
  'VolumeProjection',
  'ServiceAccountTokenProjection',
  'PersistentVolumeClaimVolumeSource',
  'EphemeralVolumeSource',
  'ImageVolumeSource',
] as const;

/** The tables of `docs/reference/pods.md`, by struct name. Each row has a field name and one cell for each runtime. */
const tables = new Map(
  page
    .split(/^## /m)
    .slice(1)
    .map((section) => {
      const rows = [...section.matchAll(/^\| `(\w+)`(.*)$/gm)].map(([, field = '', cells = '']) => ({
        field,
        cells: cells
          .split('|')
          .slice(1, 4)
          .map((cell) => cell.trim()),
      }));
      return [section.split('\n')[0] ?? '', rows] as const;
    }),
);

t.test('docs/reference/pods.md has a row for every field of a pod', (t) => {
  for (const struct of structs) {
    const fields = Object.keys(loadModel('core/v1', struct).fields);
    t.same(
      tables.get(struct)?.map(({ field }) => field),
      fields,
      struct,
    );
  }
  t.end();
});

t.test('docs/reference/pods.md lists the same ignored and rejected fields as the runtimes declare', (t) => {
  const rows = [...tables].flatMap(([struct, fields]) =>
    fields.map(({ field, cells }) => ({ name: `${struct}.${field}`, cells })),
  );
  t.ok(rows.every(({ cells }) => cells.every((cell) => answers.includes(cell))));
  for (const [column, runtime] of runtimes.entries()) {
    const written = rows.filter(({ cells }) => ['no', 'in part'].includes(cells[column] ?? '')).map(({ name }) => name);
    t.same(written.sort(), [...findIgnoredFields[runtime]].sort(), runtime);
    for (const field of findRejectedFields[runtime]) {
      t.equal(rows.find(({ name }) => name === field)?.cells[column], 'refused', field);
    }
  }
  t.end();
});

t.test("the kubelet's FieldsIgnored Event lists exactly the fields of a pod that the runtime ignores", async (t) => {
  const bench = await openKubelet(t);
  const container = main(sh('true'), {
    securityContext: { readOnlyRootFilesystem: true, privileged: false, allowPrivilegeEscalation: true },
    volumeMounts: [{ name: 'token', mountPath: '/token', readOnly: true }],
  });
  await bench.createPod('modest', { restartPolicy: 'Never', containers: [main(sh('true'))] } as PodSpec);
  await bench.createPod('asks', {
    restartPolicy: 'Never',
    hostAliases: [{ ip: '10.0.0.1', hostnames: ['db'] }],
    volumes: [{ name: 'token', downwardAPI: { items: [] } }],
    containers: [container],
  } as PodSpec);
  for (const name of ['modest', 'asks']) await bench.podUntil(name, ({ status }) => status?.phase === 'Succeeded');
  const told = (await bench.client.resource(events).list({ namespace: 'default' })).items;
  t.match(
    told.filter(({ reason }) => reason === 'FieldsIgnored').map(({ message }) => message),
    [/: spec\.hostAliases, spec\.containers\[0\]\.securityContext\.readOnlyRootFilesystem$/],
  );
});

t.test(
  'the kubelet starts no container of a pod that needs an unsupported field, and names the field in the status',
  async (t) => {
    const bench = await openKubelet(t);
    const huge = main(['true'], { resources: { limits: { memory: '1Gi', 'hugepages-2Mi': '2Mi' } } });
    const cases: readonly (readonly [spec: object, named: RegExp])[] = [
      [{ hostUsers: false, initContainers: [main(['true'], { name: 'first' })] }, /: spec\.hostUsers$/],
      [
        { securityContext: { supplementalGroupsPolicy: 'Strict' } },
        /: spec\.securityContext\.supplementalGroupsPolicy$/,
      ],
      [
        { securityContext: { seccompProfile: { type: 'Localhost', localhostProfile: 'own.json' } } },
        /\.localhostProfile$/,
      ],
      [{ securityContext: { seccompProfile: { type: 'Localhost', localhostProfile: '' } } }, /\.localhostProfile$/],
      [
        {
          volumes: [{ name: 'files', emptyDir: {} }],
          containers: [
            main(['true'], {
              volumeMounts: [{ name: 'files', mountPath: '/files', readOnly: true, recursiveReadOnly: 'Enabled' }],
            }),
          ],
        },
        /\.recursiveReadOnly$/,
      ],
      [{ containers: [huge] }, /: hugepages-2Mi$/],
      [
        {
          resources: { limits: { memory: '100Mi' } },
          containers: [main(['true']), main(['true'], { name: 'second' })],
        },
        /: spec\.resources\.limits\.memory \(containers can't share/,
      ],
    ];
    for (const [index, [spec, named]] of cases.entries()) {
      await bench.createPod(`asks-${index}`, { containers: [main(['true'])], ...spec } as PodSpec);
      const waitingOf = ({ status }: Pod) =>
        (status?.initContainerStatuses?.[0] ?? status?.containerStatuses?.[0])?.state?.waiting;
      const pod = await bench.podUntil(`asks-${index}`, (one) => waitingOf(one)?.reason === 'FieldsRefused');
      t.match(waitingOf(pod)?.message, named);
    }
  },
);

t.test(
  'a pod-level memory limit applies to a container without its own limit, and appears in the downward API',
  needs('Linux'),
  async (t) => {
    const bench = await openKubelet(t);
    const env = [{ name: 'LIMIT', valueFrom: { resourceFieldRef: { resource: 'limits.memory', divisor: '1Mi' } } }];
    const greedy = 'if (process.env.LIMIT === "30") setInterval((held) => held, 1e6, Buffer.alloc(1e8, 1))';
    await bench.createPod('greedy', {
      restartPolicy: 'Never',
      resources: { limits: { memory: '30Mi' } },
      initContainers: [main(['true'], { name: 'first' })],
      containers: [main(['node', '-e', greedy], { env })],
    } as PodSpec);
    const pod = await bench.podUntil('greedy', isFinished);
    t.equal(pod.status?.containerStatuses?.[0]?.state?.terminated?.reason, 'OOMKilled');
  },
);

t.test(
  'kubelet admission rejects a pod whose host port is in use, or whose sidecar and main container together request more CPU than the node has',
  async (t) => {
    const bench = await openKubelet(t);
    const reasonFor = async (name: string, spec: object): Promise<string | undefined> => {
      await bench.createPod(name, spec as PodSpec);
      const pod = await bench.podUntil(name, ({ status }) => ['Running', 'Failed'].includes(status?.phase ?? ''));
      return pod.status?.reason;
    };
    const sleeper = main(['sleep', '3600']);
    const withPort = (port: object) => ({
      containers: [{ ...sleeper, ports: [{ containerPort: 80, hostPort: 8080, ...port }] }],
    });
    t.equal(await reasonFor('first', withPort({ hostIP: '127.0.0.2' })), undefined);
    t.equal(await reasonFor('elsewhere', withPort({ hostIP: '127.0.0.3' })), undefined);
    t.equal(await reasonFor('datagrams', withPort({ protocol: 'UDP' })), undefined);
    t.equal(await reasonFor('everywhere', withPort({})), 'NodePorts');
    await bench.kubelet.registered;
    const { status } = await bench.client.resource(nodes).get({ name: 'node-1' });
    const large = { ...sleeper, resources: { requests: { cpu: status?.allocatable?.['cpu'] } } };
    const initContainers = [{ ...large, name: 'sidecar', restartPolicy: 'Always' }];
    t.equal(await reasonFor('large', { initContainers, containers: [large] }), 'OutOfcpu');
  },
);

t.test(
  'the kubelet reports the ignored fields of an ephemeral container when it is added, and reports each field only once',
  async (t) => {
    const bench = await openKubelet(t);
    await bench.createPod('visited', {
      hostAliases: [{ ip: '10.0.0.1', hostnames: ['db'] }],
      securityContext: { seccompProfile: { type: 'Unconfined' } },
      containers: [main(['sleep', '3600'])],
    });
    await bench.podUntil('visited', isReady);
    const visitor = main(['true'], { name: 'visitor', securityContext: { privileged: true } });
    const body = { spec: { ephemeralContainers: [visitor] } };
    await bench.client
      .resource(pods)
      .patch(
        { namespace: 'default', name: 'visited' },
        { type: 'application/merge-patch+json', body },
        { subresource: 'ephemeralcontainers' },
      );
    const told = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      const fields = items
        .filter(({ reason }) => reason === 'FieldsIgnored')
        .map(({ message }) => message?.split(': ')[1] ?? '');
      return fields.length === 2 && fields;
    });
    t.same(told.sort(), ['spec.ephemeralContainers[0].securityContext.privileged', 'spec.hostAliases']);
  },
);
