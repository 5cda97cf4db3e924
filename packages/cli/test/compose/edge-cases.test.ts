/** Tests Compose commands against a fake cluster whose pods are slow, incomplete or unreachable. */
import { failure, flotilla, output, rows, start } from '../support/flotilla.ts';
import { serviceLabel } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { stackServices, toObjectName } from '@flotilla/compose';
import { oneOffKey } from '@flotilla/compose/project';
import t from 'tap';
import { enableAddon } from '@flotilla/compose/commands/session/session';
import { pod, serveApi } from '../support/api.ts';
import { container, endExec, serveProject } from '../support/compose.ts';
import { emptyHome } from '../support/home.ts';
import { scriptSession } from '../support/scripted-session.ts';

t.afterEach(emptyHome);

const namespace = 'shop';
const job = toObjectName(oneOffKey('job'));

void t.test('compose up prints no progress of a pending start after an exit has ended the command', async (t) => {
  const { statuses, exit } = await serveProject(t, { job: {}, slow: {} });
  statuses['slow'] = { phase: 'Waiting' };
  const up = start('compose up --abort-on-container-exit');
  for (const line of [/job-1 /, /job {2}Started/, /slow {2}Waiting/]) await up.printed(line);
  await exit('job', 3);
  const { code, stderr } = await up.ended;
  t.equal(code, 3);
  t.strictSame(stderr.match(/Aborting.*|slow .*/g), [
    'slow  Waiting',
    'Aborting on container exit',
    'slow  Stopping',
    'slow  Stopped',
  ]);
});

void t.test('a command waits for the compose add-on, and says so', async (t) => {
  const { client: api } = await serveApi(t);
  const interrupt = new AbortController();
  const { session, listWaits } = scriptSession([], { api, signal: interrupt.signal });
  const enabled = enableAddon(session);
  await until(() => listWaits().includes('the compose add-on has not started: see `flotilla status`'));
  interrupt.abort();
  await t.rejects(enabled, { message: /aborted/ });
});

void t.test('compose run waits for pods that report no container state yet, and then for its ports', async (t) => {
  const { api, statuses } = await serveProject(t, { web: {} });
  statuses[job] = { phase: 'Waiting', message: 'no room' };
  const run = start('compose run -d -p 80 --name job web');
  await run.printed(/no room/);
  const metadata = { namespace, labels: { [serviceLabel]: job } };
  const states = [{}, { containerStatuses: [] }, { containerStatuses: [{ name: 'app' }] }, container({ running: {} })];
  await api.put(...states.map((status, index) => pod(`p${index}`, { metadata, status })));
  await api.setStatus('StackService', { namespace, name: job }, { message: 'no port' });
  await run.printed(/no port/);
  const ports = [{ target: 80, published: 30080 }];
  await api.setStatus('StackService', { namespace, name: job }, { phase: 'Ready', message: null, ports });
  const progress = ['Waiting: no room', 'Waiting: no port', '127.0.0.1:30080->80/tcp'];
  t.strictSame(await run.ended, {
    code: 0,
    stdout: 'job\n',
    stderr: progress.map((text) => ` Container job  ${text}\n`).join(''),
  });
});

void t.test('compose run exits with 137 if another command removes its attached container', async (t) => {
  const cluster = await serveProject(t, { web: {} });
  const run = start('compose run -T --interactive=false --name job web');
  await until(() => cluster.executions.length > 0);
  await cluster.api.client.resource(stackServices).delete({ namespace, name: job });
  t.strictSame(await run.ended, { code: 137, stdout: '', stderr: '' });
});

void t.test('compose stop leaves a pre_stop hook to the node if it loses the connection to the replica', async (t) => {
  const cluster = await serveProject(t, { web: { pre_stop: [{ command: 'flush' }] } });
  await output('compose up -d');
  cluster.onExec = (socket) => endExec(socket, 5);
  t.equal(
    rows(await failure('compose stop')).at(-1),
    'flotilla: pre_stop of service web exited with code 5, so the service was not stopped; `compose kill web` ends it without the hook',
  );
  cluster.onExec = (socket) => socket.close();
  t.match(rows((await flotilla('compose stop')).stderr), [
    ' Service web  Stopping',
    ' Service web  Running pre_stop',
    /^warning: pre_stop of service web is left to its node: \w/,
    ' Service web  Stopped',
  ]);
});

void t.test('compose kill stops a service instead of signaling it if a replica has yet to start', async (t) => {
  const { api, statuses, executions, service } = await serveProject(t, { none: {}, half: { scale: 2 } });
  statuses['none'] = { phase: 'Running' };
  await output('compose up -d');
  await api.setStatus('Pod', { namespace, name: 'half-p2' }, container({ waiting: {} }));
  t.equal((await flotilla('compose kill -s HUP none')).stderr, 'No container to kill\n');
  for (const [name, signal] of [
    ['none', 'kill'],
    ['half', 'SIGKILL'],
  ] as const) {
    t.equal((await flotilla(`compose kill -s ${signal} ${name}`)).stderr, ` Service ${name}  Killed\n`);
    t.strictSame([(await service(name)).spec.stopped, executions], [true, []]);
  }
});

void t.test('compose wait reports every replica, and returns the last exit code that is not 0', async (t) => {
  const { exit } = await serveProject(t, { a: {}, b: {} });
  await output('compose up -d');
  await exit('a', 3);
  await exit('b', 0);
  const stdout = 'container "shop-a-1" exited with status code 3\ncontainer "shop-b-1" exited with status code 0\n';
  t.strictSame(await flotilla('compose wait a b'), { code: 3, stdout, stderr: '' });
});

void t.test('compose logs skips the containers that have not run, and follows COMPOSE_ANSI', async (t) => {
  const { api } = await serveProject(t, { web: { scale: 3 } });
  await output('compose up -d');
  await api.setStatus('Pod', { namespace, name: 'web-p1' }, container({ waiting: {} }, { lastState: {} }));
  await api.setStatus('Pod', { namespace, name: 'web-p2' }, { containerStatuses: null });
  const env = { COMPOSE_ANSI: 'always' };
  t.equal(await output('compose logs -n all', { env }), '\x1b[36mweb-3  | \x1b[0mlog\n');
  t.equal(await output('compose --ansi never logs', { env }), 'web-3  | log\n');
});

void t.test('compose ls counts replicas by state, and lists a stopped project only with --all', async (t) => {
  await serveProject(t, { web: { scale: 2 } });
  await output('compose create');
  t.equal(await output('compose ls --format json'), '[]\n');
  t.match(await output('compose ls -a'), / created\(2\) /);
  t.equal(await output('compose ls -aq --format json --filter name=x --filter name=op$'), 'shop\n');
  t.match(await failure('compose ls --filter name=('), /^--filter: Invalid regular expression/);
});
