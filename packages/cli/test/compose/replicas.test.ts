/** Tests the Compose commands that describe, signal and remove single replicas and containers of `compose run`. */
import { failure, flotilla, output, rows, start } from '../support/flotilla.ts';
import { copyFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import { toObjectName } from '@flotilla/compose';
import { oneOffKey } from '@flotilla/compose/project';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { findLoweredLimits } from '@flotilla/compose/commands/session/local-machine';
import type { TestApi } from '../support/api.ts';
import { addMachine, useOwnImageStore } from '../support/clusters.ts';
import { container, endExec, serveProject } from '../support/compose.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);

const [web, webPod] = [
  { namespace: 'shop', name: 'web' },
  { namespace: 'shop', name: 'web-p1' },
];
const lines = async (words: string) => rows(await output(`compose ${words}`));
const reported = async (words: string) => (await flotilla(`compose ${words}`)).stderr;

void t.test('--index names a replica by its number, also after a lower one has exited', async (t) => {
  const { api, exit, executions } = await serveProject(t, { web: { scale: 3 } });
  await output('compose up -d');
  await exit('web', 1);
  await api.setStatus('StackService', web, { ports: [{ target: 80, published: 8080 }] });
  for (const index of [2, 3]) await output(`compose exec --index ${index} web work`);
  t.strictSame(
    executions.map(({ pod }) => pod),
    ['web-p2', 'web-p3'],
  );
  t.strictSame(await lines('port web 80 --index 3'), ['127.0.0.1:8080']);
  for (const words of ['exec --index 1 web work', 'port web 80 --index 1'])
    t.equal(await failure(`compose ${words}`), 'replica 1 of service web is not running');
  t.match(await failure('compose cp --index 1 web:/a a'), 'replica 1 of service web has no container');
});

void t.test('compose ps, port, images and volumes give scripts the details of a replica', async (t) => {
  const services = {
    web: { image: 'host:5000/web', expose: [90] },
    db: { image: `db:16@sha256:${'0'.repeat(64)}`, volumes: ['data:/data'] },
  };
  const { api } = await serveProject(t, services, { volumes: { data: {} } });
  await output('compose up -d');
  useOwnImageStore(t);
  const ports = [
    { target: 80, published: 8080 },
    { target: 53, published: 5353, protocol: 'UDP', hostIP: '::1' },
  ];
  await api.setStatus('StackService', web, { ports });
  await api.setStatus('Pod', webPod, container({ running: {} }, { ready: false, imageID: 'sha256:abc' }));
  t.hasStrict(JSON.parse(await output('compose ps web --filter status=running --format json')), {
    Pod: 'web-p1',
    Health: 'starting',
    Publishers: [
      { URL: '', TargetPort: 90, PublishedPort: 0, Protocol: 'tcp' },
      { URL: '127.0.0.1', TargetPort: 80, PublishedPort: 8080, Protocol: 'tcp' },
      { URL: '::1', TargetPort: 53, PublishedPort: 5353, Protocol: 'udp' },
    ],
  });
  t.equal(await failure('compose ps --filter name=a'), '--filter takes status=STATUS, not name=a');
  t.strictSame(await lines('port web 53 --protocol UDP'), ['[::1]:5353']);
  t.match(await failure('compose port web 81'), 'it publishes 127.0.0.1:8080->80/tcp, [::1]');
  t.match(await failure('compose port db 80'), /it publishes none$/);
  t.match(await failure('compose port web 80 --index 2'), 'replica 2 of service web is not running');
  t.strictSame((await lines('images')).toSorted(), [
    'CONTAINERNAME | REPOSITORY | TAG | ID',
    'shop-db-1 | db | 16',
    'shop-web-1 | host:5000/web | latest | sha256:abc',
  ]);
  t.strictSame(await lines('images -q'), ['abc']);
  t.strictSame(await lines('volumes web db --format {{.Name}}\\n{{.Status}}'), ['data', 'in use']);
  t.equal(await output('compose volumes web -q'), '');
  t.match(await output('compose --ansi always logs web'), '\x1b[36mweb-1');
  t.match(await output('compose logs web --since 86400.25'), 'sinceTime=1970-01-02');
});

void t.test('compose events reports every exit and start, even those between two updates of a pod', async (t) => {
  const { api } = await serveProject(t, { web: {}, db: {} });
  const events = start('compose events web');
  await until(() => api.requests.filter(({ query }) => query['watch']).length >= 2);
  await output('compose up -d');
  await events.printed(/start/);
  const exited = (exitCode: number) => ({ terminated: { exitCode } });
  for (const [status, code] of [
    [container({ running: {} }, { restartCount: 1, lastState: exited(2) }), 2],
    [container({ waiting: {} }, { restartCount: 1, lastState: exited(3) }), 3],
    [container(exited(4), { restartCount: 2 }), 4],
  ] as const) {
    await api.setStatus('Pod', webPod, status);
    await events.printed(new RegExp(`exitCode=${code}`));
  }
  const replica = 'web-p1 (image=web:1, name=shop-web-1';
  t.strictSame(
    rows((await events.pressCtrlC()).stdout.replaceAll(/^\S+Z container /gm, '')),
    [2, 3, 4].flatMap((code) => [`start ${replica})`, `die ${replica}, exitCode=${code})`]),
  );
  t.equal(await output('compose events --until 1h'), '');
});

void t.test('compose kill signals a service that would not restart, and orphans only on request', async (t) => {
  const { executions, exit, service, writeFile } = await serveProject(t, { web: {}, orphan: {} });
  await output('compose up -d');
  writeFile({ web: {} });
  const killing = reported('kill -s 9');
  await until(() => executions.length);
  await exit('web', 137);
  t.strictSame([await killing, (await service('web')).spec.stopped], [' Service web  Killed\n', undefined]);
  t.equal(await reported('kill'), 'No container to kill\n');
  t.equal(await reported('kill -s 19 --remove-orphans'), ' Service orphan  Sent 19\n');
  t.strictSame(
    executions.map(({ pod, command }) => `${pod} ${command.at(-1)}`),
    ['web-p1 9', 'orphan-p1 19'],
  );
});

void t.test('a container of compose run serves exec, keeps its volume, and outlives a plain down', async (t) => {
  const { api, executions, exit } = await serveProject(
    t,
    { web: { volumes: ['data:/data'] }, db: {} },
    { volumes: { data: {} } },
  );
  const job = toObjectName(oneOffKey('job'));
  await output('compose run -d --name job web');
  t.strictSame([await output('compose ps --services'), await output('compose ps -a --services')], ['', 'web\n']);
  await output('compose exec -d web work', { piped: 'unread' });
  t.match(executions, [{ pod: `${job}-p1`, command: ['sh', '-c', /&$/, 'sh', 'work'], input: { length: 0 } }]);
  t.match(await failure('compose exec --index 1 web work'), 'is not running');
  t.match(await failure('compose cp web:/a .'), 'service web has no container');
  t.match(await failure('compose cp --all web:/a .'), `the shell of ${job}-p1`);
  t.equal(await reported('down db'), '');
  t.equal(
    await reported('down -v'),
    'warning: containers of `run` are left (job): --remove-orphans removes them\n Volume data  Kept: it is still in use\n',
  );
  await exit(job, 1);
  t.match(await reported('up -d db'), /found orphan services \(.*job\)/);
  t.strictSame(await lines('rm -f'), ['Going to remove job, with the files outside volumes and bind mounts']);
  t.strictSame(await api.keys('StackService'), ['shop/db']);
});

void t.test('compose top names a process without a command line, and needs a shell in the image', async (t) => {
  const cluster = await serveProject(t, { web: {} });
  await output('compose up -d');
  cluster.exitCode = 127;
  t.equal(await failure('compose top'), 'top needs sh and tr in the image of service web');
  cluster.onExec = (socket) => {
    socket.send(Buffer.from('\x010\n12 (gone) Z 1 0 0 0 0 0 0 0 0 0 720000 0 0\n \n'));
    endExec(socket, 0);
  };
  t.strictSame(await lines('top'), [
    'SERVICE | # | UID | PID | PPID | TIME | CMD',
    'web | 1 | 0 | 12 | 1 | 02:00:00 | [gone]',
  ]);
});

/** Runs a Compose command, and returns the image and the policy of each pull that it asks a node for. */
async function listPulls({ requests }: TestApi, words: string): Promise<string[]> {
  requests.length = 0;
  await output(`compose ${words}`);
  const pulls = JSON.stringify(requests).matchAll(/"image":"([^"]+)","imagePullPolicy":"(\w+)"/g);
  return [...pulls].map(([, image, policy]) => `${image} ${policy}`).sort();
}

