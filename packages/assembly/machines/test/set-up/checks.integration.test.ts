/**
 * Tests the preflight checks of `init` and `join`, and what the machine commands reject or roll back without a running
 * cluster.
 */
import { onOwnSystem } from '../support/own-system.ts';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, statSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { listKeys, startStore } from '@flotilla/backup/test/support/store';
import { OperatingError, systemClock } from '@flotilla/base';
import { type MachineRecord, writeMachineRecord } from '@flotilla/cluster';
import { createFiles, describeFailure, override } from '@flotilla/base/test/support/bench';
import { hideProgram, sh } from '@flotilla/linux/test/support/own-machine';
import { defaultImageDirectory, openImageLibrary } from '@flotilla/oci';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t, { type Test } from 'tap';
import { requireRecord } from '../../dist/context.js';
import { readDatastore, saveDatastore } from '../../dist/datastore.js';
import { type MachineRequest, leaveCluster, setUpMachine } from '../../dist/index.js';
import { backUpNow, requireMember, takeBackup } from '../../dist/maintenance/backup.js';
import { cniPluginsProblem } from '../../dist/requirements.js';
import { cleanMachine } from '../../dist/set-up/clean.js';
import { checkInit } from '../../dist/set-up/init.js';
import * as preflight from '../../dist/set-up/preflight.js';
import { resumedRecord } from '../../dist/set-up/request.js';
import {
  type TestContext,
  contextAt,
  createContext,
  createPki,
  serverRecord,
  signal,
  workerRecord,
} from '../support/bench.ts';

const init = { type: 'init', nodeName: 'one', address: 'eth0' } as const;
const join = { type: 'join', join: { role: 'worker', token: 'a.b', servers: [], caHash: '' } } as const;
const createPodWait = () => ({ clock: systemClock, report: () => undefined, kill: signal });

/** Adds a fake service to the context. Starting the service calls `onStart` and then fails. */
function withService(context: TestContext, onStart: () => unknown = () => undefined) {
  const start = async (): Promise<void> => {
    await onStart();
    throw new Error('the unit is masked');
  };
  const done = () => Promise.resolve(undefined);
  return { ...context, service: { problems: () => [], start, problem: done, remove: done, ended: done } };
}

function machineWith(t: Test, record: MachineRecord, files = {}): TestContext {
  const context = createContext(t, files);
  writeMachineRecord(context.state, record);
  return context;
}

async function occupy(t: Test, port: number): Promise<void> {
  const server = createServer((socket) => socket.destroy()).listen(port, '0.0.0.0');
  t.teardown(() => once(server.close(), 'close'));
  await once(server, 'listening');
}

t.test('the commands that set up, remove and back up a machine require root and Linux', async (t) => {
  override(t, process, 'getuid', () => 1000);
  override(t, process, 'platform', 'linux');
  const machine = withService(machineWith(t, serverRecord));
  const confirm = () => Promise.resolve();
  const commands = [
    () => setUpMachine(init, machine),
    () => leaveCluster(machine, { force: true, confirm, createPodWait }),
    () => requireMember(machine.state),
    () => backUpNow(machine),
  ];
  for (const command of commands)
    t.equal(await describeFailure(command), 'PREFLIGHT_FAILED: this command needs root: run it with sudo');
  t.match(await describeFailure(() => requireMember(contextAt('/absent').state)), /^NOT_A_MACHINE/);
  t.match(
    await describeFailure(backUpNow(contextAt('/absent'))),
    /^NOT_A_MACHINE: backups in a repository are for a cluster of `flotilla init`: .*For a local cluster/,
  );
  Object.defineProperty(process, 'platform', { value: 'darwin' });
  t.strictSame(preflight.privilegeProblems(), [
    'a cluster of machines needs Linux; `flotilla up` runs a local one here',
  ]);
});

