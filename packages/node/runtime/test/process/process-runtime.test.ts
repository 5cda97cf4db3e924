/**
 * Tests the process runtime with real processes: the environment and volumes of containers, signals, pod IPs, and
 * recovery after the kubelet restarts or is killed.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { sized } from '@flotilla/base/test/support/test-run';
import type { ContainerConfig, ContainerStatus, RuntimeService } from '@flotilla/cri';
import { listDescendants, findMarked, sendSignal } from '@flotilla/linux';
import {
  containerConfig,
  createContainer,
  logTexts,
  openBench,
  processRuns,
  sandboxConfig,
  type RuntimeBench,
} from '../support/runtime-bench.ts';
import { whereAllowed } from '../support/sandbox-bench.ts';

const sh = (program: string): readonly string[] => ['/bin/sh', '-c', program];

function bench(test: Test): RuntimeBench {
  const opened = openBench();
  test.teardown(() => opened.close());
  return opened;
}

async function start(runtime: RuntimeService, sandboxId: string, config: ContainerConfig): Promise<string> {
  const id = await createContainer(runtime, sandboxId, config);
  await runtime.startContainer({ container_id: id });
  return id;
}

async function statusOf(runtime: RuntimeService, id: string): Promise<ContainerStatus> {
  return (await runtime.containerStatus({ container_id: id })).status;
}

function ended(runtime: RuntimeService, id: string): Promise<ContainerStatus> {
  return until(async () => {
    const status = await statusOf(runtime, id);
    return status.state === 'CONTAINER_EXITED' && status;
  });
}

/** Waits for the first line in the container's log, and returns it. */
async function firstLine(runtime: RuntimeService, id: string): Promise<string> {
  const { log_path: path } = await statusOf(runtime, id);
  return until(() => logTexts(path)[0]);
}

function fetchText(url: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get(url, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => (text += chunk.toString()));
      response.on('end', () => resolve(text));
    }).on('error', reject);
  });
}

t.test(
  "a process runtime container starts in its own directory with its pod's variables, and without the kubelet's secrets",
  needs('Linux'),
  async (t) => {
    process.env['KUBELET_SECRET'] = 'hidden';
    const { runtime, ...rest } = bench(t);
    const { pod_sandbox_id: pod } = await runtime.runPodSandbox({ config: sandboxConfig(rest, 'web-1') });
    const { status: sandbox } = await runtime.podSandboxStatus({ pod_sandbox_id: pod });
    const program = 'echo "$POD_IP $HOSTNAME $COLOUR $KUBELET_SECRET"; pwd; echo "$HOME/data"';
    const id = await start(
      runtime,
      pod,
      containerConfig(sh(program), { envs: [{ key: 'COLOUR', value: 'red' }], working_dir: 'data' }),
    );
    const status = await ended(runtime, id);
    const [variables, directory, expected] = logTexts(status.log_path);
    t.equal(variables, `${sandbox.network.ip} web-1 red `);
    t.equal(directory, expected);
  },
);

t.test(
  'the process runtime makes a volume available at its mount path, and rejects a path outside the container',
  async (t) => {
    const opened = bench(t);
    const volume = join(opened.directory, 'volume');
    mkdirSync(volume);
    writeFileSync(join(volume, 'greet.sh'), 'echo "hello from $(pwd -P)"');
    const { pod_sandbox_id: pod } = await opened.runtime.runPodSandbox({ config: sandboxConfig(opened) });
    const mounts = [{ container_path: '/app', host_path: volume, readonly: true }];
    const id = await start(
      opened.runtime,
      pod,
      containerConfig(['/bin/sh', 'greet.sh'], { mounts, working_dir: '/app' }),
    );
    t.same(logTexts((await ended(opened.runtime, id)).log_path), [`hello from ${volume}`]);
    const outside = containerConfig(sh('true'), {
      mounts: [{ container_path: '../x', host_path: volume, readonly: true }],
    });
    const bad = await createContainer(opened.runtime, pod, outside);
    await t.rejects(opened.runtime.startContainer({ container_id: bad }), { message: /outside the container/ });
  },
);

