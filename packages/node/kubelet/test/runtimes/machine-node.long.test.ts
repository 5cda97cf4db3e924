/**
 * Tests node agent pods (log collectors, privileged pods, device plugins) on a node that has a whole machine to itself.
 * Each test runs on the sandbox runtime and on containerd, with the same expectations.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, onOwnMachine, sh as onMachine, standIn } from '@flotilla/linux/test/support/own-machine';
import { existsSync, mkdirSync, readFileSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { type Container, type Pod, namespaces, persistentVolumeClaims, persistentVolumes } from '@flotilla/api';
import { endAll, silentLogger, systemClock } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { NodeRuntime } from '@flotilla/cri';
import { childCgroup, readCgroupFile, readProcessCgroup } from '@flotilla/linux';
import { openImageLibrary } from '@flotilla/oci';
import { listContainerdPods, openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import {
  type Containerd,
  startContainerd,
  testImage,
  withContainerd,
} from '@flotilla/runtime/test/support/containerd-bench';
import { checkPluginCalls, createTestPlugin, untilCounted, widgets } from '../support/device-plugin.ts';
import { type KubeletBench, isReady, openKubelet, sh } from '../support/kubelet-bench.ts';
import { runPod, withHostPaths } from '../support/pod-output.ts';

const isMachineRoot = /\b4294967295$/m.test(
  existsSync('/proc/self/uid_map') ? readFileSync('/proc/self/uid_map', 'utf8') : '',
);
const skip = isMachineRoot ? withContainerd.skip || onOwnMachine().skip : 'needs root';
const pluginDirectory = '/var/lib/kubelet/device-plugins';
const privileged = { securityContext: { privileged: true } };

/**
 * Returns a container that runs a shell script through `/bin/busybox`, because the test image has no symlinks for most
 * BusyBox programs.
 */
const script = (text: string, more: Partial<Container> = {}): Container =>
  ({ name: 'main', image: testImage, command: ['/bin/busybox', ...sh(text).with(0, 'sh')], ...more }) as Container;

/** Returns a shell command that prints the path of each given device that the container can open. */
const printOpened = (...paths: readonly string[]): string =>
  `for d in ${paths.join(' ')}; do if (exec 3<$d) 2>&-; then echo $d; fi; done`;

async function openSandbox({ directory, archive }: Containerd): Promise<NodeRuntime> {
  const imageDirectory = join(directory, 'sandbox-images');
  await openImageLibrary({ directory: imageDirectory, clock: systemClock }).load(archive);
  const cluster = await openClusterNamespaces({ hasMachineNetwork: true });
  const runtime = await openSandboxRuntime({
    namespaces: cluster,
    directory: join(directory, 'sandbox'),
    owner: { clusterId: 'test', nodeName: 'node-1' },
    podCidr: '10.244.0.0/24',
    imageDirectory,
    clock: systemClock,
    logger: silentLogger,
  });
  return { ...runtime, close: () => endAll([() => runtime.close(), () => cluster.close()]) };
}

async function checkLogs(t: Test, bench: KubeletBench): Promise<void> {
  const listLogs = (): readonly string[] =>
    ['/var/log/pods', '/var/log/containers'].filter(existsSync).flatMap((directory) => readdirSync(directory));
  // The earlier test with the other runtime may have left logs, which this kubelet must not remove.
  const foreignLogs = listLogs();
  const files = '/var/log/pods/default_collector_*/main/0.log /var/log/containers/collector_default_main-*.log';
  const collector = script(
    `echo hello; until [ "$(cat ${files} 2>&- | grep -c 'stdout F hello')" = 2 ]; do sleep 0.05; done`,
  );
  t.equal(
    await runPod(bench, 'collector', withHostPaths(collector, { '/var/log': '/var/log' }, { readOnly: true })),
    'hello\n',
  );
  const { metadata, status } = (await bench.pod('collector')) as Pod;
  const [, id] = /\/\/([0-9a-f]{64})$/.exec(status?.containerStatuses?.[0]?.containerID ?? '') ?? [];
  const link = `/var/log/containers/collector_default_main-${id}.log`;
  t.equal(readlinkSync(link), `/var/log/pods/default_collector_${metadata.uid}/main/0.log`);
  await bench.deletePod('collector', 1);
  await bench.podGone('collector');
  await until(() => !listLogs().some((name) => name.includes('collector')));
  t.strictSame(listLogs(), foreignLogs);
}

