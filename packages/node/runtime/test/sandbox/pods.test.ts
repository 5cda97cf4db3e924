/**
 * Runs a few real pods and image build steps, to test the parts of the sandbox runtime that only the kernel can
 * confirm.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type Clock, silentLogger, systemClock } from '@flotilla/base';
import type { ContainerConfig, NodeRuntime, PodSandboxConfig } from '@flotilla/cri';
import { isRootOfMachine, isRunning, missingPackages, toolEnvironment } from '@flotilla/linux';
import type { RunStep } from '@flotilla/oci/build';
import {
  createStepRunner,
  endStandaloneSandbox,
  findKeptNamespaces,
  missingSysctls,
  openClusterNamespaces,
  openSandboxRuntime,
  openStandaloneSandbox,
  readSetting,
  remedyFor,
  tryClusterNamespaces,
  trySandbox,
} from '@flotilla/runtime';
import {
  afterMainThreadExits,
  collect,
  directoryWith,
  keepAlive,
  podConfig,
  readFiles,
  recordingLogger,
  secured,
  withNamespaces,
} from '../support/fixtures.ts';
import { containerConfig, createContainer } from '../support/runtime-bench.ts';
import { whereAllowed } from '../support/sandbox-bench.ts';

function optionsIn(directory: string) {
  const owner = { clusterId: 'test', nodeName: 'node-1' };
  return {
    directory: join(directory, 'runtime'),
    imageDirectory: join(directory, 'images'),
    owner,
    podCidr: '10.244.1.0/30',
    clock: systemClock,
    logger: silentLogger,
  };
}

async function startPod({ containers }: NodeRuntime, config: Partial<PodSandboxConfig> = {}) {
  const pod = { pod_sandbox_id: (await containers.runPodSandbox({ config: podConfig(config) })).pod_sandbox_id };
  return {
    pod,
    network: (await containers.podSandboxStatus(pod)).status.network,
    async start(script: string, more: Partial<ContainerConfig> = {}) {
      const id = await createContainer(
        containers,
        pod.pod_sandbox_id,
        containerConfig(['sh', '-c', script], { log_path: '', ...more }),
      );
      await containers.startContainer({ container_id: id });
      const run = async (command: string) =>
        Buffer.from(
          (await containers.execSync({ container_id: id, cmd: ['sh', '-c', command], timeout: 0 })).stdout,
        ).toString();
      return { container_id: id, run };
    },
  };
}

const greeter = (address: string): string =>
  `exec perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(Listen => 1, LocalAddr => "${address}") or die; print { $s->accept } "hello" while 1'`;

t.test(
  "the sandbox runtime runs pods on a dual-stack node, and forwards ports even to servers on a pod's loopback",
  whereAllowed,
  async (t) => {
    keepAlive(t);
    const options = optionsIn(directoryWith(t));
    const namespaces = await openClusterNamespaces({ cgroupParent: [] });
    t.teardown(() => namespaces.close());
    const open = (more = {}) =>
      openSandboxRuntime({
        ...options,
        namespaces,
        nodeAddress: '192.0.2.1',
        ipv6: { podCidr: 'fd00:1::/64', nodeAddress: 'fd00::1' },
        ...more,
      });
    const broken = { ...namespaces, run: () => Promise.reject(new Error('no network')) };
    await t.rejects(open({ namespaces: broken }), { message: 'no network' }, 'a failure frees the directory');
    const node = await open();
    t.teardown(() => node.close());
    await t.rejects(open(), { code: 'DATA_DIR_IN_USE' });
    t.hasStrict(node, { mountsImages: true, keepsLayers: true, podsHaveOwnPorts: true });
    const hasOtherUsers = node.fileOwners !== undefined;
    t.strictSame(
      [
        node.ignores.includes('PodSecurityContext.fsGroup'),
        node.rejects.includes('VolumeMount.mountPropagation'),
        node.rejects.includes('SecurityContext.seccompProfile'),
      ],
      [!hasOtherUsers, !isRootOfMachine(), false],
    );
    t.ok(
      node.rejects.includes('SecurityContext.appArmorProfile') &&
        node.rejects.includes('Container.volumeDevices') &&
        [...node.ignores, ...node.rejects].every((field) => field.includes('.')),
    );
    t.strictSame(
      [node.missesMount?.('/usr'), node.missesMount?.('/run'), node.missesMount?.(`/proc/${process.pid}`)],
      [false, true, true],
    );

    const { pod, network, start } = await startPod(node, { has_several_containers: true });
    t.strictSame(network, { ip: '10.244.1.2', additional_ips: [{ ip: 'fd00:1::2' }] });
    await t.rejects(startPod(node), { code: 'ADDRESSES_EXHAUSTED' });
    await t.resolves(
      namespaces.run(
        'ip route show 10.244.1.2 | grep "dev pod0af40102 .*src 10.244.1.1" && grep 0 /proc/sys/net/ipv6/conf/pod0af40102/disable_ipv6',
        [],
      ),
    );
    const server = await start(`echo shared > /dev/shm/word; ${greeter('127.0.0.1:80')}`, {
      linux: { resources: { cpu_quota: 1000 } },
    });
    const greeting = (target: typeof pod, port: number) =>
      until(() => node.streaming.dialPod({ ...target, port }), { retryOn: () => true }).then(text);
    t.equal(await greeting(pod, 80), 'hello', 'a server on the loopback of the pod');
    const debug = await start(
      greeter('10.244.1.2:81'),
      secured({ namespace_options: { pid: 'TARGET', target_id: server.container_id } }),
    );
    t.match(
      await debug.run('cat /dev/shm/word /proc/1/comm; ip -6 route show default'),
      /^shared\nperl\ndefault via fd00:1::1 /,
    );
    t.equal(await greeting(pod, 81), 'hello');
    t.strictSame(
      node.stats
        .processesOf(server)
        .map((pid) => readFileSync(`/proc/${pid}/comm`, 'utf8'))
        .sort(),
      ['perl\n', 'sh\n'],
      'the program and its parent',
    );
    t.match((await node.stats.listContainerStats({ filter: { id: server.container_id } })).stats, [
      { interfaces: [{ name: 'eth0' }] },
    ]);
    await start(greeter('[::1]:83').replaceAll('INET', 'IP'));
    t.equal(await greeting(pod, 83), 'hello', 'a server that listens only at ::1');
    const stop = new AbortController();
    const notices = collect(node.notices({ signal: stop.signal }));
    await until(() => notices.items.length > 0);
    stop.abort();
    t.strictSame(
      notices.items.map(({ reason }) => reason),
      ['CPULimitNotEnforced'],
    );

    const onNode = await startPod(node, withNamespaces({ network: 'NODE', pid: 'NODE' }));
    t.strictSame(onNode.network, { ip: '192.0.2.1', additional_ips: [{ ip: 'fd00::1' }] });
    const agent = await onNode.start(greeter('127.0.0.1:82'));
    t.match(await agent.run('cat /proc/1/comm'), /^sh$/m);
    await node.containers.stopContainer({ container_id: agent.container_id, timeout: 30 });
    t.equal((await node.containers.containerStatus(agent)).status.exit_code, 143);

    await node.containers.stopPodSandbox(pod);
    await t.rejects(node.streaming.dialPod({ ...pod, port: 80 }), {
      code: 'SANDBOX_NOT_FOUND',
      message: 'the pod is no longer running',
    });
    t.strictSame(readdirSync(`/proc/${namespaces.identity.pid}/root/run/ipc`), []);
    await node.containers.removePodSandbox(onNode.pod);
  },
);

t.test(
  "the pods of a standalone sandbox runtime survive a kubelet restart, unless the node's network options change",
  whereAllowed,
  async (t) => {
    const { logger, lines } = recordingLogger();
    const options = { ...optionsIn(directoryWith(t)), logger, hasMachineNetwork: false, endsWhenKilled: false };
    t.teardown(() => endStandaloneSandbox(options.directory, systemClock));
    const isKept = (): boolean => findKeptNamespaces(join(options.directory, 'namespaces.json')) !== undefined;
    const readyPods = async (node: NodeRuntime) =>
      (await node.containers.listPodSandbox({ filter: { state: 'SANDBOX_READY' } })).items.length;
    const first = await openStandaloneSandbox(options);
    await startPod(first);
    await t.rejects(openStandaloneSandbox({ ...options, podCidr: '10.244.2.0/24' }), { code: 'DATA_DIR_IN_USE' });
    await first.close();
    const second = await openStandaloneSandbox(options);
    t.strictSame([await readyPods(second), lines], [1, []]);
    await second.close();

    const changed = await openStandaloneSandbox({ ...options, podCidr: '10.244.2.0/24' });
    t.equal(await readyPods(changed), 0);
    t.match(lines, [
      [
        'warn',
        'restarting all pods, because the node options have changed',
        { before: '10.244.1.0/30","hasCni":false', after: '10.244.2.0/24' },
      ],
    ]);
    await changed.close();
    t.equal(isKept(), false, 'namespaces without pods are not kept');
    await t.rejects(openStandaloneSandbox({ ...options, podCidr: 'none' }), { code: 'INVALID_POD_CIDR' });
    t.equal(isKept(), false);
    const owned = await openStandaloneSandbox({ ...options, endsWhenKilled: true });
    t.equal(isKept(), false);
    await owned.close();
    t.intercept(process, 'arch', { value: 'riscv64' });
    const message =
      '--runtime=sandbox: a trial pod did not start: the sandbox does not support riscv64; use an x64 or arm64 machine';
    await t.rejects(openStandaloneSandbox(options), { code: 'SANDBOX_UNAVAILABLE', message });
  },
);

/**
 * Returns true if this machine allows the namespaces that the sandbox needs. It does not use `trySandbox`, because a
 * bug in that function would otherwise silently skip every sandbox test.
 */
