/** Tests opening and closing the containerd runtime, and the runtime calls that consist of several containerd calls. */
import { readdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { createAsyncQueue } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import type { ContainerConfig, NodeRuntime } from '@flotilla/cri';
import { checkContainerd, endContainerdPods } from '@flotilla/runtime';
import { editSpec } from '../../dist/containerd/beyond-cri.js';
import { openCriClient } from '../../dist/containerd/cri-client.js';
import { stopSandbox } from '../../dist/containerd/stop-sandbox.js';
import { type CriServer, podMetadata, refusal, startCriServer } from '../support/cri-server.ts';
import { collect, directoryWith, emptyFiles, podConfig } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

const [pod, container] = [{ pod_sandbox_id: 'p1' }, { container_id: 'c1' }];

function create({ containers }: NodeRuntime, { directory }: CriServer, more: Partial<ContainerConfig> = {}) {
  const config = containerConfig([], more);
  return containers.createContainer({ ...pod, config, sandbox_config: podConfig({ log_directory: directory }) });
}

t.test(
  'the containerd runtime passes the pod CIDR to containerd, and leaves no connection or timer after it is closed',
  async (t) => {
    const server = await startCriServer(t);
    await (await server.open()).close();
    t.strictSame(server.requests('UpdateRuntimeConfig'), []);
    const node = await server.open({ podCidr: '10.244.1.0/24' });
    t.strictSame(server.requests('UpdateRuntimeConfig'), [
      { runtime_config: { network_config: { pod_cidr: '10.244.1.0/24' } } },
    ]);
    t.hasStrict(node, { podsHaveOwnPorts: true });
    await node.containers.execSync({ ...container, cmd: ['true'], timeout: 0 });
    await node.close();
    await server.abandoned();
    t.equal(server.clock.pending, 0);
  },
);

t.test(
  'opening the containerd runtime fails with RUNTIME_UNAVAILABLE and a suggested fix if a startup call fails',
  async (t) => {
    for (const method of ['UpdateRuntimeConfig', 'Status', 'ListContainers'] as const) {
      const server = await startCriServer(t);
      server.answers[method] = refusal('UNKNOWN', 'not yet');
      const message = 'not yet; start containerd, or set --container-runtime-endpoint';
      await t.rejects(
        server.open({ podCidr: '10.244.1.0/24' }),
        { code: 'RUNTIME_UNAVAILABLE', message, cause: Error },
        method,
      );
      await server.abandoned();
    }
  },
);

t.test('checkContainerd returns the reason why containerd cannot run pods', async (t) => {
  const { answers, endpoint, abandoned } = await startCriServer(t);
  const noNetwork = { type: 'NetworkReady', status: false, message: 'no CNI' };
  const withRuntime = (status: boolean) => () => ({
    status: { conditions: [noNetwork, { type: 'RuntimeReady', status, message: 'starting' }] },
  });
  const cases = [
    [withRuntime(true), undefined],
    [withRuntime(false), 'containerd is not ready: starting'],
    [() => ({}), 'containerd is not ready: '],
    [
      refusal('UNIMPLEMENTED', 'unknown service'),
      'containerd does not serve CRI v1: take "cri" out of disabled_plugins in /etc/containerd/config.toml, and restart it',
    ],
    [
      refusal('UNAVAILABLE', 'busy'),
      `containerd does not answer at ${endpoint} (busy): install and start it, or set --container-runtime-endpoint`,
    ],
  ] as const;
  for (const [answer, expected] of cases) {
    answers.Status = answer;
    t.equal(await checkContainerd(endpoint), expected);
  }
  await abandoned();
  t.match(await checkContainerd(`${endpoint}.missing`), /^containerd does not answer at /);
});

t.test("endContainerdPods continues after a pod fails to stop, and returns that pod's error", async (t) => {
  const { answers, endpoint, requests, abandoned } = await startCriServer(t);
  answers.ListPodSandbox = () => ({ items: [{ id: 'p1' }, { id: 'stuck' }, { id: 'p3' }] });
  answers.StopPodSandbox = ({ pod_sandbox_id: id }) => (id === 'stuck' ? refusal('UNKNOWN', 'it is stuck')() : {});
  t.strictSame(await endContainerdPods(endpoint), ['it is stuck']);
  t.strictSame(requests('RemovePodSandbox'), [pod, { pod_sandbox_id: 'p3' }]);
  answers.ListPodSandbox = refusal('UNKNOWN', 'broken');
  await t.rejects(endContainerdPods(endpoint), { code: 'RUNTIME_FAILED' });
  await abandoned();
});

t.test(
  "stopSandbox deletes a pod's corrupt CNI cache files and retries, and keeps the cache files of other pods",
  async (t) => {
    const { answers, endpoint } = await startCriServer(t);
    const results = directoryWith(t, emptyFiles('pods-p1-eth0', 'cni-loopback-p1-lo', 'pods-p11-eth0'));
    const client = openCriClient(endpoint);
    t.teardown(() => client.close());
    answers.StopPodSandbox = refusal('UNKNOWN', 'the plugin failed');
    await t.rejects(stopSandbox(client, 'p1', results), { code: 'SANDBOX_STOP_FAILED' });
    t.equal(readdirSync(results).length, 3);
    let stops = 0;
    const damaged = refusal('UNKNOWN', 'failed to destroy network: failed to get network "pods" cached result: EOF');
    answers.StopPodSandbox = () => (++stops === 1 ? damaged() : {});
    await stopSandbox(client, 'p1', results);
    t.strictSame([stops, readdirSync(results)], [2, ['pods-p11-eth0']]);
  },
);

t.test("stopSandbox tries once more if containerd has closed the connection to a container's shim", async (t) => {
  const { answers, endpoint } = await startCriServer(t);
  const client = openCriClient(endpoint);
  t.teardown(() => client.close());
  const closed = refusal('UNKNOWN', 'failed to kill container "c1": ttrpc: closed: unknown');
  let stops = 0;
  answers.StopPodSandbox = () => (++stops === 1 ? closed() : {});
  await t.resolves(stopSandbox(client, 'p1'));
  answers.StopPodSandbox = closed;
  await t.rejects(stopSandbox(client, 'p1'), { code: 'SANDBOX_STOP_FAILED' });
});

t.test(
  'concurrent stops of a containerd sandbox share one teardown, and a removal waits for that teardown',
  async (t) => {
    const server = await startCriServer(t);
    const { containers } = await server.open();
    let fail = (): void => undefined;
    server.answers.StopPodSandbox = () =>
      new Promise<void>((resolve) => void (fail = resolve)).then(refusal('UNKNOWN', 'busy'));
    const stops = Promise.allSettled([containers.stopPodSandbox(pod), containers.stopPodSandbox(pod)]);
    const removal = containers.removePodSandbox(pod);
    await containers.version();
    t.equal(server.requests('StopPodSandbox').length, 1);
    server.answers.StopPodSandbox = () => ({});
    fail();
    t.match(await stops, [{ status: 'rejected' }, { status: 'rejected' }]);
    await removal;
    t.strictSame([server.requests('StopPodSandbox').length, server.requests('RemovePodSandbox').length], [2, 1]);
  },
);

t.test('createContainer on containerd rejects a sandbox that is not ready', async (t) => {
  const server = await startCriServer(t);
  server.answers.PodSandboxStatus = () => ({ status: { state: 1 } });
  await t.rejects(create(await server.open(), server), {
    code: 'SANDBOX_NOT_READY',
    message: 'the sandbox p1 is not ready',
  });
  t.strictSame([server.requests('PodSandboxStatus'), server.requests('CreateContainer')], [[pod], []]);
});

t.test(
  'creating, starting and removing a container on containerd emits events without waiting for a relist',
  async (t) => {
    const server = await startCriServer(t);
    const node = await server.open();
    const stop = new AbortController();
    const { items, ended } = collect(node.containers.getContainerEvents({ signal: stop.signal }));
    const taken = async (): Promise<readonly string[]> => {
      await server.clock.advance(0);
      return items.splice(0).map((event) => `${event.container_id} ${event.container_event_type}`);
    };
    t.strictSame(await create(node, server), container);
    t.strictSame(await taken(), ['c1 CONTAINER_CREATED_EVENT']);
    await node.containers.startContainer(container);
    t.strictSame(await taken(), ['c1 CONTAINER_STARTED_EVENT']);
    await node.containers.removeContainer(container);
    t.strictSame(await taken(), ['c1 CONTAINER_STOPPED_EVENT', 'c1 CONTAINER_DELETED_EVENT']);
    stop.abort();
    await ended;
  },
);

t.test(
  'the containerd runtime relists containers immediately after it stops a container or pod, fails to start a container, or receives an event',
  async (t) => {
    const causes: Record<string, (node: NodeRuntime, announce: () => void) => unknown> = {
      container: (node) => node.containers.stopContainer({ ...container, timeout: 0 }),
      pod: (node) => node.containers.stopPodSandbox(pod),
      start: (node) => t.rejects(node.containers.startContainer(container), { code: 'CONTAINER_START_FAILED' }),
      event: (_node, announce) => announce(),
    };
    for (const [name, cause] of Object.entries(causes)) {
      const server = await startCriServer(t);
      const events = createAsyncQueue<{ topic: string }>(10);
      server.answers.Subscribe = () => events;
      server.answers.StartContainer = refusal('UNKNOWN', 'no such program');
      const node = await server.open();
      await server.clock.advance(10);
      await cause(node, () => events.push({ topic: '/tasks/oom' }));
      await until(() => server.requests('ListContainers').length > 2);
      t.equal(server.requests('ListContainers').length, 3, name);
    }
  },
);

t.test(
  'editSpec writes limits, mount flags and the network namespace into an OCI spec, and keeps its other settings',
  async (t) => {
    const specOf = (owner: string, rlimits = '') =>
      `{"process":{"rlimits":[${rlimits}]},"mounts":[{"destination":"/etc/resolv.conf","source":"${owner}"}],` +
      `"linux":{"namespaces":[{"type":"pid"},{"type":"network","path":"${owner}"}]}}`;
    const limit = (type: string, amount: string) => `{"type":"${type}","soft":${amount},"hard":${amount}}`;
    const unlimited = '18446744073709551615';
    const rlimits = [{ type: 'RLIMIT_NOFILE', resource: 7, soft: -1, hard: -1 }];
    t.equal(
      editSpec(
        specOf('own', `${limit('RLIMIT_NOFILE', '1')},${limit('RLIMIT_CPU', unlimited)}`),
        containerConfig([], { rlimits }),
      ),
      specOf('own', `${limit('RLIMIT_CPU', unlimited)},${limit('RLIMIT_NOFILE', unlimited)}`),
    );
    const mounts = [
      { container_path: '/etc/resolv.conf', host_path: 'own', readonly: false, flags: ['noexec'] },
    ] as const;
    t.hasStrict(JSON.parse(editSpec(specOf('own'), containerConfig([], { max_pids: 9, mounts }))), {
      mounts: [{ options: ['noexec'] }],
      linux: { resources: { pids: { limit: 9 } } },
    });
    const bound = specOf('own').replace('"source"', '"options":["rbind","ro"],$&');
    for (const [more, options] of [
      [{ recursive_read_only: true }, ['rbind', 'ro', 'rro']],
      [{ omits_submounts: true }, ['bind', 'ro']],
    ] as const) {
      const config = containerConfig([], { mounts: [{ ...mounts[0], flags: [], ...more }] });
      t.match(editSpec(bound, config), `"options":${JSON.stringify(options)}`);
    }
    const unsetting = containerConfig([], { unset_envs: ['A', 'B'], envs: [{ key: 'B', value: 'own' }] });
    const withVariables = specOf('own').replace('"rlimits"', '"env":["A=1=2","AB=3","B=own"],$&');
    t.match(editSpec(withVariables, unsetting), '"env":["AB=3","B=own"]');
    const joining = containerConfig([], { network: { type: 'container', container_id: 'c2' } });
    t.hasStrict(JSON.parse(editSpec(specOf('own'), joining, specOf('vpn'))), {
      mounts: [{ source: 'vpn', options: ['rbind', 'rprivate', 'ro'] }],
      linux: { namespaces: [{ type: 'pid' }, { type: 'network', path: 'vpn' }] },
    });
    t.throws(() => editSpec(specOf('own'), joining, specOf('')), /has no network to share/);
  },
);

t.test(
  "the containerd runtime rotates a running container's log at 10 MiB, and asks containerd to reopen it",
  async (t) => {
    const server = await startCriServer(t);
    const logs = directoryWith(t);
    writeFileSync(join(logs, '0.log'), '');
    truncateSync(join(logs, '0.log'), 10 << 20);
    server.answers.ListContainers = () => ({ containers: [{ id: 'c1', ...pod, state: 1 }] });
    server.answers.ContainerStatus = ({ container_id: id }) => ({
      status: { log_path: id === 'c1' ? join(logs, '0.log') : '' },
    });
    await server.open();
    t.strictSame(server.requests('ReopenContainerLog'), [container]);
    t.strictSame(readdirSync(logs), ['0.log.20260101-000000.000']);
  },
);

t.test("the containerd runtime records operations on pod cgroups in the kubelet's metrics", async (t) => {
  const [server, metrics] = [await startCriServer(t), new Metrics()];
  const node = await server.open({ metrics });
  await node.containers.runPodSandbox({ config: podConfig({ log_directory: server.directory }) });
  await create(node, server);
  await node.containers.startContainer(container);
  await node.containers.updateContainerResources({ ...container, linux: {} });
  server.answers.ListPodSandbox = () => ({ items: [{ id: 'p1', metadata: podMetadata }] });
  await node.containers.stopPodSandbox(pod);
  server.answers.RunPodSandbox = refusal('UNKNOWN', 'no network');
  await t.rejects(node.containers.runPodSandbox({ config: podConfig({ log_directory: server.directory }) }), {
    code: 'SANDBOX_FAILED',
  });
  t.strictSame((await metrics.text()).match(/_count.*/g), [
    '_count{operation_type="update"} 3',
    '_count{operation_type="destroy"} 2',
  ]);
});
