/**
 * Tests how the containerd runtime converts containerd's responses and errors for the kubelet, using a fake CRI server.
 */
import { join } from 'node:path';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { type CriServer, podMetadata, refusal, startCriServer } from '../support/cri-server.ts';
import { podConfig } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

async function open(t: Test) {
  const server = await startCriServer(t);
  const node = await server.open();
  return { ...server, ...node, node };
}

const marks = { labels: { app: 'web' }, annotations: { note: 'kept' } };
const unmarked = { labels: {}, annotations: {} };
const [pod, container] = [{ pod_sandbox_id: 'p1' }, { container_id: 'c1' }];

t.test("the containerd runtime reports containerd's version and status conditions", async (t) => {
  const { answers, containers } = await open(t);
  const version = { version: '0.1.0', runtime_name: 'containerd', runtime_version: '1.7.0', runtime_api_version: 'v1' };
  answers.Version = () => version;
  t.hasStrict(await containers.version(), version);
  t.strictSame(await containers.status(), { status: { conditions: [] } });
  const noNetwork = { type: 'NetworkReady', status: false, reason: 'NetworkPluginNotReady', message: 'no CNI' };
  answers.Status = () => ({ status: { conditions: [{ type: 'RuntimeReady', status: true }, noNetwork] } });
  t.strictSame((await containers.status()).status.conditions, [
    { type: 'RuntimeReady', status: true, reason: '', message: '' },
    noNetwork,
  ]);
});

t.test(
  'listPodSandbox on containerd converts states to their names and creation times to bigint nanoseconds',
  async (t) => {
    const { answers, containers } = await open(t);
    const metadata = { ...podMetadata, attempt: 2 };
    answers.ListPodSandbox = () => ({
      items: [{ id: 'p1', metadata, state: 1, created_at: 123, ...marks }, { id: 'p2' }],
    });
    t.strictSame((await containers.listPodSandbox({})).items, [
      { id: 'p1', metadata, state: 'SANDBOX_NOTREADY', created_at: 123n, ...marks },
      {
        id: 'p2',
        metadata: { name: '', uid: '', namespace: '', attempt: 0 },
        state: 'SANDBOX_READY',
        created_at: 0n,
        ...unmarked,
      },
    ]);
  },
);

t.test("podSandboxStatus on containerd reports a pod's IPs, and the node's IP for a hostNetwork pod", async (t) => {
  const { answers, containers, requests } = await open(t);
  const onNode = { linux: { namespaces: { options: { network: 2 } } } };
  const both = { ip: '10.244.1.2', additional_ips: [{ ip: 'fd00::2' }] };
  const cases = [
    [{ network: { ...both, additional_ips: [...both.additional_ips] } }, both],
    [onNode, { ip: '192.0.2.1', additional_ips: [] }],
    [
      { ...onNode, network: { ip: '192.0.2.9' } },
      { ip: '192.0.2.9', additional_ips: [] },
    ],
    ...[{}, { linux: {} }, { linux: { namespaces: {} } }, { linux: { namespaces: { options: {} } } }].map(
      (status) => [status, { ip: '', additional_ips: [] }] as const,
    ),
  ] as const;
  for (const [status, network] of cases) {
    answers.PodSandboxStatus = () => ({ status: { id: 'p1', metadata: podMetadata, ...status } as object });
    const expected = { id: 'p1', metadata: podMetadata, state: 'SANDBOX_READY', created_at: 0n, ...unmarked, network };
    t.strictSame(await containers.podSandboxStatus(pod), { status: expected }, JSON.stringify(status));
  }
  t.strictSame(requests('PodSandboxStatus').at(-1), pod);
  answers.PodSandboxStatus = () => ({});
  await t.rejects(containers.podSandboxStatus(pod), {
    code: 'SANDBOX_NOT_FOUND',
    message: 'no status for the sandbox p1',
  });
});