function allowsNamespaces(): boolean {
  const namespaces = ['--user', '--map-root-user', '--net', '--mount', '--pid', '--fork', '--mount-proc'];
  const { status } = spawnSync('unshare', [...namespaces, 'ip', 'link', 'add', 'type', 'veth'], {
    env: toolEnvironment(),
  });
  return status === 0 && missingPackages().length === 0 && ['x64', 'arm64'].includes(process.arch);
}

t.test(
  'trySandbox succeeds on a machine that allows user namespaces, and leaves no files behind',
  { skip: !allowsNamespaces() && 'needs user namespaces' },
  async (t) => {
    const directory = directoryWith(t);
    const before = tmpdir();
    t.teardown(() => void (process.env['TMPDIR'] = before));
    process.env['TMPDIR'] = directory;
    t.strictSame([await trySandbox(), readdirSync(directory)], [{ works: true }, []]);
    process.env['TMPDIR'] = join(directory, 'missing');
    t.strictSame(await trySandbox(), { works: true }, 'a missing temporary directory is replaced by a usual one');
    const untried = await tryClusterNamespaces({ startsPod: false });
    t.ok(untried.works && isRunning(untried.namespaces.identity));
    if (untried.works) await untried.namespaces.close();
  },
);

t.test(
  "without a cgroup, files in /dev/shm and System V segments count toward a container's memory limit, even after its main thread has exited",
  whereAllowed,
  async (t) => {
    keepAlive(t);
    const options = optionsIn(directoryWith(t));
    const namespaces = await openClusterNamespaces({ cgroupParent: [] });
    t.teardown(() => namespaces.close());
    const clock: Clock = { ...systemClock, after: (ms, ...rest) => systemClock.after(ms === 1000 ? 50 : ms, ...rest) };
    const node = await openSandboxRuntime({ ...options, namespaces, clock });
    t.teardown(() => node.close());
    const file = `system "head -c ${12 << 20} /dev/zero > /dev/shm/file"`;
    const segment = '$id = shmget 0, 12 << 20, 0600; shmwrite $id, "x" x 4096, $_ << 12, 4096 for 0 .. 3071';
    for (const script of [
      `perl -e '${file}; ${segment}'; exec sleep 3600`,
      afterMainThreadExits(`${file}; ${segment}`),
    ]) {
      const { pod, start } = await startPod(node);
      const container = await start(script, { linux: { resources: { memory_limit_in_bytes: 22 << 20 } } });
      const ended = await until(async () => {
        const { status } = await node.containers.containerStatus(container);
        return status.state === 'CONTAINER_EXITED' && status;
      });
      t.match(ended, {
        reason: 'OOMKilled',
        message: /^The container used [23]\d MiB of memory; its limit is 22 MiB$/,
      });
      await node.containers.removePodSandbox(pod);
    }
  },
);

