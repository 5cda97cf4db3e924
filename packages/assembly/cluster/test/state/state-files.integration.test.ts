/**
 * Tests the files of a state directory, the checks of their ownership, and the identification of the processes recorded
 * in them.
 */
import {
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, describeFailure, idleScript, override, startScript } from '@flotilla/base/test/support/bench';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { createReplication, readApiServers, splitHostPort } from '@flotilla/api-client/daemon';
import * as cluster from '../../dist/index.js';
import { processOwner } from '../../dist/state/process-identity.js';
import { replaceFile } from '@flotilla/base/atomic-file';

const { stateDirectoryAt, stateDirectory, prepareStateDirectory, readRunning, writeRunning, processIdentity } = cluster;
const modeBits = (path: string): string => (statSync(path).mode & 0o777).toString(8);
const uid = process.getuid?.() ?? 0;

void t.test(
  'the files in a state directory keep their names as long as the format version stays the same',
  async (t) => {
    const state = stateDirectory('c', '/b');
    const paths = [
      ...Object.values(state).filter((path) => typeof path === 'string'),
      state.store('m'),
      state.node('n'),
      state.log('p'),
      state.kubeconfigOf('k'),
    ];
    t.equal(
      paths.join(' ').replaceAll('/b/c/', ''),
      '/b/c format kubeconfig private-kubeconfig etcdctl.env pki pki/store drawn.json ranges.json first-ports.json first-name project-paths.json origin egress.json egress.sock resolv.conf registries.sock registry-port kept-world.json node-copy/node running.json machine.json accepted-config addresses.json api-servers.json generation snapshots restore.json up.json registrations.json compose-projects members.json nodes.json logs volumes shared-images store/m nodes/n logs/p.log kubeconfigs/k',
    );
    t.strictSame(
      [cluster.projectMarker, cluster.defaultMachineState, cluster.machineRunDirectory],
      ['.flotilla', '/var/lib/flotilla', '/run/flotilla'],
    );
    t.equal(
      cluster.clusterKeyFiles.join(' '),
      'datastore.json datastore/ca.crt datastore/client.crt datastore/client.key sa.pub sa.key encryption.json generation store/ca.crt store/ca.key front-proxy-ca.crt front-proxy-ca.key kubelet-ca.crt kubelet-ca.key ca.crt ca.key',
    );
    override(t, process.env, 'HOME', '/home/me');
    for (const [given, home] of [
      ['/x', '/x'],
      ['relative', '/home/me/.local/state'],
      [undefined, '/home/me/.local/state'],
    ]) {
      override(t, process.env, 'XDG_STATE_HOME', given);
      t.equal(cluster.projectsDirectory(), `${home}/flotilla/projects`);
    }
  },
);

void t.test(
  'prepareStateDirectory creates a private directory that Git ignores, and rejects one that other users can access',
  async (t) => {
    const base = join(createDirectory(t), 'new/base');
    const state = stateDirectory('c', base);
    const prepare = () => describeFailure(() => prepareStateDirectory(state));
    t.notOk(cluster.isLocalCluster(state));
    await prepare();
    t.strictSame(
      [
        modeBits(base),
        modeBits(state.storePki),
        readFileSync(join(state.root, '.gitignore'), 'utf8'),
        cluster.isLocalCluster(state),
      ],
      ['700', '700', '*\n', true],
    );
    for (const [path, mode, change] of [
      [base, 0o707, 'o-w'],
      [base, 0o1777],
      [base, 0o775],
      [state.root, 0o710, 'go-rwx'],
      [state.storePki, 0o704, 'go-rwx'],
      [join(state.root, 'kubeconfigs'), 0o740, 'go-rwx'],
    ] as const) {
      chmodSync(path, mode);
      t.equal(
        await prepare(),
        change
          ? `STATE_NOT_OURS: ${path} is open to other users: if nobody has changed anything there, \`chmod ${change} ${path}\`, else remove it`
          : 'no failure',
      );
      chmodSync(path, 0o700);
    }
    writeFileSync(state.lastStart, '');
    rmSync(state.logs, { recursive: true });
    t.ok(cluster.isLocalCluster(state), 'a cluster whose logs were deleted is still found');
    writeFileSync(state.machine, '');
    t.notOk(cluster.isLocalCluster(state));
    t.match(
      await describeFailure(() => prepareStateDirectory(stateDirectory('c', state.machine))),
      /^STATE_UNUSABLE: the state can't be kept in \S+ \(ENOTDIR.*\): choose another --state-dir$/,
    );
  },
);