t.test(
  'requireRecord rejects a state directory that has no machine.json, or that was copied from another machine',
  async (t) => {
    t.equal(
      await describeFailure(() => requireRecord(contextAt('/absent').state)),
      'NOT_A_MACHINE: this machine was not set up with `init` or `join`: /absent has no machine.json. If it was set up with --state-dir, pass the same --state-dir again',
    );
    const { state } = machineWith(t, serverRecord, { origin: '1@another-machine' });
    t.match(
      await describeFailure(() => requireRecord(state)),
      /^STATE_COPIED: .* is a copy of a machine's state, .*`rm '.*\/origin'` accepts it$/,
    );
  },
);

t.test('saveDatastore copies the TLS files of an external etcd into the state directory', async (t) => {
  const { state } = createContext(t, { ca: 'CA', crt: 'CERTIFICATE', key: 'KEY' });
  const [type, endpoints, own] = ['external', ['https://etcd:2379'], `${state.pki}/datastore`] as const;
  t.equal(readDatastore(state), undefined);
  saveDatastore(state, { type, endpoints, tls: undefined });
  t.strictSame(readDatastore(state), { type, endpoints, tls: undefined });
  saveDatastore(state, {
    type,
    endpoints,
    tls: { authority: `${state.root}/ca`, certificate: `${state.root}/crt`, key: `${state.root}/key` },
  });
  const tls = { authority: `${own}/ca.crt`, certificate: `${own}/client.crt`, key: `${own}/client.key` };
  t.strictSame(readDatastore(state), { type, endpoints, tls });
  t.strictSame(
    Object.values(tls).map((file) => readFileSync(file, 'utf8')),
    ['CA', 'CERTIFICATE', 'KEY'],
  );
  t.equal(statSync(own).mode & 0o777, 0o700);
});

t.test('init reports all preflight problems of the machine together, and changes nothing', onOwnSystem, async (t) => {
  await occupy(t, 2379);
  const udp = createSocket('udp4').bind(4789);
  t.teardown(() => udp.close());
  await once(udp, 'listening');
  const machine = withService(contextAt('/var/lib/new'));
  t.match((await describeFailure(setUpMachine({ ...init, nodeName: 'A' }, machine))).split('\n'), [
    /^PREFLIGHT_FAILED: "A" can't be a node's name/,
    'UDP port 4789, for the pod network (VXLAN), is in use: `ss -lnp --udp sport = 4789` shows by what',
    "TCP port 2379, for the store's clients, is in use: `ss -lnp --tcp sport = 2379` shows by what",
  ]);
  t.strictSame(await preflight.storeReachProblems('192.0.2.1'), [
    "TCP port 2380 of 192.0.2.1 can't be reached (ECONNREFUSED): open it between servers",
  ]);
  t.match(
    await describeFailure(setUpMachine({ ...init, externalAddresses: ['x'] }, machine)),
    /^PREFLIGHT_FAILED: --external-address x is not/,
  );
  hideProgram(t, 'nft');
  hideProgram(t, 'bridge');
  t.equal(
    await describeFailure(setUpMachine(init, machine)),
    'PREFLIGHT_FAILED: programs are missing: install iproute2, nftables',
  );
  t.notOk(existsSync('/var/lib/new'));
});

t.test(
  'init rejects CIDR ranges that overlap a local network, and a containerd that does not respond',
  onOwnSystem,
  async (t) => {
    const machine = withService(contextAt('/var/lib/new'));
    t.equal(
      await describeFailure(setUpMachine({ ...init, serviceCidr: '192.0.2.0/24' }, machine)),
      "PREFLIGHT_FAILED: the Service range 192.0.2.0/24 overlaps this machine's network 192.0.2.0/24 on eth0: choose another with --pod-cidr or --service-cidr",
    );
    const runtime = { type: 'containerd', endpoint: 'unix:///run/absent.sock' } as const;
    t.match(
      await describeFailure(setUpMachine({ ...init, runtime }, machine)),
      /^PREFLIGHT_FAILED: --runtime containerd: containerd does not answer/,
    );
  },
);

