/** Tests `flotilla compose run` against a fake cluster. `test/e2e/compose/scripts.ts` runs real containers. */
import { type Options, failure, flotilla, output, start } from '../support/flotilla.ts';
import { serviceLabel } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { stackServices, toObjectName } from '@flotilla/compose';
import { oneOffKey } from '@flotilla/compose/project';
import t, { type Test } from 'tap';
import type { WebSocket } from 'ws';
import { pod } from '../support/api.ts';
import { container, endExec, serveProject } from '../support/compose.ts';
import { emptyHome } from '../support/home.ts';

t.afterEach(emptyHome);

const job = toObjectName(oneOffKey('job'));

void t.test('compose run --detach starts the dependencies and then a container, and prints its name', async (t) => {
  const { api, started, service, executions } = await serveProject(t, {
    db: {},
    other: {},
    web: { depends_on: ['db'] },
  });
  t.match(await flotilla('compose run -d --name job web echo -n'), {
    code: 0,
    stdout: /^job\n$/,
    stderr: 'Service db',
  });
  t.equal(await output('compose ps -a --format {{.Name}} web'), 'job\n');
  t.strictSame([started, executions], [['db', job], []]);
  const { oneOff, task } = (await service(job)).spec;
  t.strictSame([oneOff, task.networks?.[0]?.aliases], [{ service: 'web', attaches: false }, ['job']]);
  t.match(JSON.stringify(task), '["echo","-n"]');
  t.match(await failure('compose run -d --name job web'), /^the name job is in use: `compose rm web`/);
  for (const name of ['.a', 'a/b'])
    t.match(await failure(`compose run -d --name ${name} web`), /^a container's name may contain only/);
  t.hasStrict(await flotilla('compose run -dq web'), { code: 0, stderr: '' });
  t.match(started.at(-1), /shop-web-run-[\da-f]{12}/);
  t.equal((await api.keys('StackService')).length, 3);
});

void t.test('compose run honors --no-deps, --rm, --use-aliases, --pull and --remove-orphans', async (t) => {
  const { api, service, writeFile } = await serveProject(t, { orphan: {} });
  await output('compose up -d');
  writeFile({ db: {}, web: { depends_on: ['db'], pull_policy: 'always' } });
  await output('compose run -d --no-deps --rm --use-aliases --pull never --name job web');
  t.hasStrict((await service(job)).spec, {
    oneOff: { removeAfterSeconds: 5 },
    task: { pullPolicy: 'Never', networks: [{ aliases: ['job', 'web'] }] },
  });
  t.strictSame(await api.keys('StackService'), ['shop/orphan', `shop/${job}`]);
  await output('compose run -d --no-deps --remove-orphans --name next web');
  t.equal((await service(toObjectName(oneOffKey('next')))).spec.task.pullPolicy, 'Always');
  t.notOk((await api.keys('StackService')).includes('shop/orphan'));
});

void t.test('compose run removes a container that cannot start, and keeps its named volumes', async (t) => {
  const { api, statuses } = await serveProject(
    t,
    { web: { volumes: ['data:/data', '/scratch'] } },
    { volumes: { data: {} } },
  );
  for (const [status, reason] of [
    [{ phase: 'Failed', message: 'no node' }, 'no node'],
    [{ phase: 'Stopped' }, 'Stopped'],
  ] as const) {
    statuses[job] = status;
    t.equal(await failure('compose run --name job web'), `the container could not start: ${reason}`);
    t.strictSame([await api.keys('StackService'), await api.keys('PersistentVolumeClaim')], [[], ['shop/data']]);
  }
});

/** Starts `compose run`, and returns once it waits for its container. */
async function startWaiting(t: Test, flags: string) {
  const { api, statuses } = await serveProject(t, { web: {} });
  statuses[job] = { phase: 'Waiting', message: 'no room' };
  const command = start(`compose run ${flags} --name job web`);
  await command.printed(/^ Container job {2}Waiting: no room\n$/);
  return { api, command };
}

void t.test("compose run exits with a shell's code if its command is missing or not executable", async (t) => {
  for (const [flags, message, code, advice] of [
    ['-T', 'permission denied', 126, ''],
    ['-T', '"/bin/sh": No such file', 127, '; with containerd, `run` needs /bin/sh in the image, or --detach'],
    ['-d', '"/bin/sh": not found', 127, ''],
  ] as const) {
    const { api, command } = await startWaiting(t, flags);
    const status = container({ terminated: { reason: 'StartError', exitCode: 128, message } });
    await api.put(pod('p', { metadata: { namespace: 'shop', labels: { [serviceLabel]: job } }, status }));
    t.match(await command.ended, { code, stderr: `flotilla: the container could not start: ${message}${advice}\n` });
    t.strictSame(await api.keys('StackService'), []);
  }
});

void t.test('Ctrl-C removes a container that compose run waits for, unless it is detached', async (t) => {
  for (const [flags, kept] of [
    ['-T', 0],
    ['-d', 1],
  ] as const) {
    const { api, command } = await startWaiting(t, flags);
    t.strictSame([(await command.pressCtrlC()).code, (await api.keys('StackService')).length], [130, kept]);
  }
});

void t.test('compose run stops waiting for a container that has been removed', async (t) => {
  const { api, command } = await startWaiting(t, '-T');
  await api.client.resource(stackServices).delete({ namespace: 'shop', name: job });
  t.match(await command.ended, { code: 1, stderr: 'another command has removed the container' });
});

/** Starts `compose run`, and returns once it has attached. `nextExec` awaits the next command in the container. */
async function startAttached(t: Test, flags: string, web: object = {}, options: Options = {}) {
  const cluster = await serveProject(t, { web });
  const execs: { socket: WebSocket; line: string; stdin: string | null }[] = [];
  cluster.onExec = (socket, { searchParams: query }) =>
    void execs.push({ socket, line: query.getAll('command').join(' '), stdin: query.get('stdin') });
  const command = start(`compose run ${flags} --name job web`, options);
  const nextExec = () => until(() => execs.shift());
  const attachment = await nextExec();
  async function exit(code: number) {
    endExec(attachment.socket, 0);
    await cluster.exit(job, code);
    return command.ended;
  }
  return { api: cluster.api, command, attachment, nextExec, exit };
}

void t.test("compose run exits with its container's code, and removes the container only with --rm", async (t) => {
  for (const [flags, stdin, code, kept] of [
    ['--rm', 'true', 3, 0],
    ['--interactive=false', 'false', 0, 1],
  ] as const) {
    const { api, attachment, exit } = await startAttached(t, flags);
    t.strictSame([attachment.line, attachment.stdin], ['flotilla.dev/docker start', stdin]);
    t.strictSame(await exit(code), { code, stdout: '', stderr: '' });
    t.equal((await api.keys('StackService')).length, kept);
  }
});

void t.test('compose run keeps its container if the connection is lost, and says so', async (t) => {
  const { api, attachment, command } = await startAttached(t, '--rm');
  attachment.socket.close();
  t.match(await command.ended, { code: 1, stderr: /^warning: the container may still be running/ });
  t.strictSame(await api.keys('StackService'), [`shop/${job}`]);
});

void t.test('compose run forwards signals to its container, and the third Ctrl-C kills it', async (t) => {
  let send: ((name: NodeJS.Signals) => void) | undefined;
  const { command, nextExec, exit } = await startAttached(
    t,
    '-T',
    {},
    {
      forwardSignals(receive) {
        send = receive;
        return () => (send = undefined);
      },
    },
  );
  const receiver = send;
  const subscribed = () =>
    (['SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const).filter((name) =>
      process.listeners(name).some((one) => one === receiver),
    );
  t.equal(subscribed().length, 3);
  const hint = 'The container is still running; press Ctrl-C again to kill it\n';
  for (const [name, sent, stderr] of [
    ['SIGINT', 'SIGINT', ''],
    ['SIGTERM', 'SIGTERM', ''],
    ['SIGINT', 'SIGINT', hint],
    ['SIGINT', 'SIGKILL', hint],
    ['SIGHUP', 'SIGHUP', hint],
  ] as const) {
    send?.(name);
    const { socket, line } = await nextExec();
    t.strictSame([line, command.output.stderr], [`flotilla.dev/docker signal ${sent}`, stderr]);
    endExec(socket, name === 'SIGHUP' ? 1 : 0);
  }
  await command.printed(/warning: SIGHUP did not reach the container: the kubelet of node n does not support/);
  await exit(137);
  t.strictSame([send, subscribed()], [undefined, []]);
});

void t.test(
  "compose run warns about a failed post_start hook, but not about one that the container's exit ends",
  async (t) => {
    for (const [code, text, reason] of [
      [0, 'fine', ''],
      [undefined, '', ''],
      [2, '', 'exit code 2'],
      [2, `start${'x'.repeat(999)}\n`, 'x'.repeat(999)],
    ] as const) {
      const { command, nextExec, exit } = await startAttached(t, '-T', { post_start: [{ command: ['seed'] }] });
      const { socket, line } = await nextExec();
      t.match(line, 'seed');
      if (code !== undefined) endExec(socket, code, text);
      if (reason) await command.printed(/post_start/);
      t.hasStrict(await exit(0), { code: 0, stderr: reason && `warning: post_start has failed: ${reason}\n` });
    }
  },
);