t.test(
  'a machine that cannot run the sandbox runtime is reported with a reason and a remedy, such as the sysctls that allow user namespaces',
  async (t) => {
    const forbidding: Record<string, string> = {
      'kernel/apparmor_restrict_unprivileged_userns': '1',
      'kernel/unprivileged_userns_clone': '0',
      'user/max_user_namespaces': '0',
    };
    const assignments =
      'kernel.apparmor_restrict_unprivileged_userns=0 kernel.unprivileged_userns_clone=1 user.max_user_namespaces=10000';
    t.equal(
      remedyFor((path) => forbidding[path]),
      `run: sudo sysctl -w ${assignments}`,
    );
    t.strictSame(
      missingSysctls(() => '2'),
      [],
    );
    t.match(
      remedyFor(() => undefined),
      /^if this is a container, start it with --security-opt /,
    );
    t.match(
      remedyFor(() => undefined, 'Error: Unknown device type.'),
      /^run: sudo modprobe -a veth bridge /,
    );
    t.strictSame(
      [readSetting('kernel/ostype'), readSetting('kernel/missing')],
      [process.platform === 'linux' ? 'Linux' : undefined, undefined],
    );
    t.intercept(process, 'platform', { value: 'darwin' });
    t.strictSame(await trySandbox(), {
      works: false,
      reason: 'only Linux has namespaces',
      remedy: 'use a Linux machine',
    });
  },
);

