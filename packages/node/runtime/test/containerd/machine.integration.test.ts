/** These tests check what the containerd runtime does on the machine itself: imports with `ctr`, cgroups and `subPath` mounts. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { assert, createManualClock, systemClock } from '@flotilla/base';
import type { ImageService, Mount, NodeRuntime } from '@flotilla/cri';
import { readProcessCgroup } from '@flotilla/linux';
import { readRegistrySettings } from '@flotilla/oci';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import { packTar } from '@flotilla/oci/test/support/image-bench';
import { serveImage } from '@flotilla/oci/test/support/memory-registry';
import { checkRunc } from '@flotilla/runtime';
import { importArchive } from '../../dist/containerd/image-import.js';
import { systemdDriver } from '../../dist/containerd/pod-cgroups.js';
import { type CriServer, podMetadata, refusal, startCriServer } from '../support/cri-server.ts';
import {
  directoryWith,
  emptyFiles,
  openDescriptors,
  permissions,
  podConfig,
  readFiles,
  writeFiles,
} from '../support/fixtures.ts';
import { coverDirectory, enterPrivateMounts, replaceProgram } from '../support/private-mounts.ts';
import { containerConfig } from '../support/runtime-bench.ts';

const privately = enterPrivateMounts();
const [pod, container] = [{ pod_sandbox_id: 'p1' }, { container_id: 'c1' }];

function create({ containers }: NodeRuntime, { directory }: CriServer, mounts: readonly Mount[] = []) {
  const config = containerConfig([], { image: { image: 'web:1' }, mounts });
  return containers.createContainer({ ...pod, config, sandbox_config: podConfig({ log_directory: directory }) });
}

/** Mounts a plain directory over the machine's cgroups for the test, and returns the root path of one hierarchy. */
function coverCgroups(t: Test): string {
  const top = readProcessCgroup('self')[0]?.mountPoint;
  assert(top !== undefined, 'the machine has cgroups');
  coverDirectory(t, '/sys/fs/cgroup');
  writeFiles(top, emptyFiles('cgroup.procs'));
  return top;
}

t.test(
  "on containerd, a pod's cgroup gets the pod's limits, is adjusted as containers start, and is removed with the pod",
  privately,
  async (t) => {
    const cgroup = join(coverCgroups(t), 'k8s.io/poduid-pod-0');
    writeFiles(cgroup, emptyFiles('pids.max', 'memory.max', 'cpu.weight'));
    const server = await startCriServer(t);
    const node = await server.open({ podMaxPids: 100 });
    const config = podConfig({
      log_directory: server.directory,
      linux: { resources: { memory_limit_in_bytes: 16 << 20, cpu_shares: 1024 } },
    });
    t.hasStrict(await node.containers.runPodSandbox({ config }), pod);
    t.strictSame(readFiles(cgroup), { 'pids.max': '100', 'memory.max': '33554432', 'cpu.weight': '39' });
    await create(node, server);
    // This is the weight that runc 1.3.2 gives to 1024 shares.
    writeFiles(join(cgroup, 'c1'), { 'cpu.weight': '100', 'cgroup.procs': '41\n42\n' });
    await node.containers.startContainer(container);
    t.strictSame([readFiles(cgroup)['cpu.weight'], node.stats.processesOf(container)], ['39', [41, 42]]);

    // Empty the fake cgroup by hand. A real cgroup can be removed while it has control files, but a plain directory
    // cannot.
    rmSync(cgroup, { recursive: true });
    mkdirSync(cgroup);
    server.answers.ListPodSandbox = () => ({ items: [{ id: 'p1', metadata: podMetadata }] });
    await node.containers.stopPodSandbox(pod);
    t.notOk(existsSync(cgroup));

    mkdirSync(join(cgroup, 'pids.max'), { recursive: true });
    await t.rejects(node.containers.runPodSandbox({ config }), { code: 'EISDIR' });
    t.strictSame(server.requests('RemovePodSandbox'), [pod], 'a pod does not run without its limits');
  },
);

const systemdConfig = (name: string) => ({
  containerd: {
    defaultRuntimeName: name,
    runtimes: {
      runc: { options: { SystemdCgroup: true } },
      kata: { options: null },
      crun: { options: { SystemdCgroup: false } },
    },
  },
});

