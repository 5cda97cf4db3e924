/**
 * Runs `flotilla up` with a whole cluster inside the test's process, and tests the other commands against that cluster.
 * No pod is ever started.
 */
import { until } from '@flotilla/base/test/support/until';
import { failure, flotilla, output, start } from '../support/flotilla.ts';
import { existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import t from 'tap';
import { workload } from '../support/api.ts';
import { project, write } from '../support/home.ts';

const { progressText } = await import('../../dist/local-cluster/foreground.js');

const map = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } });
const list = (...items: readonly object[]) => ({ apiVersion: 'v1', kind: 'List', items });
const initialObjects = write('initial.json', list(map('first'), map('first')));
const config = {
  name: 'dev',
  processes: 'one',
  ports: 'auto',
  runtime: 'process',
  initialObjects,
  store: { members: [{ name: 'store-1' }] },
  apiServers: [{ name: 'apiserver-1' }],
  schedulers: 1,
  controllers: 1,
  dns: 0,
  kubelets: [],
};
write('dev.json', config);
write('web.json', list(workload('Deployment', 'web', { nodeSelector: { place: 'nowhere' } }), map('Worse!')));
write('manifests/followed.json', map('followed'));

const up = start('up --config dev.json --apply web.json --manifests manifests');
t.teardown(up.pressCtrlC);
await up.printed(/^! the cluster is up/m);
const root = dirname((await output('kubeconfig --path')).trim());

void t.test(
  'flotilla up prints a few lines of progress, the manifests that it applied, and the suggested next commands',
  async (t) => {
    const parts = [
      /^ *\d+\.\d\d s {2}images will not run/m,
      /s {2}ready: elected, serving, and the first write was answered\n/,
      /^configmap\/first created\ndeployment\.apps\/web created$/m,
      /\n\nCluster dev is up after [\d.]+ s\. In another terminal:\n\n {4}export KUBECONFIG=[^]*Ctrl-C here does\n\nDashboard: http:\S+\nLogs: \S+\/dev\/logs\n! the cluster is up, but applying web\.json failed: .*"Worse!"/,
    ];
    for (const part of parts) t.match(up.output.stdout, part);
    t.notMatch(up.output.stdout, /^flotilla: |apiserver-1 is ready/m);
    await up.printed(/^applied manifests\/followed\.json$/m);
    t.match(await output('get cm -o name'), /first\n.*followed\n/);
    t.match(JSON.parse(readFileSync(`${root}/up.json`, 'utf8')), {
      sequence: 1,
      config: /dev\.json$/,
      manifests: /manifests$/,
    });
  },
);

void t.test(
  'flotilla up on a running cluster fails, and suggests the commands that stop it, show it or add a node',
  async (t) => {
    const hint = `cluster dev is up already (process ${process.pid}): \`flotilla down --cluster dev\` stops it, \`flotilla status --cluster dev\` shows it`;
    t.equal(await failure('up'), hint);
    t.equal(
      await failure('up --nodes 2', { env: { FLOTILLA_DETACHED: '1' } }),
      `${hint}, \`flotilla node add --cluster dev\` adds a node`,
    );
    t.match(await failure('up --apply absent.yaml'), 'absent.yaml', 'a manifest is read before anything starts');
    t.match(await failure(`up --registries ${write('registries.yaml', 'mirrors: 1')}`), 'registries.yaml');
  },
);

void t.test('flotilla up --detach succeeds on a running cluster only if the settings are the same', async (t) => {
  t.equal(await output('up --detach'), 'Cluster dev is up already.\n');
  t.match(await output(['up', '--detach', '--apply', write('later.json', map('later'))]), 'configmap/later created');
  t.match(await failure('up --detach --nodes 2'), 'but it was not started with this --nodes');
  write('dev.json', { ...config, schedulers: 2 });
  t.match(await failure('up --detach'), 'but its config has changed');
  write('dev.json', config);
});

void t.test('flotilla up --apply removes what the file has dropped', async (t) => {
  const apply = (data: object) => output(['up', '--detach', '--apply', write('less.json', { ...map('less'), data })]);
  await apply({ kept: '1', dropped: '2' });
  t.match(await apply({ kept: '1' }), 'configmap/less configured');
  t.strictSame((JSON.parse(await output('get configmap less -o json')) as { data: object }).data, { kept: '1' });
});

void t.test("flotilla status prints the cluster's problems before its store members, and exits with 1", async (t) => {
  write('manifests/broken.yaml', '{');
  await up.printed(/s {2}! .*broken\.yaml/);
  const { code, stdout: status } = await flotilla('status');
  t.equal(code, 1);
  t.match(
    status,
    new RegExp(
      `^cluster dev \\(\\S*dev\\.json\\) is up: https://\\S+, supervisor process ${process.pid}\nimages will not run.*\n(! .*\n  To do: .*\n)*! .*broken\\.yaml.*\n  To do: .*\n\nWorkloads are failing too:\n! Deployment default/web has 0 of 1 pods ready.*\n  To do: .*\n\nMEMBER `,
    ),
  );
  t.match(status, /\nChecked: the store, .*the creation of pods.*\.\n$/);
  const remote = await flotilla(`status --kubeconfig ${root}/kubeconfig`);
  t.match(remote, {
    code: 1,
    stdout:
      /^The cluster has no fault, but workloads are failing:\n! Deployment default\/web has 0 of 1[^]*\nELECTION +LEADER/,
  });
  const json = await flotilla('status -o json');
  t.hasStrict(JSON.parse(json.stdout), { healthy: false, cluster: 'dev' });
  t.match(json.stdout, /"code": "workload-down",\s+"subject": "deployment\/default\/web"/);
  t.not((await flotilla('status --timeout 0')).stderr, '');
});