/**
 * Creates a runner for image build steps. The image contains only symlinks into /usr, and each step mounts the host's
 * /usr.
 */
async function openRunner(t: Test) {
  const layer = directoryWith(t);
  const directories = [1, 2, 3, 4, 5].map(() => directoryWith(t));
  const links = ['bin', 'sbin', 'lib', 'lib64'].filter((name) => existsSync(`/usr/${name}`));
  for (const name of links) symlinkSync(`usr/${name}`, join(layer, name));
  const ownerList = join(directoryWith(t, { owners: '' }), 'owners');
  const state = { connections: 0 };
  const connect = async () => (state.connections++, { servers: ['10.0.2.3'], searches: [], options: [] });
  const runner = createStepRunner({
    namespaces: await openClusterNamespaces({ cgroupParent: [] }),
    address: '10.0.2.15',
    router: '10.0.2.2',
    connect,
  });
  t.teardown(() => runner.close());
  const run = async (script: string, { mounts = [], ...more }: Partial<RunStep> = {}) => {
    const lines: string[] = [];
    const result = await runner.run({
      layers: [layer],
      directory: directories.pop() ?? '',
      argv: ['sh', '-c', script],
      environment: new Map([['COLOUR', 'blue']]),
      user: { uid: 0, gid: 0, groups: [] } as unknown as RunStep['user'],
      workingDirectory: '/src',
      mounts: [{ type: 'bind', source: '/usr', target: '/usr', isReadOnly: true }, ...mounts],
      ownerList: runner.users.hasOtherUsers ? undefined : ownerList,
      hasNetwork: false,
      log: (line) => lines.push(line),
      signal: new AbortController().signal,
      ...more,
    });
    return { ...result, lines };
  };
  return { run, state, hasOtherUsers: runner.users.hasOtherUsers };
}