t.test(
  "the cgroup driver follows containerd's default runtime, and the systemd driver is rejected if systemd is not running",
  privately,
  async (t) => {
    coverDirectory(t, '/run');
    const server = await startCriServer(t);
    for (const name of ['kata', 'crun', 'missing']) {
      server.configure(systemdConfig(name));
      await (await server.open()).close();
    }
    server.configure(systemdConfig('runc'));
    await t.rejects(server.open(), {
      code: 'INVALID_OPTIONS',
      message: /systemd is not running: set SystemdCgroup = false/,
    });
    await server.abandoned();
  },
);

t.test("with the systemd cgroup driver, a pod's limits are set as properties of its slice", privately, async (t) => {
  const slice = 'kubepods-poduid_pod_0.slice';
  const cgroup = join(coverCgroups(t), 'kubepods.slice', slice);
  coverDirectory(t, '/run');
  writeFiles('/run/systemd', emptyFiles('system/', `system.control/${slice}.d/50-TasksMax.conf`));
  writeFiles(cgroup, { 'cri-containerd-c1.scope/cgroup.procs': '41' });
  const takeCalls = replaceProgram(t, 'systemctl', 'cat /run/state');
  writeFileSync('/run/state', 'stopping');
  const server = await startCriServer(t);
  server.configure(systemdConfig('runc'));
  const node = await server.open({ podMaxPids: Infinity });
  await node.containers.runPodSandbox({ config: podConfig({ log_directory: server.directory }) });
  t.hasStrict(server.requests('RunPodSandbox'), [{ config: { linux: { cgroup_parent: `/kubepods.slice/${slice}` } } }]);
  await create(node, server);
  await node.containers.startContainer(container);
  t.strictSame(node.stats.processesOf(container), [41]);
  await systemdDriver.limit(podMetadata, [
    ['memory.max', 1],
    ['memory.limit_in_bytes', 2],
    ['cpu.weight', 3],
    ['cpu.shares', 4],
  ]);
  t.strictSame(takeCalls(), [
    `set-property --runtime ${slice} TasksMax=infinity`,
    `set-property --runtime ${slice} MemoryMax=1 MemoryMax=2 CPUWeight=3`,
  ]);

  rmSync(join(cgroup, 'cri-containerd-c1.scope/cgroup.procs'));
  const askState = 'show --value --property=SystemState';
  await systemdDriver.remove(podMetadata);
  t.strictSame([takeCalls(), existsSync(cgroup)], [[askState], true], 'a shutdown is not waited for');
  writeFileSync('/run/state', 'running');
  await systemdDriver.remove(podMetadata);
  t.strictSame(
    [takeCalls(), existsSync(cgroup), readdirSync('/run/systemd/system.control')],
    [[askState, `stop ${slice}`], false, []],
  );
  await t.resolves(Promise.resolve(systemdDriver.remove(podMetadata)), 'a removal may be repeated');
});

async function openWithVolume(t: Test) {
  const volume = directoryWith(t, { 'part/word': 'of the volume', file: 'alone', 'secret/word': 'of the machine' });
  const server = await startCriServer(t);
  const subPath = (name: string): Mount => ({
    container_path: `/${name}`,
    host_path: join(volume, name),
    readonly: false,
    is_sub_path: true,
  });
  const sources = (): readonly string[] =>
    (server.requests('CreateContainer').at(-1) as { config: { mounts: Mount[] } }).config.mounts.map(
      (mount) => mount.host_path,
    );
  return { volume, server, node: await server.open(), pins: join(server.directory, 'kubelet/pins'), subPath, sources };
}

t.test(
  'on containerd, a subPath mount keeps its original content even if the path is replaced before the container starts',
  privately,
  async (t) => {
    const { volume, server, node, pins, subPath, sources } = await openWithVolume(t);
    await create(node, server, [
      subPath('part'),
      subPath('file'),
      { container_path: '/all', host_path: volume, readonly: false },
    ]);
    const [part = '', file = '', whole] = sources();
    execFileSync('sh', ['-c', 'mv part moved; ln -s secret part; rm file'], { cwd: volume });
    t.strictSame([readFiles(part), readFileSync(file, 'utf8'), whole], [{ word: 'of the volume' }, 'alone', volume]);
    t.strictSame([permissions(pins), openDescriptors().filter((path) => path.startsWith(volume))], ['700', []]);
    await node.containers.startContainer(container);
    await node.containers.removeContainer(container);
    t.strictSame(
      [readdirSync(pins), readFiles(join(volume, 'moved')), server.lines],
      [[], { word: 'of the volume' }, []],
    );
  },
);