t.test('cniPluginsProblem requires the three CNI plugins that containerd needs', onOwnSystem, async (t) => {
  sh('for place in /opt /usr/lib/cni /usr/libexec/cni; do [ ! -d $place ] || mount -t tmpfs none $place; done');
  createFiles('/opt/cni/bin', { ptp: '', loopback: '' });
  t.equal(
    cniPluginsProblem([]),
    'containerd needs the CNI plugins ptp, host-local, loopback in /opt/cni/bin or /usr/lib/cni or /usr/libexec/cni: install the package containernetworking-plugins',
  );
  createFiles('/opt/cni/bin', { 'host-local': '' });
  t.equal(cniPluginsProblem([]), undefined);
});

t.test('an interrupted init rolls back all of its changes', onOwnSystem, async (t) => {
  const [context, interrupt] = [contextAt('/var/lib/new'), new AbortController()];
  const machine = { ...withService(context, () => interrupt.abort()), signal: interrupt.signal };
  t.equal(
    await describeFailure(setUpMachine(init, machine)),
    'SET_UP_FAILED: init was interrupted\nAll changes were undone.',
  );
  t.strictSame([context.said().at(-1), existsSync('/var/lib/new')], ['interrupted; undoing all changes', false]);
});

t.test('an init that runs into --timeout is rolled back as a failure, with that reason', onOwnSystem, async (t) => {
  const [context, limit] = [contextAt('/var/lib/new'), new AbortController()];
  const machine = withService(context, () => limit.abort(new OperatingError('TIMED_OUT', 'time is up')));
  t.equal(
    await describeFailure(setUpMachine(init, { ...machine, signal: limit.signal })),
    'SET_UP_FAILED: time is up\nAll changes were undone.',
  );
  t.equal(context.said().at(-1), 'failed; undoing all changes');
});

