/**
 * Tests the CRI requests that the containerd runtime sends to containerd. The numeric enum values come from CRI's
 * api.proto.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import { runtime } from '@flotilla/wire/cri';
import { withOomGroup } from '../../dist/containerd/oom-group.js';
import { podMetadata, startCriServer } from '../support/cri-server.ts';
import { type SecurityContext, podConfig, runAs, secured, withNamespaces } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

const [containerMode, nodeMode, targetMode] = [1, 2, 3];
const server = await startCriServer(t);
const { containers } = await server.open();
const logs = join(server.directory, 'logs/default_pod');
const plainPod = {
  metadata: { name: 'pod', uid: 'uid-pod', namespace: 'default' },
  hostname: 'pod',
  log_directory: logs,
  linux: { cgroup_parent: '/k8s.io/poduid-pod-0', security_context: { namespace_options: { pid: containerMode } } },
};

async function runPod(more: Partial<PodSandboxConfig>, handler?: string): Promise<unknown> {
  const config = podConfig({ log_directory: logs, ...more });
  await containers.runPodSandbox({ config, ...(handler && { runtime_handler: handler }) });
  return server.requests('RunPodSandbox').at(-1);
}

interface Created {
  readonly config: Record<string, unknown> & { readonly linux: { readonly security_context: Record<string, unknown> } };
}

async function create(more: Partial<ContainerConfig>, pod: Partial<PodSandboxConfig> = {}): Promise<Created> {
  const sandbox = podConfig({ log_directory: logs, ...pod });
  await containers.createContainer({
    pod_sandbox_id: 'p1',
    config: containerConfig([], more),
    sandbox_config: sandbox,
  });
  return server.requests('CreateContainer').at(-1) as Created;
}

await t.test(
  "for a pod with default settings, the runtime asks containerd for separate namespaces and a parent cgroup, and creates the pod's log directory",
  async (t) => {
    t.strictSame(await runPod({}), { config: plainPod });
    t.ok(existsSync(logs));
  },
);

await t.test('every field of a pod sandbox config is passed to containerd', async (t) => {
  const shared = {
    metadata: { ...podMetadata, attempt: 2 },
    labels: { app: 'web' },
    annotations: { note: 'kept' },
    dns_config: { servers: ['10.96.0.10'], searches: ['svc.cluster.local'], options: ['ndots:5'] },
  };
  const sysctls = { 'net.core.somaxconn': '1024' };
  const port = { container_port: 53, host_port: 5353, host_ip: '127.0.0.1' };
  const sent = await runPod(
    {
      ...shared,
      port_mappings: (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ ...port, protocol })),
      linux: { sysctls, security_context: { privileged: true, namespace_options: { pid: 'POD', ipc: 'NODE' } } },
    },
    'gvisor',
  );
  const security = { privileged: true, namespace_options: { ipc: nodeMode } };
  t.strictSame(sent, {
    runtime_handler: 'gvisor',
    config: {
      ...plainPod,
      ...shared,
      port_mappings: [port, { ...port, protocol: 1 }, { ...port, protocol: 2 }],
      linux: { cgroup_parent: '/k8s.io/poduid-pod-2', sysctls, security_context: security },
    },
  });
});

await t.test('no hostname is sent to containerd for a hostNetwork pod', async (t) => {
  const { hostname: _, ...rest } = plainPod;
  const security = { namespace_options: { network: nodeMode, pid: containerMode } };
  t.strictSame(await runPod(withNamespaces({ network: 'NODE' })), {
    config: { ...rest, linux: { ...rest.linux, security_context: security } },
  });
});

/** The masked and read-only paths that Kubernetes' kubelet uses by default. */
const masks = {
  masked_paths: [
    ...'asound acpi interrupts kcore keys latency_stats timer_list timer_stats sched_debug scsi'
      .split(' ')
      .map((name) => `/proc/${name}`),
    '/sys/firmware',
    '/sys/devices/virtual/powercap',
  ],
  readonly_paths: ['bus', 'fs', 'irq', 'sys', 'sysrq-trigger'].map((name) => `/proc/${name}`),
};
const plainSecurity = { namespace_options: { pid: containerMode }, ...masks };
const plainContainer = {
  metadata: { name: 'main' },
  image: { image: 'none' },
  log_path: 'main/0.log',
  linux: { security_context: plainSecurity },
};

await t.test(
  "for a container with default settings, the runtime sends Kubernetes' masked paths to containerd, and creates the container's log directory",
  async (t) => {
    t.strictSame(await create({}), { pod_sandbox_id: 'p1', config: plainContainer, sandbox_config: plainPod });
    t.ok(existsSync(join(logs, 'main')));
    t.strictSame(
      [server.requests('ImageStatus'), server.requests('ContainerStatus')],
      [[], []],
      'nothing else is asked',
    );
  },
);

