/** Tests how each kind of volume becomes a path and a mount, and the message if it cannot. */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, symlinkSync } from 'node:fs';
import {
  awaitingDataAnnotation,
  keepIdAnnotation,
  secrets,
  type Container,
  type Volume,
  type VolumeMount,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { sizeBudget } from '../../dist/pod/size-budget.js';
import { createConfigWatches } from '../../dist/volume/projected/config-watches.js';
import { prepareEmptyDir } from '../../dist/volume/empty-dir.js';
import { createHostPaths } from '../../dist/volume/host-path.js';
import { watchMemoryVolumes } from '../../dist/volume/memory-volumes.js';
import { buildContainerMounts, prepareMountPoints } from '../../dist/volume/mounts.js';
import { mountNfs } from '../../dist/volume/nfs.js';
import { usualDirectories } from '../../dist/volume/node-directories.js';
import { openPodDirectories } from '../../dist/volume/pod-directories.js';
import { createPodVolumes } from '../../dist/volume/pod-volumes.js';
import { projectedFiles, toProjectedSource } from '../../dist/volume/projection.js';
import { createPodTokens } from '../../dist/volume/projected/service-account-tokens.js';
import { describeUserFiles, mayKeepIds } from '../../dist/volume/user-files.js';
import { call, checkCases, checkFields, fails, normalEvent, warningEvent } from '../support/expectations.ts';
import {
  containerWith,
  fake,
  fakeClient,
  podWith,
  tenantNamespace,
  type PodSketch,
  type Sketch,
} from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const claimed = (claimName: string, readOnly?: boolean) => ({ persistentVolumeClaim: { claimName, readOnly } });
const modeOf = (path: string) => (statSync(path).mode & 0o777).toString(8);

function openVolumes(f: Fixture, objects: Record<string, object | undefined> = {}) {
  const watchers: ((revision: string | undefined) => void)[] = [];
  const volumes = createPodVolumes(
    fake({
      ...f.context,
      client: fakeClient(f, objects),
      runtime: {},
      openTrustBundles: () => ({ close: () => undefined }),
      openCertificates: () => ({ close: () => undefined }),
      standardPaths: { expectReader: () => undefined, show: () => undefined },
      nodeDirectories: usualDirectories,
      directories: {
        volumeOnDisk: (_, name) => f.path(`disk/${name}`),
        volumeInMemory: (_, name) => (name === 'no-shm' ? undefined : f.path(`memory/${name}`)),
      },
      configWatches: {
        follow: f.spy('follow', (_: unknown, seen: (typeof watchers)[number]) => watchers.push(seen) && f.spy('leave')),
      },
      csi: {
        expectDriver: () => undefined,
        setUp: () => 'by CSI',
        refresh: f.spy('refresh CSI'),
        tearDown: f.spy('tear down CSI'),
      },
      metrics: { mount: (_, __, setUp) => setUp() },
      tokens: { get: f.spy('token', () => ({ text: 'jwt' })), renewAtMs: () => Date.parse('2026-01-01T00:00:10Z') },
      localMounts: {
        admit: (_, bound) => bound.persistentVolume,
        mount: () => ({ path: 'provisioned' }),
        ...f.spies('release'),
      },
      fileOwners: {
        run: (argv) => (argv[0] === 'chown' ? f.spy('chown')(...argv.slice(2)) : f.spy('fsGroup')(...argv.slice(4))),
      },
    }),
    f.spy('changed'),
  );
  return { volumes, watchers };
}

const refused = (message: RegExp) => fails('MOUNT_FAILED', message);
const invalid = (message: string | RegExp) => fails('CONTAINER_CONFIG', message);

t.test('each kind of volume is set up with its group, or refused', (t) => {
  const f = new Fixture(t);
  const persistent = {
    host: { hostPath: { path: f.path() } },
    local: { local: { path: f.path() } },
    lost: { local: { path: f.path('lost') } },
    csi: { csi: {}, mountOptions: ['ro'] },
    nfs: { nfs: {} },
    iscsi: { mountOptions: ['rootcontext', 'errors=remount-ro'] },
    noexec: { mountOptions: ['a, noexec'] },
  };
  const objects: Record<string, object> = {
    'PersistentVolumeClaim/shop/pending': { metadata: {}, spec: { volumeName: 'host' } },
    'PersistentVolumeClaim/shop/web-v': { metadata: {} },
    'PersistentVolumeClaim/shop/restored': { metadata: { annotations: { [awaitingDataAnnotation]: 'true' } } },
  };
  for (const [name, spec] of Object.entries(persistent)) {
    objects[`PersistentVolume/${name}`] = { metadata: { name }, spec };
    objects[`PersistentVolumeClaim/shop/${name}`] = {
      metadata: {},
      spec: { volumeName: name },
      status: { phase: 'Bound' },
    };
  }
  const prepare = async (volume: Sketch<Volume>) => {
    const pod = podWith({
      securityContext: { fsGroup: 7, runAsUser: 5 },
      volumes: [{ name: 'v', ...volume }],
      main: { volumeMounts: ['v', 'bind'].map((name) => ({ name, mountPath: `/${name}` })) },
      docker: { mounts: { '/bind': { mustExist: true } } },
    });
    const paths = await openVolumes(f, objects).volumes.prepare(pod, f.signal);
    return [...paths.values(), ...f.takeCalls('chown', 'fsGroup')];
  };
  const [disk, memory] = [f.path('disk/v'), f.path('memory/v')];
  const readable = call('fsGroup', '7', /\/v\/\.\.[^/]+$/, '0o440', 'always');
  const hostPath = { path: f.path('new') };
  return checkCases(t, prepare, [
    [{ emptyDir: {} }, [disk, call('fsGroup', '7', disk, '0o660', 'unless-given')]],
    [{ emptyDir: { medium: 'Memory' } }, [memory, call('fsGroup', '7', memory)]],
    [
      { emptyDir: { medium: 'HugePages' } },
      refused(/^MountVolume.SetUp failed for volume "v" : .*HugePages is not supported/),
    ],
    [{ name: 'no-shm', emptyDir: { medium: 'Memory' } }, refused(/needs \/dev\/shm/)],
    [{ downwardAPI: {} }, [disk, readable]],
    [
      { projected: { sources: [{ downwardAPI: {} }, { serviceAccountToken: { path: 'token' } }] } },
      [memory, call('chown', '5', /\/token$/), readable],
    ],
    [{ csi: {} }, ['by CSI']],
    [{ image: {} }, refused(/image volumes are not supported/)],
    [{ ephemeral: {} }, refused(/PVC shop\/web-v was not created for the pod/)],
    [{ name: 'bind', hostPath }, refused(/bind source path does not exist/)],
    [{ hostPath }, [hostPath.path]],
    [{ name: 'bind', hostPath }, [hostPath.path]],
    [claimed('host'), [f.path()]],
    [claimed('local'), [f.path(), call('fsGroup', '7', f.path(), '0o660', 'always')]],
    [claimed('local', true), [f.path()]],
    [claimed('lost'), refused(/lost is not a directory/)],
    [claimed('csi'), ['by CSI']],
    [claimed('nfs'), refused(/nfs volumes are not supported on this node/)],
    [claimed('iscsi'), refused(/is not a csi, nfs, hostPath or local volume/)],
    [claimed('noexec'), refused(/noexec works only for nfs and csi volumes/)],
    [claimed('pending'), refused(/PVC is not bound/)],
    [claimed('restored'), refused(/is waiting for its data after a restore/)],
  ]);
});

t.test('a missing ConfigMap blocks a pod that requires it, even if another volume has it as optional', async (t) => {
  const f = new Fixture(t);
  const { volumes } = openVolumes(f);
  const pod = podWith({
    volumes: [
      { name: 'optional', configMap: { name: 'none', optional: true } },
      { name: 'required', configMap: { name: 'none' } },
    ],
  });
  await t.rejects(volumes.prepare(pod, f.signal), {
    code: 'MOUNT_FAILED',
    message: /"required" : configmap "none" not found/,
  });
  await t.resolves(volumes.refresh(pod, f.signal), 'a refresh does not report the same failure again');
});

t.test('projected files are written again only if something has changed', async (t) => {
  const f = new Fixture(t);
  const secret = (resourceVersion: string) => ({
    metadata: { resourceVersion },
    data: { key: btoa(`version ${resourceVersion}`) },
  });
  const objects = { 'Secret/shop/a': secret('1') as object | undefined };
  const { volumes, watchers } = openVolumes(f, objects);
  let pod = podWith({
    volumes: [
      { name: 'e', emptyDir: {} },
      { name: 'v', projected: { sources: [{ secret: { name: 'a' } }, { serviceAccountToken: { path: 'token' } }] } },
    ],
  });
  await volumes.prepare(pod, f.signal);
  checkFields(t, f.takeCalls(), [call('follow', { kind: 'secret', namespace: 'shop', name: 'a' }), call('token')]);
  const refreshAfter = async (change: () => unknown) => {
    await change();
    const renewalMs = await volumes.refresh(pod, f.signal);
    return { renewalMs, content: readFileSync(f.path('memory/v/key'), 'utf8'), calls: f.takeCallNames() };
  };
  // Each pass that writes the files asks for the token.
  const [untouched, written] = [['refresh CSI'], ['refresh CSI', 'token']];
  await checkCases(t, refreshAfter, [
    [() => watchers[0]?.('1'), { content: 'version 1', calls: untouched, renewalMs: 10_000 }, 'a known version'],
    [
      () => (objects['Secret/shop/a'] = secret('2')),
      { content: 'version 1', calls: untouched },
      'an unreported version',
    ],
    [() => (pod = { ...pod }), { content: 'version 1', calls: written }, 'a new version of the pod'],
    [() => watchers[0]?.('2'), { content: 'version 2', calls: ['changed', ...written] }, 'a reported version'],
    [() => f.remove('memory/v'), { content: 'version 2' }, 'lost files'],
    [() => f.clock.advance(11_000), { calls: written }, 'a token that is due'],
    [() => watchers[0]?.((objects['Secret/shop/a'] = undefined)), refused(/secret "a" not found/), 'a deleted Secret'],
  ]);
  t.equal(readFileSync(f.path('memory/v/key'), 'utf8'), 'version 2', 'a failed refresh keeps the files');
  await volumes.tearDown(pod).then(volumes.close);
  t.strictSame(f.takeCallNames('release', 'tear down CSI', 'leave'), ['release', 'tear down CSI', 'leave']);
});

t.test('the pods of a node share one watch of an object', async (t) => {
  const f = new Fixture(t);
  const api = createMemoryServer({ keepsManagers: false });
  api.intercept = ({ verb, ref }) => void (verb === 'watch' && f.spy('watch')(ref.resource));
  const watches = createConfigWatches({ ...f.context, client: api.client() });
  t.teardown(() => watches.close());
  const [key, resource] = [{ namespace: 'default', name: 'a' }, api.client().resource(secrets)];
  const follow = (who: string, kind: 'secret' | 'configmap' = 'secret') => watches.follow({ kind, ...key }, f.spy(who));
  const create = (name: string) => resource.create({ apiVersion: 'v1', kind: 'Secret', metadata: { ...key, name } });
  const takeCalls = () => f.clock.advance(0).then(() => f.takeCalls());
  const [leaveFirst, leaveSecond] = [follow('first'), follow('second'), follow('other', 'configmap')];
  checkFields(t, await takeCalls(), [call('watch', 'secrets'), call('watch', 'configmaps')]);
  await create('b');
  const { resourceVersion } = (await create('a')).metadata;
  checkFields(t, await takeCalls(), [call('first', resourceVersion), call('second', resourceVersion)]);
  leaveFirst();
  await resource.delete(key);
  checkFields(t, await takeCalls(), [call('second', undefined)]);
  leaveSecond();
  await f.clock.advance(0);
  follow('third');
  checkFields(t, await takeCalls(), [call('watch', 'secrets')], 'the watch has ended with its last follower');
});

t.test('a volume whose directory in memory has vanished is reported once', async (t) => {
  const f = new Fixture(t);
  const volumes = [
    { name: 'secret', secret: {} },
    { name: 'projected', projected: {} },
    { name: 'ram', emptyDir: { medium: 'Memory' } },
    { name: 'disk', emptyDir: {} },
    { name: 'recreated' },
  ];
  for (const { name } of volumes) symlinkSync('gone', f.path(name));
  f.write('intact');
  const watched = watchMemoryVolumes(
    fake({ volumeOnDisk: (_, name) => f.path(name), volumeInMemory: () => '' }),
    f.clock,
  );
  for (const name of ['recreated', 'intact', 'new']) watched.directories.volumeInMemory('uid', name);
  const losses = new Map(['recreated', 'secret', 'projected', 'ram'].map((name) => [name, f.clock.wallMs()]));
  t.strictSame(watched.takeLosses(podWith({ volumes })), losses);
  t.equal(watched.takeLosses(podWith()).size, 0);
});

t.test("a pod's directories are closed to other users, and removed with the pod", needs('Linux'), async (t) => {
  const f = new Fixture(t);
  const open = (isPassable: boolean) => openPodDirectories({ onDisk: f.path('pods'), isPassable });
  await checkCases(t, (isPassable: boolean) => open(isPassable) && modeOf(f.path('pods')), [
    [true, '711'],
    [false, '700'],
  ]);
  const directories = open(false);
  f.write('pods/a/volumes/old/file');
  mkdirSync(f.path('pods/a/volumes/kubernetes.io~nfs/share'), { recursive: true });
  symlinkSync('/before/the/boot', f.path('pods/a/volumes/ram'));
  const paths = ['a', 'b'].map((uid) => prepareEmptyDir({ medium: 'Memory' }, { directories, uid, name: 'ram' }));
  t.equal(modeOf(f.path('pods/a/volumes/ram')), '777', 'a link from before the boot is replaced');
  t.equal(directories.volumeInMemory('a', 'old'), f.path('pods/a/volumes/old'), 'a volume on disk stays there');
  f.remove('pods/b');
  await directories.remove('a');
  t.strictSame([directories.uids(), paths.map(existsSync)], [['b'], [false, true]]);
  await directories.freeMemory();
  t.strictSame([directories.uids(), paths.map(existsSync)], [[], [false, false]]);
});

t.test('projected files have their content, mode and owner', async (t) => {
  const project = async (volume: Sketch<Volume>, sketch: PodSketch = {}) => {
    const files = await projectedFiles(
      toProjectedSource(fake(volume)) ?? { sources: [] },
      fake({
        pod: podWith(sketch),
        ownUser: 1000,
        placement: { allocatable: { cpu: '4' } },
        spend: sizeBudget('the files', 1 / 512),
        token: () => 'jwt',
        read: ({ kind, name }) => ({ values: new Map([['a', Buffer.from(`${kind} ${name}`)]]) }),
      }),
    );
    return [...files].map(([path, { bytes, ...file }]) => ({ path, text: bytes.toString(), ...file }));
  };
  const items = [{ key: 'a', path: 'x/./y', mode: 1 }, { key: 'b' }];
  const resourceFieldRef = { containerName: 'main', resource: 'limits.cpu' };
  await checkCases(t, project, [
    [{ secret: { secretName: 's', defaultMode: 2 } }, [{ path: 'a', text: 'secret s', mode: 2 }]],
    [{ secret: { items } }, invalid('references non-existent secret key: b')],
    [{ configMap: { items } }, invalid('references non-existent config key: b')],
    [{ configMap: { name: 'c', items, optional: true } }, [{ path: 'x/y', text: 'configmap c', mode: 1 }]],
    [{ downwardAPI: { items: [{ path: 'cpu', resourceFieldRef }] } }, [{ path: 'cpu', text: '4', mode: 0o644 }]],
    [{ projected: { sources: [{}] } }, fails('VOLUME_UNSUPPORTED', /unknown/)],
    [{ configMap: { items: ['1', '2', '3', '4'].map((path) => ({ key: 'a', path })) } }, invalid(/the files exceed/)],
  ]);
  const user = (runAsUser: number) => ({ securityContext: { runAsUser } });
  const token = { projected: { sources: [{ serviceAccountToken: { path: 'token' } }] } };
  const readable = [{ text: 'jwt', mode: 0o644, owner: undefined }];
  await checkCases(t, (sketch: PodSketch) => project(token, sketch), [
    [{}, readable],
    [user(5), [{ mode: 0o600, owner: 5 }]],
    [{ main: user(1000) }, readable, "the uid of the node's user"],
    [{ ...user(5), initContainers: [user(6)] }, readable],
    [{ securityContext: { fsGroup: 7 } }, [{ mode: 0o600, owner: undefined }]],
  ]);
});

t.test('a token is renewed after 80 % of its life, and used until it expires if that fails', async (t) => {
  const f = new Fixture(t);
  const answer: { status?: object } = {};
  const start = f.clock.wallMs();
  let nowMs = start;
  const tokens = createPodTokens(
    fake({
      ...f.context,
      clock: { wallMs: () => nowMs },
      client: fakeClient(f, { token: answer }),
      randomness: { next: () => 0.5 },
    }),
  );
  /** Times are in seconds. Without `token`, the API server's answer has none. */
  type Case = { at: number; token?: string; expires?: number; wanted?: object };
  const get = async ({ at, token, expires, wanted = {} }: Case) => {
    nowMs = start + at * 1000;
    answer.status = { token, expirationTimestamp: expires && new Date(start + expires * 1000).toISOString() };
    f.takeCalls();
    const { text, renewAtMs } = await tokens.get(podWith(), wanted, f.signal);
    const requests = f.takeCalls();
    return { text, requests, renewAt: (renewAtMs - start) / 1000, nextRenewalAt: (tokens.renewAtMs() - start) / 1000 };
  };
  const boundObjectRef = { kind: 'Pod', name: 'web', uid: 'web-uid' };
  const asking = (spec: object) => [
    call('create token', { namespace: 'shop', name: 'default' }, { spec: { boundObjectRef, ...spec } }),
  ];
  const noToken = fails('TOKEN_REFUSED', /failed to fetch token/);
  // The jitter brings a renewal forward by 5 s here, and by less for a short-lived token.
  await checkCases(t, get, [
    [{ at: 0 }, noToken],
    [
      { at: 0, token: 'a', expires: 40 },
      { text: 'a', renewAt: 30, requests: asking({ audiences: [], expirationSeconds: 3600 }) },
    ],
    [
      { at: 29, token: 'unused' },
      { text: 'a', requests: [] },
    ],
    [{ at: 30 }, { text: 'a', requests: asking({}), nextRenewalAt: 60 }],
    [{ at: 60 }, noToken],
    [
      { at: 60, token: 'b', expires: 1e6 },
      { text: 'b', renewAt: 60 + 0.8 * 3600 - 5 },
    ],
    [{ at: 59, token: 'c' }, { text: 'c' }, 'a token is renewed if the clock is set back to before its issue'],
    [
      { at: 59, token: 'd', wanted: { audience: 'vault' } },
      { text: 'd', requests: asking({ audiences: ['vault'] }) },
    ],
    [
      { at: 59, token: 'e', wanted: { expirationSeconds: 1e6 } },
      { renewAt: 59 + 86_400 - 5, nextRenewalAt: 59 + 0.8 * 3600 - 5 },
    ],
  ]);
});

/** @param hostPaths the directory in which the node keeps the hostPaths that the machine lacks */
function openHostPaths(f: Fixture, hostPaths?: string) {
  const prepare = createHostPaths({ ...f.context, nodeDirectories: { ...usualDirectories, hostPaths } });
  return ([type, name]: string[]) => prepare(podWith(), { type, path: f.path(name) });
}

t.test('a hostPath is checked against its type, and created if its type says so', async (t) => {
  const f = new Fixture(t);
  const file = f.write('file');
  symlinkSync('/dev/null', f.path('null'));
  await checkCases(t, openHostPaths(f), [
    [['', 'file'], file],
    [['File', 'file'], file],
    [['Directory', 'file'], refused(/^hostPath type check failed: .* is not a directory/)],
    [['DirectoryOrCreate', 'file'], refused(/is not a directory/)],
    [['Socket', 'file'], refused(/is not a socket file/)],
    [['CharDevice', 'file'], refused(/is not a character device/)],
    [['BlockDevice', 'file'], refused(/is not a block device/)],
    [['CharDevice', 'null'], f.path('null')],
    [['File', 'none'], refused(/is not a file/)],
    [['FileOrCreate', ''], refused(/is not a file/)],
    [['FileOrCreate', 'new'], f.path('new')],
    [['FileOrCreate', 'none/new'], refused(/is in a directory that does not exist/)],
    [['DirectoryOrCreate', 'a/b'], f.path('a/b')],
  ]);
  t.ok(statSync(f.path('new')).isFile() && statSync(f.path('a/b')).isDirectory());
});

t.test('a hostPath in a project that has moved is not created again, on the machine or on the node', async (t) => {
  const f = new Fixture(t);
  f.write('new/file');
  const projectPathsFile = f.write('projects.json', JSON.stringify([f.path('old'), f.path('new')]));
  const nodeDirectories = { ...usualDirectories, hostPaths: f.path('node'), projectPathsFile };
  const prepare = createHostPaths({ ...f.context, nodeDirectories });
  const isGone = refused(/the project .*old has been moved or deleted/);
  await checkCases(t, ([type, name]: string[]) => prepare(podWith(), { type, path: f.path(name) }), [
    [['', 'old'], isGone],
    [['DirectoryOrCreate', 'old/data/db'], isGone],
    [['FileOrCreate', 'old/file'], isGone],
    [['DirectoryOrCreate', 'older/data'], f.path('older/data')],
    [['DirectoryOrCreate', 'new/data'], f.path('new/data')],
  ]);
});

t.test("a hostPath that the machine lacks may lie in the node's directory, and the pod is told once", async (t) => {
  const f = new Fixture(t);
  const onNode = (name: string) => `node${f.path(name)}`;
  for (const name of ['file', 'empty', 'a/b/file']) f.write(name, 'data');
  for (const name of [
    'file',
    'own/file',
    'a/file',
    'new/rows',
    'other/rows',
    'copy/rows',
    'logs/rows',
    'shell/data/rows',
    'link/rows',
  ])
    f.write(onNode(name), 'data');
  for (const name of ['new/lost+found', 'new/sub']) mkdirSync(f.path(name), { recursive: true });
  // The kernel's clock for files is coarse.
  await until(() => {
    rmSync(f.path('other'), { recursive: true, force: true });
    f.write('other/README');
    return statSync(f.path('other')).birthtimeMs > statSync(f.path(onNode('link'))).birthtimeMs;
  });
  f.write('copy/rows');
  for (const name of ['logs/logs/today', 'shell/.gitkeep']) f.write(name);
  for (const name of [onNode('logs/logs'), 'shell/data']) mkdirSync(f.path(name));
  symlinkSync(f.path('a/b'), f.path('link'));
  f.write(onNode('empty'));
  mkdirSync(f.path(onNode('a/b')));
  const prepare = openHostPaths(f, f.path('node'));
  const hidesData = warningEvent('HostPathOnMachine', /now exists on the machine/);
  const mapped = normalEvent('HostPathOnNode', /is mapped to/);
  return checkCases(t, (given: string[]) => [prepare(given), ...f.takeEvents()], [
    [
      ['', 'file'],
      [f.path('file'), hidesData],
    ],
    [['', 'file'], [f.path('file')]],
    [
      ['', 'a'],
      [f.path('a'), hidesData],
    ],
    [['', 'a/b'], [f.path('a/b')]],
    [
      ['DirectoryOrCreate', 'new'],
      [f.path(onNode('new')), warningEvent('HostPathOnNode', /but is empty/)],
    ],
    [['', 'other'], refused(/without the files that pods wrote/)],
    [['', 'logs'], refused(/without the files that pods wrote/)],
    [['', 'shell'], refused(/without the files that pods wrote/)],
    [['', 'link'], refused(/without the files that pods wrote/)],
    [
      ['', 'copy'],
      [f.path('copy'), hidesData],
    ],
    [['', 'empty'], [f.path('empty')]],
    [['File', 'none'], refused(/is not a file; create it on the machine, or as/)],
    [
      ['DirectoryOrCreate', 'own'],
      [f.path(onNode('own')), mapped],
    ],
    [['File', 'own'], refused(/is not a file$/)],
    [
      ['FileOrCreate', 'own/new'],
      [f.path(onNode('own/new')), mapped],
    ],
    [['FileOrCreate', 'none/new'], refused(/is in a directory that does not exist/)],
  ]);
});

t.test('a pod does not leave its substitute for an older directory that is moved or mounted there', async (t) => {
  const f = new Fixture(t);
  const onNode = (name: string) => `node${f.path(name)}`;
  for (const name of ['moved/.gitkeep', 'moved/cache/README', 'parent/README']) f.write(`old/${name}`);
  for (const name of ['empty', 'disk/lost+found']) mkdirSync(f.path(`old/${name}`), { recursive: true });
  const paths = ['moved', 'empty', 'disk', 'parent/data'];
  for (const name of paths) f.write(onNode(`${name}/cache/rows`), 'data');
  for (const name of paths) t.equal(openHostPaths(f, f.path('node'))(['Directory', name]), f.path(onNode(name)));
  for (const name of ['moved', 'empty', 'disk', 'parent']) renameSync(f.path(`old/${name}`), f.path(name));
  await checkCases(t, openHostPaths(f, f.path('node')), [
    [['', 'moved'], refused(/without the files that pods wrote/)],
    [['', 'moved/cache'], refused(/without the files that pods wrote/)],
    [['', 'empty'], f.path(onNode('empty'))],
    [['', 'disk'], f.path(onNode('disk'))],
    [['', 'parent'], f.path('parent')],
  ]);
});

t.test('a mount stays inside its volume, and nested mounts get their mount points', async (t) => {
  const f = new Fixture(t);
  for (const name of ['data/file', 'config/key', 'claim/file']) f.write(name);
  for (const [name, target] of Object.entries({ out: '..', loop: 'loop', here: '.' }))
    symlinkSync(target, f.path(`data/${name}`));
  const sources = {
    pod: podWith({
      volumes: [{ name: 'data' }, { name: 'config', configMap: {} }, { name: 'claim', csi: { readOnly: true } }],
    }),
    volumes: new Map(['data', 'config', 'claim'].map((name) => [name, f.path(name)])),
    volumeImages: new Map([['image', 'sha']]),
    variables: new Map([['A', 'a']]),
  };
  const build = (...mounts: Partial<VolumeMount>[]) =>
    buildContainerMounts(
      { name: 'main', volumeMounts: mounts.map((one) => ({ name: 'data', mountPath: '/m', ...one })) },
      sources,
    );
  const subPathAt = (name: string) => [{ host_path: f.path(`data/${name}`), is_sub_path: true }];
  await checkCases(t, build, [
    [{}, [{ container_path: '/m', host_path: f.path('data'), readonly: false, propagation: undefined }]],
    [{ mountPropagation: 'HostToContainer' }, [{ propagation: 'PROPAGATION_HOST_TO_CONTAINER' }]],
    [
      { mountPropagation: 'Bidirectional', readOnly: true },
      [{ propagation: 'PROPAGATION_BIDIRECTIONAL', readonly: true }],
    ],
    [{ name: 'claim' }, [{ readonly: true }]],
    [{ name: 'none' }, invalid('cannot find volume "none"')],
    [{ name: 'image', subPath: 'bin' }, [{ image: { image: 'sha' }, image_sub_path: 'bin', readonly: true }]],
    [{ subPathExpr: '$(A)' }, subPathAt('a')],
    [{ subPath: '..x' }, subPathAt('..x')],
    [{ subPath: 'here/b/c' }, subPathAt('b/c')],
    ...['..', '../x', '/x'].map((subPath) => [{ subPath }, invalid(/lies outside the volume/)] as const),
    [{ subPath: 'out' }, invalid(/escapes the volume through a symlink/)],
    [{ subPath: 'loop' }, invalid(/too many parts or symlinks/)],
  ]);
  const mounts = build(
    { mountPath: '/etc/sub/file', subPath: 'file' },
    { mountPath: '/etc/dir/deeper' },
    { mountPath: '/etc/dir' },
    { mountPath: '/etc/image', name: 'image' },
    { mountPath: '/etc///', name: 'config' },
  );
  for (let count = 0; count < 2; count++) prepareMountPoints(mounts, sources);
  t.strictSame(
    mounts.map((one) => one.container_path),
    ['/etc///', '/etc/dir', '/etc/image', '/etc/sub/file', '/etc/dir/deeper'],
  );
  await checkCases(t, (name: string) => statSync(f.path(name), { throwIfNoEntry: false })?.isDirectory(), [
    ['config/sub/file', false],
    ['config/dir', true],
    ['config/image', true],
    ['data/deeper', undefined, 'the runtime creates the mount points in a writable volume'],
  ]);
});

t.test('an NFS export is mounted with its options, but not for a tenant who names the server', (t) => {
  const f = new Fixture(t);
  const point = f.path('a/nfs/v');
  type Case = Sketch<Parameters<typeof mountNfs>[1]> & {
    result?: object;
    isTenant?: boolean;
    isMounted?: boolean;
    isHidden?: boolean;
    hasProgram?: boolean;
  };
  const mount = async ({ source, result, isTenant, isMounted, isHidden, hasProgram = true, ...request }: Case) => {
    const client = fakeClient(f, isTenant ? { 'Namespace/shop': tenantNamespace } : {});
    const commands: string[] = [];
    const path = await mountNfs(
      fake({ client, runtime: { isMachine: true, missesMount: () => isHidden } }),
      fake({
        pod: podWith(),
        volume: { name: 'v' },
        source: { server: 'nas', path: '/export', ...source },
        directory: f.path('a/nfs'),
        ...request,
      }),
      fake({
        isInstalled: (name) => hasProgram && name === 'mount.nfs',
        machineMounts: () => [{ point: '/' }, { point: isMounted && point }],
        runProgram(argv) {
          commands.push(argv.join(' '));
          return { code: existsSync(point) ? 0 : 1, stderr: '', ...result };
        },
      }),
    );
    return { path, commands };
  };
  const mounted = (share: string, options: string) => ({
    path: point,
    commands: [`mount.nfs ${share} ${point} -o ${options}`],
  });
  const unsupported = (message: RegExp) => fails('VOLUME_UNSUPPORTED', message);
  const bound = { persistentVolume: { spec: { mountOptions: ['hard'] } } };
  return checkCases(t, mount, [
    [{}, mounted('nas:/export', 'retry=0')],
    [{ source: { server: 'fd00::1', readOnly: true } }, mounted('[fd00::1]:/export', 'retry=0,ro')],
    [{ source: { server: '-o' } }, unsupported(/is not the name of a server/)],
    [{ isTenant: true }, unsupported(/can't name an NFS server/)],
    [
      { isTenant: true, volume: { name: 'v', ...claimed('c', true) }, bound },
      mounted('nas:/export', 'retry=0,hard,ro'),
    ],
    [{ hasProgram: false }, unsupported(/has no mount.nfs/)],
    [{ isHidden: true }, refused(/mount --make-rshared/)],
    [{ isMounted: true }, { path: point, commands: [/^stat /] }],
    [{ isMounted: true, result: { code: null } }, refused(/the NFS server nas did not answer/)],
    [{ result: { code: 32 } }, refused(/mount.nfs exited with code 32/)],
    [{ result: { code: 32, stderr: 'denied\n' } }, refused(/^denied$/)],
  ]);
});

t.test("a rootless runtime learns which volumes are the user's own files", async (t) => {
  const f = new Fixture(t);
  const paths = {
    host: '/home',
    foreign: '/mnt',
    cache: '/cache',
    unmounted: '/unmounted',
    config: '/config',
    data: f.path('data'),
    scratch: f.path('scratch'),
    other: f.path('other'),
  };
  const volumes = [
    { name: 'host', hostPath: {} },
    { name: 'pathless', hostPath: {} },
    { name: 'cache', emptyDir: {} },
    { name: 'unmounted', emptyDir: {} },
    { name: 'config' },
    { name: 'scratch', ephemeral: {} },
    ...['foreign', 'data', 'other'].map((name) => ({ name, ...claimed(name) })),
  ];
  const { pod, container } = containerWith({
    volumes,
    securityContext: { fsGroup: 7 },
    docker: { protectedClaims: ['data'] },
    main: { volumeMounts: ['cache', 'data', 'scratch'].map((name) => ({ name })) },
  });
  const describe = (provisionedDirectory: string) =>
    describeUserFiles(pod, container, { volumes: new Map(Object.entries(paths)), provisionedDirectory });
  const { host, foreign, cache, data, scratch, other } = paths;
  checkFields(t, describe(f.path()), {
    host_paths: [host, foreign],
    volumes: [cache, scratch, data],
    protected_volumes: [data],
    fs_group: 7,
  });
  const outside = { host_paths: [host, scratch, foreign, data, other], volumes: [cache], protected_volumes: [] };
  checkFields(t, describe(f.path('none')), outside, "a claim outside the provisioner's directory counts as a hostPath");
});

t.test("a pod may keep the user's IDs only if it asks for them and has what Pod Security denies to tenants", (t) => {
  const withHostPath = (main: Sketch<Container>) => ({ volumes: [{ hostPath: {} }], main, initContainers: [{}] });
  const asking = (securityContext: Container['securityContext']) => ({
    metadata: { annotations: { [keepIdAnnotation]: 'true' } },
    volumes: [{}],
    initContainers: [{ securityContext }],
  });
  const adding = (name: string) => asking({ capabilities: { add: ['KILL', name] } });
  return checkCases(t, (sketch: PodSketch) => mayKeepIds(podWith(sketch), 1000), [
    [withHostPath({}), false],
    [withHostPath({ env: [{ value: '1' }] }), false],
    [withHostPath({ envFrom: [{}] }), true, "unknown variables may hold the user's ID"],
    [withHostPath({ env: [{}, { valueFrom: { secretKeyRef: {} } }] }), true],
    [asking({ privileged: true }), true],
    [adding('cap_net_raw'), true],
    [adding('ALL'), true],
    [adding('SMALL'), false],
    [adding('ALLOW'), false],
  ]);
});

t.test('the mounts below a read-only volume are protected on request, and for Docker by default', async (t) => {
  const protects = (pod: ReturnType<typeof podWith>, hasRecursiveReadOnly: boolean) => {
    const volumeMounts = [undefined, 'Disabled', 'IfPossible', 'Enabled'].map((mode) => ({
      name: 'data',
      mountPath: `/${mode}`,
      readOnly: true,
      ...(mode && { recursiveReadOnly: mode }),
    }));
    const sources = { pod, volumes: new Map([['data', '/data']]), volumeImages: new Map(), variables: new Map() };
    return buildContainerMounts({ name: 'main', volumeMounts }, { ...sources, hasRecursiveReadOnly })
      .filter((mount) => mount.recursive_read_only)
      .map((mount) => mount.container_path);
  };
  const ofDocker = podWith({ docker: {} });
  t.strictSame(protects(podWith({}), true), ['/IfPossible', '/Enabled']);
  t.strictSame(protects(ofDocker, true), ['/undefined', '/IfPossible', '/Enabled']);
  t.strictSame(protects(ofDocker, false), []);
});