async function checkHostPaths(t: Test, bench: KubeletBench): Promise<void> {
  t.teardown(() => void onMachine('umount -l /run/snap /run/agent/later || :; rm -rf /run/agent /run/snap'));
  // Imitate snapd, which keeps mount namespace files in /run. The kernel refuses to mount those files elsewhere, but a
  // hostPath volume that contains them must still work.
  onMachine(`touch /run/reboot-required; mkdir /run/snap; mount -t tmpfs --make-private none /run/snap; touch /run/snap/app.mnt
    for try in 1 2 3 4 5 6 7 8; do if unshare --mount=/run/snap/app.mnt true; then break; fi; done`);
  const paths = { '/agent': '/var/run/agent', '/whole': '/var/run', '/host-proc': '/proc', '/host': '/' };
  const reader = script(`echo x > /agent/from-pod; ls /whole/reboot-required /host/run/reboot-required
    cat /host-proc/${process.pid}/comm /host/proc/${process.pid}/comm`);
  const name = readFileSync('/proc/self/comm', 'utf8');
  t.equal(
    await runPod(bench, 'paths', withHostPaths(reader, paths)),
    `/host/run/reboot-required\n/whole/reboot-required\n${name}${name}`,
  );
  t.equal(readFileSync('/run/agent/from-pod', 'utf8'), 'x\n');

  const waiter = script('echo > /agent/waits; until [ -e /agent/later/file ]; do sleep 0.05; done; echo seen');
  const output = runPod(
    bench,
    'follows',
    withHostPaths(waiter, { '/agent': '/run/agent' }, { mountPropagation: 'HostToContainer' }),
  );
  await until(() => existsSync('/run/agent/waits'));
  onMachine('mkdir /run/agent/later; mount -t tmpfs none /run/agent/later; touch /run/agent/later/file');
  t.equal(await output, 'seen\n');
}

async function checkPrivileged(t: Test, bench: KubeletBench, runtime: string): Promise<void> {
  const probe = `mknod /dev/made c 10 237; mknod /made c 10 237; ${printOpened('/dev/null', '/dev/loop-control', '/dev/made', '/made')}
    grep -E '^(sysfs /sys|cgroup /sys/fs/cgroup(/memory)?) ' /proc/mounts | cut -d' ' -f4 | cut -c1-2 | sort -u`;
  // A privileged container must get a writable sysfs. On containerd the pod therefore uses hostNetwork, because the
  // pause container of containerd 1.6 makes the sysfs of a pod network read-only. On the sandbox runtime the pod has an
  // unprivileged sidecar, which must not make sysfs read-only.
  const sidecar = script('exec sleep 3600', { name: 'sidecar', restartPolicy: 'Always' });
  const setting = runtime === 'containerd' ? { hostNetwork: true } : { initContainers: [sidecar] };
  t.equal(
    await runPod(bench, 'privileged', { ...setting, containers: [script(probe, privileged)] }),
    '/dev/null\n/dev/loop-control\n/dev/made\n/made\nrw\n',
  );
  t.match(await runPod(bench, 'confined', { containers: [script(probe)] }), /^\/dev\/null\nro\n/);

  // These pods mount the host's /dev, so move the termination log to /tmp. Otherwise it would be created in the host's
  // /dev.
  const opener = (more = {}) =>
    script(printOpened('/dev/null', '/dev/loop-control'), { terminationMessagePath: '/tmp/end', ...more });
  t.equal(
    await runPod(bench, 'host-dev', withHostPaths(opener(privileged), { '/dev': '/dev' })),
    '/dev/null\n/dev/loop-control\n',
  );
  t.equal(await runPod(bench, 'confined-host-dev', withHostPaths(opener(), { '/dev': '/dev' })), '/dev/null\n');
  const readOnly = withHostPaths(
    script(printOpened('/one'), privileged),
    { '/one': '/dev/loop-control' },
    { readOnly: true },
  );
  t.equal(await runPod(bench, 'read-only-device', readOnly), '/one\n');
  const below = script(printOpened('/host/dev/null', '/host/dev/loop-control', '/one'));
  t.equal(
    await runPod(bench, 'confined-root', withHostPaths(below, { '/host': '/', '/one': '/dev/loop-control' })),
    '/host/dev/null\n',
  );
}

