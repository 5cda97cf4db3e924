/**
 * Tests the containerd runtime against a real containerd: the runtime compliance suite, and a kubelet that runs pods on
 * it.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import {
  encodeDockerOptions,
  events,
  missingImageVolumes,
  nodes,
  pods,
  secrets,
  type Container,
  type DockerOptions,
  type Pod,
  type PodSpec,
} from '@flotilla/api';
import { type ComplianceOptions, createBench, runtimeCompliance } from '@flotilla/cri/test/support/compliance';
import {
  startContainerd,
  testImage,
  withContainerd,
  type Containerd,
} from '@flotilla/runtime/test/support/containerd-bench';
import { readProcessCgroup, childCgroup, hasSystemd, readCgroupFile, systemctl, whileFrozen } from '@flotilla/linux';
import { busyboxEntries, openPrivateRegistry, packTar } from '@flotilla/oci/test/support/image-bench';
import { isReady, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';
import { openInheritableFiles } from '@flotilla/runtime/test/support/leaked-descriptors';

const withoutSystemd = { skip: withContainerd.skip || (hasSystemd() && 'systemd is running') };
const withSystemd = { skip: withContainerd.skip || (!hasSystemd() && 'systemd is not running') };

/** One containerd is shared by all tests. Each test removes its own pods. */
let containerd: Containerd;
let opened = 0;

t.before(async () => {
  if (withContainerd.skip === false) containerd = await startContainerd();
});
t.teardown(() => containerd?.close());

const compliance: ComplianceOptions = {
  register: (sentence, run) => void t.test(`the containerd runtime: ${sentence}`, withContainerd, run),
  async open() {
    let node = await containerd.open();
    opened++;
    return {
      node,
      logDirectory: join(containerd.directory, `logs ${opened}`),
      async reopen() {
        node = await containerd.open();
        return node;
      },
      async close() {
        const { items } = await node.containers.listPodSandbox({});
        await Promise.all(items.map(({ id }) => node.containers.removePodSandbox({ pod_sandbox_id: id })));
        await node.close();
      },
    };
  },
  image: testImage,
  shell: sh,
  greeter: (port) => ['/bin/busybox', 'nc', '-ll', '-p', String(port), '-e', '/bin/busybox', 'echo', 'hello'],
  otherUser: { uid: 1234, gid: 1235 },
  isolates: true,
  // Allow a large log file, because containerd writes the logs itself, and a file is truncated only after it has grown
  // too large.
  logFileMaxBytes: 200 << 20,
  // containerd may see a container's exit before it receives the kernel's OOM notification.
  reportsOomLate: true,
};
await openInheritableFiles(t);
runtimeCompliance(compliance);

t.test(
  'the containerd runtime pins the pause image, which exempts it from garbage collection',
  withContainerd,
  async (test) => {
    const node = await containerd.open();
    test.teardown(() => node.close());
    const pause = (await node.images?.listImages({}))?.images.find(({ repo_tags: tags }) => tags.includes(testImage));
    test.equal(pause?.pinned, true);
  },
);

t.test(
  'the containerd runtime rejects the systemd cgroup driver on a machine without systemd',
  withoutSystemd,
  async (test) => {
    const other = await startContainerd({ systemdCgroup: true });
    test.teardown(() => other.close());
    await test.rejects(other.open(), /set SystemdCgroup = false/);
  },
);

t.test(
  'with the systemd cgroup driver, a pod runs in a slice whose limits survive systemctl daemon-reload',
  withSystemd,
  async (test) => {
    const other = await startContainerd({ systemdCgroup: true });
    test.teardown(() => other.close());
    const node = await other.open();
    test.teardown(() => node.close());
    const bench = createBench(compliance, { ...node, node, logDirectory: other.directory, reopen: () => other.open() });
    const resources = { memory_limit_in_bytes: 64 << 20 };
    const sandbox = await bench.runtime.runPodSandbox({ config: { ...bench.sandboxConfig, linux: { resources } } });
    test.teardown(() => bench.runtime.removePodSandbox(sandbox));
    const container = {
      container_id: await bench.create(sandbox.pod_sandbox_id, 'sleep 1000', { linux: { resources } }),
    };
    await bench.runtime.startContainer(container);
    await bench.runtime.updateContainerResources({ ...container, linux: { memory_limit_in_bytes: 128 << 20 } });
    await systemctl('daemon-reload');

    const slice = 'kubepods-poduid_of_the_pod_0.slice';
    const [pid = 0] = node.stats.processesOf(container);
    const pod = childCgroup(readProcessCgroup(pid), '..');
    test.match(pod[0]?.path, slice);
    test.equal(Number(readCgroupFile(pod, 'pids.max')), 4096);
    test.equal(Number(readCgroupFile(pod, 'memory.max') || readCgroupFile(pod, 'memory.limit_in_bytes')), 144 << 20);
    await bench.runtime.stopPodSandbox(sandbox);
    await bench.runtime.removePodSandbox(sandbox);
    test.equal(readCgroupFile(pod, 'pids.max'), '');
    test.equal(await systemctl('show', '--value', '--property=ActiveState', slice), 'inactive');
    test.notOk(existsSync(`/run/systemd/system.control/${slice}.d`));
  },
);

