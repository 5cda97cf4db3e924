/** These tests check which StackServices the API server accepts under the CRD's schema, and which it rejects. */
import t from 'tap';
import { errorMessageOf } from '@flotilla/base';
import { type StackServiceSpec, type StackServiceStatus, type Task, stackServices } from '@flotilla/compose';
import { createServer } from '../support/memory-cluster.ts';
import { asJson } from '../support/results.ts';

const resource = createServer().client().resource(stackServices);
const { apiVersion, kind } = stackServices;
const create = (name: string, spec: unknown) =>
  resource.create({ apiVersion, kind, metadata: { namespace: 'shop', name }, spec: spec as StackServiceSpec });

const task: Required<Task> = {
  image: 'i',
  pullPolicy: 'Always',
  pullSecrets: ['a'],
  volumesFrom: [{ service: 's', readOnly: true }],
  entrypoint: ['a'],
  command: ['b'],
  environment: { A: '1' },
  unsetVariables: ['UNSET'],
  workingDir: '/w',
  user: 'u',
  groups: [0, 2_147_483_647],
  hostname: 'h',
  labels: { a: 'b' },
  tty: true,
  stdin: true,
  readOnly: true,
  privileged: true,
  noNewPrivileges: true,
  capAdd: ['A'],
  capDrop: ['B'],
  domainName: 'd',
  unconfined: ['seccomp', 'apparmor'],
  hostNamespaces: ['pid', 'ipc'],
  init: true,
  keepsNoLog: true,
  ulimits: [{ name: 'nofile', soft: 0, hard: -1 }],
  maxPids: 1,
  sysctls: { 'net.a': '1' },
  postStart: ['a'],
  preStop: ['b'],
  stopSignal: 'SIGINT',
  networkService: 'vpn',
  dns: ['::1'],
  dnsOptions: ['rotate'],
  stopGraceSeconds: 0,
  drains: true,
  mounts: [
    { type: 'volume', source: 's', target: '/a', readOnly: true, noCopy: true, subPath: 'p' },
    { type: 'bind', target: '/b', followsHost: true },
    { type: 'device', target: '/f' },
    { type: 'tmpfs', target: '/c', sizeBytes: 2 ** 40, flags: ['noexec', 'nosuid'] },
  ],
  files: [
    { kind: 'Secret', name: 'n', key: 'k', target: '/d', mode: 0o777 },
    { kind: 'ConfigMap', name: 'n', key: 'k', target: '/e' },
  ],
  healthcheck: { test: ['NONE'], intervalSeconds: 1, timeoutSeconds: 2, retries: 3, startPeriodSeconds: 4 },
  onUnhealthy: 'report',
  restart: { condition: 'any', maxAttempts: 3 },
  networks: [{ name: 'a', aliases: ['My_db.local-1'], internal: true, address: '10.0.0.1', ipv6: true }],
  networkMode: 'host',
  extraHosts: [{ name: 'a', address: '::1' }],
  dnsSearch: ['a'],
  limits: { cpus: 0.5, memoryBytes: 1 },
  reservations: {},
  placement: { constraints: ['a'], spread: ['b'], maxReplicasPerNode: 1 },
  forceUpdate: 1,
  protectedClaims: ['data'],
  retention: { containerId: 'c1', volumesId: 'v1', nodes: { 1: 'n1' } },
};

const full: Required<StackServiceSpec> = {
  task,
  mode: 'replicated',
  replicas: 0,
  stopped: true,
  maxConcurrent: 1,
  containerName: 'name',
  replicaName: 'a_b-web',
  ports: [
    { target: 1, published: 65_535, protocol: 'TCP', mode: 'ingress', hostIP: '::1' },
    { target: 1, protocol: 'UDP', mode: 'host' },
    { target: 1, protocol: 'SCTP' },
  ],
  endpointMode: 'vip',
  oneOff: { service: 'web', attaches: true, removeAfterSeconds: 0 },
  dependsOn: (['started', 'healthy', 'completed'] as const).map((condition) => ({
    service: 'db',
    condition,
    optional: true,
  })),
  update: {
    parallelism: 0,
    delaySeconds: 1,
    order: 'stop-first',
    monitorSeconds: 2,
    maxFailureRatio: 0.5,
    failureAction: 'pause',
  },
  rollback: { order: 'start-first', failureAction: 'continue' },
  source: 'text',
};

