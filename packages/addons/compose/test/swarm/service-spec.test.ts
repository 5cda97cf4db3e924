/**
 * These tests check how a Swarm service spec is translated into a StackService spec, and which fields are rejected or
 * ignored.
 */
import t from 'tap';
import type { ServiceSpec } from '../../dist/swarm/engine-api.js';
import { toStackServiceSpec, unsupportedIn, withDefaults } from '../../dist/swarm/service-spec.js';
import { asJson } from '../support/results.ts';

const second = 1e9;
const service = (container: object = {}, template: object = {}, fields: object = {}): ServiceSpec => ({
  Name: 'shop_web',
  TaskTemplate: { ContainerSpec: { Image: 'i', ...container }, ...template },
  ...fields,
});
const network = (ref: string) => (ref === 'id-1' ? { Name: 'my_net', Internal: true } : { Name: ref });

const plainTask = {
  image: 'i',
  environment: {},
  files: [],
  extraHosts: [],
  onUnhealthy: 'restart',
  drains: true,
  restart: {},
  networks: [],
  limits: { cpus: 0 },
  reservations: { cpus: 0 },
  placement: {},
};

/**
 * The test cases. Each has a title, a Swarm spec, the fields in which the resulting task differs from `plainTask`, and
 * the other expected fields of the StackService spec.
 */
