/**
 * Tests the lifecycle of pods and containers in `ProcessContainers`, which the process runtime and the sandbox runtime
 * share.
 */
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { isRunning } from '@flotilla/linux';
import type { ContainerCgroup } from '../../dist/process/container-cgroup.js';
import { programStarted } from '../../dist/process/container-process.js';
import { machine, openContainers } from '../support/containers-bench.ts';
import { collect, onLinux, openDescriptors, secured, writeFiles } from '../support/fixtures.ts';

const idle = 'exec sleep 3600';
const second = 1_000_000_000n;

t.test('the process runtime reports its name and readiness, and rejects an unknown runtime handler', async (t) => {
  const { containers, config } = await openContainers(t);
  t.strictSame(await containers.version(), {
    version: '0.1.0',
    runtime_name: 'process',
    runtime_version: '0.3.0',
    runtime_api_version: 'v1',
  });
  t.strictSame((await containers.status()).status.conditions[0], {
    type: 'RuntimeReady',
    status: true,
    reason: '',
    message: '',
  });
  await t.resolves(containers.runPodSandbox({ config, runtime_handler: 'process' }));
  const message = 'no runtime for "kata" is configured: this node has "process"';
  await t.rejects(containers.runPodSandbox({ config, runtime_handler: 'kata' }), {
    code: 'RUNTIME_HANDLER_UNKNOWN',
    message,
  });
});

t.test(
  'a container has the right status and emits an event at each lifecycle step, and its removal leaves no files',
  async (t) => {
    const openPod = async () => ({ address: '10.0.0.2', furtherAddresses: ['fd00::2'], ownAddress: true });
    const { containers, create, status, manual, podId, config, directory, lines } = await openContainers(t, {
      openPod,
    });
    const events = collect(containers.getContainerEvents({ signal: new AbortController().signal }));
    await collect(containers.getContainerEvents({ signal: AbortSignal.abort() })).ended;
    const marks = { image: { image: 'sha256:a' }, labels: { a: '1' }, annotations: { b: '2' } };
    const id = await create(idle, marks);
    const request = { container_id: id };
    const created = {
      id,
      pod_sandbox_id: podId,
      metadata: { name: 'main', attempt: 0 },
      ...marks,
      image_ref: 'sha256:a',
      state: 'CONTAINER_CREATED',
      created_at: second,
    };
    const waiting = {
      ...created,
      started_at: 0n,
      finished_at: 0n,
      exit_code: 0,
      reason: '',
      message: '',
      log_path: '',
    };
    await containers.stopContainer({ ...request, timeout: 0 });
    t.strictSame(await status(id), waiting);
    const notRunning = { code: 'CONTAINER_NOT_RUNNING', message: `the container ${id} is not running` };
    await t.rejects(containers.execSync({ ...request, cmd: ['true'], timeout: 0 }), notRunning);
    await t.rejects(containers.updateContainerResources({ ...request, linux: {} }), notRunning);
    await manual.advance(1000);
    const starting = containers.startContainer(request);
    t.equal((await status(id)).state, 'CONTAINER_CREATED');
    await starting;
    t.strictSame(await status(id), { ...waiting, state: 'CONTAINER_RUNNING', started_at: 2n * second });
    await t.rejects(containers.startContainer(request), {
      code: 'CONTAINER_START_FAILED',
      message: 'was started before: it is running',
    });
    await manual.advance(1000);
    await containers.stopContainer({ ...request, timeout: 30 });
    t.strictSame(await status(id), {
      ...waiting,
      state: 'CONTAINER_EXITED',
      started_at: 2n * second,
      finished_at: 3n * second,
      exit_code: 143,
      reason: 'Error',
    });
    await manual.advance(1000);
    t.equal(manual.pending, 0);
    await Promise.all([containers.removeContainer(request), containers.removeContainer(request)]);
    await t.rejects(status(id), { message: `container ${id} not found` });
    await containers.detach();
    await events.ended;
    t.strictSame(
      events.items.map((event) => `${event.container_event_type} ${event.created_at / second}`),
      [
        'CONTAINER_CREATED_EVENT 1',
        'CONTAINER_STARTED_EVENT 2',
        'CONTAINER_STOPPED_EVENT 3',
        'CONTAINER_DELETED_EVENT 4',
      ],
    );
    const network = { ip: '10.0.0.2', additional_ips: [{ ip: 'fd00::2' }] };
    t.strictSame(events.items[0]?.pod_sandbox_status, {
      id: podId,
      metadata: config.metadata,
      state: 'SANDBOX_READY',
      created_at: second,
      labels: {},
      annotations: {},
      network,
    });
    t.strictSame([readdirSync(join(directory, 'containers')), lines], [[], []]);
  },
);