t.test(
  'containerStatus on containerd includes the sandbox ID and the state name, and never has a finish time before the start',
  async (t) => {
    const { answers, containers, requests } = await open(t);
    const common = {
      id: 'c1',
      metadata: { name: 'web', attempt: 1 },
      image: { image: 'nginx' },
      image_ref: 'sha256:a',
      ...marks,
    };
    const listed = { ...common, ...pod, state: 'CONTAINER_EXITED', created_at: 5n };
    answers.ListContainers = () => ({ containers: [{ ...common, ...pod, state: 2, created_at: 5 }, { state: 3 }] });
    const empty = {
      id: '',
      pod_sandbox_id: '',
      metadata: { name: '', attempt: 0 },
      image: { image: '' },
      image_ref: '',
    };
    t.strictSame((await containers.listContainers({})).containers, [
      listed,
      { ...empty, state: 'CONTAINER_UNKNOWN', created_at: 0n, ...unmarked },
    ]);
    const end = { exit_code: 137, reason: 'OOMKilled', message: 'out of memory', log_path: '/logs/0.log' };
    for (const [reported, shown] of [
      [11, 11n],
      [9, 10n],
      [0, 0n],
    ] as const) {
      const times = { created_at: 5, started_at: 10, finished_at: reported };
      answers.ContainerStatus = () => ({ status: { ...common, ...end, ...times, state: 2 } });
      const { status } = await containers.containerStatus(container);
      t.strictSame(status, { ...listed, ...end, started_at: 10n, finished_at: shown });
    }
    t.strictSame(
      [requests('ContainerStatus').at(-1), requests('ListContainers').at(-1)],
      [container, { filter: { id: 'c1' } }],
    );

    const user = { linux: { uid: 0, gid: 2, supplemental_groups: [2, 7] } };
    answers.ContainerStatus = () => ({ status: { ...common, user } });
    t.strictSame((await containers.containerStatus(container)).status.user, user);

    const beingRemoved = { code: 'CONTAINER_NOT_FOUND', message: 'the container c1 is being removed' };
    answers.ContainerStatus = () => ({});
    await t.rejects(containers.containerStatus(container), beingRemoved);
    answers.ContainerStatus = () => ({ status: common });
    answers.ListContainers = () => ({});
    await t.rejects(containers.containerStatus(container), beingRemoved);
  },
);

t.test('listContainerStats on containerd omits containers that are not running', async (t) => {
  const { answers, stats, requests } = await open(t);
  const attributes = { id: 'c1', metadata: { name: 'web', attempt: 1 }, ...marks };
  const cpu = { timestamp: 7, usage_core_nano_seconds: { value: 900 } };
  const sizes = { working_set_bytes: { value: 2 ** 33 }, rss_bytes: { value: 4096 } };
  const memory = { timestamp: 8, ...sizes };
  const stopped = [{ attributes }, { cpu }, { memory }, { cpu: { timestamp: 7 }, memory }];
  answers.ListContainerStats = () => ({
    stats: [{ attributes, cpu, memory }, ...stopped, { cpu, memory: {} }, { attributes: {}, cpu, memory: {} }],
  });
  const usage = { cpu: { timestamp: 7n, usage_core_nano_seconds: { value: 900n } }, process_count: { value: 0 } };
  const bare = {
    attributes: { id: '', metadata: { name: '', attempt: 0 }, ...unmarked },
    memory: { timestamp: 0n, working_set_bytes: { value: 0 }, rss_bytes: { value: 0 } },
    ...usage,
  };
  t.strictSame((await stats.listContainerStats({ filter: pod })).stats, [
    { attributes, memory: { timestamp: 8n, ...sizes }, ...usage },
    bare,
    bare,
  ]);
  t.strictSame(requests('ListContainerStats'), [{ filter: pod }]);
});

t.test('writableLayer reports zero usage for a container that containerd has not measured yet', async (t) => {
  const { answers, stats, requests } = await open(t);
  t.strictSame(await stats.writableLayer(container), { bytes: 0, inodes: 0 });
  answers.ListContainerStats = () => ({
    stats: [{ writable_layer: { used_bytes: { value: 8192 }, inodes_used: { value: 3 } } }],
  });
  t.strictSame(await stats.writableLayer(container), { bytes: 8192, inodes: 3 });
  t.strictSame(requests('ListContainerStats').at(-1), { filter: { id: 'c1' } });
  t.strictSame(stats.processesOf(container), [], 'an unknown container has no processes');
});

