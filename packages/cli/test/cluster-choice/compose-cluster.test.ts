/** Tests which cluster a Compose project uses, and the commands that start, stop and destroy the shared cluster. */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { copyFileSync, cpSync, existsSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { persistentVolumeClaims } from '@flotilla/api';
import type { StateDirectory } from '@flotilla/cluster';
import {
  readComposeRecords,
  sharedCluster,
  sharedClusterBase,
  writeComposeRecord,
  writePointer,
} from '@flotilla/local-cluster';
import t, { type Test } from 'tap';
import { addCluster, addMachine, markUp, recordProject } from '../support/clusters.ts';
import { serveProject } from '../support/compose.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

const { toStartRequest } = await import('../../dist/local-cluster/request.js');

t.afterEach(emptyHome);

const file = { name: 'shop', services: { db: { image: 'db:1', volumes: ['data:/data'] } }, volumes: { data: {} } };
const addShared = (): StateDirectory => addCluster('shared', sharedClusterBase());

function withShop(state: StateDirectory, directory = project): StateDirectory {
  write(`${directory}/compose.yaml`, file);
  writeComposeRecord(state, { name: 'shop', directory, volumes: ['shop_data'] });
  return state;
}

/** Marks a local cluster as running, with a fake API server behind it. */
async function serveAs(t: Test, state: StateDirectory) {
  const cluster = await serveProject(t, file.services, { volumes: file.volumes });
  delete process.env['KUBECONFIG'];
  copyFileSync(cluster.api.kubeconfig, markUp(state).kubeconfig);
  return cluster;
}

async function reported(line: string): Promise<string> {
  const { code, stderr } = await flotilla(line);
  if (code !== 0) throw new Error(stderr);
  return stderr;
}

void t.test('compose commands that create nothing start no cluster, and ignore ~/.kube/config', async (t) => {
  write('compose.yaml', file);
  write(`${home}/.kube/config`, 'not: [a kubeconfig');
  for (const line of [
    'down -v',
    'stop',
    'rm -f',
    'ps -q',
    'logs -f',
    'volumes -q',
    'ls -q',
    'images -q',
    'top',
    '-p other down',
  ])
    t.equal(await output(`compose ${line}`), '', line);
  t.equal(await failure('compose exec db ls'), 'project shop has no containers: `flotilla compose up` creates them');
  t.match(await failure('compose up what'), 'no such service');
  t.notOk(existsSync(`${home}/state`));
});

void t.test('compose up does not replace a chosen cluster, or the stopped cluster of its directory', async (t) => {
  write('compose.yaml', file);
  t.match(await failure('compose up', { env: { KUBECONFIG: 'absent' } }), 'absent');
  t.match(await failure('compose up --cluster dev'), 'cluster dev is not up');
  t.match(await failure('compose up --state-dir st'), 'no cluster is up in st');
  write(`${home}/blog/compose.yaml`, file);
  const base = recordProject(`${home}/blog`);
  addCluster('single', base);
  t.match(await failure('compose -f ../blog/compose.yaml up'), `no cluster is up in the project ${home}/blog`);
  writePointer(project, base.slice(-16));
  t.match(await failure('compose up'), 'It may be a copy of that project');
  addCluster('single');
  t.match(await failure('compose up'), `no cluster is up in the project ${project}`);
  t.notOk(existsSync(sharedClusterBase()));
});

void t.test('the shared cluster needs the sandbox, and a failed start ties no project to it', async (t) => {
  write('compose.yaml', file);
  write(process.argv[1] ?? '', `console.log(...process.argv.slice(2, 5));`);
  t.match(await failure('compose up'), /^the shared cluster did not start: .*\n`flotilla doctor`/);
  t.equal(readFileSync(sharedCluster().log('up'), 'utf8'), 'up --name shared\n');
  t.equal(await output('compose down'), '');
  const stateDir = sharedClusterBase();
  t.equal(toStartRequest({ stateDir, name: 'shared' }, stateDir).config.runtime, 'sandbox');
  t.throws(() => toStartRequest({ stateDir: '.flotilla', name: 'shared' }, home), /is reserved/);
});

void t.test('a project stays in the shared cluster after `flotilla up`, until its volumes are deleted', async (t) => {
  const shared = addShared();
  await serveAs(t, shared);
  t.match(
    await reported('compose up -d'),
    /^Using the cluster that your Compose projects share; `flotilla down shared`/,
  );
  t.match(await output('get pvc -n shop -o name'), 'data');
  await reported('compose down');
  const own = addCluster('single');
  const { started } = await serveAs(t, own);
  await reported('compose up -d');
  t.match(
    await failure('compose up -d', { env: { KUBECONFIG: own.kubeconfig } }),
    /does not have project shop.*\n +--cluster shared +# has it from .*\n +--cluster single +# starts with empty/,
  );
  rmSync(shared.running);
  t.match(await failure('compose down -v'), /^the shared cluster is not up/);
  t.strictSame(started, []);
  markUp(shared);
  t.match(
    await reported('compose up -d --cluster single'),
    'another cluster (--cluster shared) has a volume shop_data',
  );
  t.match(await failure('compose down -v'), /^several clusters have project shop/);
  await reported('compose down -v --cluster shared');
  t.equal(await output('compose ps --services'), 'db\n');
});

void t.test('compose up stops in a directory that may have been moved away from its own cluster', async (t) => {
  withShop(addCluster('single', recordProject(`${home}/old`)), `${home}/old`);
  renameSync(`${home}/old/compose.yaml`, 'compose.yaml');
  t.match(await failure('compose -p shop down -v'), /^it is unclear/);
  rmSync(`${home}/old`, { recursive: true });
  t.match(await failure('compose up'), /^it is unclear.*\n +--state-dir .* --cluster single .*\n +--cluster shared/);
});

void t.test(
  'a project stays in its cluster after `down`, although another project has the claim of its volume',
  async (t) => {
    const shared = addShared();
    const { api } = await serveAs(t, shared);
    await reported('compose up -d');
    await api.client.resource(persistentVolumeClaims).delete({ namespace: 'shop', name: 'data' });
    await reported('compose down');
    t.equal(readComposeRecords(shared).length, 1);
  },
);

void t.test('$KUBECONFIG does not move a project whose former directory is gone', async (t) => {
  withShop(addShared(), `${home}/old`);
  const own = addCluster('single');
  await serveAs(t, own);
  rmSync(`${home}/old`, { recursive: true });
  t.match(await failure('compose up -d', { env: { KUBECONFIG: own.kubeconfig } }), 'does not have project shop');
});

void t.test("compose up stops if the project's volumes are in a remote cluster or that of a machine", async (t) => {
  const server = addMachine('server');
  const { api } = await serveAs(t, server);
  const own = addCluster('single');
  for (const flags of [
    ['--kubeconfig', api.kubeconfig],
    ['--state-dir', server.root],
  ]) {
    await output(['compose', 'up', '-d', ...flags]);
    await output(['compose', 'down', ...flags]);
    const choices = new RegExp(`${flags[0]} .* # has it from .*\\n +--cluster single +# starts with empty`);
    t.match(await failure('compose up -d'), choices);
    t.match(await failure('compose up -d', { env: { KUBECONFIG: own.kubeconfig } }), choices);
    await output(['compose', 'down', '-v', ...flags]);
    t.match(await failure('compose up -d'), 'no cluster is up');
  }
});

void t.test(
  "compose commands stop while the disk with the project's cluster is missing, but not after `destroy`",
  async (t) => {
    const state = addCluster('single', `${home}/disk`);
    await serveAs(t, state);
    await reported('compose up -d --state-dir ../disk');
    rmSync(state.running);
    renameSync(`${home}/disk`, `${home}/unplugged`);
    t.match(await failure('compose ps'), /^it is unclear.*\n +--state-dir .*disk'? --cluster single/);
    renameSync(`${home}/unplugged`, `${home}/disk`);
    await output('destroy --yes --state-dir ../disk');
    t.equal(await output('compose ps -q'), '');
  },
);

void t.test('compose up warns once if another directory uses the same project name', async (t) => {
  await serveAs(t, withShop(addShared(), `${home}/first`));
  t.match(await reported('compose up -d'), `warning: ${home}/first is also project shop`);
  t.notMatch(await reported('compose up -d'), 'warning');
});

void t.test("a project's record follows its cluster to the directory that adopts it", async (t) => {
  const state = withShop(addCluster('single'));
  cpSync(project, `${home}/copy`, { recursive: true });
  write(`${state.root}/../project.json`, { path: `${home}/copy` });
  t.equal(readComposeRecords(state)[0]?.directory, `${home}/copy`);
});

void t.test(
  'down and destroy reach the shared cluster only by name, and destroy lists its projects first',
  async (t) => {
    const shared = withShop(addShared());
    t.match(await output('list'), /\nshared +down /);
    t.match(await failure('down'), /add:\n {4}--cluster shared$/);
    t.match(await failure('destroy --yes'), /add:\n {4}--cluster shared +# the cluster that Compose projects share$/);
    t.match(await failure('down'), /^this directory's Compose project is in the cluster that all your projects share/);
    t.match(await failure(['destroy', '--yes', '--state-dir', sharedClusterBase()]), 'so name it');
    t.equal(await failure('down shared'), 'cluster shared is not up: `flotilla up --name shared` starts it');
    const { code, stdout } = await flotilla('destroy shared');
    t.strictSame([code, rows(stdout).at(-1)], [1, `shop | ${project} | shop_data`]);
    t.match(await output('destroy shared --yes'), /shop_data\ncluster shared is destroyed/);
    t.notOk(existsSync(shared.root));
  },
);

void t.test('a start of the shared cluster passes on only warnings and problems', async (t) => {
  const { startSharedCluster } = await import('../../dist/local-cluster/start-shared.js');
  const texts = ['Warning: a\n', '  0.25 s  ! b\n', '  0.30 s  ready\n', 'no Warning: c\n'];
  write(
    process.argv[1] ?? '',
    `process.on('disconnect', () => process.exit());
    for (const text of ${JSON.stringify(texts)}) process.send({ type: 'output', text });
    process.send({ type: 'ready' });`,
  );
  const said: string[] = [];
  t.ok(await startSharedCluster({ signal: new AbortController().signal, report: (line) => said.push(line) }));
  t.strictSame(said, ['Warning: a', '0.25 s  ! b']);
});

void t.test('the shared cluster counts as a running cluster only if no kubeconfig is named', async (t) => {
  const { runningClusters } = await import('../../dist/cluster-choice/choose-cluster.js');
  markUp(addShared());
  t.strictSame(
    [{}, { KUBECONFIG: '/far' }].map((env) => runningClusters({ stateDir: '.flotilla', env }).length),
    [1, 0],
  );
});
