/** Tests the commands, flags and spellings of Docker Compose that scripts use beside `up` and `down`. */
import { until } from '@flotilla/base/test/support/until';
import { failure, flotilla, output, rows, start } from '../support/flotilla.ts';
import { readFileSync } from 'node:fs';
import { pods } from '@flotilla/api';
import t from 'tap';
import { rewriteArguments } from '../../dist/compose/command-line/docker-syntax.js';
import { createProgram } from '../../dist/program.js';
import { type TestApi, buildListObject } from '../support/api.ts';
import { useOwnImageStore } from '../support/clusters.ts';
import { container, endExec, serveProject } from '../support/compose.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);

const shop = { db: {}, web: { depends_on: ['db'] } };

async function startWatching({ requests }: TestApi, line: string) {
  requests.length = 0;
  const command = start(line);
  await until(() => requests.filter(({ query }) => query['watch']).length >= 2);
  return command;
}

void t.test("each command and flag of Docker Compose's help is defined, or is refused with a reason", async (t) => {
  const group = (await createProgram({ screen: {}, env: {} } as never)).commands.find(
    (one) => one.name() === 'compose',
  );
  // In this list, a flag that takes a value ends with `=`. A conformance test compares it with the real program.
  const list = readFileSync(new URL('../../test/compose/docker-flags.txt', import.meta.url), 'utf8');
  for (const line of list.trim().split('\n')) {
    const [path = '', ...flags] = line.split(/ (?=-)/);
    const command = path === 'compose' ? group : group?.commands.find((one) => path === `compose ${one.name()}`);
    const defined = command?.options.flatMap(({ short, long, required }) =>
      [short, long].map((flag) => (required ? `${flag}=` : flag)),
    );
    const others = defined ? flags.filter((flag) => !defined.includes(flag)).map((flag) => `${path} ${flag}`) : [path];
    for (const words of others)
      t.match(await failure(words), /does not support the (flag|command) '.*': .{20,}/, words);
  }
});

void t.test("Docker's spellings of flags are rewritten, but not values or a container's command", async (t) => {
  const program = await createProgram({ screen: {}, env: {} } as never);
  const cases = {
    '-f=a.yaml down -t=0 -v=false': '-f a.yaml down -t 0',
    'up web --build=true --menu=false --typo=false': 'up web --build --typo=false',
    'down --remove-orphans=0': 'down --remove-orphans=false',
    'run -de A=false -eB=true -i=0 web --rm=false -e=1':
      'run -de A=false -eB=true --interactive=false web --rm=false -e=1',
    '-p run logs a -n=3': '-p run logs a -n 3',
  };
  for (const [line, expected] of Object.entries(cases))
    t.equal(rewriteArguments(program, ['compose', ...line.split(' ')]).join(' '), `compose ${expected}`);
});

void t.test('compose version needs neither a project nor a cluster', async (t) => {
  t.match(await output('compose version --short'), /^\d+\.\d+\.\d+\n$/);
  t.match(JSON.parse(await output('compose version -f json')), { version: /^v\d/, flotilla: /^\d/ });
  t.match(await flotilla('compose --compatibility version'), {
    stdout: /^Docker Compose version v/,
    stderr: '--compatibility is ignored',
  });
  t.equal(await output('compose --version'), await output('compose version'));
});

void t.test('compose create starts nothing and stops only changed services, and scale recreates nothing', async (t) => {
  const { started, service, writeFile } = await serveProject(t, shop);
  await output('compose create');
  t.strictSame(started, []);
  t.match(await flotilla('compose --progress quiet start --wait'), { code: 0, stderr: /^$/ });
  const { task } = (await service('db')).spec;
  writeFile({ ...shop, web: { ...shop.web, command: 'new' } });
  await output('compose up --no-start');
  t.equal((await service('web')).spec.stopped, true);
  await output('compose scale db=3');
  t.hasStrict((await service('db')).spec, { task, replicas: 3 });
  await output('compose up -d --no-recreate --scale db=2');
  t.hasStrict((await service('db')).spec, { task, replicas: 2 });
  await output('compose up -d --always-recreate-deps web');
  t.notSame((await service('db')).spec.task, task);
});