async function checkUserNamespace(t: Test, bench: KubeletBench, runtime: NodeRuntime): Promise<void> {
  onMachine('rm -rf /run/owned; mkdir -m 700 /run/owned; touch /run/owned/old; chown 7:8 /run/owned/old');
  const probe = `awk '{ print ($2 > 65535), $3 }' /proc/self/uid_map; touch /file /d/new; stat -c %u:%g /bin/busybox /file /d/old
    hostname other && mount -t tmpfs none /tmp && ip link set lo mtu 1500 && cat /proc/sys/net/ipv4/ping_group_range`;
  const main = script(probe.replace(/\b(awk|mount|ip) /g, 'busybox $1 '), {
    securityContext: { capabilities: { add: ['SYS_ADMIN', 'NET_ADMIN'] } },
  });
  const securityContext = { sysctls: [{ name: 'net.ipv4.ping_group_range', value: '0 100' }] };
  const spec = { hostUsers: false, securityContext, ...withHostPaths(main, { '/d': '/run/owned' }) };
  const isRefused = (await runtime.containers.version()).runtime_version.match(/^v?1\./) !== null;
  t.match(
    await runPod(bench, 'own-users', spec),
    isRefused
      ? /spec\.hostUsers \(this containerd does not support user namespaces/
      : /^1 65536\n0:0\n0:0\n7:8\n0\t100\n$/,
  );
  t.equal(onMachine('find /run/owned -name new -user 0 -group 0').trim(), isRefused ? '' : '/run/owned/new');
}

async function checkSysctls(t: Test, bench: KubeletBench): Promise<void> {
  const wanted = {
    'net/ipv4/ip_local_port_range': '2000\t3000',
    'kernel/shm_rmid_forced': '1',
    'kernel/msgmax': '1234',
  };
  const files = Object.keys(wanted).map((name) => `/proc/sys/${name}`);
  const before = onMachine(`cat ${files.join(' ')}`);
  const setting = (sysctls: Readonly<Record<string, string>>) => ({
    securityContext: { sysctls: Object.entries(sysctls).map(([name, value]) => ({ name, value })) },
    containers: [script(`cat ${files.join(' ')}`)],
  });
  t.equal(await runPod(bench, 'sysctls', setting(wanted)), `${Object.values(wanted).join('\n')}\n`);
  t.equal(onMachine(`cat ${files.join(' ')}`), before, 'the machine keeps its own values');
  t.match(
    await runPod(bench, 'unsafe', setting({ 'net.core.somaxconn': '9' })),
    /^SysctlForbidden: forbidden sysctl: "net.core.somaxconn" not allowlisted/,
  );
  t.match(
    await runPod(bench, 'invalid', setting({ 'net.ipv4.tcp_fin_timeout': 'never' })),
    /tcp_fin_timeout.*invalid argument/i,
  );
  await bench.deletePod('invalid', 0);
}

async function checkDevices(t: Test, bench: KubeletBench): Promise<void> {
  onMachine('mkdir -p /run/cdi /run/driver; echo library > /run/driver/file');
  const edits = { env: ['FROM_CDI=yes'], deviceNodes: [{ path: '/dev/from-cdi', hostPath: '/dev/fuse' }] };
  writeFileSync(
    '/run/cdi/widget.json',
    JSON.stringify({ cdiVersion: '0.5.0', kind: widgets, devices: [{ name: 'e', containerEdits: edits }] }),
  );
  const plugin = createTestPlugin(t, pluginDirectory, (ids) => ({
    envs: { WIDGETS: ids },
    devices: [{ host_path: '/dev/loop-control', container_path: '/dev/widget', permissions: 'rw' }],
    mounts: [{ host_path: '/run/driver', container_path: '/driver', read_only: true }],
    cdi_devices: [{ name: `${widgets}=${ids}` }],
  }));
  await plugin.register();
  await untilCounted({ ...bench, nodeName: 'node-1' }, '5/5');
  const probe = `echo $WIDGETS $FROM_CDI; cat /driver/file; mknod /dev/other b 7 0; ${printOpened('/dev/widget', '/dev/from-cdi', '/dev/other')}`;
  const resources = { limits: { [widgets]: '1' }, requests: { [widgets]: '1' } };
  t.equal(
    await runPod(bench, 'device', { containers: [script(probe, { resources })] }),
    'e yes\nlibrary\n/dev/widget\n/dev/from-cdi\n',
  );
}

/**
 * Checks that device allocations survive a kubelet restart. CI runs the same scenario with the process runtime, in
 * `device-plugins.test.ts`.
 */
async function checkDeviceCheckpoint(t: Test, runtime: NodeRuntime): Promise<void> {
  t.teardown(() => runtime.close());
  const openRuntime = () => Promise.resolve({ ...runtime, close: () => Promise.resolve() });
  const bench = await openKubelet(t, { openRuntime, devicePluginDirectory: pluginDirectory, stopPodsOnClose: false });
  await bench.kubelet.registered;
  const restart = () => bench.kubelet.close().then(() => bench.start({ stopPodsOnClose: true }));
  const node = { client: bench.client, nodeName: 'node-1', directory: pluginDirectory, image: testImage };
  await checkPluginCalls(t, node, { restart, failsPodsWithInitDevices: false });
}

/** Checks NFS volumes. CI's kernel has no NFS client, so a fake `mount.nfs` script bind-mounts a directory instead. */
async function checkNfs(t: Test, bench: KubeletBench): Promise<void> {
  onMachine('rm -rf /run/export /run/calls; mkdir /run/export');
  standIn(
    t,
    'mount.nfs',
    'echo "$1 $4" >> /run/calls; [ "$1" != down:/ ] || { echo Connection refused >&2; exit 32; }; mount --bind /run/export "$2"',
  );
  const mounting = (source: object, text = 'cat /n/file') => ({
    volumes: [{ name: 'share', ...source }],
    containers: [script(text, { volumeMounts: [{ name: 'share', mountPath: '/n' }] })],
  });
  t.equal(
    await runPod(bench, 'writer', mounting({ nfs: { server: 'fd00::1', path: '/data' } }, 'echo kept > /n/file')),
    '',
  );
  await until(() => !readFileSync('/proc/self/mountinfo', 'utf8').includes('kubernetes.io~nfs'));
  await bench.deletePod('writer', 1);
  await bench.podGone('writer');
  t.match(
    await runPod(bench, 'down', mounting({ nfs: { server: 'down', path: '/' } })),
    /"share" : Connection refused$/,
  );
  await bench.deletePod('down', 0);

  const metadata = { name: 'default', labels: { 'pod-security.kubernetes.io/enforce': 'baseline' } };
  await bench.client.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata, spec: {} });
  t.match(
    await runPod(bench, 'tenant', mounting({ nfs: { server: 'mine', path: '/' } })),
    /"baseline", so its pods can't name an NFS server/,
  );
  const [storage, accessModes] = [{ storage: '1Gi' }, ['ReadWriteMany']];
  const spec = { nfs: { server: 'filer', path: '/data' }, mountOptions: ['vers=4.2'], capacity: storage, accessModes };
  await bench.client
    .resource(persistentVolumes)
    .create({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: 'share' }, spec });
  const claims = bench.client.resource(persistentVolumeClaims);
  const claim = { name: 'share', namespace: 'default' };
  await claims.create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: claim,
    spec: { volumeName: 'share', accessModes, resources: { requests: storage } },
  });
  await claims.patch(
    claim,
    { type: 'application/merge-patch+json', body: { status: { phase: 'Bound' } } },
    { subresource: 'status' },
  );
  t.equal(
    await runPod(bench, 'claimer', mounting({ persistentVolumeClaim: { claimName: 'share', readOnly: true } })),
    'kept\n',
  );
  await until(() => !readFileSync('/proc/self/mountinfo', 'utf8').includes('kubernetes.io~nfs'));
  t.strictSame(
    [...new Set(onMachine('cat /run/calls').split('\n'))],
    ['[fd00::1]:/data retry=0', 'down:/ retry=0', 'filer:/data retry=0,vers=4.2,ro'],
  );
}