t.test('listContainers filters by ID, state, sandbox and labels', async (t) => {
  const { containers, create, start, config, status } = await openContainers(t);
  const { pod_sandbox_id: other } = await containers.runPodSandbox({ config });
  const [a, b] = [
    await create(idle, { labels: { app: 'web', tier: '1' } }),
    await start(idle, { labels: { app: 'web' } }, other),
  ];
  const cases = [
    [{}, [a, b]],
    [{ id: b }, [b]],
    [{ state: 'CONTAINER_CREATED' }, [a]],
    [{ pod_sandbox_id: other }, [b]],
    [{ label_selector: { app: 'web', tier: '1' } }, [a]],
  ] as const;
  for (const [filter, ids] of cases)
    t.strictSame(
      (await containers.listContainers({ filter })).containers.map(({ id }) => id),
      ids,
    );
  t.equal((await status(a)).image_ref, '', 'programs of the machine have no image');
  t.strictSame((await containers.podSandboxStatus({ pod_sandbox_id: other })).status.network.additional_ips, []);
});

t.test(
  'concurrent stops tear down a sandbox only once, and a failed sandbox or container creation leaves no directory',
  async (t) => {
    const closed: string[] = [];
    const { containers, create, podId, config, directory, isolation } = await openContainers(t, {
      closePod: async ({ state }) => void closed.push(state),
    });
    const pod = { pod_sandbox_id: podId };
    isolation.openPod = () => Promise.reject(new Error('no address'));
    await t.rejects(containers.runPodSandbox({ config }), { message: 'no address' });
    isolation.prepare = (container) =>
      Promise.all([containers.stopPodSandbox(pod), containers.stopPodSandbox(pod)]).then(() => container.config);
    await t.rejects(create(idle), {
      code: 'SANDBOX_NOT_READY',
      message: `the sandbox ${podId} is stopped; run a new one`,
    });
    t.strictSame(
      [readdirSync(join(directory, 'containers')), readdirSync(join(directory, 'sandboxes'))],
      [[], [podId]],
    );
    await Promise.all([containers.removePodSandbox(pod), containers.removePodSandbox(pod)]);
    t.strictSame([closed, readdirSync(join(directory, 'sandboxes'))], [['released'], []]);
    await t.rejects(containers.podSandboxStatus(pod), { message: `pod sandbox ${podId} not found` });
  },
);

t.test(
  'stopContainer sends the stop signal once, sends SIGKILL at the earliest deadline, and fails 10 s later',
  async (t) => {
    const signals: unknown[] = [];
    const bench = await openContainers(t, { signal: (_leader, signal) => void signals.push(signal) });
    const { containers, manual } = bench;
    const id = await bench.start(idle, { stop_signal: 'SIGQUIT' });
    const outcomes: unknown[] = [];
    const stop = (timeout: number, signal?: AbortSignal): void =>
      void containers.stopContainer({ container_id: id, timeout }, signal && { signal }).then(
        () => outcomes.push('returned'),
        (error: unknown) => outcomes.push(error),
      );
    const impatient = new AbortController();
    await manual.advance(1000);
    stop(30, impatient.signal);
    stop(5);
    stop(6);
    impatient.abort();
    await manual.advance(4999);
    t.strictSame([signals.length, outcomes], [1, ['returned']]);
    t.ok(signals[0] === 'SIGQUIT' || signals[0] === 3);
    await manual.advance(10_000);
    t.strictSame([signals.slice(1), outcomes.length], [['SIGKILL'], 1]);
    await manual.advance(20_000);
    const failure = { code: 'CONTAINER_STOP_FAILED', message: `the processes of ${id} did not exit after SIGKILL` };
    t.match(outcomes.slice(1), [failure, failure]);
    t.equal(signals.length, 2);

    await bench.reopen();
    const waiting = bench.containers.stopContainer({ container_id: id, timeout: 30 });
    await bench.reopen(() => t.equal(manual.pending, 0, 'a closed runtime has no timers'));
    await waiting;
  },
);