void t.test('compose port, ps, images and top describe the running replicas', async (t) => {
  const cluster = await serveProject(t, { web: { expose: [80, '53/udp'] } });
  useOwnImageStore(t);
  t.match(await failure('compose port web 80'), 'is not running');
  await output('compose up -d');
  await cluster.api.setStatus(
    'StackService',
    { namespace: 'shop', name: 'web' },
    { ports: [{ target: 80, published: 8080 }] },
  );
  t.equal(await output('compose port web 80'), '127.0.0.1:8080\n');
  t.equal(await output('compose ps --format {{.Ports}}'), '53/udp, 127.0.0.1:8080->80/tcp\n');
  t.match(await failure('compose port --protocol udp web 80'), 'does not publish port 80/udp');
  t.strictSame(rows(await output(['compose', 'ps', '--format', 'table {{.Service}}\\t{{json .State}}'])), [
    'SERVICE | STATE',
    'web | "running"',
  ]);
  t.equal(await output('compose ps --filter status=exited --format {{.Service}}'), '');
  t.match(await failure('compose ps --format {{.Typo}}'), 'Typo is not one of');
  t.match(await failure('compose ps --format {{end}}'), '--format takes');
  t.match(JSON.parse(await output('compose images --format json')), [
    { ContainerName: 'shop-web-1', Repository: 'web', Tag: '1' },
  ]);
  cluster.onExec = (socket) => {
    socket.send(Buffer.from('\x0133\n7 (a) b) S 1 0 0 0 0 0 0 0 0 0 6000 100 0\nsleep 9 \n'));
    endExec(socket, 0);
  };
  t.equal(rows(await output('compose top'))[1], 'web | 1 | 33 | 7 | 1 | 00:01:01 | sleep 9');
});

void t.test("compose wait returns the service's exit code, also if the service exited before", async (t) => {
  const cluster = await serveProject(t, shop);
  t.match(await failure('compose wait web'), 'no container to wait for');
  await output('compose up -d');
  const waiting = await startWatching(cluster.api, 'compose wait web');
  await cluster.exit('db', 3);
  await cluster.exit('web', 7);
  t.equal((await waiting.ended).code, 7);
  t.equal((await flotilla('compose wait --down-project db')).code, 3);
  t.equal(await output('compose ps -a --services'), '');
});

void t.test('compose up SERVICE prints the attached logs, and Ctrl-C leaves the dependencies running', async (t) => {
  const { service } = await serveProject(t, shop);
  const up = start('compose up web --attach-dependencies --no-attach web');
  await up.printed(/db-1/);
  await up.printed(/web +Started/);
  t.notMatch((await up.pressCtrlC()).stdout, 'web-1');
  t.strictSame([(await service('db')).spec.stopped, (await service('web')).spec.stopped], [undefined, true]);
});

void t.test('pre_start hooks run in order before a service and its dependents, unless the service runs', async (t) => {
  const cluster = await serveProject(t, {
    ...shop,
    db: { pre_start: [{ command: 'a' }, { command: 'b', image: 'tool:1' }] },
  });
  async function endHook(index: number, code: number) {
    const name = await until(() => cluster.started[index]);
    await until(async () => (await cluster.service(name)).status?.phase === 'Ready');
    const { task } = (await cluster.service(name)).spec;
    await cluster.exit(name, code);
    return task;
  }
  const failing = failure('compose up -d');
  await endHook(0, 17);
  t.match(await failing, 'pre_start[0] of service db exited with code 17');
  const starting = output('compose start');
  t.hasStrict(
    [await endHook(1, 0), await endHook(2, 0)],
    [
      { image: 'db:1', command: ['a'] },
      { image: 'tool:1', command: ['b'] },
    ],
  );
  await starting;
  await output('compose up -d');
  t.strictSame(cluster.started.slice(3), ['db', 'web']);
  t.match(await failure('compose convert'), 'has pre_start hooks');
});

void t.test('COMPOSE_REMOVE_ORPHANS removes orphans unless the flag is false', async (t) => {
  const { writeFile } = await serveProject(t, shop);
  await output('compose up -d');
  writeFile({ db: {} });
  t.equal(await output('compose ps --services --orphans=false'), 'db\n');
  t.notMatch((await flotilla('compose up -d', { env: { COMPOSE_IGNORE_ORPHANS: 'True' } })).stderr, 'orphan');
  write('.env', 'COMPOSE_REMOVE_ORPHANS=1');
  t.match((await flotilla('compose up -d --remove-orphans=false')).stderr, 'found orphan');
  await output('compose up -d');
  t.equal(await output('compose ps --services'), 'db\n');
});

void t.test('only the services that are started need their env files and distinct container names', async (t) => {
  await serveProject(t, { a: { container_name: 'one' }, b: { container_name: 'one' }, c: { env_file: 'absent' } });
  await output('compose up -d a');
  t.match(await failure('compose up -d b'), 'is in use by service a');
  t.match(await failure('compose up -d c'), 'absent does not exist');
  t.match(await output('compose config --no-env-resolution --no-consistency --hash *'), /^(. \w{64}\n){3}$/);
  await output('compose down');
});