t.test(
  'containerd protects or omits submounts, keeps no log on request, and is frozen by cgroup',
  withContainerd,
  async (test) => {
    const opening = await compliance.open();
    test.teardown(() => opening.close());
    const bench = createBench(compliance, opening);
    const ofDevices = { host_path: '/dev', readonly: true };
    const mounts = [
      { ...ofDevices, container_path: '/plain' },
      { ...ofDevices, container_path: '/recursive', recursive_read_only: true },
      { ...ofDevices, container_path: '/alone', omits_submounts: true },
    ];
    const id = await bench.create(await bench.runPod(), 'echo secret; exec sleep 1000', { mounts, log_path: '' });
    await bench.runtime.startContainer({ container_id: id });
    const cmd = sh(String.raw`sed -nE 's,^[^ ]+ /(\w+)/pts \w+ (r.).*,\1 \2,p' /proc/mounts | sort -u`);
    const { stdout } = await bench.runtime.execSync({ container_id: id, cmd, timeout: 0 });
    test.match(Buffer.from(stdout).toString(), /^(dev rw\n)?plain rw\nrecursive ro\n$/);
    test.equal((await bench.runtime.containerStatus({ container_id: id })).status.log_path, '');
    const roots = opening.node.streaming.findProcesses?.({ container_id: id }) ?? [];
    const readState = async () =>
      ['freezer.state', 'cgroup.events'].map((file) => readCgroupFile(readProcessCgroup(roots[0] ?? 0), file)).join();
    test.match(await whileFrozen([{ id, roots }], join(containerd.directory, 'frozen'), readState), /FROZEN|frozen 1/);
    test.notMatch(await readState(), /FROZEN|frozen 1/);
  },
);

/** Starts a kubelet on containerd. Its pods are stopped when the test ends. */
function openContainerdKubelet(test: Test): Promise<KubeletBench> {
  return openKubelet(test, { openRuntime: () => containerd.open() });
}

const container = (image: string, more: Partial<Container> = {}): Container =>
  ({ name: 'main', image, ...more }) as Container;

t.test(
  'a kubelet on containerd pulls a private image only with a pull secret, and the pod becomes ready',
  withContainerd,
  async (test) => {
    const { image, secret } = await openPrivateRegistry(test);
    const bench = await openContainerdKubelet(test);
    await bench.client.resource(secrets).create(secret);
    const spec = { containers: [container(image, { readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 } })] };
    await bench.createPod('stranger', spec);
    const isRefused = ({ status }: Pod): boolean =>
      status?.containerStatuses?.[0]?.state?.waiting?.reason === 'ErrImagePull';
    await bench.podUntil('stranger', isRefused);
    await bench.createPod('alice', { ...spec, imagePullSecrets: [{ name: 'alice' }] } as PodSpec);
    const pod = await bench.podUntil('alice', isReady);
    test.match(pod.status?.containerStatuses?.[0]?.containerID, /^containerd:\/\/[0-9a-f]{64}$/);
    await until(async () => {
      const { status } = await bench.client.resource(nodes).get({ name: 'node-1' });
      return status?.images?.some(({ names }) => names?.includes(image));
    });
  },
);