t.test(
  'init accepts an external etcd only if it holds no cluster, and a failed init removes only the keys that it wrote there',
  onOwnSystem,
  async (t) => {
    const etcd = await startStore(t);
    await occupy(t, 2379);
    const request = { ...init, datastore: { type: 'external', endpoints: etcd.endpoints, tls: undefined } } as const;
    const write = async () =>
      await Promise.all(['/registry/pods/a', '/flotilla/elections/a', '/other'].map((key) => etcd.kv.put({ key })));
    const machine = withService(contextAt('/var/lib/new'), write);
    t.equal(
      await describeFailure(setUpMachine(request, machine)),
      'SET_UP_FAILED: the unit is masked\nAll changes were undone.',
    );
    t.strictSame(await listKeys(etcd), ['/other']);
    await write();
    t.equal(
      await describeFailure(setUpMachine(request, machine)),
      `PREFLIGHT_FAILED: --datastore-endpoint ${etcd.endpoints.join()} holds a cluster already: join that one, or delete the keys below /registry/`,
    );
    const unreadable = {
      ...request,
      datastore: { ...request.datastore, tls: { authority: '/absent', certificate: undefined, key: undefined } },
    };
    t.match(await describeFailure(setUpMachine(unreadable, machine)), /can't be used: ENOENT/);
  },
);

t.test('a killed init, join or restore can only be resumed by the same command', onOwnSystem, async (t) => {
  const cases: readonly [Partial<MachineRecord>, MachineRequest, string][] = [
    [{}, join, 'init'],
    [{ origin: 'join' }, init, 'join'],
    [{ backupId: 'a' }, init, 'restore'],
  ];
  for (const [fields, request, command] of cases) {
    const machine = withService(machineWith(t, { ...serverRecord, isComplete: false, ...fields }));
    t.equal(
      await describeFailure(setUpMachine(request, machine)),
      `PREFLIGHT_FAILED: \`flotilla ${command}\` has not finished here: run it again, or undo it with \`flotilla leave\``,
    );
  }
  const vxlan = createSocket('udp4').bind(4789);
  t.teardown(() => vxlan.close());
  const machine = withService(machineWith(t, { ...serverRecord, isComplete: false }, { 'pki/ca.crt': '' }));
  t.match(await describeFailure(setUpMachine(init, machine)), /^SET_UP_FAILED: the unit is masked/);
  t.strictSame(machine.said(), ['resuming the init that did not finish', 'failed; undoing all changes']);
});

t.test(
  "repeating init or join may change the machine's addresses and certificate SANs, but no other setting",
  onOwnSystem,
  async (t) => {
    const changed = {
      type: 'init',
      nodeName: 'two',
      runtime: { type: 'containerd', endpoint: '' },
      podCidr: '10.1.0.0/16',
      serviceCidr: '10.2.0.0/16',
    } as const;
    const differences = [
      '--node-name one, not two',
      '--runtime sandbox, not containerd',
      '--pod-cidr 10.244.0.0/16, not 10.1.0.0/16',
      '--service-cidr 10.96.0.0/12, not 10.2.0.0/16',
    ];
    t.equal(
      await describeFailure(resumedRecord(serverRecord, changed)),
      `PREFLIGHT_FAILED: ${differences.map((text) => `this machine is set up with ${text}: \`flotilla leave\` first`).join('\n')}`,
    );
    t.equal(
      await describeFailure(resumedRecord(serverRecord, join)),
      'PREFLIGHT_FAILED: this machine is already server one of a cluster: run the command on the new machine, or, to make this one a worker, `flotilla leave` first',
    );
    const second = { ...serverRecord, address: '192.0.2.2' };
    for (const address of [undefined, 'eth0', '192.0.2.2', '198.51.100.1'])
      t.strictSame(await resumedRecord(second, { type: 'init', address }), second);
    t.match(
      await describeFailure(resumedRecord(second, { type: 'init', address: 'wg1' })),
      /^ADDRESS_UNKNOWN: --address wg1 is not an address or interface/,
    );
    const moved = { ...serverRecord, initialCluster: 'one=https://192.0.2.1:2380' };
    t.strictSame(await resumedRecord(second, { type: 'init', address: '192.0.2.1' }), moved);
    const guarded = { ...second, ignoresCni: true } as const;
    t.strictSame(await resumedRecord(guarded, { type: 'init' }), guarded);
    t.strictSame(await resumedRecord(guarded, { type: 'init', allowsCni: true }), { ...second, ignoresCni: false });
    const behindNat = await resumedRecord(second, { type: 'init', externalAddresses: ['203.0.113.7'] });
    t.strictSame(await resumedRecord(behindNat, { type: 'init' }), { ...second, externalAddresses: ['203.0.113.7'] });
    t.strictSame(await resumedRecord(behindNat, { type: 'init', externalAddresses: [] }), second);
    t.match(
      await describeFailure(resumedRecord(second, { type: 'init', virtualIp: '192.0.2.100' })),
      /with --virtual-ip none, not 192/,
    );
    t.strictSame(await resumedRecord({ ...second, interface: 'wlan0' }, { type: 'init', address: 'eth0' }), moved);
    sh(`ip link add vpn0 up type veth peer name pod0; ip address add 10.100.0.11/24 dev vpn0
      ip link set pod0 up; ip route add 10.244.0.5 dev pod0`);
    for (const address of ['10.100.0.11', 'vpn0'])
      t.match(
        await describeFailure(resumedRecord(second, { type: 'init', address })),
        "PREFLIGHT_FAILED: the Service range 10.96.0.0/12 overlaps this machine's network 10.100.0.0/24 on vpn0",
      );
    t.strictSame(
      await resumedRecord(second, { type: 'init', address: '192.0.2.1' }),
      moved,
      "pods' routes don't count",
    );
    sh('ip link delete vpn0');
  },
);

t.test(
  'repeating init restarts a machine even if no API server is reachable, but fails if the server was removed or its systemd unit fails',
  onOwnSystem,
  async (t) => {
    const context = machineWith(t, serverRecord);
    await createPki(context.state.pki);
    const service = { ...withService(context).service, start: () => Promise.resolve() };
    t.equal((await setUpMachine(init, { ...context, service })).joinString, undefined);
    t.match(context.said(), [
      'resuming server one',
      /^gave up after 120 s without progress: .*; Flotilla keeps running/,
      'no token was created (no API server is ready (tried 192.0.2.1:6443)); `flotilla token create` makes one',
    ]);
    const problem = () => Promise.resolve('the unit has failed');
    t.equal(
      await describeFailure(setUpMachine(init, { ...context, service: { ...service, problem } })),
      'COMPONENT_FAILED: the unit has failed',
    );
    createFiles(context.state.root, { 'store/one/removed': '' });
    t.match(
      await describeFailure(setUpMachine(init, { ...context, service })),
      /^PREFLIGHT_FAILED: this server was removed from its cluster/,
    );
  },
);

t.test(
  'flotilla leave requires --force if no API server is reachable, and asks for confirmation if the machine stores data of PersistentVolumeClaims',
  onOwnSystem,
  async (t) => {
    const volumes = {
      'volumes/pvc-2_shop_db/': '',
      'volumes/pvc-2_0a1b_shop_db/': '',
      'volumes/pvc-3_blog_media/': '',
      'volumes/lost+found/': '',
    };
    const context = machineWith(t, workerRecord, {
      ...volumes,
      'api-servers.json': '["192.0.2.2:6443"]',
      'nodes/one/pki/kubelet-client-current.pem': '',
      notes: '',
    });
    await createPki(context.state.pki);
    const warnings: string[] = [];
    const leave = (force: boolean) =>
      leaveCluster(context, { force, createPodWait, confirm: (text) => Promise.resolve(void warnings.push(text)) });
    const reason = 'no API server is ready (tried 192.0.2.2:6443)';
    t.equal(
      await describeFailure(leave(false)),
      `CLUSTER_UNREACHABLE: ${reason}: --force cleans this machine without telling the cluster`,
    );
    await leave(true);
    t.strictSame(
      warnings.map((text) => text.split('\n').slice(1, -2)),
      [['  blog/media', '  shop/db']],
    );
    t.equal(
      context.said()[0],
      `The cluster still lists this machine (${reason}): run \`flotilla node remove one\` on a server.`,
    );
    t.strictSame(readdirSync(context.state.root), ['notes', 'volumes']);
  },
);