t.test(
  'on containerd, a subPath that contains a symlink is rejected, and subPath bind mounts are cleaned up after a failure or a runtime restart',
  privately,
  async (t) => {
    const { volume, server, node, pins, subPath } = await openWithVolume(t);
    symlinkSync('secret', join(volume, 'link'));
    for (const name of ['link', 'link/word', 'link/missing']) {
      const message = `failed to prepare the subPath of the mount at "/${name}": it was replaced by a symlink, or can't be opened`;
      await t.rejects(create(node, server, [subPath('part'), subPath(name)]), {
        code: 'INVALID_CONTAINER',
        message,
        cause: Error,
      });
    }
    t.strictSame(readdirSync(pins), []);
    await create(node, server, [subPath('part')]);
    await node.containers.removeContainer(container);
    t.strictSame(readdirSync(pins), []);

    await create(node, server, [subPath('part')]);
    await node.close();
    writeFiles(pins, { 'foreign/file': '' });
    const next = await server.open();
    t.strictSame(readdirSync(pins), ['foreign']);
    t.match(server.lines, [
      ['warn', 'failed to unmount a subPath', { path: join(pins, 'foreign'), reason: 'ENOTEMPTY' }],
    ]);
    server.answers.CreateContainer = refusal('UNKNOWN', 'refused');
    await t.rejects(create(next, server, [subPath('file')]), { message: /^refused$/ });
    await t.test('createContainer reports the error of a failed subPath bind mount', async (t) => {
      replaceProgram(t, 'mount', 'echo "not permitted" >&2; exit 32');
      await t.rejects(create(next, server, [subPath('file')]), {
        message: /: mount exited with code 32: not permitted$/,
      });
    });
    t.strictSame(readdirSync(pins), ['foreign']);
  },
);

t.test(
  'on containerd, an image volume is a directory of the image, and never one of the host',
  privately,
  async (t) => {
    const image = directoryWith(t, { 'site/index': 'hello' });
    for (const [name, target] of Object.entries({ inside: 'site', absolute: '/etc', up: '..' }))
      symlinkSync(target, join(image, name));
    replaceProgram(t, 'ctr', `[ "$2" != mount ] || mount --bind ${image} "$6"`);
    const server = await startCriServer(t);
    const node = await server.open();
    const createWith = (image_sub_path: string) =>
      create(node, server, [
        { container_path: '/v', host_path: '', readonly: true, image: { image: 'a' }, image_sub_path },
      ]);
    for (const path of ['absolute', 'up', 'missing', 'site/index'])
      await t.rejects(createWith(path), { message: `the image of a volume has no directory ${path}` });
    const created = await createWith('inside');
    const { config } = server.requests('CreateContainer').at(-1) as { config: { mounts: Mount[] } };
    t.same(readFiles(config.mounts[0]?.host_path ?? ''), { index: 'hello' });
    t.equal(node.mountsImages, true);
    await node.containers.removeContainer(created);
  },
);

t.test(
  'on containerd, an empty volume whose mount sets fills_from_image is populated with the files that the image has at the mount path',
  privately,
  async (t) => {
    const image = directoryWith(t, { 'data/seed': 'from the image' });
    const volumes = directoryWith(
      t,
      emptyFiles(
        'empty/',
        'fresh/lost+found/',
        'cut/.flotilla-filling',
        'cut/part',
        'used/own',
        'used/lost+found/',
        'file',
      ),
    );
    const takeCalls = replaceProgram(
      t,
      'ctr',
      `if [ "$2" = mount ]; then mount --bind ${image} "$4"; else umount --lazy "$4"; fi`,
    );
    const server = await startCriServer(t);
    const node = await server.open();
    const mount = (name: string, fills = true): Mount => ({
      container_path: 'data',
      host_path: join(volumes, name),
      readonly: false,
      fills_from_image: fills,
    });
    await create(node, server, [mount('empty', false), mount('used'), mount('file'), mount('missing')]);
    t.strictSame(takeCalls(), [], 'the image is not mounted for nothing');
    await create(
      node,
      server,
      ['empty', 'fresh', 'cut'].map((name) => mount(name)),
    );
    t.match(takeCalls(), [/^images mount web:1 /, /^images unmount /]);
    for (const name of ['empty', 'fresh', 'cut'])
      t.equal(readFiles(join(volumes, name))['seed'], 'from the image', name);

    replaceProgram(t, 'ctr', '[ "$2" != mount ] || { echo "no such image" >&2; exit 1; }');
    rmSync(join(volumes, 'empty/seed'));
    const message = /^failed to fill a volume from the image with ctr, which comes with containerd: no such image$/;
    await t.rejects(create(node, server, [mount('empty')]), { code: 'INVALID_CONTAINER', message });
  },
);