t.test(
  "in the process runtime, a Node.js server that listens on a wildcard address is bound to its pod's IP",
  needs('Linux'),
  async (t) => {
    const opened = bench(t);
    const port = await reservePort();
    const program = `require('http').createServer((q, r) => r.end(process.env.HOSTNAME)).listen(${port}, () => console.log('up'))`;
    const forms = [
      program,
      program.replace(`${port},`, `{ port: ${port} },`),
      program.replace(`${port},`, `${port}, '0.0.0.0',`),
    ];
    for (const [index, form] of forms.entries()) {
      const config = sandboxConfig(opened, `pod-${index}`);
      const { pod_sandbox_id: pod } = await opened.runtime.runPodSandbox({ config });
      const id = await start(opened.runtime, pod, containerConfig(['node', '-e', form]));
      t.equal(await firstLine(opened.runtime, id), 'up');
      const { status } = await opened.runtime.podSandboxStatus({ pod_sandbox_id: pod });
      t.equal(await fetchText(`http://${status.network.ip}:${port}`), `pod-${index}`, 'three pods share one port');
    }
  },
);

t.test(
  "the process runtime kills all of a container's processes, including daemons, when the container ends",
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const { runtime, ...rest } = bench(t);
    const { pod_sandbox_id: pod } = await runtime.runPodSandbox({ config: sandboxConfig(rest) });
    // The script waits until each child has become `sleep`, because a process has no readable environment in the middle
    // of an exec.
    const inBackground = (command: string): string =>
      `${command} & until [ "$(head -c 5 /proc/$!/cmdline)" = sleep ]; do sleep 0.01; done`;
    const program = `${inBackground('setsid sleep 3600')}; a=$!; ${inBackground('sleep 3600')}; echo "$a $!"; wait`;
    const id = await start(runtime, pod, containerConfig(sh(program)));
    const pids = (await firstLine(runtime, id)).split(' ').map(Number);
    t.ok(pids.length === 2 && pids.every(processRuns));
    await runtime.stopContainer({ container_id: id, timeout: 60 });
    t.notOk(pids.some(processRuns));

    const exiting = sh(`${inBackground('sleep 3600')}; echo $!; exit 5`);
    const short = await start(runtime, pod, containerConfig(exiting, { log_path: 'short/0.log' }));
    t.equal((await ended(runtime, short)).exit_code, 5);
    t.notOk(processRuns(Number(await firstLine(runtime, short))), 'also when it ends by itself');
  },
);

t.test(
  'the process runtime reports exit code 128 plus the signal number for a container that a signal killed',
  async (t) => {
    const { runtime, ...rest } = bench(t);
    const { pod_sandbox_id: pod } = await runtime.runPodSandbox({ config: sandboxConfig(rest) });
    const id = await start(runtime, pod, containerConfig(sh('kill -SEGV $$')));
    t.equal((await ended(runtime, id)).exit_code, 139);
  },
);

t.test(
  'the process runtime delivers the stop signal to a program that starts its own process group',
  needs('Linux'),
  async (t) => {
    const { runtime, ...rest } = bench(t);
    const { pod_sandbox_id: pod } = await runtime.runPodSandbox({ config: sandboxConfig(rest) });
    const program = 'trap "exit 7" TERM; echo ready; while :; do sleep 0.05; done';
    const id = await start(runtime, pod, containerConfig(['timeout', '3600', ...sh(program)]));
    await firstLine(runtime, id);
    await runtime.stopContainer({ container_id: id, timeout: 60 });
    t.equal((await statusOf(runtime, id)).exit_code, 7);
  },
);

t.test('the process runtime rejects a container without a command, and explains that it has no images', async (t) => {
  const { runtime, ...rest } = bench(t);
  const { pod_sandbox_id: pod } = await runtime.runPodSandbox({ config: sandboxConfig(rest) });
  await t.rejects(createContainer(runtime, pod, containerConfig([])), {
    code: 'INVALID_CONTAINER',
    message: /no images/,
  });
});

