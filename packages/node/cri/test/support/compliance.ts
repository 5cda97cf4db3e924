/**
 * The compliance suite that every `NodeRuntime` must pass. It works with any test runner: `register` is called with
 * each test's name and a function that throws if the test fails.
 */
import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { readFile, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCodeOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import type { ContainerConfig, ContainerEventResponse, RuntimeService } from '@flotilla/cri';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import {
  type Bench,
  type ComplianceOptions,
  containerConfig,
  createBench,
  echoesOf,
  echoScript,
  greeting,
  logHolds,
} from './compliance-bench.ts';
import type { NamespaceMode } from '../../dist/cri.js';

type SecurityContext = NonNullable<NonNullable<ContainerConfig['linux']>['security_context']>;

export function runtimeCompliance(options: ComplianceOptions): void {
  const test = (title: string, run: (bench: Bench) => Promise<void>): void => {
    options.register(title, async () => {
      // A running container does not keep this process alive. Without this timer, the process would exit while a test
      // waits for a container.
      const alive = setInterval(() => undefined, 1 << 30);
      const openAndRun = async (): Promise<void> => {
        const opened = await options.open();
        try {
          await run(createBench(options, opened));
        } finally {
          await opened.close();
        }
      };
      await openAndRun().finally(() => clearInterval(alive));
    });
  };

  test("the runtime's version call returns the runtime's name and the API version v1", async ({ runtime }) => {
    const version = await runtime.version();
    ok(version.runtime_name.length > 0);
    equal(version.runtime_api_version, 'v1');
  });

  test("the runtime's status call reports RuntimeReady and NetworkReady", async ({ runtime }) => {
    const { status } = await runtime.status();
    const conditions = status.conditions.map(({ type, status: holds }) => [type, holds]);
    deepEqual(Object.fromEntries(conditions), { RuntimeReady: true, NetworkReady: true });
  });

  test('a new pod sandbox is ready, has a unique IP address, and reports the metadata and labels of its config', async (bench) => {
    const [first, second] = [await bench.runPod(), await bench.runPod()];
    const { status } = await bench.runtime.podSandboxStatus({ pod_sandbox_id: first });
    const other = await bench.runtime.podSandboxStatus({ pod_sandbox_id: second });
    equal(status.state, 'SANDBOX_READY');
    deepEqual(status.metadata, bench.sandboxConfig.metadata);
    deepEqual(status.labels, bench.sandboxConfig.labels);
    ok(status.network.ip !== other.status.network.ip);
  });

  test('listPodSandbox filters sandboxes by ID, state and label', async (bench) => {
    const { runtime } = bench;
    const [first, second] = [await bench.runPod(), await bench.runPod()];
    await runtime.stopPodSandbox({ pod_sandbox_id: second });
    const ids = async (filter: Parameters<RuntimeService['listPodSandbox']>[0]['filter']): Promise<string[]> =>
      (await runtime.listPodSandbox(filter ? { filter } : {})).items.map(({ id }) => id).sort();
    deepEqual(await ids(undefined), [first, second].sort());
    deepEqual(await ids({ id: first }), [first]);
    deepEqual(await ids({ state: 'SANDBOX_NOTREADY' }), [second]);
    deepEqual(await ids({ label_selector: { app: 'compliance' } }), [first, second].sort());
    deepEqual(await ids({ label_selector: { app: 'other' } }), []);
  });

  test("a container's state changes from created to exited after it is started, and its status reports the exit code", async (bench) => {
    const id = await bench.create(await bench.runPod(), 'exit 3');
    equal(await bench.stateOf(id), 'CONTAINER_CREATED');
    await bench.runtime.startContainer({ container_id: id });
    await bench.ended(id);
    const { status } = await bench.runtime.containerStatus({ container_id: id });
    equal(status.state, 'CONTAINER_EXITED');
    equal(status.exit_code, 3);
    equal(status.reason, 'Error');
    ok(status.started_at > 0n && status.finished_at >= status.started_at);
  });

  test("a container's log contains all its stdout and stderr output once it has exited", async (bench) => {
    const id = await bench.create(await bench.runPod(), 'echo out; echo err >&2; printf unfinished');
    await bench.runtime.startContainer({ container_id: id });
    await bench.ended(id);
    const { status } = await bench.runtime.containerStatus({ container_id: id });
    equal(status.log_path, join(bench.logDirectory, 'main/0.log'));
    const lines = (await readFile(status.log_path, 'utf8')).trimEnd().split('\n');
    const entries = lines.map((line) => line.replace(/^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d) /, ''));
    deepEqual(entries.sort(), ['stderr F err', 'stdout F out', 'stdout P unfinished']);
  });

  test('the log of a container that writes endlessly is limited to 5 files of 10 MiB', async (bench) => {
    const id = await bench.create(await bench.runPod(), `exec yes ${'x'.repeat(1000)}`);
    await bench.runtime.startContainer({ container_id: id });
    const directory = join(bench.logDirectory, 'main');
    const files = async (): Promise<string[]> => (await readdir(directory)).sort();
    // Wait until the first rotated file has been removed.
    const first = await until(async () => (await files())[1]);
    await until(async () => !(await files()).includes(first));
    await bench.runtime.stopContainer({ container_id: id, timeout: 0 });
    // Close the runtime before measuring the files, so that it finishes any log rotation that is still in progress.
    await bench.opened.node.close();
    await bench.opened.reopen();
    const sizes = await Promise.all((await files()).map(async (name) => (await stat(join(directory, name))).size));
    const { logFileMaxBytes = 10 << 20 } = options;
    ok(sizes.length <= 5 && sizes.every((size) => size <= logFileMaxBytes), `the files have ${sizes.join(', ')} bytes`);
  });

  test('stopContainer sends SIGTERM first, so a container can exit gracefully with its own exit code', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'trap "exit 7" TERM; echo ready; while :; do sleep 0.05; done');
    await bench.runtime.startContainer({ container_id: id });
    await logHolds(bench, id, 'ready');
    await bench.runtime.stopContainer({ container_id: id, timeout: 60 });
    equal((await bench.runtime.containerStatus({ container_id: id })).status.exit_code, 7);
  });

  test('stopContainer kills a container that ignores SIGTERM, and a second call can shorten the timeout of the first', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'trap "" TERM; echo ready; while :; do sleep 0.05; done');
    await bench.runtime.startContainer({ container_id: id });
    await logHolds(bench, id, 'ready');
    const patient = bench.runtime.stopContainer({ container_id: id, timeout: 3600 });
    await bench.runtime.stopContainer({ container_id: id, timeout: 0 });
    await patient;
    equal((await bench.runtime.containerStatus({ container_id: id })).status.exit_code, 137);
  });

  test('startContainer fails if the program does not exist, and the container is then exited with code 128', async (bench) => {
    const config = { ...containerConfig(options, 'exit'), command: ['/nonexistent/program'] };
    const { container_id: id } = await bench.runtime.createContainer({
      pod_sandbox_id: await bench.runPod(),
      config,
      sandbox_config: bench.sandboxConfig,
    });
    await rejects(
      bench.runtime.startContainer({ container_id: id }),
      (error) => errorCodeOf(error) === 'CONTAINER_START_FAILED',
    );
    const { status } = await bench.runtime.containerStatus({ container_id: id });
    equal(status.state, 'CONTAINER_EXITED');
    equal(status.exit_code, 128);
    equal(status.reason, 'StartError');
  });

  test('execSync runs a command in a container, returns its output and exit code, and enforces the timeout', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    const cmd = options.shell('echo "$COLOUR"; echo oops >&2; exit 4');
    const result = await bench.runtime.execSync({ container_id: id, cmd, timeout: 0 });
    equal(Buffer.from(result.stdout).toString(), 'blue\n');
    equal(Buffer.from(result.stderr).toString(), 'oops\n');
    equal(result.exit_code, 4);
    const endless = { container_id: id, cmd: options.shell('sleep 3600'), timeout: 0.1 };
    await rejects(bench.runtime.execSync(endless), (error) => errorCodeOf(error) === 'EXEC_TIMEOUT');
    const missing = { container_id: id, cmd: ['/missing'], timeout: 0 };
    await rejects(bench.runtime.execSync(missing), (error) => errorCodeOf(error) === 'EXEC_FAILED');
  });

  test('exec connects a command either to stdin, stdout and stderr or to a resizable terminal', async (bench) => {
    const { streaming } = bench.opened.node;
    const id = await bench.create(await bench.runPod(), 'sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    const cmd = options.shell('cat; echo oops >&2; exit 4');
    const command = await streaming.exec({ container_id: id, cmd, tty: false, stdin: true });
    command.stdin?.end('through');
    const outputs = [text(command.stdout), text(command.stderr ?? command.stdout)];
    deepEqual([...(await Promise.all(outputs)), await command.ended], ['through', 'oops\n', 4]);
    const untilSized = options.shell(
      'until stty size 2>/dev/null | grep -q "30 90"; do sleep 0.1; done; test -t 1 && echo sized',
    );
    const terminal = await streaming.exec({ container_id: id, cmd: untilSized, tty: true, stdin: true });
    terminal.resize({ height: 30, width: 90 });
    deepEqual([await text(terminal.stdout), await terminal.ended], ['sized\r\n', 0]);
  });

  test('a client that attaches to a container receives its output and can write to its stdin', async (bench) => {
    const { streaming } = bench.opened.node;
    const id = await bench.create(await bench.runPod(), `${echoScript}; while read line; do :; done`, {
      stdin: true,
    });
    await bench.runtime.startContainer({ container_id: id });
    const visitor = await streaming.attach({ container_id: id, stdin: true });
    let answer = '';
    for await (answer of echoesOf(visitor, 'one\n')) if (answer.endsWith('\n')) break;
    equal(answer, 'heard one\n');
    visitor.leave();
    equal(await bench.stateOf(id), 'CONTAINER_RUNNING');
  });

  test("execSync runs a command as the container's user and in the container's working directory", async (bench) => {
    const { uid, gid } = options.otherUser ?? { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
    const securityContext = { run_as_user: { value: uid }, run_as_group: { value: gid } };
    const report = 'echo "$(id -u) $(id -g) $(id -G)"; pwd -P';
    const id = await bench.create(await bench.runPod(), `${report}; exec sleep 3600`, {
      ...(options.otherUser && { linux: { security_context: securityContext } }),
    });
    await bench.runtime.startContainer({ container_id: id });
    const lines = await logHolds(bench, id, '/');
    const { stdout } = await bench.runtime.execSync({ container_id: id, cmd: options.shell(report), timeout: 0 });
    deepEqual(Buffer.from(stdout).toString().trimEnd().split('\n'), lines);
    if (options.otherUser) equal(lines[0], `${uid} ${gid} ${gid}`);
  });

  test('a container and the commands executed in it start with only the file descriptors 0, 1 and 2', async (bench) => {
    // The expected output includes descriptor 3, which `ls` itself opens to read the directory.
    const cmd = options.shell('echo $(ls /proc/self/fd)');
    const id = await bench.create(await bench.runPod(), 'echo $(ls /proc/self/fd); exec sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    deepEqual(await logHolds(bench, id, '0 1 2'), ['0 1 2 3']);
    const { stdout } = await bench.runtime.execSync({ container_id: id, cmd, timeout: 0 });
    equal(Buffer.from(stdout).toString(), '0 1 2 3\n');
    for (const tty of [false, true]) {
      const command = await bench.opened.node.streaming.exec({ container_id: id, cmd, tty, stdin: tty });
      equal((await text(command.stdout)).trim(), '0 1 2 3');
    }
  });

  test('the standard streams of a container and of exec commands are pipes that any user can reopen through /dev', async (bench) => {
    const { otherUser: user } = options;
    const linux = user && { security_context: { run_as_user: { value: user.uid }, run_as_group: { value: user.gid } } };
    const reopen = 'for n in 1 2; do echo "out $n" > /dev/stdout; echo "err $n" > /dev/stderr; done';
    const report = `${reopen}; test -c /dev/stdin && test -p /dev/stdout && test -p /dev/stderr && echo pipes >&2`;
    const id = await bench.create(await bench.runPod(), `${report}; exec sleep 3600`, linux && { linux });
    await bench.runtime.startContainer({ container_id: id });
    await logHolds(bench, id, 'out 2');
    deepEqual([...(await logHolds(bench, id, 'pipes'))].sort(), ['err 1', 'err 2', 'out 1', 'out 2', 'pipes']);
    const probe = await bench.runtime.execSync({ container_id: id, cmd: options.shell(report), timeout: 0 });
    const outputs = [probe.stdout, probe.stderr].map((bytes) => Buffer.from(bytes).toString());
    deepEqual(outputs, ['out 1\nout 2\n', 'err 1\nerr 2\npipes\n']);
    // The `sleep` makes sure that the client has already closed stdin when `cat` reopens it.
    const cmd = options.shell('sleep 0.1; cat /dev/stdin > /dev/stdout');
    const command = await bench.opened.node.streaming.exec({ container_id: id, cmd, tty: false, stdin: true });
    command.stdin?.end('x');
    command.stderr?.resume();
    deepEqual([await text(command.stdout), await command.ended], ['x', 0]);
  });

  if (options.isolates) isolation(test);

  test("a pod's port is reachable both at the pod IP and through dialPod", async (bench) => {
    const port = await reservePort();
    const sandboxId = await bench.runPod();
    const id = await bench.create(sandboxId, '', { command: options.greeter(port) });
    await bench.runtime.startContainer({ container_id: id });
    const { status } = await bench.runtime.podSandboxStatus({ pod_sandbox_id: sandboxId });
    const target = { host: status.network.ip, port };
    equal(await greeting(bench.opened.node, target), 'hello');
    const within = await bench.opened.node.streaming.dialPod({ pod_sandbox_id: sandboxId, port });
    equal((await text(within)).trimEnd(), 'hello');
    within.destroy();
    await bench.runtime.stopContainer({ container_id: id, timeout: 0 });
    await rejects(bench.opened.node.dial(target), (error) => errorCodeOf(error) === 'ECONNREFUSED');
  });

  test("listContainerStats reports a container's CPU and memory usage only while the container runs", async (bench) => {
    // The script avoids `exec`, because a runtime may identify a container's processes by their environment variables,
    // which are unreadable during an exec.
    const busy = 'i=0; while [ $i -lt 300000 ]; do i=$((i+1)); done; echo done; sleep 3600 & wait';
    const id = await bench.create(await bench.runPod(), busy);
    await bench.runtime.startContainer({ container_id: id });
    await logHolds(bench, id, 'done');
    const { stats } = await bench.opened.node.stats.listContainerStats({ filter: { id } });
    deepEqual(
      stats.map(({ attributes }) => attributes.id),
      [id],
    );
    ok((stats[0]?.cpu.usage_core_nano_seconds.value ?? 0n) > 0n);
    ok((stats[0]?.memory.working_set_bytes.value ?? 0) > 0);
    await bench.runtime.stopContainer({ container_id: id, timeout: 0 });
    deepEqual((await bench.opened.node.stats.listContainerStats({ filter: { id } })).stats, []);
  });

  test('writableLayer reports the size of the files that a container has written', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'head -c 2000000 /dev/zero > file; exec sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    // Poll, because some runtimes measure disk usage only every few seconds.
    const { stats } = bench.opened.node;
    await until(async () => (await stats.writableLayer({ container_id: id })).bytes >= 2_000_000);
  });

  test('closing a runtime leaves its containers running, and a new runtime adopts them', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'echo ready; exec sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    await logHolds(bench, id, 'ready');
    await bench.opened.node.close();
    const { containers } = await bench.opened.reopen();
    equal((await containers.containerStatus({ container_id: id })).status.state, 'CONTAINER_RUNNING');
    await containers.stopContainer({ container_id: id, timeout: 0 });
    equal((await containers.containerStatus({ container_id: id })).status.state, 'CONTAINER_EXITED');
  });

  test('a reopened runtime has the log and exit code of a container that exited while the runtime was closed', async (bench) => {
    const program = 'read -r line; sleep 0.3; echo "$line"; exit 9';
    const id = await bench.create(await bench.runPod(), `echo ready; ${program}`, { stdin: true });
    await bench.runtime.startContainer({ container_id: id });
    const visitor = await bench.opened.node.streaming.attach({ container_id: id, stdin: true });
    visitor.stdin?.write('final line\n');
    const { log_path: path } = (await bench.runtime.containerStatus({ container_id: id })).status;
    await bench.opened.node.close();
    await until(() => readFile(path, 'utf8'), { includes: 'final line' });
    visitor.leave();
    const next = createBench(options, { ...bench.opened, node: await bench.opened.reopen() });
    await next.ended(id);
    const { status } = await next.runtime.containerStatus({ container_id: id });
    deepEqual([status.exit_code, status.reason], [9, 'Error']);
  });

  test('a container that a reopened runtime has adopted supports attach and exec', async (bench) => {
    // The container waits for a second line on stdin before it exits, because containerd can lose output that is
    // written just before an exit. containerd disconnects an attached client from all streams when stderr ends, even if
    // stdout has more data.
    const id = await bench.create(await bench.runPod(), `${echoScript}; read -r line; exit 5`, { stdin: true });
    await bench.runtime.startContainer({ container_id: id });
    await bench.opened.node.close();
    const node = await bench.opened.reopen();
    const { stdout } = await node.containers.execSync({ container_id: id, cmd: options.shell('echo in'), timeout: 0 });
    equal(Buffer.from(stdout).toString(), 'in\n');
    const visitor = await node.streaming.attach({ container_id: id, stdin: true });
    visitor.stderr?.resume();
    let answer = '';
    for await (answer of echoesOf(visitor, 'one\n')) if (answer.endsWith('\n')) visitor.stdin?.write('two\n');
    equal(answer, 'heard one\n');
    visitor.leave();
    await createBench(options, { ...bench.opened, node }).ended(id);
    equal((await node.containers.containerStatus({ container_id: id })).status.exit_code, 5);
  });

  test("stopPodSandbox stops the sandbox's containers, and createContainer then fails for that sandbox", async (bench) => {
    const sandboxId = await bench.runPod();
    const id = await bench.create(sandboxId, 'sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    await bench.runtime.stopPodSandbox({ pod_sandbox_id: sandboxId });
    equal(await bench.stateOf(id), 'CONTAINER_EXITED');
    const { status } = await bench.runtime.podSandboxStatus({ pod_sandbox_id: sandboxId });
    equal(status.state, 'SANDBOX_NOTREADY');
    await rejects(bench.create(sandboxId, 'true'), (error) => errorCodeOf(error) === 'SANDBOX_NOT_READY');
  });

  test('removePodSandbox removes the sandbox and its containers, and stop and remove calls are idempotent', async (bench) => {
    const { runtime } = bench;
    const sandboxId = await bench.runPod();
    const id = await bench.create(sandboxId, 'sleep 3600');
    await runtime.startContainer({ container_id: id });
    await runtime.removePodSandbox({ pod_sandbox_id: sandboxId });
    deepEqual((await runtime.listPodSandbox({})).items, []);
    deepEqual((await runtime.listContainers({})).containers, []);
    await rejects(
      runtime.containerStatus({ container_id: id }),
      (error) => errorCodeOf(error) === 'CONTAINER_NOT_FOUND',
    );
    const request = { pod_sandbox_id: sandboxId };
    await rejects(runtime.podSandboxStatus(request), (error) => errorCodeOf(error) === 'SANDBOX_NOT_FOUND');
    await runtime.stopContainer({ container_id: id, timeout: 1 });
    await runtime.removeContainer({ container_id: id });
    await runtime.stopPodSandbox(request);
    await runtime.removePodSandbox(request);
  });

  test('removeContainer stops and removes a running container', async (bench) => {
    const id = await bench.create(await bench.runPod(), 'sleep 3600');
    await bench.runtime.startContainer({ container_id: id });
    await bench.runtime.removeContainer({ container_id: id });
    deepEqual((await bench.runtime.listContainers({})).containers, []);
  });

  test('a container that exceeds its memory limit is killed and reports OOMKilled', async (bench) => {
    const pod = await bench.runPod();
    // This script doubles a shell variable until the process is killed.
    const program = 'x=0123456789; while :; do x=$x$x; done';
    const linux = { resources: { memory_limit_in_bytes: 64 * 2 ** 20 } };
    const greedy = await bench.create(pod, program, { linux });
    const modest = await bench.create(pod, 'sleep 3600', { linux, metadata: { name: 'modest', attempt: 0 } });
    await bench.runtime.startContainer({ container_id: modest });
    await bench.runtime.startContainer({ container_id: greedy });
    await bench.ended(greedy);
    const readStatus = async () => (await bench.runtime.containerStatus({ container_id: greedy })).status;
    await until(async () => options.reportsOomLate !== true || (await readStatus()).reason === 'OOMKilled');
    const status = await readStatus();
    deepEqual([status.reason, status.exit_code], ['OOMKilled', 137]);
    equal(await bench.stateOf(modest), 'CONTAINER_RUNNING');
  });

  test('getContainerEvents reports that a container was created, started, stopped and deleted, in that order', async (bench) => {
    const controller = new AbortController();
    const events = bench.runtime.getContainerEvents({ signal: controller.signal })[Symbol.asyncIterator]();
    const id = await bench.create(await bench.runPod(), 'exit 0');
    await bench.runtime.startContainer({ container_id: id });
    await bench.ended(id);
    await bench.runtime.removeContainer({ container_id: id });
    const seen: ContainerEventResponse[] = [];
    while (seen.length < 4) {
      const next = await events.next();
      if (next.done === true) break;
      seen.push(next.value);
    }
    controller.abort();
    ok(seen.every((event) => event.container_id === id));
    deepEqual(
      seen.map((event) => event.container_event_type.replace(/^CONTAINER_|_EVENT$/g, '')),
      ['CREATED', 'STARTED', 'STOPPED', 'DELETED'],
    );
    equal((await events.next()).done, true);
  });
}

/** Registers the tests for runtimes in which each container has its own filesystem, PID namespace and capabilities. */
function isolation(test: (title: string, run: (bench: Bench) => Promise<void>) => void): void {
  test("a paused container's processes and exec commands stand still until it is resumed", async (bench) => {
    const { streaming } = bench.opened.node;
    const ticker = 'while :; do echo tick; sleep 0.01; done';
    const container = { container_id: await bench.create(await bench.runPod(), `(${ticker}) & wait`) };
    await bench.runtime.startContainer(container);
    const command = await streaming.exec({ ...container, cmd: ['sh', '-c', ticker], tty: false, stdin: false });
    let chunks = 0;
    command.stdout.on('data', () => chunks++);
    await until(() => chunks > 0);
    const count = async () => ({ lines: (await logHolds(bench, container.container_id, 'tick')).length, chunks });
    await count();
    for (const paused of [false, true, true]) await streaming.setPaused({ ...container, paused });
    const still = await until(async () => {
      const [before, after] = [await count(), await delay(500).then(count)];
      return before.lines === after.lines && before.chunks === after.chunks && after;
    });
    await streaming.setPaused({ ...container, paused: false });
    await until(async () => (await count()).lines > still.lines + 5 && chunks > still.chunks + 5);
    await streaming.setPaused({ ...container, paused: true });
    await bench.runtime.stopContainer({ ...container, timeout: 0 });
    await command.ended;
  });

  let attempts = 0;
  /**
   * Returns a new attempt number and log path. These must be unique among a pod's containers, even across its
   * sandboxes.
   */
  const another = (): Partial<ContainerConfig> => {
    const attempt = ++attempts;
    return { metadata: { name: 'main', attempt }, log_path: `main/${attempt}.log` };
  };
  const linesOf = async (bench: Bench, program: string, security: SecurityContext): Promise<readonly string[]> => {
    const id = await bench.create(await bench.runPod(), `${program}; echo end; exec sleep 3600`, {
      ...another(),
      linux: { security_context: security },
    });
    await bench.runtime.startContainer({ container_id: id });
    return (await logHolds(bench, id, 'end')).filter((line) => line !== 'end');
  };
  const capabilities = (added: readonly string[], dropped: readonly string[]) => ({
    capabilities: { add_capabilities: added, drop_capabilities: dropped },
  });

  test("a slow client that attaches in lossless mode before a container's program starts receives all of the container's output", async (bench) => {
    const program = 'read -r word; echo "$word" >&2; yes "$(printf %0999d 0)" | head -n 12000';
    const id = await bench.create(await bench.runPod(), program, { stdin: true, stdin_once: true, start_gate: true });
    await bench.runtime.startContainer({ container_id: id });
    const client = await bench.opened.node.streaming.attach({ container_id: id, stdin: true, lossless: true });
    client.stdin?.end('\nfirst\n');
    const errors = text(client.stderr ?? client.stdout);
    // Delay reading. Without backpressure, the container would write all its 12 MB during this pause.
    await logHolds(bench, id, 'first');
    await delay(300);
    deepEqual([(await text(client.stdout)).length, await errors, await client.ended], [12_000_000, 'first\n', 0]);
  });

  test("the runtime's exec call can run a command as another user, and its signal call signals the container's main process", async (bench) => {
    const { streaming } = bench.opened.node;
    const security_context = { run_as_user: { value: 1234 }, run_as_group: { value: 1235 } };
    const program = 'trap "exit 6" USR1; echo ready; sleep 3600 & wait';
    const container_id = await bench.create(await bench.runPod(), program, { linux: { security_context } });
    await bench.runtime.startContainer({ container_id });
    await logHolds(bench, container_id, 'ready');
    const cmd = ['/bin/sh', '-c', 'test -t 0 || cat; echo $(id -u) $(id -g); exit 3'];
    for (const tty of [false, true]) {
      const command = await streaming.exec({ container_id, cmd, tty, stdin: true, user: '0:0' });
      if (!tty) command.stdin?.end();
      deepEqual([await text(command.stdout), await command.ended], [tty ? '0 0\r\n' : '0 0\n', 3]);
    }
    await streaming.signal({ container_id, signal: 'SIGUSR1' });
    await bench.ended(container_id);
    equal((await bench.runtime.containerStatus({ container_id })).status.exit_code, 6);
  });

  test('a container has exactly the capabilities that its security context requests', async (bench) => {
    const report = 'while read name value; do case $name in CapEff:) echo $value ;; esac; done </proc/self/status';
    const cases = [
      [capabilities([], []), '00000000a80425fb'],
      [capabilities([], ['ALL']), '0000000000000000'],
      [capabilities(['NET_ADMIN', 'CHOWN'], ['ALL']), '0000000000001001'],
      [capabilities(['NET_ADMIN'], ['NET_RAW', 'SYS_CHROOT']), '00000000a80015fb'],
    ] as const;
    for (const [security, effective] of cases) deepEqual(await linesOf(bench, report, security), [effective]);
  });

  test('the runtime applies no_new_privs and readonly_rootfs to a container', async (bench) => {
    const report =
      'while read name value; do case $name in NoNewPrivs:) echo $value ;; esac; done </proc/self/status; ' +
      '(echo x >/made) 2>/dev/null && echo written || echo refused';
    deepEqual(await linesOf(bench, report, { no_new_privs: true, readonly_rootfs: true }), ['1', 'refused']);
    deepEqual(await linesOf(bench, report, { no_new_privs: false }), ['0', 'written']);
  });

  test("a container sees another container's processes only with the PID namespace mode TARGET or POD", async (bench) => {
    const { runtime, sandboxConfig } = bench;
    const lookFor =
      'for f in /proc/[0-9]*/cmdline; do read -r line <$f; echo "$line"; done 2>/dev/null; echo end; sleep 3600';
    const see = async (sandboxId: string, pid: NamespaceMode, target: string): Promise<boolean> => {
      const options = { pid, ...(pid === 'TARGET' && { target_id: target }) };
      const id = await bench.create(sandboxId, lookFor, {
        ...another(),
        linux: { security_context: { namespace_options: options } },
      });
      await runtime.startContainer({ container_id: id });
      return (await logHolds(bench, id, 'end')).some((line) => line.includes('4242'));
    };
    const begin = async (sandboxId: string, pid: NamespaceMode): Promise<string> => {
      const id = await bench.create(sandboxId, 'echo ready; sleep 4242', {
        ...another(),
        linux: { security_context: { namespace_options: { pid } } },
      });
      await runtime.startContainer({ container_id: id });
      await logHolds(bench, id, 'ready');
      return id;
    };
    const apart = await bench.runPod();
    const target = await begin(apart, 'CONTAINER');
    equal(await see(apart, 'CONTAINER', target), false);
    equal(await see(apart, 'TARGET', target), true);
    const linux = { security_context: { namespace_options: { pid: 'POD' as const } } };
    const config = { ...sandboxConfig, metadata: { ...sandboxConfig.metadata, attempt: 99 }, linux };
    const { pod_sandbox_id: shared } = await runtime.runPodSandbox({ config });
    const other = await begin(shared, 'POD');
    equal(await see(shared, 'POD', other), true);
    await runtime.stopContainer({ container_id: other, timeout: 0 });
    equal((await runtime.containerStatus({ container_id: other })).status.exit_code, 137);
  });
}

export { type ComplianceOptions, createBench } from './compliance-bench.ts';