void t.test(
  'prepareStateDirectory and readRunning reject files that belong to another user',
  needs('other users'),
  async (t) => {
    const base = createDirectory(t);
    const state = stateDirectory('c', base);
    prepareStateDirectory(state);
    writeRunning(state.running, { pid: process.pid, identity: processIdentity(process.pid) } as cluster.RunningCluster);
    for (const path of [base, state.root, state.storePki, state.running]) {
      chownSync(path, 1234, 0);
      t.equal(
        await describeFailure(() => prepareStateDirectory(state)),
        `STATE_NOT_OURS: ${path} belongs to user 1234, and whoever prepared it could get into the cluster: remove it, or choose another --state-dir`,
      );
      if (path !== state.running) chownSync(path, 0, 0);
    }
    t.equal(
      await describeFailure(() => readRunning(state.running)),
      `STATE_NOT_OURS: ${state.running} was written by user 1234: choose a --state-dir of your own, or be that user`,
    );
  },
);

void t.test('replaceFile rewrites a file only if its content or its mode differs', async (t) => {
  const file = join(createDirectory(t), 'file');
  replaceFile(file, 'a');
  const { ino } = statSync(file);
  replaceFile(file, 'a');
  t.strictSame([statSync(file).ino, modeBits(file)], [ino, '600']);
  replaceFile(file, 'a', { mode: 0o644 });
  t.equal(modeBits(file), '644');
  replaceFile(file, 'b', { mode: 0o644 });
  t.equal(readFileSync(file, 'utf8'), 'b');
});

void t.test(
  'readRunning finds a cluster whose process is alive, even after its state directory is renamed, but not in a copy of it',
  async (t) => {
    const base = createDirectory(t, { 'c/': '' });
    const [state, copy, moved] = [
      stateDirectory('c', base),
      stateDirectory('copy', base),
      stateDirectory('moved', base),
    ];
    const record = {
      pid: process.pid,
      identity: processIdentity(process.pid),
      kubeconfig: state.kubeconfig,
    } as cluster.RunningCluster;
    t.strictSame([readRunning(state.running), cluster.isCopy(state)], [undefined, false]);
    writeRunning(state.running, record);
    cluster.markAsOriginal(state);
    cpSync(state.root, copy.root, { recursive: true });
    t.strictSame(
      [readRunning(state.running)?.pid, readRunning(copy.running), cluster.isCopy(state), cluster.isCopy(copy)],
      [process.pid, undefined, false, true],
    );
    renameSync(state.root, moved.root);
    t.equal(readRunning(copy.running)?.pid, process.pid, 'a move to another file system leaves no original');
    mkdirSync(state.root);
    cluster.markAsOriginal(copy);
    t.strictSame(
      [readRunning(moved.running)?.pid, cluster.isCopy(moved), cluster.isCopy(copy)],
      [process.pid, false, false],
    );
    writeRunning(moved.running, { ...record, identity: 'earlier' });
    writeFileSync(copy.running, '{"pi');
    t.strictSame([readRunning(moved.running), readRunning(copy.running)], [undefined, undefined]);
    for (let i = 0; i < 2; i++) cluster.removeRunning(copy.running);
    t.notOk(existsSync(copy.running));
    mkdirSync(copy.running);
    t.equal(
      await describeFailure(() => readRunning(copy.running)),
      `STATE_BROKEN: ${copy.running} can't be read: remove it if no such cluster runs`,
    );
  },
);

void t.test('etcdctlEnvironment shell-quotes each value, and unsets variables that have no value', async (t) => {
  t.equal(
    cluster.etcdctlEnvironment(['a', 'b'], { authority: "it's", certificate: 'c', key: undefined }),
    "export ETCDCTL_ENDPOINTS='a,b'\nexport ETCDCTL_CACERT='it'\\''s'\nexport ETCDCTL_CERT='c'\nunset ETCDCTL_KEY\n",
  );
  t.match(cluster.etcdctlEnvironment([], undefined), 'unset ETCDCTL_CACERT\n');
});

const machine = {
  role: 'server',
  origin: 'init',
  isComplete: true,
  nodeName: 'n',
  address: '10.0.0.1',
  interface: 'eth0',
  tlsSans: [],
  runtime: { type: 'sandbox' },
  settings: { podCidr: 'p', serviceCidr: 's' },
} as const;

void t.test('readMachineRecord returns the record that was written, and rejects a damaged file', async (t) => {
  const state = stateDirectoryAt(createDirectory(t));
  cluster.makeStateDirectory(state);
  t.notOk(cluster.isServer(state));
  cluster.writeMachineRecord(state, { ...machine, role: 'worker' });
  t.notOk(cluster.isServer(state));
  cluster.writeMachineRecord(state, machine);
  t.strictSame([cluster.readMachineRecord(state), cluster.isServer(state)], [machine, true]);
  const damaged = (why: string) =>
    `STATE_BROKEN: ${state.machine} is damaged (${why}): repair it, or choose another --state-dir`;
  for (const [content, failure] of [
    ['', damaged('Unexpected end of JSON input')],
    ['null', damaged('a field is missing')],
    ['{"role":"server"}', damaged('a field is missing')],
  ] as const) {
    writeFileSync(state.machine, content);
    t.equal(await describeFailure(() => cluster.readMachineRecord(state)), failure);
  }
});