t.test(
  'the process runtime never assigns a pod IP twice, even across a restart, and reuses a freed IP last',
  needs('all of 127.0.0.0/8'),
  async (t) => {
    const opened = openBench('127.99.77.0/29');
    t.teardown(() => opened.close());
    const run = async (): Promise<{ id: string; ip: string }> => {
      const { pod_sandbox_id: id } = await opened.runtime.runPodSandbox({ config: sandboxConfig(opened) });
      return { id, ip: (await opened.runtime.podSandboxStatus({ pod_sandbox_id: id })).status.network.ip };
    };
    const first = await run();
    t.equal(first.ip, '127.99.77.1');
    await opened.runtime.removePodSandbox({ pod_sandbox_id: first.id });
    const addresses = [await run(), await run(), await run()].map(({ ip }) => ip);
    await opened.detach();
    opened.reopen();
    addresses.push((await run()).ip, (await run()).ip, (await run()).ip);
    t.same(
      addresses,
      [2, 3, 4, 5, 6, 1].map((last) => `127.99.77.${last}`),
    );
    await t.rejects(run(), { code: 'ADDRESSES_EXHAUSTED' });
  },
);

t.test('a second process runtime cannot open a data directory that is in use', (t) => {
  const opened = bench(t);
  t.throws(() => opened.reopen(), { code: 'DATA_DIR_IN_USE' });
  t.end();
});

t.test(
  'a container keeps running across a runtime restart, its log has each line exactly once, and it can still be stopped',
  async (t) => {
    const opened = bench(t);
    const { pod_sandbox_id: pod } = await opened.runtime.runPodSandbox({ config: sandboxConfig(opened) });
    const gate = join(opened.directory, 'gate');
    const program = `echo one; while [ ! -e ${gate} ]; do sleep 0.02; done; echo two; echo three >&2; exec sleep 3600`;
    const id = await start(opened.runtime, pod, containerConfig(sh(program)));
    t.equal(await firstLine(opened.runtime, id), 'one');
    await opened.detach();
    writeFileSync(gate, '');
    const next = opened.reopen();
    const status = await statusOf(next, id);
    t.equal(status.state, 'CONTAINER_RUNNING');
    await until(() => logTexts(status.log_path).length >= 3);
    t.same(logTexts(status.log_path).sort(), ['one', 'three', 'two']);
    await next.stopContainer({ container_id: id, timeout: 60 });
    t.match(await statusOf(next, id), { state: 'CONTAINER_EXITED', exit_code: 143, reason: 'Error' });
  },
);

t.test(
  'the containers of a killed process runtime keep running, and the next runtime adopts them',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const opened = bench(t);
    await opened.detach();
    const { runs, ends, unrecorded } = await startAndKill([opened.directory]);
    const pidOf = (id: string): number => recordedPid(opened.directory, id);
    t.ok(processRuns(pidOf(runs)), 'a killed kubelet kills nobody');
    process.kill(pidOf(ends), 'SIGKILL');
    await until(() => !processRuns(pidOf(ends)));
    // Reset the record to `starting`, as if the kubelet had died after spawning the process but before recording its
    // PID.
    const recordPath = join(opened.directory, 'runtime/containers', unrecorded, 'record.json');
    const unrecordedPid = pidOf(unrecorded);
    const record = JSON.parse(readFileSync(recordPath, 'utf8')) as Record<string, unknown>;
    writeFileSync(recordPath, JSON.stringify({ ...record, phase: { state: 'starting', startedAtMs: 1 } }));

    const next = opened.reopen();
    t.equal((await statusOf(next, runs)).state, 'CONTAINER_RUNNING');
    t.match(await ended(next, ends), { exit_code: 137, reason: 'ContainerStatusUnknown' });
    t.equal((await statusOf(next, unrecorded)).state, 'CONTAINER_RUNNING', 'found by its marker');
    t.equal(pidOf(unrecorded), unrecordedPid);
    await next.stopContainer({ container_id: unrecorded, timeout: 0 });
    t.notOk(processRuns(unrecordedPid));
  },
);