async function checkSharedLimits(t: Test, bench: KubeletBench, runtime: NodeRuntime): Promise<void> {
  const containers = ['main', 'other'].map((name) => script('exec sleep 3600', { name }));
  const resources = { limits: { memory: '64Mi', cpu: '500m' } };
  await bench.createPod('sharing', { resources, containers, terminationGracePeriodSeconds: 0 });
  const { status } = await bench.podUntil('sharing', isReady);
  const ids = (status?.containerStatuses ?? []).map(({ containerID = '' }) => containerID.replace(/^.*\//, ''));
  const limits = ids.map((id) => {
    const [pid = 0] = runtime.stats.processesOf({ container_id: id });
    const pod = childCgroup(readProcessCgroup(pid), '..');
    const read = (...files: readonly string[]) =>
      Number.parseInt(files.map((file) => readCgroupFile(pod, file)).join(''), 10);
    return [read('memory.max', 'memory.limit_in_bytes'), read('cpu.max', 'cpu.cfs_quota_us')];
  });
  t.strictSame(limits, [
    [64 << 20, 50_000],
    [64 << 20, 50_000],
  ]);
}

await t.test('a kubelet that has a whole machine to itself supports node agent pods', { skip }, async (t) => {
  for (const path of ['/var/log', '/var/lib']) coverDirectory(t, path, {});
  // Mount sysfs first, because on a real machine the sysfs of the host network is mounted before any container mounts
  // it.
  onMachine('mount --make-rshared /; mkdir /run/sysfs; mount -t sysfs sysfs /run/sysfs');
  mkdirSync(pluginDirectory, { recursive: true });
  const containerd = await startContainerd({ sharesNamespaces: true });
  t.teardown(() => containerd.close());

  for (const [name, open] of Object.entries({ sandbox: openSandbox, containerd: () => containerd.open() })) {
    await t.test(name, async (t) => {
      const runtime = await open(containerd);
      const bench = await openKubelet(t, {
        openRuntime: () => Promise.resolve(runtime),
        logDirectory: '/var/log',
        devicePluginDirectory: pluginDirectory,
        allowedUnsafeSysctls: ['kernel.msg*'],
      });
      await t.test(
        "a log collector pod finds a container's log in /var/log, and the log is removed when its pod is deleted",
        (t) => checkLogs(t, bench),
      );
      await t.test("a hostPath volume shows the machine's own directory, even below /run and /proc", (t) =>
        checkHostPaths(t, bench),
      );
      await t.test("only a privileged container can open the machine's devices and write to /sys", (t) =>
        checkPrivileged(t, bench, name),
      );
      await t.test(
        'a pod with hostUsers: false gets its own user namespace, or its status explains why the runtime cannot provide one',
        (t) => checkUserNamespace(t, bench, runtime),
      );
      await t.test("a pod can set safe and allowlisted sysctls without changing the machine's values", (t) =>
        checkSysctls(t, bench),
      );
      await t.test(
        'a container gets the devices, mounts and CDI devices that its device plugin allocates, and no other device',
        (t) => checkDevices(t, bench),
      );
      await t.test("pod-level memory and CPU limits are set on the cgroup that the pod's containers share", (t) =>
        checkSharedLimits(t, bench, runtime),
      );
      await t.test(
        'an NFS volume is mounted while its pod runs, and baseline Pod Security allows NFS only through a PersistentVolume',
        (t) => checkNfs(t, bench),
      );
      t.equal((await listContainerdPods(containerd.endpoint)).includes('default/sharing'), name === 'containerd');
    });
    await t.test(
      `${name}: pods get healthy devices, and keep them when the kubelet restarts`,
      fullSizeOnly,
      async (t) => checkDeviceCheckpoint(t, await open(containerd)),
    );
  }
});