await t.test('every field of a container config is passed to containerd', async (t) => {
  const shared = {
    metadata: { name: 'web', attempt: 3 },
    image: { image: 'sha256:abc', user_specified_image: 'nginx' },
    command: ['nginx'],
    args: ['-g', 'daemon off;'],
    working_dir: '/srv',
    envs: [{ key: 'COLOUR', value: 'blue' }],
    labels: { app: 'web' },
    stdin: true,
    stdin_once: true,
    tty: true,
  };
  const resources = { memory_limit_in_bytes: 2 ** 33, cpu_quota: 50_000, cpu_period: 100_000, oom_score_adj: -997 };
  const mount = { container_path: '/data', host_path: '/mnt/data', readonly: true };
  const { config } = await create({
    ...shared,
    annotations: { note: 'kept' },
    mounts: [
      mount,
      { ...mount, propagation: 'PROPAGATION_HOST_TO_CONTAINER' },
      { ...mount, propagation: 'PROPAGATION_BIDIRECTIONAL' },
    ],
    linux: { resources },
  });
  t.strictSame(config, {
    ...plainContainer,
    ...shared,
    annotations: { note: 'kept', 'flotilla.terminal': 'true' },
    mounts: [mount, { ...mount, propagation: 1 }, { ...mount, propagation: 2 }],
    linux: { security_context: plainSecurity, resources: withOomGroup(resources) },
  });
  t.strictSame((await create({ tty: false })).config, plainContainer);
});

await t.test('withOomGroup requests memory.oom.group only if cgroup v2 has the memory controller', async (t) => {
  const [file, resources] = [join(server.directory, 'cgroup.controllers'), { cpu_shares: 2 }];
  t.strictSame(withOomGroup(resources, file), resources, 'cgroup v1');
  writeFileSync(file, 'cpu pids\n');
  t.strictSame(withOomGroup(resources, file), resources);
  writeFileSync(file, 'cpu memory\n');
  t.strictSame(withOomGroup(resources, file), { ...resources, unified: { 'memory.oom.group': '1' } });
});

await t.test("every field of a container's security context is passed to containerd", async (t) => {
  const capabilities = { add_capabilities: ['NET_ADMIN'], drop_capabilities: ['ALL'] };
  const cases: readonly (readonly [SecurityContext, object?])[] = [
    [{ privileged: true }],
    [{ readonly_rootfs: true }],
    [{ no_new_privs: true }],
    [{ supplemental_groups: [5, 6] }],
    [{ supplemental_groups_policy: 'Strict' }, { supplemental_groups_policy: 1 }],
    [{ capabilities }],
    [runAs(1000, 2000)],
    [{ run_as_user: { value: 1000 } }],
    [{ run_as_username: 'web', run_as_group: { value: 7 } }],
    [{ seccomp: { profile_type: 'RuntimeDefault', localhost_ref: '' } }, { seccomp: {} }],
    [{ seccomp: { profile_type: 'Unconfined', localhost_ref: '' } }, { seccomp: { profile_type: 1 } }],
    [
      { seccomp: { profile_type: 'Localhost', localhost_ref: 'team/audit.json' } },
      { seccomp: { profile_type: 2, localhost_ref: '/node/seccomp/team/audit.json' } },
    ],
    [
      { apparmor: { profile_type: 'Localhost', localhost_ref: 'strict' } },
      { apparmor: { profile_type: 2, localhost_ref: 'strict' } },
    ],
    [
      { namespace_options: { pid: 'TARGET', target_id: 'c0' } },
      { namespace_options: { pid: targetMode, target_id: 'c0' } },
    ],
  ];
  for (const [asked, sent = asked] of cases) {
    const { config } = await create(secured(asked));
    t.strictSame(config.linux.security_context, { ...plainSecurity, ...sent }, JSON.stringify(asked));
  }
  t.strictSame(server.requests('ImageStatus'), []);
  t.strictSame((await create(secured({ unmasked_proc: true }))).config.linux.security_context, {
    namespace_options: { pid: containerMode },
  });
});

await t.test('a container without namespace options is sent to containerd with those of its pod', async (t) => {
  const { config } = await create({}, withNamespaces({ network: 'NODE', pid: 'NODE' }));
  t.strictSame(config.linux.security_context['namespace_options'], { network: nodeMode, pid: nodeMode });
  t.strictSame((await create({}, { linux: {} })).config, plainContainer);
});

await t.test(
  "a container with a group but no user is sent with the image's user, because containerd requires a user",
  async (t) => {
    const cases = [
      [{ uid: { value: 101 } }, { run_as_user: { value: 101 } }],
      [{ username: 'web' }, { run_as_username: 'web' }],
      [{}, { run_as_user: {} }],
    ] as const;
    const group = { run_as_group: { value: 7 } };
    for (const [image, user] of cases) {
      server.answers.ImageStatus = () => ({ image });
      t.strictSame((await create(secured(group))).config.linux.security_context, {
        ...plainSecurity,
        ...group,
        ...user,
      });
    }
    t.strictSame(server.requests('ImageStatus').at(-1), { image: { image: 'none' } });
  },
);