t.test(
  'at startup, the process runtime kills the processes of a container whose record is corrupt',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const opened = bench(t);
    const { pod_sandbox_id: pod } = await opened.runtime.runPodSandbox({ config: sandboxConfig(opened) });
    const id = await start(opened.runtime, pod, containerConfig(sh('echo $$; exec sleep 3600')));
    const pid = Number(await firstLine(opened.runtime, id));
    await opened.detach();
    writeFileSync(join(opened.directory, 'runtime/containers', id, 'record.json'), '{"damaged"');
    const next = opened.reopen();
    await until(() => !processRuns(pid));
    await t.rejects(next.containerStatus({ container_id: id }), { code: 'CONTAINER_NOT_FOUND' });
  },
);

t.test(
  'with endsWhenKilled, killing the process runtime also kills its containers',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    const opened = bench(t);
    await opened.detach();
    const ids = await startAndKill([opened.directory, 'ends']);
    for (const id of Object.values(ids)) await until(() => !processRuns(recordedPid(opened.directory, id)));
    t.match(await ended(opened.reopen(), ids.runs), { exit_code: 137 });
  },
);

/**
 * Starts a runtime in a separate process, lets it start three containers, and kills that process. Returns the IDs of
 * the containers.
 */
async function startAndKill(args: readonly string[]): Promise<Record<'runs' | 'ends' | 'unrecorded', string>> {
  const program = fileURLToPath(new URL('../support/runtime-process.js', import.meta.url));
  const kubelet = spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const [chunk] = (await once(kubelet.stdout, 'data')) as [Buffer];
  kubelet.kill('SIGKILL');
  await once(kubelet, 'exit');
  return JSON.parse(chunk.toString()) as Record<'runs' | 'ends' | 'unrecorded', string>;
}

function recordedPid(directory: string, id: string): number {
  const path = join(directory, 'runtime/containers', id, 'record.json');
  return (JSON.parse(readFileSync(path, 'utf8')) as { phase: { process: { pid: number } } }).phase.process.pid;
}

t.test(
  "listDescendants handles a chain of nested processes that is as long as a pod's process limit allows",
  whereAllowed,
  async (t) => {
    const length = sized({ small: 100, full: 4000 });
    const script = 'if [ $1 = 0 ]; then echo; read -r line; else sh -c "$0" "$0" $(($1 - 1)); fi; exit';
    const first = spawn('sh', ['-c', script, script, String(length)]);
    await once(first.stdout, 'data');
    t.equal(listDescendants(first.pid ?? 0).length, length);
    first.stdin.end();
    await once(first, 'exit');
  },
);

t.test(
  'when findMarked searches processes for an environment variable, it reads only the start of a huge environment in a nested PID namespace',
  whereAllowed,
  async (t) => {
    const variables = ['A', 'B'].map((name) => `${name}=${'x'.repeat(100_000)}`);
    const nested = ['unshare', '--user', '--map-root-user', '--pid', '--fork', 'unshare', '--pid', '--fork'];
    for (const [name, wrapper] of Object.entries({ plain: [], nested })) {
      const child = spawn('env', [...wrapper, 'env', ...variables, `MARK=${process.pid}/${name}`, 'cat']);
      t.teardown(() => void child.stdin.end());
      child.stdin.write('\n');
      await once(child.stdout, 'data');
    }
    t.same(
      findMarked('MARK', `${process.pid}/`).map(({ marker }) => marker),
      [`${process.pid}/plain`],
    );
  },
);

t.test('sendSignal does not throw if the process or process group does not exist', async (t) => {
  const beyondEveryPid = 2 ** 30;
  t.throws(() => process.kill(beyondEveryPid, 0), { code: 'ESRCH' });
  t.doesNotThrow(() => sendSignal(beyondEveryPid, 'SIGKILL'));
  t.doesNotThrow(() => sendSignal(-beyondEveryPid, 'SIGKILL'));
});

void t.test('on Windows, opening the process runtime fails with an error that recommends WSL', (t) => {
  t.intercept(process, 'platform', { value: 'win32' });
  t.throws(() => openBench(), { code: 'NOT_SUPPORTED', message: /WSL/ });
  t.end();
});