/** Runs a pod to completion and returns its log, or returns the message of the first Warning Event about the pod. */
async function outputOf(
  bench: KubeletBench,
  name: string,
  spec: Parameters<KubeletBench['createPod']>[1],
): Promise<string> {
  await bench.createPod(name, { restartPolicy: 'Never', ...spec });
  return until(async () => {
    const { items } = await bench.client.resource(events).list({ namespace: 'default' });
    const warning = items.find(({ type, involvedObject }) => type === 'Warning' && involvedObject.name === name);
    if (warning) return warning.message ?? '';
    const phase = (await bench.pod(name))?.status?.phase;
    return (
      (phase === 'Succeeded' || phase === 'Failed') && (await bench.get(`/containerLogs/default/${name}/main`)).text
    );
  });
}

t.test(
  'a kubelet on containerd applies privileged, hostNetwork, runAsGroup and a Localhost seccomp profile',
  withContainerd,
  async (test) => {
    const bench = await openContainerdKubelet(test);
    const running = (script: string, securityContext: Container['securityContext'] = {}): Container[] => [
      container(testImage, { command: sh(script), securityContext }),
    ];

    const privileged = running('grep CapBnd /proc/self/status', { privileged: true });
    const allCapabilities = /^CapBnd.*\n/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[0];
    test.equal(await outputOf(bench, 'privileged', { containers: privileged }), allCapabilities);
    const initContainers = privileged.map((one) => ({ ...one, name: 'first' }));
    test.equal(await outputOf(bench, 'prepared', { initContainers, containers: running('echo after') }), 'after\n');

    test.equal(
      await outputOf(bench, 'host', { hostNetwork: true, containers: running('hostname') }),
      `${hostname()}\n`,
    );

    const grouped = running('id -u; id -g', { runAsGroup: 4321 });
    test.equal(await outputOf(bench, 'group', { containers: grouped }), '0\n4321\n');
    for (const user of ['web', '101']) {
      const image = await containerd.importImageOf(user);
      const containers = grouped.map((one) => ({ ...one, image }));
      test.equal(await outputOf(bench, `user-${user}`, { containers }), '101\n4321\n', 'the user is that of the image');
    }

    const profile = {
      defaultAction: 'SCMP_ACT_ALLOW',
      syscalls: [{ names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO' }],
    };
    mkdirSync(join(containerd.seccompDirectory, 'own'), { recursive: true });
    writeFileSync(join(containerd.seccompDirectory, 'own/no-mkdir.json'), JSON.stringify(profile));
    const filtered = running('mkdir /made', {
      seccompProfile: { type: 'Localhost', localhostProfile: 'own/no-mkdir.json' },
    });
    test.match(await outputOf(bench, 'filtered', { containers: filtered }), /^mkdir: .*Operation not permitted/);
  },
);

t.test(
  "on containerd, a pod's Docker compatibility annotations can set the user by name, fill an empty volume from the image, and run HEALTHCHECK",
  withContainerd,
  async (test) => {
    const owner = { uid: 101, gid: 102 };
    const layer = await packTar([
      ...busyboxEntries(),
      { name: 'etc/passwd', text: 'web:x:101:102::/:/bin/sh\n' },
      { name: 'etc/group', text: 'staff:x:50:\n' },
      { name: 'data/', mode: 0o750, ...owner },
      { name: 'data/seed', text: 'seed', mode: 0o640, ...owner },
      { name: 'escape', type: 'symlink', linkname: containerd.directory },
    ]);
    const config = {
      Healthcheck: { Test: ['CMD-SHELL', 'cat /data/healthy'], Interval: 1e9 },
      Volumes: { '/data/': {} },
    };
    const image = 'localhost/docker:1';
    await containerd.importImage({ name: image, layers: [layer], config });
    const bench = await openContainerdKubelet(test);
    const annotations = encodeDockerOptions({
      user: 'web:staff',
      healthcheck: {},
      filledVolumes: ['data', 'escape'],
      imageVolumes: ['/data'],
    });
    const names = ['data', 'escape'];
    const script =
      'echo $(id -u) $(id -g) $(stat -c "%a %u" /data /data/seed) $(cat /data/seed) $(ls /escape/); exec sleep 3600';
    const volumeMounts = names.map((name) => ({ name, mountPath: `/${name}` }));
    const containers = [container(image, { command: sh(script), volumeMounts })];
    await bench.createPod(
      'docker',
      { containers, volumes: names.map((name) => ({ name, emptyDir: {} })) },
      { annotations },
    );
    const warnings = async () =>
      (await bench.client.resource(events).list({ namespace: 'default' })).items.filter(
        ({ type }) => type === 'Warning',
      );
    test.match(await until(async () => (await warnings())[0]), { reason: 'Unhealthy', message: /healthy/ });
    const log = await until(async () => (await bench.get('/containerLogs/default/docker/main')).text || undefined);
    test.equal(log, '101 50 750 101 640 101 seed\n', "a symlink in the image does not lead to the host's files");

    await bench.createPod('unmounted', { containers: [container(image, { command: sh('true') })] }, { annotations });
    const reported = await until(async () => {
      const paths = missingImageVolumes.read(
        await bench.client.resource(pods).get({ namespace: 'default', name: 'unmounted' }),
      );
      return paths.length > 0 ? paths : undefined;
    });
    test.same(reported, ['/data'], "a pod that lacks a volume for its image's VOLUME reports it");
  },
);

t.test(
  "on containerd, Docker options set a pod's ulimits, init process, stop signal, mount flags and network mode",
  withContainerd,
  async (test) => {
    const bench = await openContainerdKubelet(test);
    const start = (name: string, options: DockerOptions, script: string, more: Partial<PodSpec> = {}) => {
      const metadata = { labels: { app: name }, annotations: encodeDockerOptions(options) };
      const command = sh(`${script}; while :; do sleep 1000 & wait; done`);
      const containers = [
        container(testImage, {
          command,
          volumeMounts: [
            { name: 'scratch', mountPath: '/scratch' },
            { name: 'memory', mountPath: '/memory' },
          ],
        }),
      ];
      const volumes = [
        { name: 'scratch', emptyDir: {} },
        { name: 'memory', emptyDir: { medium: 'Memory' } },
      ];
      return bench.createPod(name, { containers, volumes, terminationGracePeriodSeconds: 3600, ...more }, metadata);
    };
    const logOf = (name: string): Promise<string> =>
      until(async () => /^seen (.*)\n/m.exec((await bench.get(`/containerLogs/default/${name}/main`)).text)?.[1]);
    const network = '$(busybox readlink /proc/self/ns/net) $(busybox grep mine /etc/resolv.conf)';
    const ulimits = [
      { name: 'nofile', soft: 100, hard: 200 },
      { name: 'fsize', soft: -1, hard: -1 },
    ];
    const settings =
      '$(ulimit -Sn) $(ulimit -Hn) $(ulimit -f) $(($$ > 1)) $(busybox grep -c "/scratch .*noexec" /proc/mounts)';
    const mounts = {
      '/scratch': { flags: ['noexec'] },
      '/memory': { tmpfsMode: 0o750, owner: { uid: 7, gid: 8 } },
    } as const;
    const prepare = 'trap exit USR1; echo "# mine" >> /etc/resolv.conf';
    await start(
      'vpn',
      { init: true, stopSignal: 'SIGUSR1', ulimits, mounts },
      `${prepare}; echo seen ${settings} $(busybox stat -c %a:%u:%g /memory) / ${network}`,
    );
    const [own, shared] = (await logOf('vpn')).split(' / ');
    test.equal(own, '100 200 unlimited 1 1 750:7:8');

    const atOnce = { terminationGracePeriodSeconds: 0 };
    await start('side', { network: { app: 'vpn' } }, `echo seen ${network}`, atOnce);
    await start('offline', { network: 'loopback' }, 'echo seen $(cat /sys/class/net/*/flags)', atOnce);
    test.equal(await logOf('side'), shared, 'it has the network and resolv.conf of the other pod');
    test.equal(await logOf('offline'), '0x9', 'it has only a loopback interface, which is up');

    await bench.client.resource(pods).delete({ namespace: 'default', name: 'vpn' });
    await until(async () => (await bench.pod('vpn')) === undefined || undefined);
  },
);

t.test(
  'on containerd, replacing a subPath with a symlink does not redirect its mount',
  withContainerd,
  async (test) => {
    const runtime = await compliance.open();
    test.teardown(() => runtime.close());
    const place = (name: string): string => join(containerd.directory, 'linked', name);
    for (const name of ['part', 'secret']) {
      mkdirSync(place(name), { recursive: true });
      writeFileSync(place(`${name}/word`), `${name}\n`);
    }
    const bench = createBench(compliance, runtime);
    const sandbox = await bench.runPod();
    const mountOf = (name: string) => ({
      container_path: `/${name}`,
      host_path: place(name),
      readonly: true,
      is_sub_path: true,
    });
    const id = await bench.create(sandbox, 'sleep 3600', { mounts: [mountOf('part')] });
    renameSync(place('part'), place('moved'));
    symlinkSync(place('secret'), place('part'));
    await bench.runtime.startContainer({ container_id: id });
    const { stdout } = await bench.runtime.execSync({ container_id: id, cmd: sh('cat /part/word'), timeout: 60 });
    test.equal(Buffer.from(stdout).toString(), 'part\n');

    for (const name of ['part', 'part/word']) {
      const mounts = [mountOf('moved/word'), mountOf(name)];
      await test.rejects(bench.create(sandbox, 'true', { mounts }), { message: /it was replaced by a symlink/ });
    }
    test.same(readdirSync(containerd.subPathDirectory), [], 'no pin is left');
    test.same(readdirSync(place('moved')), ['word']);
  },
);

t.test('on containerd, an image volume is read-only, and outlives its image', withContainerd, async (test) => {
  const runtime = await compliance.open();
  test.teardown(() => runtime.close());
  const bench = createBench(compliance, runtime);
  const sandbox = await bench.runPod();
  const ctr = (...args: string[]): string =>
    execFileSync('ctr', ['-a', join(containerd.directory, 'containerd.sock'), '-n', 'k8s.io', ...args]).toString();
  const name = await containerd.importImageOf('77');
  const { id: image } = await until(
    async () => (await runtime.node.images?.imageStatus({ image: { image: name } }))?.image,
  );
  const mountOf = (path: string, image_sub_path: string) => ({
    container_path: path,
    host_path: '',
    readonly: true,
    image: { image },
    image_sub_path,
  });
  for (const path of ['missing', 'etc/passwd', '..'])
    await test.rejects(bench.create(sandbox, 'true', { mounts: [mountOf('/part', path)] }), /has no directory/);
  const id = await bench.create(sandbox, 'sleep 3600', { mounts: [mountOf('/whole', ''), mountOf('/part', 'etc')] });
  await bench.runtime.startContainer({ container_id: id });
  test.same(readdirSync(containerd.subPathDirectory), [], 'nothing stays mounted on the host');

  const collectGarbage = (): string => ctr('leases', 'delete', '--sync', ctr('leases', 'create').trim());
  const countVolumes = (): number => ctr('snapshots', 'list').split(containerd.subPathDirectory).length - 1;
  await runtime.node.images?.removeImage({ image: { image } });
  collectGarbage();
  const cmd = sh('cut -d: -f1 /whole/etc/passwd /part/passwd; touch /whole/new 2>&1');
  const { stdout } = await bench.runtime.execSync({ container_id: id, cmd, timeout: 60 });
  test.match(Buffer.from(stdout).toString(), /^web\nweb\n.*Read-only file system/);
  test.equal(countVolumes(), 2);
  await bench.runtime.removeContainer({ container_id: id });
  collectGarbage();
  test.equal(countVolumes(), 0, 'the layers go with the container');
});

t.test(
  'the containerd runtime can stop a pod whose CNI cache file was emptied by a power loss',
  withContainerd,
  async (test) => {
    const runtime = await compliance.open();
    test.teardown(() => runtime.close());
    const bench = createBench(compliance, runtime);
    const id = await bench.runPod();
    const results = '/var/lib/cni/results';
    const cached = readdirSync(results).filter((name) => name.includes(id));
    test.not(cached.length, 0);
    for (const name of cached) writeFileSync(join(results, name), '');
    await test.resolves(bench.runtime.stopPodSandbox({ pod_sandbox_id: id }));
  },
);

t.test(
  'pods keep running when containerd is killed and restarted, and the kubelet reconnects to it',
  { skip: fullSizeOnly.skip || withContainerd.skip },
  async (test) => {
    const bench = await openContainerdKubelet(test);
    await bench.createPod('steady', { containers: [container(testImage)] });
    const before = await bench.podUntil('steady', isReady);
    containerd.restart();
    await bench.createPod('next', {
      containers: [container(testImage, { command: sh('grep -w next /etc/hosts; exec sleep 3600') })],
    });
    await bench.podUntil('next', isReady);
    const after = await bench.pod('steady');
    test.same(after?.status?.containerStatuses, before.status?.containerStatuses);
  },
);
