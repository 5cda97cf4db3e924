/** Tests how the supervisor starts, restarts and stops real Node.js child processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { systemClock, systemRandomness } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { daemonEnvironment } from '../dist/assembly/launch.js';
import { type ProcessEvent, type SupervisedProcess, startSupervisedProcess } from '@flotilla/base/daemon';
import { processIdentity } from '../dist/state/process-identity.js';

const child = fileURLToPath(new URL('support/trivial-child-process.js', import.meta.url));
const supervisor = fileURLToPath(new URL('support/trivial-supervisor-process.js', import.meta.url));

interface Watched {
  readonly supervised: SupervisedProcess;
  readonly events: readonly ProcessEvent[];
  /** Resolves with the next event of the given type. */
  next(type: ProcessEvent['type']): Promise<ProcessEvent>;
  readonly log: () => string;
}

function startChild(
  t: { teardown(end: () => Promise<void>): void },
  behaviour: string,
  { command = process.execPath, restart = true } = {},
): Watched {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-supervisor-'));
  const logFile = join(directory, 'child.log');
  const events: ProcessEvent[] = [];
  const waiting = new Set<(event: ProcessEvent) => void>();
  const supervised = startSupervisedProcess({
    spec: { name: 'child', command, args: [child, behaviour], env: process.env, logFile },
    clock: systemClock,
    randomness: systemRandomness,
    restart,
    onEvent(event) {
      events.push(event);
      for (const tell of waiting) tell(event);
    },
  });
  t.teardown(async () => {
    await supervised.close(0);
    rmSync(directory, { recursive: true });
  });
  return {
    supervised,
    events,
    log: () => readFileSync(logFile, 'utf8'),
    next: (type) =>
      new Promise((resolve) => {
        const tell = (event: ProcessEvent): void => {
          if (event.type !== type) return;
          waiting.delete(tell);
          resolve(event);
        };
        waiting.add(tell);
      }),
  };
}

void t.test(
  'a supervised child reports that it is ready, writes its output to its log file, and exits when it is closed',
  async (t) => {
    const { supervised, events, log } = startChild(t, 'ready');
    await supervised.ready;
    const { pid } = supervised;
    t.equal(supervised.state, 'ready');
    t.same(events, [{ type: 'ready', name: 'child', restarts: 0 }]);
    t.equal(log(), 'started\n');
    await supervised.close(60_000);
    t.equal(supervised.state, 'stopped');
    t.equal(processIdentity(pid ?? 0), undefined);
    await supervised.close(60_000);
  },
);

void t.test('a supervised child is restarted after it is killed and after it exits by itself', async (t) => {
  const { supervised, next } = startChild(t, 'ready');
  await supervised.ready;
  const first = supervised.pid ?? 0;
  const killed = next('ended');
  const again = next('ready');
  process.kill(first, 'SIGKILL');
  t.match(await killed, { how: 'was killed (SIGKILL)' });
  t.match(await again, { restarts: 1 });
  t.not(supervised.pid, first);

  const crashed = next('ended');
  const third = next('ready');
  process.kill(supervised.pid ?? 0, 'SIGUSR2');
  t.match(await crashed, { how: 'ended with code 3' });
  t.match(await third, { restarts: 2 });
});

void t.test(
  'a supervised child that fails to start is not retried, and its own error message is reported',
  async (t) => {
    const { supervised, events } = startChild(t, 'fail');
    await t.rejects(supervised.ready, { code: 'COMPONENT_FAILED', message: 'child: port 7 is in use' });
    t.equal(supervised.state, 'failed');
    t.same(events, []);
  },
);

void t.test('a supervised process fails with COMPONENT_FAILED if its command does not exist', async (t) => {
  const { supervised } = startChild(t, 'ready', { command: '/nowhere/node' });
  await t.rejects(supervised.ready, { code: 'COMPONENT_FAILED', message: /could not be run/ });
});

void t.test('a supervised child with restart set to false is not restarted after it is killed', async (t) => {
  const { supervised, next } = startChild(t, 'ready', { restart: false });
  await supervised.ready;
  const ended = next('ended');
  process.kill(supervised.pid ?? 0, 'SIGKILL');
  t.match(await ended, { how: 'was killed (SIGKILL)', againInMs: undefined });
  t.equal(supervised.state, 'ended');
});

void t.test('a supervised child that ignores SIGTERM is killed after its grace period', async (t) => {
  const { supervised } = startChild(t, 'stubborn');
  await supervised.ready;
  const { pid } = supervised;
  await supervised.close(50);
  t.equal(processIdentity(pid ?? 0), undefined);
});

void t.test('closing a supervised process while its restart is pending leaves no process running', async (t) => {
  const { supervised, next } = startChild(t, 'ready');
  await supervised.ready;
  const ended = next('ended');
  process.kill(supervised.pid ?? 0, 'SIGKILL');
  await ended;
  await supervised.close(0);
  t.equal(supervised.pid, undefined);
  t.equal(supervised.state, 'stopped');
});

void t.test('supervised children exit when their supervisor is killed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-supervisor-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const parent = spawn(process.execPath, [supervisor, child, join(directory, 'log')], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const [line] = (await once(parent.stdout, 'data')) as [Buffer];
  const pid = Number(line.toString());
  t.ok(processIdentity(pid));
  parent.kill('SIGKILL');
  await once(parent, 'exit');
  await until(() => processIdentity(pid) === undefined);
});

void t.test('processIdentity differs between processes, and is undefined for a PID that does not exist', (t) => {
  t.ok(processIdentity(process.pid));
  t.not(processIdentity(process.pid), processIdentity(process.ppid));
  t.equal(processIdentity(2 ** 30), undefined);
  t.end();
});

t.test(
  'daemonEnvironment keeps the root certificates only for components that connect to servers outside the cluster',
  async (t) => {
    const env = { NODE_EXTRA_CA_CERTS: '/more.pem', NODE_OPTIONS: '--trace-warnings' };
    t.strictSame(daemonEnvironment('kubelet', env), env);
    t.hasStrict(daemonEnvironment('dns', env), {
      NODE_EXTRA_CA_CERTS: undefined,
      NODE_OPTIONS: '--trace-warnings --use-openssl-ca',
    });
    const chosen = { NODE_OPTIONS: '--use-bundled-ca' };
    t.hasStrict(daemonEnvironment('dns', chosen), chosen, 'Node would refuse a second choice');
  },
);