const cases: readonly (readonly [title: string, ServiceSpec, task: object, fields?: object])[] = [
  ['a task drains, and is restarted when it is unhealthy', service(), {}],
  [
    "the command is Docker's entrypoint",
    service({ Command: ['a'], Args: ['b'], Dir: '/w', Env: ['A=1=2', 'B=', 'UNSET'], StopGracePeriod: 1.5 * second }),
    { entrypoint: ['a'], command: ['b'], workingDir: '/w', environment: { A: '1=2', B: '' }, stopGraceSeconds: 2 },
  ],
  [
    'the stop signal, the init process and the ulimits are passed on',
    service({ StopSignal: 'quit', Init: true, Ulimits: [{ Name: 'nofile', Soft: 1, Hard: 2 }] }),
    { stopSignal: 'SIGQUIT', init: true, ulimits: [{ name: 'nofile', soft: 1, hard: 2 }] },
  ],
  ["an empty command keeps the image's entrypoint", service({ Command: [], Isolation: 'default' }), {}],
  [
    "the container's settings are passed on",
    service({
      User: 'u',
      Groups: ['10'],
      Hostname: 'h',
      Labels: { a: 'b' },
      TTY: true,
      OpenStdin: true,
      ReadOnly: true,
    }),
    { user: 'u', groups: [10], hostname: 'h', labels: { a: 'b' }, tty: true, stdin: true, readOnly: true },
  ],
  [
    'privileges are passed on',
    service({ Privileges: { NoNewPrivileges: true }, CapabilityAdd: ['A'], CapabilityDrop: ['B'] }),
    { noNewPrivileges: true, capAdd: ['A'], capDrop: ['B'] },
  ],
  [
    'a line of hosts may have several names',
    service({ Hosts: ['10.0.0.1  a b'], DNSConfig: { Search: ['a.test'] } }),
    { extraHosts: ['a', 'b'].map((name) => ({ name, address: '10.0.0.1' })), dnsSearch: ['a.test'] },
  ],
  [
    'a named volume is a claim',
    service({
      Mounts: [
        {
          Source: 'shop_data',
          Target: '/a',
          ReadOnly: true,
          VolumeOptions: { NoCopy: true, Subpath: 's', Labels: { a: 'b' } },
        },
        { Type: 'volume', Target: '/b' },
        { Type: 'bind', Source: '/s', Target: '/c', Consistency: 'cached' },
        { Type: 'tmpfs', Target: '/d', TmpfsOptions: { SizeBytes: 1024, Mode: 0o700 } },
      ],
    }),
    {
      mounts: [
        { type: 'volume', source: 'volume.shop-data-e1895', target: '/a', readOnly: true, noCopy: true, subPath: 's' },
        { type: 'volume', target: '/b' },
        { type: 'bind', source: '/s', target: '/c', mustExist: true },
        { type: 'tmpfs', target: '/d', sizeBytes: 1024, mode: 0o700 },
      ],
    },
  ],
  [
    'secrets lie in /run/secrets, and configs in /',
    service({
      Secrets: [{ SecretID: 'x', SecretName: 'key', File: { Name: 'a', Mode: 0o400, UID: '0', GID: '0' } }],
      Configs: [{ ConfigName: 'site', File: { Name: 'b' } }],
    }),
    {
      files: [
        { kind: 'Secret', name: 'secret.key', key: 'data', target: '/run/secrets/a', mode: 0o400 },
        { kind: 'ConfigMap', name: 'config.site', key: 'data', target: '/b' },
      ],
    },
  ],
  [
    'the times of a health check become seconds',
    service({
      Healthcheck: { Test: ['CMD', 'a'], Interval: second, Timeout: 2 * second, StartPeriod: 3 * second, Retries: 4 },
    }),
    { healthcheck: { test: ['CMD', 'a'], intervalSeconds: 1, timeoutSeconds: 2, startPeriodSeconds: 3, retries: 4 } },
  ],
  [
    'resources are cores and bytes',
    service(
      {},
      { Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 2 }, Reservations: { MemoryBytes: 1 } }, ForceUpdate: 3 },
    ),
    { limits: { cpus: 0.5, memoryBytes: 2 }, reservations: { cpus: 0, memoryBytes: 1 }, forceUpdate: 3 },
  ],
  [
    'on-failure has a number of attempts',
    service({}, { RestartPolicy: { Condition: 'on-failure', MaxAttempts: 3 } }),
    { restart: { condition: 'on-failure', maxAttempts: 3 } },
  ],
  [
    'the condition any has a limit of attempts too',
    service({}, { RestartPolicy: { Condition: 'any', MaxAttempts: 2 } }),
    { restart: { condition: 'any', maxAttempts: 2 } },
  ],
  [
    'the placement is passed on',
    service(
      {},
      {
        Placement: { Constraints: ['a==b'], Preferences: [{ Spread: { SpreadDescriptor: 'c' } }, {}], MaxReplicas: 1 },
      },
    ),
    { placement: { constraints: ['a==b'], spread: ['c'], maxReplicasPerNode: 1 } },
  ],
  ['a placement may be empty', service({}, { Placement: {} }), {}],
  [
    "the service's name is an alias on each network",
    service({}, { Networks: [{ Target: 'id-1', Aliases: ['web'] }, { Target: 'b' }] }),
    {
      networks: [
        { name: 'my-net-01e69', aliases: ['shop_web', 'web'], internal: true },
        { name: 'b', aliases: ['shop_web'] },
      ],
    },
  ],
  [
    "the network host is the node's",
    service({}, { Networks: [{ Target: 'b' }, { Target: 'host' }] }),
    { networks: undefined, networkMode: 'host' },
  ],
  [
    'a port without a number gets a free one',
    service(
      {},
      {},
      {
        EndpointSpec: {
          Mode: 'dnsrr',
          Ports: [
            { TargetPort: 1, PublishedPort: 2, Protocol: 'udp', PublishMode: 'host' },
            { TargetPort: 3, PublishedPort: 0 },
          ],
        },
      },
    ),
    {},
    {
      endpointMode: 'dnsrr',
      ports: [
        { target: 1, published: 2, protocol: 'UDP', mode: 'host' },
        { target: 3, protocol: 'TCP' },
      ],
    },
  ],
  [
    "Go's zero values mean the default",
    service(
      {},
      {},
      { EndpointSpec: { Mode: '' }, RollbackConfig: { Parallelism: 0, Monitor: 0, Order: '', FailureAction: '' } },
    ),
    {},
    { rollback: { parallelism: 0 } },
  ],
  [
    'the update policy is passed on',
    service(
      {},
      {},
      {
        UpdateConfig: {
          Parallelism: 2,
          Delay: 3 * second,
          Monitor: 4 * second,
          Order: 'start-first',
          MaxFailureRatio: 0.5,
          FailureAction: 'rollback',
        },
      },
    ),
    {},
    {
      update: {
        parallelism: 2,
        delaySeconds: 3,
        monitorSeconds: 4,
        order: 'start-first',
        maxFailureRatio: 0.5,
        failureAction: 'rollback',
      },
    },
  ],
];

await t.test(
  'toStackServiceSpec translates each supported Swarm field, and unsupportedIn reports no warning for it',
  async (t) => {
    for (const [title, spec, task, fields] of cases) {
      const expected = { task: { ...plainTask, ...task }, mode: 'replicated', source: JSON.stringify(spec), ...fields };
      t.strictSame(
        asJson([toStackServiceSpec(spec, { network, pullSecrets: undefined }), unsupportedIn(spec)]),
        asJson([expected, { warnings: [], errors: [] }]),
        title,
      );
    }
  },
);