t.test(
  'stopContainer without a grace period sends only SIGKILL, even while the container is still starting',
  async (t) => {
    const signals: unknown[] = [];
    const bench = await openContainers(t, { signal: (...args) => (signals.push(args[1]), machine.signal(...args)) });
    const request = { container_id: await bench.create(idle) };
    await Promise.all([
      bench.containers.startContainer(request),
      bench.containers.stopContainer({ ...request, timeout: 0 }),
    ]);
    t.strictSame([signals, (await bench.status(request.container_id)).exit_code], [['SIGKILL'], 137]);
  },
);

t.test(
  "the runtime applies a container's limits to its cgroup, detects an OOM kill from the cgroup, and removes the cgroup before reporting the exit",
  async (t) => {
    const calls: unknown[] = [];
    let removals = 0;
    const cgroup: ContainerCgroup = {
      controllers: ['memory', 'pids'],
      limit: (resources) => void calls.push(resources),
      enter: (program) => (calls.push('enter'), program),
      wasOomKilled: () => true,
      remove: () => ++removals % 3 === 0,
    };
    const resized = ({ config }: { config: { linux?: unknown } }): void => void calls.push(config.linux);
    const bench = await openContainers(t, { cgroupOf: () => cgroup, resized });
    t.hasStrict(await bench.ended(await bench.start('exit 0')), { exit_code: 0, reason: 'Completed', message: '' });
    t.strictSame([calls.splice(0), removals], [[{}, 'enter'], 3]);
    await t.rejects(bench.start('', { command: ['/missing'] }), {
      code: 'CONTAINER_START_FAILED',
      message: 'not found',
      cause: Error,
    });
    t.equal(removals, 6);

    const resources = { cpu_shares: 2, oom_score_adj: 1000 };
    const id = await bench.start(idle, { linux: { resources, security_context: {} } });
    if (onLinux.skip === false)
      t.equal(readFileSync(`/proc/${bench.containers.find(id).leader.pid}/oom_score_adj`, 'utf8'), '1000\n');
    await bench.containers.updateContainerResources({ container_id: id, linux: { cpu_quota: 5000 } });
    const linux = { security_context: {}, resources: { cpu_quota: 5000, oom_score_adj: 1000 } };
    t.strictSame(calls, [resources, 'enter', { cpu_quota: 5000 }, linux]);
    t.equal(bench.manual.pending, 0, 'limits that the kernel keeps are not polled');
    await bench.reopen();
    t.strictSame(bench.containers.find(id).record.config.linux, linux);
    await bench.containers.stopContainer({ container_id: id, timeout: 30 });
    t.hasStrict(await bench.status(id), { exit_code: 137, reason: 'OOMKilled', message: '' });
  },
);

t.test(
  "a killed container's status says why the runtime killed it, and PID namespace mode TARGET resolves to the target container's main process",
  async (t) => {
    const targets: unknown[] = [];
    const bench = await openContainers(t, {
      firstProgram: (...args) => (targets.push(args[0].target), machine.firstProgram(...args)),
    });
    const id = await bench.start(idle, { linux: {} });
    const container = bench.containers.find(id);
    for (const options of [{ pid: 'TARGET', target_id: id }, { pid: 'POD', target_id: id }, { pid: 'TARGET' }] as const)
      await bench.start('exit 0', secured({ namespace_options: options }));
    t.strictSame(targets, [undefined, container.leader, undefined, undefined]);
    container.limit({ cpu_shares: 2 });
    t.strictSame([container.record.config.linux, container.cgroupControllers], [{ resources: { cpu_shares: 2 } }, []]);
    const exit = { exitCode: 99, reason: 'TooMany', message: 'too many processes' };
    container.kill(exit);
    t.hasStrict(await bench.ended(id), { exit_code: 99, reason: 'TooMany', message: 'too many processes' });
    t.doesNotThrow(() => container.kill(exit));
    await bench.reopen();
    t.hasStrict(await bench.ended(id), { exit_code: 99 }, 'the next runtime knows the exit');
  },
);

t.test(
  'a container is not started if its record cannot be saved, and a later failure to save is only logged',
  async (t) => {
    const bench = await openContainers(t);
    const id = await bench.create(': > started');
    const record = join(bench.containers.directoryOf(id), 'record.json');
    rmSync(record);
    mkdirSync(record);
    await t.rejects(bench.containers.startContainer({ container_id: id }), { code: 'CONTAINER_START_FAILED' });
    t.notOk(existsSync(join(record, '../root')));
    t.match(bench.lines, [
      ['error', 'failed to record the state of a container', { container: id, state: 'exited', err: Error }],
    ]);
  },
);