await t.test(
  'the StackService CRD schema accepts and preserves every field and enum value of the spec and the status',
  async (t) => {
    const others: readonly StackServiceSpec[] = [
      {
        task: {
          image: 'i',
          pullPolicy: 'Never',
          onUnhealthy: 'restart',
          restart: { condition: 'none' },
          networkMode: 'loopback',
        },
        mode: 'global',
      },
      {
        task: { image: 'i', pullPolicy: 'IfNotPresent', restart: { condition: 'on-failure' } },
        mode: 'global-job',
        endpointMode: 'dnsrr',
      },
      { task: { image: 'i' }, mode: 'replicated-job', update: { failureAction: 'rollback' } },
    ];
    for (const [index, spec] of others.entries())
      t.strictSame(asJson((await create(`other-${index}`, spec)).spec), spec);
    const status: Required<StackServiceStatus> = {
      observedGeneration: 1,
      acceptedGeneration: 1,
      phase: 'Ready',
      revision: 'r',
      message: 'm',
      replicas: { desired: 1, running: 2, ready: 3, completed: 4 },
      ports: full.ports,
      update: { state: 'completed', message: 'm', startedAt: 'a', completedAt: 'b' },
      currentSpec: full,
      previousSpec: full,
      hasStarted: true,
      lacksHealthcheck: true,
      slotRemovals: { 2: 1 },
      imageVolumes: ['/a'],
      inheritedVolumes: [{ target: '/a', claim: 'c', readOnly: true }],
      anonymousVolumes: [{ volumesId: 'v', slot: '1', target: '/a', claim: 'c', isNamed: true }],
    };
    const stored = await resource.updateStatus({ ...(await create('x'.repeat(40), full)), status });
    t.strictSame(asJson([stored.spec, stored.status]), [full, status]);
  },
);

await t.test(
  'the API server rejects a StackService with a missing or out-of-range field, and names the field',
  async (t) => {
    const inTask = (fields: object) => ({ task: { image: 'i', ...fields } });
    const inSpec = (fields: object) => ({ ...inTask({}), ...fields });
    const below = (prefix: string, names: string) => names.split(' ').map((name) => `${prefix}.${name}`);
    const cases: readonly (readonly [unknown, readonly string[]])[] = [
      [undefined, ['spec']],
      [{}, ['spec.task']],
      [{ task: {} }, ['spec.task.image']],
      [
        inTask({ image: '', tty: 'yes', user: 1, environment: { A: 1 } }),
        below('spec.task', 'environment.A image tty user'),
      ],
      [
        inTask({ groups: [-1, 2 ** 31], forceUpdate: -1, limits: { cpus: -1 } }),
        below('spec.task', 'forceUpdate groups[0] groups[1] limits.cpus'),
      ],
      [
        inTask({ mounts: [{}, { type: 'npipe', target: 'a/' }] }),
        below('spec.task', 'mounts[0].target mounts[0].type mounts[1].target mounts[1].type'),
      ],
      [inTask({ files: [{ mode: 0o1000 }] }), below('spec.task.files[0]', 'key kind mode name target')],
      [
        inTask({ networks: [{ aliases: ['a b', 'a'.repeat(201)] }, { name: 'a_b' }] }),
        below('spec.task', 'networks[0].aliases[0] networks[0].aliases[1] networks[0].name networks[1].name'),
      ],
      [inTask({ networks: Array.from({ length: 21 }, () => ({ name: 'a' })) }), ['spec.task.networks']],
      [
        inTask({ extraHosts: [{}], placement: { maxReplicasPerNode: 2 } }),
        below('spec.task', 'extraHosts[0].address extraHosts[0].name placement.maxReplicasPerNode'),
      ],
      [inTask({ retention: {} }), below('spec.task.retention', 'containerId volumesId')],
      [
        inTask({ retention: { containerId: 'a/b', volumesId: 'a'.repeat(21) } }),
        below('spec.task.retention', 'containerId volumesId'),
      ],
      [
        inSpec({ ports: [{ published: 0 }, { target: 65_536 }] }),
        below('spec', 'ports[0].published ports[0].target ports[1].target'),
      ],
      [
        inSpec({ dependsOn: [{}], update: { maxFailureRatio: 1.5 } }),
        below('spec', 'dependsOn[0].condition dependsOn[0].service update.maxFailureRatio'),
      ],
    ];
    const refusedFields = (name: string, spec: unknown) =>
      create(name, spec).then(
        () => [],
        (error: unknown) => [...new Set(errorMessageOf(error).match(/\b(spec|metadata)[\w.[\]]*(?=: )/g))].sort(),
      );
    for (const [spec, fields] of cases) t.strictSame(await refusedFields('web', spec), fields, fields.join(', '));
    for (const name of ['a.b', 'x'.repeat(41)]) t.strictSame(await refusedFields(name, inTask({})), ['metadata.name']);
  },
);