t.test('leave on a server that reaches no API server warns that --force erases its store', onOwnSystem, async (t) => {
  const context = machineWith(t, serverRecord, { 'nodes/one/pki/kubelet-client-current.pem': '' });
  await createPki(context.state.pki);
  t.match(
    await describeFailure(leaveCluster(context, { force: false, createPodWait, confirm: () => Promise.resolve() })),
    /^CLUSTER_UNREACHABLE: .*erases this server's store data.*`flotilla recover`/,
  );
});

t.test(
  'leave --force asks before it erases a store, and keeps the files of one that is damaged',
  onOwnSystem,
  async (t) => {
    const files = { 'store/one/damaged': '', 'snapshots/2026-01-01T00-00-00Z.saved.db': '' };
    const context = machineWith(t, serverRecord, { ...files, 'nodes/one/pki/kubelet-client-current.pem': '' });
    await createPki(context.state.pki);
    const warnings: string[] = [];
    const confirm = async (text: string) => void warnings.push(text);
    await leaveCluster(context, { force: true, createPodWait, confirm });
    t.match(warnings, [
      /^Server one .* may have the only copy of its cluster: no API server/,
      /saved snapshots:\n.*saved\.db$/,
    ]);
    const kept = readdirSync(`${context.state.root}/last-snapshots`, { recursive: true }).join();
    for (const name of ['store/damaged', 'Z.saved.db', 'pki/ca.key']) t.match(kept, name);
  },
);

t.test(
  'leave rolls back a killed init or join, and reports what it could not remove from the cluster',
  onOwnSystem,
  async (t) => {
    const options = { force: false, createPodWait, confirm: () => Promise.resolve() };
    const cases = [
      [workerRecord, {}, /^$/],
      [workerRecord, { 'nodes/one/pki/kubelet-client-current.pem': '' }, /^The cluster still lists this machine/],
      [serverRecord, { 'pki/datastore.json': '{' }, /^The datastore was not emptied: .*JSON.*\.$/],
    ] as const;
    for (const [record, files, said] of cases) {
      const context = machineWith(t, { ...record, isComplete: false }, files);
      await leaveCluster(context, options);
      t.match(context.said().join(), said);
      t.notOk(existsSync(context.state.root));
    }
  },
);