void t.test(
  'a machine remembers the 16 most recent API server addresses, and considers itself the only control plane machine until it learns of another API server',
  async (t) => {
    const state = stateDirectoryAt(createDirectory(t));
    cluster.makeStateDirectory(state);
    const replication = () => createReplication({ 'leader-elect-server-state-dir': state.root });
    t.equal(
      await describeFailure(replication),
      `INVALID_OPTIONS: ${state.root} is not the state directory of \`init\` or \`join\``,
    );
    t.strictSame(
      [createReplication({}).isSoleReplica(), createReplication({ 'leader-elect-sole-replica': true }).isSoleReplica()],
      [false, true],
    );
    cluster.writeMachineRecord(state, machine);
    cluster.rememberApiServers(state.apiServers, ['10.0.0.1:1']);
    t.ok(replication().isSoleReplica());
    t.equal(replication().storeMember, undefined, 'a server with an external etcd has no member');
    const files = {
      ca: join(state.storePki, 'ca.crt'),
      cert: join(state.storePki, 'admin.crt'),
      key: join(state.storePki, 'admin.key'),
    };
    mkdirSync(state.storePki, { recursive: true });
    writeFileSync(files.key, '');
    t.strictSame(replication().storeMember, { target: `${machine.address}:2379`, files });
    for (const servers of [['a:1', 'b:1'], ['b:1']]) cluster.rememberApiServers(state.apiServers, servers);
    t.strictSame([replication().isSoleReplica(), replication().otherApiServers?.()], [false, ['b:1', 'a:1']]);
    cluster.rememberApiServers(
      state.apiServers,
      Array.from({ length: 15 }, (_, i) => `x:${i}`),
    );
    t.strictSame(readApiServers(state.apiServers).slice(14), ['x:14', 'b:1']);
    for (const [content, servers] of [
      ['{}', []],
      ['[1,"a"]', ['a']],
    ] as const) {
      writeFileSync(state.apiServers, content);
      t.strictSame(readApiServers(state.apiServers), servers);
    }
    t.strictSame(splitHostPort('[::1]:443'), { host: '::1', port: 443 });
  },
);

for (const platform of ['linux', 'darwin']) {
  void t.test(
    `on ${platform}, signalProcess signals a process only if its PID still has the recorded identity`,
    needs(platform === 'linux' ? 'Linux' : 'ps'),
    async (t) => {
      const { pid } = await startScript(t, idleScript);
      override(t, process, 'platform', platform);
      const known = { pid, identity: processIdentity(pid) ?? '' };
      override(t, process.env, 'TZ', 'EST5');
      t.match(known.identity, platform === 'linux' ? /^\d+:\d+:[\da-f-]{36}$/ : /^\d+:.*\d\d:\d\d.*\d$/);
      t.strictSame(
        [
          cluster.childProcess({ pid, parent: process.pid }),
          cluster.childProcess({ pid, parent: pid }),
          processOwner(pid),
        ],
        [known, undefined, uid],
      );
      t.strictSame(
        [
          cluster.isPaused(pid),
          cluster.signalProcess({ pid, identity: 'other' }, 'SIGKILL'),
          cluster.signalProcess(known, 'SIGSTOP'),
        ],
        [false, false, true],
      );
      await until(() => cluster.isPaused(pid));
      cluster.signalProcess(known, 'SIGKILL');
      await until(() => !existsSync(`/proc/${pid}`));
      t.strictSame(
        [processIdentity(pid), cluster.isPaused(pid), cluster.childProcess({ pid, parent: process.pid })],
        [undefined, false, undefined],
      );
    },
  );
}

void t.test(
  'resolveConfigFile resolves a plain name to a config shipped with Flotilla, unless a file with that name exists',
  async (t) => {
    const [directory, before] = [createDirectory(t, { cell: '', 'single/': '' }), process.cwd()];
    process.chdir(directory);
    t.teardown(() => process.chdir(before));
    t.strictSame(['cell', 'nothing', './single', 'schedulers/packing'].map(cluster.resolveConfigFile), [
      'cell',
      'nothing',
      './single',
      'schedulers/packing',
    ]);
    t.match(cluster.resolveConfigFile(cluster.defaultConfigName), /\/cluster-configs\/single\.yaml$/);
    t.match(cluster.resolveSchedulerConfigFile('packing'), /\/cluster-configs\/schedulers\/packing\.yaml$/);
    rmSync('cell');
    t.ok(existsSync(cluster.resolveConfigFile('cell')));
  },
);