void t.test('nodes pull only the images that their runtime needs and lacks, unless the policy is always', async (t) => {
  const services = { stored: {}, absent: {}, idle: { scale: 0 } };
  const { api, writeFile } = await serveProject(t, services);
  const running = (runtime: string) => ({
    conditions: [{ type: 'Ready', status: 'True' }],
    nodeInfo: { containerRuntimeVersion: `${runtime}://1` },
  });
  write('Dockerfile', 'FROM scratch\nLABEL a=b');
  await output('image build . -t stored:1 --image-dir images');
  await api.put({ kind: 'Node', metadata: { name: 'n' }, status: running('process') });
  const up = 'up -d --image-dir images';
  t.strictSame(await listPulls(api, up), []);
  await api.setStatus('Node', { name: 'n' }, running('sandbox'));
  t.strictSame(await listPulls(api, up), ['absent:1 IfNotPresent', 'idle:1 IfNotPresent']);
  writeFile({ stored: { pull_policy: 'always' }, absent: { pull_policy: 'always' }, twin: { image: 'absent:1' } });
  t.strictSame(await listPulls(api, up), ['absent:1 Always', 'stored:1 Always']);

  copyFileSync(api.kubeconfig, addMachine('server').kubeconfig);
  const pull = 'pull twin --state-dir ../server';
  t.strictSame(await listPulls(api, pull), ['absent:1 Always']);
  t.strictSame(await listPulls(api, `${pull} --policy missing`), ['absent:1 IfNotPresent']);
  t.match(await failure(`compose ${pull} --registries file`), '--registries does not apply here');
});

void t.test("findLoweredLimits warns about each ulimit above the session's hard limit", async (t) => {
  override(t, process, 'platform', 'linux');
  const warnings = (name: string, hard: number) =>
    findLoweredLimits(new Map([['web', { spec: { task: { ulimits: [{ name, hard }] } } } as never]]), () => [5, 10]);
  t.strictSame([warnings('fsize', 10), warnings('nofile', -1)], [[], []]);
  for (const hard of [11, -1])
    t.strictSame(warnings('fsize', hard), [
      'the ulimit fsize of service web is lowered to 10, the hard limit of your session',
    ]);
});

void t.test('no command writes an archive to a terminal', async (t) => {
  await serveProject(t, { web: {} });
  override(t, process.stdout, 'isTTY', true);
  for (const line of ['compose export web', 'image save web --image-dir images', 'volume export data'])
    t.match(await failure(line), /^refusing to write an archive to a terminal/, line);
});