void t.test('flotilla delete on a Deployment also removes its ReplicaSets and pods', async (t) => {
  t.match(await until(() => output('get pods')), /^NAME +READY +STATUS +RESTARTS +AGE\nweb-/);
  await output('delete deployment web');
  await until(() => output('get pods,rs -o name'), { equals: '' });
});

void t.test('the node subcommands add, stop, start and remove a node of a local cluster', async (t) => {
  t.equal(await failure('node add --label disk'), '--label: disk is not of the form key=value');
  t.equal(
    await output('node add --label disk=ssd,empty= --label zone=a --taint own=yes:NoSchedule'),
    'node node-1 is Ready\n',
  );
  t.hasStrict(JSON.parse(await output('get node node-1 -o json')), {
    metadata: { labels: { disk: 'ssd', empty: '', zone: 'a' } },
  });
  t.match(await output('get node node-1 -o yaml'), /key: own\b/);
  t.equal(await output('node stop node-1'), 'node node-1 is stopped; it becomes NotReady when its lease expires\n');
  t.equal(await output('node start node-1', { env: { KUBECONFIG: `${root}/kubeconfig` } }), 'node node-1 is Ready\n');
  const spec = {
    nodeName: 'node-1',
    terminationGracePeriodSeconds: 0,
    containers: [{ name: 'app', image: 'none', command: ['true'], envFrom: [{ configMapRef: { name: 'absent' } }] }],
  };
  await output(['apply', '-f', write('bare.json', { ...map('bare'), kind: 'Pod', spec })]);
  const refused = await flotilla('node remove node-1');
  t.match(refused, { code: 1, stderr: /^ {2}default\/bare$[^]*confirm with --yes/m });
  t.notMatch(refused.stdout, /draining|stopped/, 'the question comes before any change');
  t.match(
    await output('node remove node-1 --yes'),
    /s {2}stopped node-1; `node add node-1` brings it back\nnode node-1 is removed\n$/,
  );
});

void t.test('flotilla chaos checks its arguments first, and leaves the words after -- alone', async (t) => {
  for (const [args, stderr] of [
    ['npm test', /'npm' is not a component/],
    ['--', /a command must follow --/],
    ['--seed x', /Give a number from 0/],
    ['--report /nonexistent/a.svg', /--report .*ENOENT/],
    ['--report a.png', /must end with .svg/],
    ['scheduler -- store --help -- x', /needs 2 replicas of the scheduler/],
  ] as const)
    t.match(await flotilla(`chaos ${args}`), { code: 1, stderr }, args);
});

void t.test('flotilla chaos refuses a cluster whose control plane components are not replicated', async (t) => {
  t.match(await flotilla('chaos'), { code: 1, stdout: /^$/, stderr: /cluster dev has no replicas/ });
});

void t.test('Ctrl-C makes flotilla up stop the cluster and its dashboard proxy, and exit with 0', async (t) => {
  const [, link = ''] = await up.printed(/Dashboard: (\S+)/);
  t.equal((await up.pressCtrlC()).code, 0);
  t.equal(existsSync(`${root}/running.json`), false);
  await until(() => fetch(link).then(() => false, Boolean));
});

void t.test('a rejected initial object keeps back --apply and the manifest folder, but no other one', async (t) => {
  // The first `up` has changed to the cluster's state directory.
  process.chdir(project);
  write('initial.json', list(map('Bad!'), map('policy')));
  write('held/waiting.json', map('waiting'));
  write('applied.json', map('applied'));
  const again = start('up --config dev.json --apply applied.json --manifests held');
  t.teardown(again.pressCtrlC);
  await again.printed(/^! the cluster is up, but initial objects .*"Bad!".*applied\.json was not applied/m);
  t.match(await failure('up --detach --apply applied.json'), /initial objects .*"Bad!"/);
  const names = await output('get cm -o name');
  t.match(names, /\/policy$/m);
  t.notMatch(names, /\/(applied|waiting)$/m);
  write('initial.json', list(map('policy')));
  await again.printed(/^applied held\/waiting\.json$/m);
});

void t.test('progressText formats each event of a supervised process, such as a restart, as one line', async (t) => {
  const line = (event: object, serves?: string) =>
    progressText({ type: 'process', event: { name: 'dns', ...event }, serves } as never);
  t.strictSame(
    [
      line({ type: 'ready', restarts: 1 }),
      line({ type: 'ended', how: 'was killed', againInMs: 99.6 }),
      line({ type: 'ended', how: 'was killed' }),
      progressText({ type: 'process', event: { name: 'dns', type: 'ready', restarts: 0 }, serves: ':53' } as never),
      progressText({ type: 'stopping', text: 'waiting for 1 pod' }),
    ],
    [
      'dns is back',
      'dns was killed; starting it again in 100 ms',
      'dns was killed',
      'dns is ready on :53',
      'waiting for 1 pod',
    ],
  );
});