await t.test(
  'a stop signal is sent to containerd as its CRI enum value, and an unknown signal is omitted',
  async (t) => {
    const { SIGQUIT, SIGRTMINPLUS3, SIGRTMAXMINUS1 } = runtime.v1.Signal;
    const signals = {
      SIGQUIT,
      'SIGRTMIN+3': SIGRTMINPLUS3,
      'SIGRTMAX-1': SIGRTMAXMINUS1,
      SIGNONE: undefined,
      toString: undefined,
    };
    for (const [name, number] of Object.entries(signals))
      t.equal((await create({ stop_signal: name })).config['stop_signal'], number, name);
  },
);

await t.test('list filters are passed to containerd, and a missing filter is sent as an empty one', async (t) => {
  const selector = { label_selector: { app: 'web' } };
  const pods = [
    [undefined, {}],
    [
      { id: 'p1', ...selector },
      { id: 'p1', ...selector },
    ],
    [{ state: 'SANDBOX_READY' }, { state: {} }],
    [{ state: 'SANDBOX_NOTREADY' }, { state: { state: 1 } }],
  ] as const;
  for (const [filter, sent] of pods) {
    await containers.listPodSandbox(filter ? { filter } : {});
    t.strictSame(server.requests('ListPodSandbox').at(-1), { filter: sent });
  }
  const named = { id: 'c1', pod_sandbox_id: 'p1', ...selector };
  const cases = [
    [undefined, {}],
    [named, named],
    [{ state: 'CONTAINER_CREATED' }, { state: {} }],
    [{ state: 'CONTAINER_EXITED' }, { state: { state: 2 } }],
  ] as const;
  for (const [filter, sent] of cases) {
    await containers.listContainers(filter ? { filter } : {});
    t.strictSame(server.requests('ListContainers').at(-1), { filter: sent });
  }
});

await t.test(
  'container calls pass the container ID to containerd, with timeouts rounded up to whole seconds',
  async (t) => {
    const [container, linux] = [{ container_id: 'c1' }, { cpu_shares: 512 }];
    server.calls.length = 0;
    await containers.startContainer(container);
    await containers.updateContainerResources({ ...container, linux });
    await containers.execSync({ ...container, cmd: ['cat', '/ready'], timeout: 0.1 });
    await containers.stopContainer({ ...container, timeout: 2.2 });
    await containers.removeContainer(container);
    await containers.removePodSandbox({ pod_sandbox_id: 'p1' });
    t.strictSame(server.calls, [
      ['StartContainer', container],
      ['UpdateContainerResources', { ...container, linux }],
      ['ExecSync', { ...container, cmd: ['cat', '/ready'], timeout: 1 }],
      ['ContainerStatus', container],
      ['StopContainer', { ...container, timeout: 3 }],
      ['RemoveContainer', container],
      ['StopPodSandbox', { pod_sandbox_id: 'p1' }],
      ['ListPodSandbox', { filter: { id: 'p1' } }],
      ['RemovePodSandbox', { pod_sandbox_id: 'p1' }],
    ]);
  },
);

await t.test(
  "a pod's user namespace mappings are sent to containerd for the sandbox, the container and each mount",
  async (t) => {
    const map = [{ container_id: 0, host_id: 65_536, length: 65_536 }];
    const pod = withNamespaces({ userns_options: { uids: map, gids: map } });
    const wire = [{ host_id: 65_536, length: 65_536 }];
    const options = { namespace_options: { userns_options: { uids: wire, gids: wire } } };
    t.has(await runPod(pod), { config: { linux: { security_context: options } } });
    const mounts = [{ container_path: '/data', host_path: server.directory, readonly: false }];
    t.has((await create({ mounts }, pod)).config, {
      linux: { security_context: options },
      mounts: [{ uidMappings: wire, gidMappings: wire }],
    });
    const other = await startCriServer(t);
    other.answers.Status = () => ({ runtime_handlers: [{ name: '', features: { user_namespaces: true } }] });
    t.equal((await other.open()).userNamespaceProblem?.(), undefined);
  },
);

await t.test('supplementalGroupsPolicy is rejected unless containerd implements it', async (t) => {
  const field = 'PodSecurityContext.supplementalGroupsPolicy';
  const [older, newer] = [await startCriServer(t), await startCriServer(t)];
  newer.answers.Status = () => ({ features: { supplemental_groups_policy: true } });
  t.ok((await older.open()).rejects.includes(field));
  t.notOk((await newer.open()).rejects.includes(field));
});