t.test(
  "cleanMachine unmounts volumes before deleting directories, so that the user's files are preserved",
  onOwnSystem,
  async (t) => {
    const runtime = { type: 'containerd', endpoint: 'unix:///run/absent.sock' } as const;
    const context = createContext(t, {
      'kubeconfigs/node': '',
      'nodes/one/csi-volumes/': '',
      'nodes/one/mount/': '',
      'nodes/one/pods/u1/': '',
      'volumes/': '',
      'restore.json': '',
    });
    createFiles('/', {
      'run/user-files/photo': '',
      'run/flotilla/policies-loaded': '',
      'var/lib/kubelet/pods/a/': '',
      'var/lib/kubelet/plugins/a/': '',
      'var/lib/kubelet/device-plugins/drivers/': '',
      'var/log/pods/default_web_u1/main/0.log': '',
      'var/log/containers/': '',
    });
    const plugins = '/var/lib/kubelet/device-plugins';
    sh(`for place in ${context.state.node('one')}/mount /var/lib/kubelet/pods/a /var/lib/kubelet/plugins/a ${plugins}/drivers; do
      mount --bind /run/user-files $place
    done
    perl -MSocket -e 'socket my $s, AF_UNIX, SOCK_STREAM, 0; bind $s, pack_sockaddr_un "${plugins}/kubelet.sock" or die $!'`);
    await cleanMachine(context, { ...serverRecord, runtime });
    t.match(
      context.said().join('\n'),
      /^its pods were not removed, because containerd does not answer.*(\nunmounted \S+){3}$/,
    );
    const paths = [
      '/run/user-files/photo',
      context.state.root,
      '/run/flotilla',
      '/var/lib/kubelet/pods/a/photo',
      '/var/lib/kubelet/plugins/a/photo',
      `${plugins}/kubelet.sock`,
      '/var/log/pods',
      '/var/log/containers',
    ];
    t.strictSame(paths.filter(existsSync), ['/run/user-files/photo']);

    const foreignLog = '/var/log/pods/default_theirs_u2/main/0.log';
    createFiles('/', { [foreignLog.slice(1)]: '' });
    sh(`umount ${plugins}/drivers; rmdir ${plugins}/drivers`);
    createFiles(context.state.root, { 'kubeconfigs/node': '', 'nodes/one/': '' });
    await cleanMachine(context, { ...serverRecord, runtime });
    t.notOk(existsSync(plugins), "the plugins' directory goes once it is empty");
    t.ok(existsSync(foreignLog), "the log of another kubelet's pod stays");
  },
);

t.test(
  "cleanMachine keeps and reports the administrator's mounts, and finishes the cleanup",
  onOwnSystem,
  async (t) => {
    const context = createContext(t, { 'snapshots/': '', 'logs/archive/': '', 'logs/node.log': '', 'pki/ca.key': '' });
    const { snapshots, logs, pki } = context.state;
    createFiles('/run/share', { backup: '' });
    sh(`mount --bind /run/share ${snapshots}; mount --bind /run/share ${logs}/archive`);
    await cleanMachine(context, serverRecord);
    const kept = [`${snapshots}/backup`, `${logs}/archive/backup`];
    t.strictSame([...kept, `${logs}/node.log`, pki].filter(existsSync), kept);
    t.match(context.said(), [`mounted at ${logs}/archive are kept`, `mounted at ${snapshots} are kept`]);
    sh(`umount ${snapshots} ${logs}/archive`);
  },
);