await t.test("withDefaults fills in Swarm's default replica counts for each service mode", async (t) => {
  const modes = [
    [undefined, { mode: 'replicated', replicas: 1 }],
    [{ Replicated: { Replicas: 0 } }, { mode: 'replicated', replicas: 0 }],
    [{ Global: {} }, { mode: 'global' }],
    [{ GlobalJob: {} }, { mode: 'global-job' }],
    [{ ReplicatedJob: {} }, { mode: 'replicated-job', replicas: 1, maxConcurrent: 1 }],
    [{ ReplicatedJob: { MaxConcurrent: 2 } }, { mode: 'replicated-job', replicas: 2, maxConcurrent: 2 }],
    [{ ReplicatedJob: { TotalCompletions: 5 } }, { mode: 'replicated-job', replicas: 5, maxConcurrent: 1 }],
  ] as const;
  for (const [Mode, expected] of modes) {
    const { mode, replicas, maxConcurrent } = toStackServiceSpec(withDefaults(service({}, {}, { Mode })), {
      network,
      pullSecrets: undefined,
    });
    t.strictSame(asJson({ mode, replicas, maxConcurrent }), expected, JSON.stringify(Mode) ?? 'no mode');
  }
});

await t.test('unsupportedIn warns once about each Swarm field that is ignored', async (t) => {
  const files = [1, 2].map((index) => ({ SecretName: 'key', File: { Name: `${index}`, Future: '1' } }));
  const template = {
    LogDriver: { Name: 'syslog' },
    RestartPolicy: { Condition: 'any', MaxAttempts: 3, Delay: second, Window: 0 },
  };
  const spec = service({ Init: true, StopSignal: '', Ulimits: [], Secrets: files }, template, { NameSuffix: 'a' });
  const ignored = ['Secrets.File.Future', 'LogDriver.Name', 'RestartPolicy.Delay', 'NameSuffix'];
  t.strictSame(unsupportedIn(spec), {
    warnings: ignored.map((path) => `${path} is not supported, and is ignored`),
    errors: [],
  });
});

await t.test(
  "unsupportedIn returns an error for an unsupported field that cannot be ignored without changing the service's behavior",
  async (t) => {
    const refused = [
      [{ Sysctls: { a: '1' } }, 'Sysctls.a is not supported'],
      [{ DNSConfig: { Nameservers: ['10.0.0.1'] } }, 'DNSConfig.Nameservers is not supported'],
      [
        { Mounts: [{ Target: '/a', VolumeOptions: { DriverConfig: { Options: { type: 'nfs' } } } }] },
        'Mounts.VolumeOptions.DriverConfig.Options.type is not supported',
      ],
      [{ Env: ['A={{.Other}}', 'B={{.Task.Slot}}'] }, 'templates such as {{.Task.Slot}} are not supported'],
      [{ Hostname: '{{ .Node.Hostname }}' }, 'templates such as {{ .Node.Hostname}} are not supported'],
      [
        { Mounts: [{ Source: '{{.Service.Name}}', Target: '/a' }] },
        'templates such as {{.Service.Name}} are not supported',
      ],
      [{ StopSignal: 'NOPE' }, '"NOPE" is not a signal'],
      [{ Groups: ['a1'] }, 'the group "a1" must be given as a number'],
      [{ Groups: ['1a'] }, 'the group "1a" must be given as a number'],
    ] as const;
    for (const [container, error] of refused)
      t.strictSame(unsupportedIn(service(container)), { warnings: [], errors: [error] }, error);
  },
);

t.test('the log driver none and the options for the mounts below a bind mount are applied', async (t) => {
  const Mounts = ['NonRecursive', 'ReadOnlyNonRecursive', 'ReadOnlyForceRecursive'].map((option) => ({
    Type: 'bind',
    Source: '/',
    Target: `/${option}`,
    ReadOnly: true,
    BindOptions: { [option]: true },
  }));
  const spec = service({ Mounts }, { LogDriver: { Name: 'none' } });
  t.hasStrict(toStackServiceSpec(spec, { network, pullSecrets: undefined }).task, {
    keepsNoLog: true,
    mounts: [{ recursive: 'disabled' }, { recursive: 'writable' }, { recursive: 'readonly' }],
  });
  t.strictSame(unsupportedIn(spec), { warnings: [], errors: [] });
});