t.test(
  'a restarted runtime reserves pod IPs, marks sandboxes from before a reboot as stopped, and cleans up leftovers',
  async (t) => {
    const calls: string[] = [];
    const sweepPod = async (id: string): Promise<void> => {
      calls.push(`sweep ${id}`);
      if (id === 'half') throw new Error('busy');
    };
    const bench = await openContainers(t, { holdPod: ({ id }) => void calls.push(`hold ${id}`), sweepPod });
    const { directory, podId, config, lines } = bench;
    const [{ pod_sandbox_id: stopped }, { pod_sandbox_id: lost }] = [
      await bench.containers.runPodSandbox({ config }),
      await bench.containers.runPodSandbox({ config }),
    ];
    await bench.containers.stopPodSandbox({ pod_sandbox_id: stopped });
    const orphan = await bench.create(idle, {}, lost);
    await bench.reopen(() => {
      writeFiles(directory, { 'sandboxes/half/': '', 'containers/damaged/': '' });
      rmSync(join(directory, 'sandboxes', lost), { recursive: true });
    });
    t.strictSame(calls.toSorted(), [`hold ${podId}`, 'sweep half', `sweep ${stopped}`].sort());
    const corrupt = ['sandboxes/half', 'containers/damaged', `containers/${orphan}`].map((name) =>
      join(directory, name),
    );
    await until(() => !corrupt.some((path) => existsSync(path)));
    t.strictSame(lines, [
      ...corrupt.map((path) => ['warn', 'removed a corrupt record', { directory: path }]),
      ['warn', 'failed to clean up a sandbox', { sandbox: 'half', reason: 'busy' }],
    ]);
    const ready = async () =>
      (await bench.containers.listPodSandbox({ filter: { state: 'SANDBOX_READY' } })).items.length;
    t.equal(await ready(), 1);
    await bench.reopen(() => (bench.isolation.epoch = 'after a reboot'));
    t.equal(await ready(), 0);
    bench.isolation.closePod = async ({ id }) => void calls.push(`close ${id}`);
    calls.length = 0;
    for (const id of [stopped, podId]) await bench.containers.stopPodSandbox({ pod_sandbox_id: id });
    t.strictSame(calls, [`close ${podId}`]);
  },
);

t.test(
  'a restarted runtime logs which containers it adopted and which have exited, and resumes polling their limits',
  onLinux,
  async (t) => {
    const bench = await openContainers(t);
    const [kept, lost] = [await bench.start(idle), await bench.start(idle, { metadata: { name: 'lost', attempt: 0 } })];
    const [keptLeader, lostLeader] = [bench.containers.find(kept).leader, bench.containers.find(lost).leader];
    await bench.reopen(async () => {
      process.kill(-lostLeader.pid, 'SIGKILL');
      await until(() => !isRunning(lostLeader));
    });
    t.match(await bench.ended(lost), { reason: 'ContainerStatusUnknown', message: 'its exit code is unknown' });
    const pod = { pod: 'pod', namespace: 'default' };
    t.strictSame(
      bench.lines.toSorted((a, b) => a[1].length - b[1].length),
      [
        ['info', 'adopted a container', { container: 'main', ...pod, pid: keptLeader.pid }],
        ['info', 'a container exited while no kubelet was watching', { container: 'lost', ...pod, pid: undefined }],
      ],
    );
    t.equal(bench.manual.pending, 1);
    await bench.containers.stopContainer({ container_id: kept, timeout: 0 });
    t.hasStrict(await bench.status(kept), { exit_code: 137, reason: 'Error' });
  },
);

t.test(
  "a closed runtime holds no file descriptors for its containers' pipes, logs or exit code files",
  onLinux,
  async (t) => {
    const held = (): number => openDescriptors().filter((target) => /^pipe:|exit-code$|\.log$/.test(target)).length;
    const before = held();
    const bench = await openContainers(t);
    await bench.start(idle, { stdin: true, log_path: '0.log' });
    await bench.reopen(() => t.equal(held(), before));
  },
);

t.test(
  "programStarted resolves when a container's setup signals success with a NUL byte, and otherwise rejects with the setup's output",
  async (t) => {
    const report = (text: string) => programStarted(new PassThrough().end(text));
    await t.resolves(report('a warning\n\0'));
    await t.rejects(report(' no such user\n'), { code: 'INVALID_CONTAINER', message: /^no such user$/ });
    await t.rejects(report(''), { message: 'the container was killed before its program started' });
    const endless = new PassThrough();
    endless.write('x'.repeat(65_537));
    await t.rejects(programStarted(endless), { code: 'INVALID_CONTAINER' });
  },
);