t.test(
  'execSync on containerd truncates each output stream at 64 KiB, while other responses may have 16 MiB',
  withMemoryCap(async (t) => {
    const { answers, containers } = await open(t);
    answers.ExecSync = () => ({ stdout: Buffer.alloc(100_000), stderr: Buffer.from('oops'), exit_code: 4 });
    const { stdout, stderr, exit_code: code } = await containers.execSync({ ...container, cmd: ['probe'], timeout: 0 });
    t.strictSame([stdout.length, Buffer.from(stderr).toString(), code], [65_536, 'oops', 4]);
    // The field's tag and length take five bytes of the message.
    answers.Version = () => ({ version: 'x'.repeat((16 << 20) - 5) });
    t.equal((await containers.version()).version.length, (16 << 20) - 5);
    answers.Version = () => ({ version: 'x'.repeat((16 << 20) - 4) });
    await t.rejects(containers.version(), { message: /larger than max/ });
  }),
);

type Call = (node: NodeRuntime, logs: string) => Promise<unknown> | undefined;
const image = { image: { image: 'localhost/web' } };
const exec = { ...container, cmd: ['true'], timeout: 0, tty: false, stdin: false };
const create: Call = ({ containers }, logs) =>
  containers.createContainer({
    ...pod,
    config: containerConfig([]),
    sandbox_config: podConfig({ log_directory: logs }),
  });

/**
 * Each case lists a containerd method, the runtime call that uses it, the expected error code if the method fails, and
 * the expected result if it returns "not found".
 */
const failures: readonly (readonly [keyof CriServer['answers'], Call, string, string?])[] = [
  ['Version', (node) => node.containers.version(), 'RUNTIME_FAILED'],
  ['Status', (node) => node.containers.status(), 'RUNTIME_FAILED'],
  [
    'RunPodSandbox',
    (node, logs) => node.containers.runPodSandbox({ config: podConfig({ log_directory: logs }) }),
    'SANDBOX_FAILED',
  ],
  ['StopPodSandbox', (node) => node.containers.stopPodSandbox(pod), 'SANDBOX_STOP_FAILED', 'success'],
  ['RemovePodSandbox', (node) => node.containers.removePodSandbox(pod), 'SANDBOX_STOP_FAILED', 'success'],
  ['PodSandboxStatus', (node) => node.containers.podSandboxStatus(pod), 'RUNTIME_FAILED', 'SANDBOX_NOT_FOUND'],
  ['ListPodSandbox', (node) => node.containers.listPodSandbox({}), 'RUNTIME_FAILED'],
  ['CreateContainer', create, 'INVALID_CONTAINER'],
  [
    'StartContainer',
    (node) => node.containers.startContainer(container),
    'CONTAINER_START_FAILED',
    'CONTAINER_NOT_FOUND',
  ],
  [
    'StopContainer',
    (node) => node.containers.stopContainer({ ...container, timeout: 0 }),
    'CONTAINER_STOP_FAILED',
    'success',
  ],
  ['RemoveContainer', (node) => node.containers.removeContainer(container), 'CONTAINER_STOP_FAILED', 'success'],
  [
    'UpdateContainerResources',
    (node) => node.containers.updateContainerResources({ ...container, linux: {} }),
    'RUNTIME_FAILED',
    'CONTAINER_NOT_FOUND',
  ],
  ['ListContainers', (node) => node.containers.listContainers({}), 'RUNTIME_FAILED'],
  ['ContainerStatus', (node) => node.containers.containerStatus(container), 'RUNTIME_FAILED', 'CONTAINER_NOT_FOUND'],
  ['ExecSync', (node) => node.containers.execSync(exec), 'EXEC_FAILED', 'CONTAINER_NOT_RUNNING'],
  ['Exec', (node) => node.streaming.exec(exec), 'EXEC_FAILED', 'CONTAINER_NOT_FOUND'],
  ['Attach', (node) => node.streaming.attach(exec), 'EXEC_FAILED', 'CONTAINER_NOT_FOUND'],
  ['PortForward', (node) => node.streaming.dialPod({ ...pod, port: 80 }), 'EXEC_FAILED', 'SANDBOX_NOT_FOUND'],
  ['ListContainerStats', (node) => node.stats.listContainerStats({}), 'RUNTIME_FAILED'],
  ['ListContainerStats', (node) => node.stats.writableLayer(container), 'RUNTIME_FAILED'],
  ['ListImages', (node) => node.images?.listImages({}), 'IMAGE_LIST_FAILED'],
  ['Status', (node) => node.images?.listImages({}), 'IMAGE_LIST_FAILED'],
  ['ImageStatus', (node) => node.images?.imageStatus(image), 'IMAGE_LIST_FAILED'],
  ['ImageFsInfo', (node) => node.images?.imageFsInfo(), 'IMAGE_LIST_FAILED'],
  ['PullImage', (node) => node.images?.pullImage(image), 'IMAGE_PULL_FAILED'],
  [
    'Status',
    (node) => node.images?.pullImage({ image: { image: 'web' }, check: async () => undefined }),
    'IMAGE_PULL_FAILED',
  ],
  ['RemoveImage', (node) => node.images?.removeImage(image), 'IMAGE_REMOVE_FAILED'],
];

