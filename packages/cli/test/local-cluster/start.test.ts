/**
 * Tests what `flotilla up` does before a cluster runs: it resolves the project's clusters, reuses the flags of the last
 * start, and launches a background process or a service.
 */
import { until } from '@flotilla/base/test/support/until';
import { failure, output, start } from '../support/flotilla.ts';
import { cpSync, existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { shippedConfig } from '@flotilla/cluster';
import t from 'tap';
import { addCluster, addMachine, markUp, recordProject, startProcess } from '../support/clusters.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

const { formatFindings } = await import('../../dist/local-cluster/doctor.js');
const { nextSteps } = await import('../../dist/local-cluster/foreground.js');
const { toStartRequest } = await import('../../dist/local-cluster/request.js');
const { serviceSpec, takeServiceFlags } = await import('../../dist/local-cluster/service.js');
const { settledBase } = await import('../../dist/local-cluster/settle-project.js');

/**
 * Replaces the background process of `--detach` with a script that sends these messages. If it has sent any, the script
 * keeps running until it is disconnected or its file is rewritten.
 */
function backgroundSends(...messages: readonly object[]): void {
  const script = `console.log(process.env.FLOTILLA_DETACHED, ...process.argv.slice(2));
    const messages = ${JSON.stringify(messages)};
    if (messages.length > 0) {
      process.on('disconnect', () => process.exit());
      require('fs').watch(__filename, () => process.exit());
    }
    for (const message of messages) process.send(message);`;
  write(process.argv[1] ?? '', script);
}
t.beforeEach(() => backgroundSends({ type: 'ready' }));
t.afterEach(emptyHome);

const [single, local] = [shippedConfig('single'), shippedConfig('local')];

function request(flags: object = {}) {
  const { state, config, start, resetsNodes } = toStartRequest({ stateDir: '.flotilla', ...flags }, '/base');
  const { name, processes, kubelets, store, manifests, images } = config;
  return {
    root: state.root,
    start,
    resetsNodes,
    name,
    processes,
    nodes: kubelets.length,
    members: store.members.length,
    manifests,
    registries: images.registries,
  };
}

void t.test(
  'the first flotilla up uses the built-in single config, with the node and member counts from the flags',
  async (t) => {
    t.hasStrict(request(), {
      root: '/base/single',
      processes: 'one',
      nodes: 1,
      members: 1,
      resetsNodes: false,
      start: { sequence: 1, config: single },
    });
    t.hasStrict(request({ name: 'local', nodes: 2, members: 3 }), {
      root: '/base/local',
      processes: 'separate',
      nodes: 2,
      members: 3,
      resetsNodes: true,
      start: { config: single },
    });
    t.hasStrict(request({ config: local }), { name: 'local', nodes: 3 });
    t.hasStrict(request({ config: write('own.yaml', readFileSync(single, 'utf8')), members: 3 }), { processes: 'one' });
    t.throws(() => request({ name: 'Big' }), { code: 'INVALID_OPTIONS', message: /^--name takes .* not "Big"$/ });
    addCluster('Big');
    t.hasStrict(request({ name: 'Big' }), { start: { config: single } }, 'a cluster that exists keeps its name');
  },
);

void t.test(
  'flotilla up without flags repeats the last start, and each given flag overrides only its own setting',
  async (t) => {
    const [registries, manifests] = [write('registries.yaml'), `${project}/manifests`];
    const last = { sequence: 5, config: single, nodes: 2, members: 3, registries, manifests };
    addCluster('a');
    write(addCluster('b').lastStart, { sequence: 4, config: 'single' });
    const { lastStart, root } = addCluster('c');
    write(lastStart, last);
    t.strictSame(request(), {
      root,
      start: last,
      resetsNodes: false,
      name: 'c',
      processes: 'separate',
      nodes: 2,
      members: 3,
      manifests,
      registries,
    });
    t.hasStrict(request({ name: 'b' }), { nodes: 1, start: { sequence: 6 } });
    t.strictSame(
      [2, 4].map((nodes) => request({ nodes }).resetsNodes),
      [false, true],
    );
    t.strictSame(request({ name: 'c', config: local, registries: false, manifests: 'other' }).start, {
      sequence: 5,
      config: local,
      nodes: undefined,
      members: undefined,
      registries: undefined,
      manifests: `${project}/other`,
    });
    rmSync(registries);
    t.throws(() => request(), {
      code: 'CONFIG_UNREADABLE',
      message: `the cluster was last started with ${registries}, which is gone: give --registries FILE or --no-registries`,
    });
    t.equal(request({ registries: false, manifests: false }).start.manifests, undefined);
  },
);

void t.test(
  "flotilla up without flags ignores a copy of the cluster's state directory, and fails if the config file of the last start is missing",
  async (t) => {
    const { lastStart, root } = addCluster('mine');
    write(lastStart, { sequence: 1, config: '/gone.yaml' });
    cpSync(root, `${dirname(root)}/backup`, { recursive: true });
    write(`${root}/../backup/origin`, '1@elsewhere\n');
    t.equal(
      await failure('up'),
      'the cluster was last started with /gone.yaml, which is gone: give --name mine with --config FILE or --config single',
    );
  },
);

void t.test("up --detach relays the background process's output, and reports its failure or early exit", async (t) => {
  const line = 'up --detach --state-dir st --nodes 0 --members 1';
  const log = `${project}/st/single/logs/up.log`;
  backgroundSends({ type: 'output', text: 'hello\n' }, { type: 'ready' });
  t.equal(await output(line), 'hello\n');
  t.strictSame(
    [readFileSync(log, 'utf8'), statSync(log).mode & 0o777],
    ['1 up --state-dir st --nodes 0 --members 1\n', 0o600],
  );
  backgroundSends({ type: 'failed', message: 'a port is taken' });
  t.equal(await failure(line), 'a port is taken');
  backgroundSends();
  t.equal(await failure(line), `the background process ended before the cluster was ready; see ${log}`);
});

void t.test('flotilla up waits until a cluster that is still stopping has stopped', async (t) => {
  const state = addCluster('single', 'st');
  const stopping = startProcess(t);
  markUp(state, { pid: stopping.pid, stopping: true });
  const up = start('up --detach --state-dir st');
  await until(() => readdirSync('st').some((name) => name.startsWith('.lock-')));
  t.equal(existsSync(state.log('up')), false, 'it has started nothing yet');
  stopping.kill();
  t.equal((await up.ended).code, 0);
  t.strictSame(readdirSync('st'), ['single']);
});

const up = (name: string, flags = ''): string => `up --detach --state-dir ${home}/${name}/.flotilla${flags}`;
const baseOfProject = (name: string): string => settledBase(`${home}/${name}/.flotilla`);
const ways = (name: string, adoption?: string): string => {
  const command = `\n    flotilla up --state-dir ${home}/${name}/.flotilla`;
  return ` To continue, run:${adoption ? `${command} --adopt    # ${adoption}` : ''}${command} --new      # starts an empty cluster, and deletes nothing`;
};
async function startProject(name: string): Promise<string> {
  mkdirSync(`${home}/${name}`, { recursive: true });
  await output(up(name));
  return baseOfProject(name);
}

void t.test(
  'flotilla up rejects --adopt and --new if there is no existing cluster whose ownership needs to be decided',
  async (t) => {
    t.equal(await failure(up('a')), `there is no project ${home}/a: create it first`);
    await startProject('a');
    for (const flag of [' --adopt', ' --new'])
      for (const line of [up('a', flag), `up --detach --state-dir st${flag}`])
        t.match(await failure(line), /and there is none: leave them out$/, line);
    t.equal(settledBase('st'), 'st');
    t.throws(() => baseOfProject('b'), { code: 'PROJECT_CONFLICT', message: /has changed during the start/ });
  },
);

void t.test(
  "flotilla up keeps using a project's clusters after the project was moved, renamed or cloned again",
  async (t) => {
    const base = await startProject('a');
    t.equal(await output(up('a')), '');
    mkdirSync(`${home}/moved`);
    renameSync(`${home}/a`, `${home}/moved/a`);
    t.equal(await output(up('moved/a')), `This project has adopted the clusters of its former path ${home}/a.\n`);
    renameSync(`${home}/moved/a`, `${home}/b`);
    t.match(await output(up('b')), /former path .*\nA Compose project is named after its directory/);
    write(`${base}/project.json`, { path: `${home}/b`, fingerprint: 'earlier' });
    t.match(await output(up('b')), /^This directory has replaced an earlier one at the same path/);
    t.equal(baseOfProject('b'), base);
  },
);

void t.test("in a copy of a project, flotilla up takes over the original's clusters only with --adopt", async (t) => {
  const base = await startProject('a');
  for (const copy of ['b', 'c']) cpSync(`${home}/a`, `${home}/${copy}`, { recursive: true });
  const message = `this project points to the clusters of ${home}/a, which still exists. It may be a copy of that project.${ways('b', `takes those clusters and their volumes away from ${home}/a`)}`;
  for (const command of ['up --detach', 'status', 'status single', 'destroy -y'])
    t.equal(await failure(`${command} --state-dir ${home}/b/.flotilla`), message, command);
  await output(up('b', ' --new'));
  await output(up('c', ' --adopt'));
  t.strictSame([baseOfProject('b') === base, baseOfProject('c') === base], [false, true]);
});

void t.test(
  'flotilla up requires --new if .flotilla/project-id is damaged, and only warns if that file cannot be written',
  async (t) => {
    write(`${home}/a/.flotilla/project-id`, 'damaged');
    const message = `${home}/a/.flotilla/project-id is damaged, or names clusters that are not in ${home}/state/flotilla/projects. They may belong to another user, machine or XDG_STATE_HOME, or have been destroyed.${ways('a')}`;
    for (const flag of ['', ' --adopt']) t.equal(await failure(up('a', flag)), message);
    t.equal(await output(up('a', ' --new')), '');
    write(`${home}/b/.flotilla`);
    t.match(
      await output(up('b', ' --new')),
      /^Warning: if you rename this project, it will not find its clusters by itself: .*not a directory/,
    );
  },
);

void t.test(
  'nextSteps suggests commands with the paths and flags that they need to work in another terminal',
  async (t) => {
    const steps = (base: string, options: object) =>
      nextSteps({ name: 'a', state: addCluster('a', base) }, { stateDir: base, env: {}, ...options });
    t.strictSame(steps('st', {}), [
      '    export KUBECONFIG=$PWD/st/a/kubeconfig',
      '    kubectl get nodes    # or: flotilla get nodes --state-dir st',
      '    flotilla example | flotilla apply -f - --state-dir st    # runs a web server',
      '    . st/a/etcdctl.env && etcdctl endpoint status -w table',
      '    flotilla down --state-dir st    # stops everything, as Ctrl-C here does',
    ]);
    t.match(steps('s:t', { apply: 'web.yaml', env: { FLOTILLA_DETACHED: '1' } }), [
      `kubectl() { command kubectl --kubeconfig '${project}/s:t/a/kubeconfig' "$@"; }`,
      'get pods',
      'etcdctl',
      /stops everything$/,
    ]);
  },
);

void t.test(
  'the system service that up --service installs runs flotilla up in the project, with only the environment variables that affect a cluster',
  async (t) => {
    const kept = {
      PATH: '/bin',
      http_proxy: 'a',
      HTTPS_PROXY: 'b',
      NO_PROXY: 'c',
      NODE_EXTRA_CA_CERTS: 'd',
      DOCKER_CONFIG: 'e',
      FLOTILLA_NODE_OPTIONS: '--use-system-ca',
      SSL_CERT_FILE: '/ca.pem',
      XDG_STATE_HOME: 'f',
    };
    const state = addCluster('a', recordProject('/project'));
    const { argv, directory, env } = serviceSpec(state, {
      ...kept,
      SECRET: 'x',
      MANPATH: 'x',
      PATHEXT: 'x',
      XDG_DATA_HOME: '',
    });
    t.strictSame(
      [argv.slice(2), directory, env],
      [
        ['up', '--name', 'a', '--state-dir', dirname(state.root)],
        '/project',
        { ...kept, FLOTILLA_DETACHED: 'service' },
      ],
    );
    t.equal(serviceSpec(addCluster('a', `${home}/plain`), {}).directory, project);
  },
);

/**
 * Installs a fake `systemctl`. Starting the service appends `log` to the cluster's log file, and `systemctl show`
 * reports `state`.
 */
function systemdRuns(log: string, state = 'running'): void {
  write(`${home}/log`, log);
  write(
    `${home}/bin/systemctl`,
    `#!/bin/sh\necho "$2" >>~/calls\ncase $2 in restart) cat ~/log >>~/shop/st/single/logs/up.log;; show) echo ${state};; esac`,
  );
}
const onLinux = { skip: process.platform !== 'linux' && 'needs Linux' };
const hasService = async (): Promise<boolean> => / yes /.test(await output('list --state-dir st'));

void t.test(
  "up --service passes its flags to the service's first run, and prints that run's output",
  onLinux,
  async (t) => {
    systemdRuns('Cluster single is up\n    for another directory\n    and more\nDashboard: link\nLogs: here\nlater\n');
    const said = await output('up --service --state-dir st --nodes 2 --apply web.yaml --no-manifests');
    t.match(
      said,
      /^Cluster single is up\n {4}export KUBECONFIG.*\n.*get pods.*\n.*\n.*stops everything\nDashboard: link\nService: \S+\.service\nIt (starts|runs) the cluster .*\. `flotilla down --state-dir st --name single --service` removes it\.\n$/,
    );
    const take = (FLOTILLA_DETACHED: string) =>
      takeServiceFlags({ name: 'single', stateDir: 'st' }, { FLOTILLA_DETACHED });
    t.strictSame(
      [take('1'), take('service'), take('service')],
      [{}, { nodes: 2, apply: `${project}/web.yaml`, manifests: false }, {}],
    );

    markUp(addCluster('single', 'st'), { pid: startProcess(t).pid });
    t.equal(
      await failure('up --service --state-dir st --nodes 3'),
      'the cluster is up already: give only --service, or first run `flotilla down --state-dir st --name single`',
    );
    t.match(await output('up --service --detach --state-dir st'), /^Service: /);
    t.equal(await hasService(), true);
    t.equal(await output('down --service --state-dir st'), 'cluster single is down, and its service is removed\n');
    t.match(await output('list --state-dir st'), /single +down +- +no/);
  },
);

void t.test(
  'up --service uninstalls a new systemd unit if the cluster fails to start, but keeps the unit if only applying a manifest fails',
  onLinux,
  async (t) => {
    const line = 'up --service --state-dir st';
    write(`${home}/bin/systemctl`, '#!/bin/sh\nexit 1');
    t.match(await failure(line), /^no systemd runs for this user/);
    t.equal(existsSync('st/single'), false);
    systemdRuns('starting\nflotilla: two\nlines\n', 'failed');
    t.equal(await failure(line), 'two\nlines');
    t.strictSame([await hasService(), existsSync('st/single/service-flags.json')], [false, false]);
    t.match(readFileSync(`${home}/calls`, 'utf8'), '\nstop\n');
    systemdRuns('not flotilla: this\nflotilla: applying failed\nLogs: here\n');
    t.equal(await failure(line), 'applying failed');
    systemdRuns('', 'failed');
    t.equal(
      await failure(line),
      `the service ended before the cluster was ready; see ${project}/st/single/logs/up.log`,
    );
    t.equal(await hasService(), true, 'a service that was installed before stays');
  },
);

void t.test(
  'node add, node stop, node start and chaos refuse to run on a machine of a multi-machine cluster',
  async (t) => {
    const { root } = addMachine('server');
    for (const command of ['node add', 'node stop a', 'node start a', 'chaos'])
      t.match(
        await failure(`${command} --state-dir ${root}`),
        /^this command is for local clusters\. `flotilla (join|up)/,
        command,
      );
  },
);

void t.test(
  'flotilla doctor prints a line for each finding, and for a missing feature also its consequence and its remedy',
  async (t) => {
    const findings = {
      nft: { found: 'it works' },
      ports: { found: 'two \n  lines', lack: { cost: 'Nothing starts.', remedy: ['one', 'two'] } },
    };
    t.equal(
      formatFindings(findings),
      'ok  nft: it works\n!   ports: two; lines\n    Nothing starts.\n        one\n        two',
    );
  },
);