t.test(
  "a verbose imageStatus on containerd reads the image's HEALTHCHECK and VOLUME with ctr",
  privately,
  async (t) => {
    const server = await startCriServer(t);
    server.answers.ImageStatus = () => ({ image: { id: 'sha256:abc' } });
    const { images } = await server.open();
    const config = {
      os: 'linux',
      architecture: 'amd64',
      rootfs: { type: 'layers', diff_ids: [] },
      config: { Volumes: { '/data': {} }, Healthcheck: { Test: ['CMD', 'true'] } },
    };
    const isAddressed = `[ "$CONTAINERD_ADDRESS $CONTAINERD_NAMESPACE" = "${server.directory}/cri.sock k8s.io" ]`;
    const takeCalls = replaceProgram(t, 'ctr', `${isAddressed} && echo '${JSON.stringify(config)}'`);
    const status = async () => images?.imageStatus({ image: { image: 'web' }, verbose: true });
    t.hasStrict(await status(), {
      image: { id: 'sha256:abc', volumes: ['/data'], healthcheck: { test: ['CMD', 'true'] } },
    });
    t.strictSame(takeCalls(), ['content get sha256:abc']);
    replaceProgram(t, 'ctr', 'echo "not found" >&2; exit 1');
    await t.rejects(status(), {
      code: 'IMAGE_PULL_FAILED',
      message: /^failed to read the image's HEALTHCHECK and VOLUME with ctr, .*: not found$/,
    });
  },
);

/**
 * Starts a registry with one image, and a fake containerd that lists that image once a fake `ctr` has imported an
 * archive.
 */