t.test(
  'a RUN step can switch users, and its threads and signals work, with or without subordinate ids',
  whereAllowed,
  async (t) => {
    const { run } = await openRunner(t);
    const script = `set -e; mkdir -m 777 open; cd open; seq 300000 >numbers
    setpriv --reuid 5 --regid 6 --groups 9 sh -c 'id -u; id -G; sort --parallel=2 -o sorted numbers; setpriv --reuid 0 true 2>&- || echo refused'
    cp -a sorted copy; install -o 7 -g 8 sorted installed; sed -i 1d installed; stat -c %u:%g copy installed
    for i in $(seq 200); do true | true & test -e copy; done; wait
    sleep 100 & kill -STOP $!; until grep -q '^State:.[Tt]' /proc/$!/status; do :; done; kill $!; kill -CONT $!; wait $! 2>&- || echo $?`;
    const { exitCode, lines } = await run(script);
    t.strictSame([exitCode, lines], [0, ['5', '6 9', 'refused', '5:6', '7:8', '143']]);
  },
);

t.test(
  'a RUN step of an image build runs with the requested mounts and network, and writes its file changes to the overlayfs upper directory',
  whereAllowed,
  async (t) => {
    const { run, state, hasOtherUsers } = await openRunner(t);
    const [uid, gid] = hasOtherUsers ? [7, 8] : [0, 0];
    const mounts = [
      { type: 'file', target: '/secret', bytes: Buffer.from('word\n'), mode: 0o640, uid: 7, gid: 8 },
      { type: 'tmpfs', target: '/small', size: '1m' },
      { type: 'tmpfs', target: '/large', size: undefined },
    ] as const;
    const report = 'tail -n 1 /etc/hosts; cat /etc/resolv.conf; ip -4 -o address | grep -o "inet [0-9.]*"';
    const script = `echo "$COLOUR $(pwd) $(uname -n)"; cat /secret; stat -c "%a %u %g" /secret /etc/hosts; touch /secret 2>/dev/null || echo refused
    touch /small/x /etc/hosts && df --output=size /small | tail -n 1 | tr -d " "; ${report}; echo made > file; exit 3`;
    const offline = await run(script, { mounts });
    const first = ['blue /src build', 'word', `640 ${uid} ${gid}`, '644 0 0', 'refused', '1024'];
    t.strictSame(
      [offline.exitCode, offline.lines, state.connections],
      [3, [...first, '127.0.1.1\tbuild', 'inet 127.0.0.1'], 0],
    );
    t.strictSame(readFiles(join(offline.upper, 'src')), { file: 'made\n' });

    const user = { uid, gid, groups: [] } as unknown as RunStep['user'];
    const online = await run(`id -u; id -g; ${report}`, { hasNetwork: true, user });
    t.strictSame(online.lines, [
      `${uid}`,
      `${gid}`,
      '10.0.2.15\tbuild',
      'nameserver 10.0.2.3',
      'inet 127.0.0.1',
      'inet 10.0.2.15',
    ]);
    const { lines } = await run(`printf 'a\\r\\nb\\rc\\n\\n%0100000d\\nlast' 0 >&2`, { hasNetwork: true });
    t.strictSame(
      [lines.slice(0, 4), lines.slice(4, -1).join(''), lines.at(-1), state.connections],
      [['a', 'b', 'c', ''], '0'.repeat(100_000), 'last', 1],
    );
    t.ok(lines.length > 6, 'a line without an end is split');

    await t.rejects(run('true', { signal: AbortSignal.abort() }), { name: 'AbortError' });
    const stop = new AbortController();
    t.not((await run('echo up; sleep 3600', { signal: stop.signal, log: () => stop.abort() })).exitCode, 0);
  },
);