void t.test("an included project's secret comes from the variables of that project", async (t) => {
  await serveProject(t, {}, { include: [{ path: 'child.yaml', env_file: 'child.env' }] });
  write('child.yaml', { services: { a: { image: 'a', secrets: ['key'] } }, secrets: { key: { environment: 'KEY' } } });
  write('child.env', 'KEY=hidden');
  t.match(await output('compose convert'), btoa('hidden'));
});

void t.test(
  'a build first builds its service contexts, and down --rmi keeps images that are named or in use',
  async (t) => {
    const base = { build: { dockerfile_inline: 'FROM scratch\nCOPY compose.yaml /' } };
    const app = {
      image: 'app:1',
      build: { dockerfile_inline: 'FROM parent\nENV A=1', additional_contexts: { parent: 'service:base' } },
    };
    const { writeFile } = await serveProject(t, { base, app, worker: { image: 'app:1' } });
    useOwnImageStore(t);
    await output('compose build --pull app');
    await output('compose create worker');
    t.match((await flotilla('compose down --rmi all app')).stderr, 'app:1  Kept');
    await output('compose down --rmi local');
    t.strictSame((await output('image ls')).match(/app:1|shop-base/g), ['app:1']);
    writeFile({ base: app });
    t.match(await failure('compose build'), 'cycle: base -> base');
  },
);

void t.test('compose wait and events report the exit code of a replica that down removes', async (t) => {
  const { api } = await serveProject(t, { web: {} });
  const events = await startWatching(api, 'compose events --json');
  await output('compose up -d');
  const waiting = await startWatching(api, 'compose wait web');
  const at = { namespace: 'shop', name: 'web-p1' };
  const setFinalizers = (...finalizers: string[]) =>
    api.client.resource(pods).patch(at, { type: 'application/merge-patch+json', body: { metadata: { finalizers } } });
  await setFinalizers('example.com/running');
  const removal = output('compose down');
  await until(async () => (await output('compose ps -a --services')) === '');
  await api.setStatus('Pod', at, container({ terminated: { exitCode: 5 } }));
  await setFinalizers();
  await removal;
  t.hasStrict(await waiting.ended, { code: 5, stdout: 'container "shop-web-1" exited with status code 5\n' });
  await events.printed(/die/);
  t.match((await events.pressCtrlC()).stdout, /^.*"start".*"name":"shop-web-1".*\n.*"die".*"exitCode":"5".*\n$/);
});

void t.test('compose stats shows the usage of running replicas, and with --all also stopped ones', async (t) => {
  const { api } = await serveProject(t, shop);
  await output('compose up -d');
  await output('compose stop web');
  const containers = [{ name: 'app', usage: { cpu: '250m', memory: '3Mi' } }];
  api.routes.set(
    '/apis/metrics.k8s.io/v1beta1/namespaces/shop/pods',
    buildListObject({ metadata: { namespace: 'shop', name: 'db-p1' }, containers }),
  );
  t.strictSame(rows(await output('compose stats --no-stream')).slice(1), ['shop-db-1 | 25.00% | 3.0MiB']);
  t.strictSame(rows(await output('compose stats --no-stream -a web')).slice(1), ['shop-web-1 | -- | --']);
});

void t.test('compose logs --until omits later lines, and does not follow beyond that time', async (t) => {
  const { api } = await serveProject(t, { web: {} });
  await output('compose up -d');
  api.routes.set('/api/v1/namespaces/shop/pods/web-p1/log', '2020-01-01T00:00:00Z early\n2020-01-03T00:00:00Z late\n');
  t.equal(await output('compose logs -f --until 2020-01-02'), 'web-1  | early\n');
  t.equal(api.requests.at(-1)?.query['timestamps'], 'true');
  t.equal(await output('compose logs -t --until 2020-01-02'), 'web-1  | 2020-01-01T00:00:00Z early\n');
  t.match(await failure('compose logs --until soon'), '--until takes a time');
});

void t.test('compose -p NAME logs --follow includes a service that is added later', async (t) => {
  const { api } = await serveProject(t, shop);
  await output('compose up -d db');
  const logs = await startWatching(api, 'compose -p shop logs -f');
  await output('compose up -d');
  await logs.printed(/web-1/);
  await output('compose down');
  t.equal((await logs.ended).code, 0);
});

void t.test('compose run refuses an explicit terminal for piped input', async (t) => {
  await serveProject(t, shop);
  for (const flag of ['-it', '--no-tty=false'])
    t.match(await failure(`compose run ${flag} web`, { piped: 'text' }), 'stdin is not a terminal');
});