t.test(
  'the containerd runtime maps each gRPC error to the code that the kubelet expects, and keeps its message and cause',
  async (t) => {
    const { answers, node, directory } = await open(t);
    answers.ContainerStatus = () => ({ status: {} });
    answers.ListContainers = () => ({ containers: [{ pod_sandbox_id: 'p1' }] });
    for (const [method, call, code, ifAbsent = code] of failures) {
      const usual = answers[method];
      const outcomes: unknown[] = [];
      for (const status of ['UNKNOWN', 'NOT_FOUND', 'UNAVAILABLE', 'CANCELLED'] as const) {
        answers[method] = refusal(status, 'why');
        const describe = (error: Error) => [errorCodeOf(error), errorMessageOf(error), (error.cause as Error).name];
        outcomes.push(await call(node, join(directory, 'logs'))?.then(() => 'success', describe));
      }
      Object.assign(answers, { [method]: usual });
      const absent = ifAbsent === 'success' ? ifAbsent : [ifAbsent, 'why', 'RpcError'];
      const unreachable = ['RUNTIME_UNAVAILABLE', "containerd can't be reached: why", 'RpcError'];
      t.strictSame(outcomes, [[code, 'why', 'RpcError'], absent, unreachable, unreachable], method);
    }
  },
);

t.test(
  'execSync on containerd reports a timeout as EXEC_TIMEOUT and an exited container as CONTAINER_NOT_RUNNING',
  async (t) => {
    const { answers, containers } = await open(t);
    const cases = [
      [refusal('DEADLINE_EXCEEDED', 'context deadline'), 'EXEC_TIMEOUT'],
      [refusal('UNKNOWN', 'failed to exec in container: timeout 10s exceeded'), 'EXEC_TIMEOUT'],
      [refusal('UNKNOWN', 'container is in CONTAINER_EXITED state'), 'CONTAINER_NOT_RUNNING'],
    ] as const;
    for (const [answer, code] of cases) {
      answers.ExecSync = answer;
      await t.rejects(containers.execSync(exec), { code });
    }
  },
);

t.test('an abort signal cancels a pending stopContainer, execSync or pullImage call on containerd', async (t) => {
  const { answers, containers, images } = await open(t);
  const never = (): Promise<never> => new Promise(() => undefined);
  Object.assign(answers, { StopContainer: never, ExecSync: never, PullImage: never });
  const stop = new AbortController();
  const { signal } = stop;
  const calls = Promise.allSettled([
    containers.stopContainer({ ...container, timeout: 30 }, { signal }),
    containers.execSync(exec, { signal }),
    images?.pullImage(image, { signal }),
  ]);
  stop.abort();
  t.strictSame(
    (await calls).map(({ status }) => status),
    ['rejected', 'rejected', 'rejected'],
  );
});