async function openImporting(t: Test) {
  const host = await serveImage(t, [{ tar: await packTar([{ name: 'file' }]) }]);
  const fetchPath = (path: string): Promise<Buffer> =>
    new Promise((resolve) => void get(`http://${host}${path}`, (answer) => resolve(buffer(answer))));
  const manifest = await fetchPath('/v2/web/manifests/1');
  const id = (JSON.parse(manifest.toString()) as { config: { digest: string } }).config.digest;
  const server = await startCriServer(t);
  const [archive, settings] = [join(server.directory, 'imported.tar'), join(server.directory, 'registries.yaml')];
  const mirrors = { 'registry.test': { endpoint: [`http://${host}`] } };
  writeFileSync(settings, JSON.stringify({ mirrors }));
  writeFiles(server.directory, emptyFiles('imports/pulls/pull-of-a-killed-kubelet/blob'));
  const takeCalls = replaceProgram(t, 'ctr', `[ "$CONTAINERD_NAMESPACE" = k8s.io ] && cat > ${archive}`);
  server.answers.ImageStatus = ({ image }) =>
    existsSync(archive) && image?.image?.startsWith('registry.test/web') ? { image: { id } } : {};
  const { images } = await server.open({ registries: readRegistrySettings(settings) });
  assert(images !== undefined, 'containerd has images');
  const importedNames = (): readonly string[] => [
    ...new Set(
      execFileSync('tar', ['-xOf', archive, 'index.json'])
        .toString()
        .match(/registry\.test[^"]+/g),
    ),
  ];
  const digest = `sha256:${createHash('sha256').update(manifest).digest('hex')}`;
  return { ...server, images, id, digest, archive, takeCalls, importedNames, fetchPath };
}

t.test(
  "on containerd, the kubelet downloads a tenant's image itself, only once for concurrent pulls, and keeps no copy",
  privately,
  async (t) => {
    const { images, id, takeCalls, importedNames, requests, directory, answers } = await openImporting(t);
    const request = { image: { image: 'registry.test/web:1' }, check: async () => undefined };
    t.strictSame(
      await Promise.all([1, 2, 3].map(() => images.pullImage(request))),
      [1, 2, 3].map(() => ({ image_ref: id })),
    );
    t.strictSame([takeCalls(), requests('PullImage')], [['images import -'], []]);
    t.ok(importedNames().includes('registry.test/web:1'));
    t.strictSame(
      [readdirSync(join(directory, 'imports/pulls')), permissions(join(directory, 'imports/pulls'))],
      [[], '700'],
    );

    let asked = 0;
    answers.ImageStatus = () => ({ image: { id: ++asked === 1 ? 'sha256:outdated' : id } });
    t.strictSame(
      [await images.pullImage(request), takeCalls()],
      [{ image_ref: id }, ['images import -']],
      'a tag that has moved',
    );
    await t.rejects(images.pullImage(request, { signal: AbortSignal.abort() }), { name: 'AbortError' });
    answers.ImageStatus = () => ({});
    replaceProgram(t, 'ctr', 'echo "disk is full" >&2; exit 1');
    const message = /^ctr, which comes with containerd, failed to import the image: disk is full$/;
    await t.rejects(images.pullImage(request), { code: 'IMAGE_PULL_FAILED', message });
  },
);

t.test(
  'on containerd, an image that was loaded into the cluster is fetched from the API servers, and is imported again only if containerd has lost it',
  privately,
  async (t) => {
    const { images, id, digest, archive, takeCalls, importedNames, fetchPath, requests, directory } =
      await openImporting(t);
    const { ca, server: own, client } = await testCertificates();
    const apiServer = createServer(
      own,
      ({ url = '' }, response) => void fetchPath(url).then((body) => response.end(body)),
    );
    await once(apiServer.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => apiServer.close().closeAllConnections());
    const servers = { addresses: [`127.0.0.1:${(apiServer.address() as AddressInfo).port}`], tls: { ca, ...client } };
    const pull = (tag: string) =>
      images.pullImage({
        image: { image: `registry.test/web:${tag}` },
        shared: { digest, servers },
        check: async () => 'refused',
      });
    t.strictSame(await Promise.all([pull('1'), pull('1')]), [{ image_ref: id }, { image_ref: id }]);
    t.strictSame(
      [takeCalls().length, importedNames(), requests('PullImage')],
      [1, ['registry.test/web:1', `registry.test/web@${digest}`], []],
    );
    t.strictSame(readdirSync(join(directory, 'imports/names')), []);
    rmSync(archive);
    await pull('1');
    await pull('2');
    t.equal(takeCalls().length, 2);
  },
);

t.test('importArchive waits up to 30 s for containerd to list the imported image', privately, async (t) => {
  replaceProgram(t, 'ctr', 'cat');
  let polls = 0;
  const images = {
    imageStatus: async () => (++polls < 3 ? {} : { image: { id: 'listed' } }),
  } as unknown as ImageService;
  const options = { endpoint: 'unix:///cri.sock', importDirectory: '', images, name: 'web' };
  const archive = async function* (): AsyncGenerator<Buffer> {};
  await importArchive(archive(), {
    ...options,
    id: 'listed',
    clock: { ...systemClock, after: (_ms, call) => systemClock.after(0, call) },
  });
  t.equal(polls, 3);
  const clock = createManualClock();
  let failure: unknown;
  importArchive(archive(), { ...options, id: 'other', clock }).catch((error: unknown) => (failure = error));
  await until(() => clock.pending, { equals: 1 });
  await clock.advance(29_999);
  t.equal(failure, undefined);
  await clock.advance(1);
  t.match(failure, { code: 'IMAGE_PULL_FAILED', message: 'containerd does not list the imported image' });
});

t.test('checkRunc runs runc --version, and warns only about a vulnerable version', privately, async (t) => {
  const takeCalls = replaceProgram(t, 'runc', 'echo "runc version 1.1.5"');
  t.match(
    await checkRunc(),
    /^runc 1\.1\.5 lets a hostile pod .*: before you run pods that you do not trust, install runc 1\.2\.8, 1\.3\.3 or later$/,
  );
  t.strictSame(takeCalls(), ['--version']);
  replaceProgram(t, 'runc', 'echo "runc version 1.3.3"');
  t.equal(await checkRunc(), undefined);
});