t.test(
  'cleanMachine keeps images that were loaded locally, and removes an empty image store',
  onOwnSystem,
  async (t) => {
    override(t, process.env, 'XDG_DATA_HOME', '/var/lib');
    const [context, directory] = [contextAt('/var/lib/flotilla'), defaultImageDirectory()];
    mkdirSync(directory, { recursive: true });
    await cleanMachine(createContext(t), serverRecord);
    t.ok(existsSync(directory), 'the store of another state directory stays');
    await cleanMachine(context, serverRecord);
    t.notOk(existsSync('/var/lib/flotilla'));
    const library = openImageLibrary({ directory, clock: systemClock });
    await writeImageArchive('/run/image.tar', [
      { name: 'app:1', layers: [await packTar([{ name: 'file', text: 'app' }])] },
    ]);
    await library.load('/run/image.tar');
    await library.close();
    await cleanMachine(context, serverRecord);
    t.strictSame(context.said(), ['the images in /var/lib/flotilla/images are kept: `flotilla image rm` removes them']);

    const { store } = library;
    for (const image of store.list()) await store.name({ ...image, isPulled: true, createdAtMs: 2_000 });
    await cleanMachine(context, { ...serverRecord, isComplete: false, setUpAtMs: 3_000 });
    t.ok(existsSync(directory), 'a set-up that is undone keeps an image that was pulled before it');
    await cleanMachine(context, { ...serverRecord, isComplete: false, setUpAtMs: 1_000 });
    t.notOk(existsSync(directory), 'it removes an image that it has pulled itself');
  },
);

t.test(
  'takeBackup rejects a worker and an existing target file before it asks for the passphrase',
  onOwnSystem,
  async (t) => {
    const passphrase = () => Promise.reject(new Error('asked'));
    const server = machineWith(t, serverRecord, { 'pki/datastore.json': '{"endpoints":[]}' });
    t.equal(
      await describeFailure(takeBackup('/run/new', passphrase, machineWith(t, workerRecord))),
      'NOT_A_SERVER: this machine is a worker: run this on a server',
    );
    t.equal(
      await describeFailure(takeBackup('/run', passphrase, server)),
      'PREFLIGHT_FAILED: /run exists: choose another name',
    );
    t.equal(
      await describeFailure(takeBackup('/absent/new', passphrase, server)),
      'PREFLIGHT_FAILED: the directory of /absent/new does not exist',
    );
    t.equal(
      await describeFailure(() => requireMember(server.state)),
      "EXTERNAL_DATASTORE: this cluster is stored in an existing etcd: its snapshots and its recovery are up to that etcd's own tools; `flotilla backup` works",
    );
  },
);

t.test(
  "a development build's machine is refused unchanged, and leave removes all but its volumes and its store",
  onOwnSystem,
  async (t) => {
    const files = { 'brain/one/witness': '', 'volumes/pvc-1_shop_db/rows': '42' };
    const machine = withService(machineWith(t, serverRecord, files));
    const { root, format, volumes } = machine.state;
    rmSync(format);
    const listFiles = () => readdirSync(root, { recursive: true });
    const before = listFiles();
    const commands = [
      () => setUpMachine(init, machine),
      () => setUpMachine(join, machine),
      () => requireRecord(machine.state),
    ];
    for (const command of commands)
      t.match(await describeFailure(command), new RegExp(`^STATE_TOO_OLD: .* are in ${volumes}[^]*flotilla leave`));
    t.strictSame(listFiles(), before);
    await leaveCluster(machine, { force: true, confirm: () => Promise.resolve(), createPodWait });
    t.notMatch(machine.said().join(), 'gracefully');
    t.strictSame(readdirSync(root), ['last-snapshots', 'volumes']);
    t.match(listFiles().join(), /^(?=.*last-snapshots\/[^,]+\/brain\/one\/witness).*volumes\/pvc-1_shop_db\/rows/);
    t.match(await describeFailure(() => requireRecord(machine.state)), /^NOT_A_MACHINE/);
  },
);

t.test(
  "a restore says how to replace a backup's virtual address that does not fit this machine",
  onOwnSystem,
  async (t) => {
    const backup = { settings: { virtualAddress: '203.0.113.9' } } as never;
    const check = (flags: object) => describeFailure(checkInit({ ...init, ...flags }, createContext(t)));
    t.match(await check({ backup }), /outside this machine's subnets.*The backup has this address/);
    t.match(await check({ backup, virtualIp: '203.0.113.8' }), /use a load balancer instead$/);
  },
);
