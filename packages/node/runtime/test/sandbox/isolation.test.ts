/**
 * Tests how the sandbox runtime sets up and tears down pods and containers, with fake network links, images and
 * namespaces that only record their calls.
 */
import { spawn } from 'node:child_process';
import { existsSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { ContainerConfig, Mount, RuntimeNotice } from '@flotilla/cri';
import { identifyChild, findContainingMount } from '@flotilla/linux';
import type { Images } from '@flotilla/oci';
import type { ClusterNamespaces } from '../../dist/namespaces/cluster-namespaces.js';
import { openAddressPool, parseCidr } from '../../dist/process/address-pool.js';
import { readKeptImage } from '../../dist/sandbox/container/image-root.js';
import { withUserNamespace } from '../../dist/sandbox/init/process-steps.js';
import { sandboxIsolation } from '../../dist/sandbox/isolation.js';
import { pluginLinks, routedLinks } from '../../dist/sandbox/pod/pod-links.js';
import { enterNodeProcesses } from '../../dist/sandbox/pod/pod-processes.js';
import {
  directoryWith,
  emptyFiles,
  onLinux,
  permissions,
  plainCgroup,
  podConfig,
  podRecord,
  readFiles,
  runAs,
  secured,
  withNamespaces,
  pretendAllCapabilities,
} from '../support/fixtures.ts';
import { readProgram } from '../support/init-steps.ts';
import { containerConfig } from '../support/runtime-bench.ts';

const scripts = {
  'open pids': /unshare --pid/,
  'close pids': /kill -9/,
  'open ipc': /unshare --ipc/,
  'close ipc': /umount -q/,
  'add link': /type veth/,
  'delete link': /ip link delete/,
  'add network': /ip netns add/,
  'delete network': /ip netns delete/,
};
const identity = { pid: 2 ** 30, startTime: '7', bootId: 'boot' } as unknown as ClusterNamespaces['identity'];
const { metadata } = podConfig();

function openIsolation(t: Test, { hasOtherUsers = true, cgroup = [] as ClusterNamespaces['cgroup'] } = {}) {
  const [calls, notices, failing]: [string[], RuntimeNotice[], Set<string>] = [[], [], new Set()];
  const record = async (name: string, ...args: readonly unknown[]): Promise<void> => {
    calls.push([name, ...args].join(' '));
    if (failing.has(name)) throw new Error(`failed to ${name}`);
  };
  const run = (script: string, args: readonly string[]) =>
    record(Object.entries(scripts).find(([, pattern]) => pattern.test(script))?.[0] ?? '?', args[0]);
  const namespaces = { identity, network: '/node-network', hasMachineNetwork: false, cgroup, run } as ClusterNamespaces;
  const addresses = openAddressPool({
    range: parseCidr('10.244.1.2/32'),
    path: join(directoryWith(t), 'addresses.json'),
  });
  const unpacked = { layers: ['/layer'], canOverlay: true };
  const images: Partial<Images> = {
    layersOf: async (name) => (calls.push(`unpack ${name}`), unpacked),
    prepare: async (config) =>
      config.image.image === 'none'
        ? undefined
        : { ...unpacked, volumes: ['/v'], config: { ...config, working_dir: '/of-image' } },
  };
  const isolation = sandboxIsolation({
    namespaces,
    links: routedLinks(namespaces, { addresses, router: '10.244.1.1', ipv6: undefined }),
    nodeAddresses: ['192.0.2.1', 'fd00::1'],
    users: {
      id: 'test',
      hasOtherUsers,
      checkIds: (ids) => void calls.push(`check ${ids.join()}`),
      command: (argv) => argv,
    },
    images: images as Images,
    podMaxPids: 100,
    privatePaths: ['/usr/share'],
    statePaths: ['/etc'],
    timeCgroup: async (operation, act) => void (calls.push(operation), await act()),
    tell: (notice) => void notices.push(notice),
  });
  const prepare = async (more: Partial<ContainerConfig>, command = ['run']) => {
    const context = { directory: directoryWith(t), pod: podRecord(), marker: 'r/c1' };
    return { ...context, config: await isolation.prepare({ ...context, config: containerConfig(command, more) }) };
  };
  return { isolation, namespaces, calls, notices, failing, record, prepare };
}

const sharing = { has_several_containers: true, ...withNamespaces({ pid: 'POD' }) };

t.test(
  "openPod creates the cgroup, namespaces and network link that a pod's containers share, and closePod removes them",
  onLinux,
  async (t) => {
    const { isolation, calls } = openIsolation(t);
    const { epoch } = isolation;
    t.strictSame([isolation.name, epoch], ['sandbox', 'boot/1073741824/7']);
    const own = { address: '10.244.1.2', furtherAddresses: [], ownAddress: true };
    const onNode = { address: '192.0.2.1', furtherAddresses: ['fd00::1'], ownAddress: false };
    const cases = [
      [{ linux: {} }, own, epoch, 'create, add link p1, destroy, delete link p1'],
      [withNamespaces({ network: 'NODE' }), onNode, epoch, 'create, destroy'],
      [
        sharing,
        own,
        epoch,
        'create, open pids p1, open ipc /run/ipc/p1.shm, add link p1, destroy, close pids p1, close ipc /run/ipc/p1.shm, delete link p1',
      ],
      [
        sharing,
        own,
        'of namespaces that are gone',
        'create, open pids p1, open ipc /run/ipc/p1.shm, add link p1, destroy',
      ],
      [
        { linux: { security_context: {} }, has_several_containers: true },
        own,
        epoch,
        'create, open ipc /run/ipc/p1.shm, add link p1, destroy, close ipc /run/ipc/p1.shm, delete link p1',
      ],
    ] as const;
    for (const [config, place, openedIn, expected] of cases) {
      t.strictSame(await isolation.openPod('p1', podConfig(config)), place);
      await isolation.closePod(podRecord(config, { ...place, epoch: openedIn }));
      t.equal(calls.splice(0).join(', '), expected);
    }
    await isolation.sweepPod?.('p1');
    t.strictSame(calls, [], 'what does not exist is not swept');
  },
);

t.test(
  "the sandbox runtime undoes a pod's partial setup after a failure, and never gives a new pod the IP address of an existing pod",
  onLinux,
  async (t) => {
    const top = directoryWith(t, emptyFiles('limited/pids.max', 'swept/'));
    const { isolation, calls, failing } = openIsolation(t, { cgroup: plainCgroup(top, 1) });
    failing.add('add link');
    await t.rejects(isolation.openPod('p1', podConfig(sharing)), { message: 'failed to add link' });
    t.strictSame(
      [calls.slice(-2), existsSync(join(top, 'p1'))],
      [['close ipc /run/ipc/p1.shm', 'close pids p1'], false],
    );
    failing.clear();
    isolation.holdPod(podRecord({}, { ownAddress: false }));
    const place = await isolation.openPod('p1', podConfig());
    t.ok(existsSync(join(top, 'p1')));
    await isolation.closePod(podRecord({}, place));
    await isolation.sweepPod?.('swept');
    t.strictSame(
      ['p1', 'swept'].filter((name) => existsSync(join(top, name))),
      [],
    );
    isolation.holdPod(podRecord());
    await t.rejects(isolation.openPod('p2', podConfig()), { code: 'ADDRESSES_EXHAUSTED' });
    await isolation.openPod('limited', podConfig(withNamespaces({ network: 'NODE' })));
    t.strictSame(readFiles(join(top, 'limited')), { 'pids.max': '100' });
    const record = { id: 'c1', sandboxId: 'limited' } as never;
    isolation.cgroupOf?.(record)?.limit({});
    t.strictSame(
      [existsSync(join(top, 'limited/c1')), openIsolation(t).isolation.cgroupOf?.(record)],
      [true, undefined],
    );
  },
);

t.test(
  'pluginLinks calls CNI ADD on a new network namespace, and calls CNI DEL before it deletes the namespace',
  async (t) => {
    const { namespaces, calls, record, failing } = openIsolation(t);
    const links = pluginLinks(namespaces, {
      add: (pod) => record('ADD', pod.id, pod.metadata.name, pod.namespacePath).then(() => ['10.88.0.2']),
      remove: (id) => record('DEL', id),
    });
    t.strictSame(await links.add('p1', metadata), ['10.88.0.2']);
    const adding = ['add network p1', 'ADD p1 pod /proc/1073741824/root/run/netns/p1'];
    t.strictSame(calls.splice(0), adding);
    for (const hasNamespace of [true, false]) await links.remove({ id: 'p1', address: '10.88.0.2', hasNamespace });
    t.strictSame(calls.splice(0), ['DEL p1', 'delete network p1', 'DEL p1']);
    failing.add('ADD');
    await t.rejects(links.add('p1', metadata), { message: 'failed to ADD' });
    t.strictSame(calls, [...adding, 'delete network p1']);
  },
);

t.test(
  "the sandbox runtime completes a container's config from its image, and checks that its user and group are mapped",
  onLinux,
  async (t) => {
    const { prepare, calls, notices } = openIsolation(t);
    const volume = {
      container_path: '/models',
      host_path: '',
      readonly: false,
      image: { image: 'models' },
      image_sub_path: 'small',
    };
    const plain = { container_path: '/plain', host_path: '/usr', readonly: false };
    const { config, directory } = await prepare(
      { image: { image: 'web' }, mounts: [plain, volume], ...secured(runAs(7, 8)) },
      [],
    );
    t.strictSame(
      [config.working_dir, config.mounts],
      ['/of-image', [plain, { ...volume, host_path: join(directory, 'volume-1/root'), readonly: true }]],
    );
    t.strictSame(
      [readKeptImage({ directory }), permissions(join(directory, 'volume-1'))],
      [{ layers: ['/layer'], canOverlay: true, volumes: ['/v'] }, '700'],
    );
    await prepare({ image: { image: 'web' } });
    t.strictSame([calls, notices], [['check 7,8', 'unpack models', 'check 0,0'], []]);
    await t.rejects(prepare({}, []), { code: 'INVALID_CONTAINER', message: 'the image "none" has no entrypoint' });
  },
);

t.test(
  'if the user namespace maps only one uid, a pod whose image runs as root gets a single OnlyOneUser warning',
  onLinux,
  async (t) => {
    const { isolation, prepare, calls, notices } = openIsolation(t, { hasOtherUsers: false });
    const web = { image: { image: 'web' } };
    for (const config of [{}, { ...web, ...secured(runAs(7, 8)) }]) await prepare(config);
    t.strictSame([notices, calls], [[], []]);
    for (const config of [web, web]) await prepare(config);
    t.match(notices, [
      {
        pod: metadata,
        type: 'Warning',
        reason: 'OnlyOneUser',
        message: /^container main cannot switch user, .*uidmap/,
      },
    ]);
    await isolation.closePod(podRecord({}, { ownAddress: false }));
    await prepare(web);
    t.equal(notices.length, 2, 'a closed pod is forgotten');
  },
);

t.test(
  'a volume with mount propagation gets a MountNotShared warning if its host mount is not shared',
  onLinux,
  async (t) => {
    const { prepare, notices } = openIsolation(t);
    const volume = directoryWith(t);
    symlinkSync('/missing', join(volume, 'link'));
    const following = {
      container_path: '/data',
      host_path: volume,
      readonly: false,
      propagation: 'PROPAGATION_HOST_TO_CONTAINER',
    } as const;
    const link = { ...following, host_path: join(volume, 'link') };
    const mounts: Mount[] = [
      following,
      link,
      { ...link, is_sub_path: true },
      { ...following, propagation: 'PROPAGATION_PRIVATE' },
    ];
    await prepare({ mounts });
    const warnings = [volume, link.host_path].map((path) => {
      const message = `mounts below ${path} do not propagate: run "mount --make-rshared /" on the machine before Flotilla starts`;
      return { pod: metadata, type: 'Warning', reason: 'MountNotShared', message };
    });
    t.strictSame(notices, findContainingMount(volume)?.isShared === true ? [] : warnings);
  },
);

t.test(
  "a sandbox container enters its pod's namespaces, or the node's for hostNetwork and hostPID",
  onLinux,
  async (t) => {
    pretendAllCapabilities(t);
    t.intercept(process, 'getuid', { value: () => 0 });
    const { isolation, prepare, namespaces } = openIsolation(t);
    const volume = { container_path: '/models', host_path: '', readonly: false, image: { image: 'models' } };
    const start = async (pod: ReturnType<typeof podRecord>, mounts: readonly Mount[] = []) =>
      readProgram(isolation.firstProgram({ ...(await prepare({ mounts })), pod }, undefined));
    const cluster = 'nsenter --mount=P/ns/mnt --pid=P/ns/pid_for_children';
    const cases = [
      [podRecord(), `${cluster} --net=P/root/run/netns/p1`],
      [
        podRecord(withNamespaces({ pid: 'NODE' }), { ownAddress: false }),
        `${cluster} --net=/node-network --pid=P/ns/pid_for_children`,
      ],
      [
        podRecord(sharing),
        `sh -c SCRIPT P/root/run/pids/p1 ${cluster} --net=P/root/run/netns/p1 --ipc=P/root/run/ipc/p1`,
      ],
    ] as const;
    for (const [pod, expected] of cases)
      t.equal((await start(pod)).wrappers.split(' --no-fork')[0]?.replaceAll('/proc/1073741824', 'P'), expected);
    const { having } = await start(podRecord(), [
      volume,
      { ...volume, image_sub_path: 'small' },
      { container_path: '/host', host_path: '/', readonly: true },
    ]);
    t.strictSame(having(/narrow_root|share tmpfs|host\/etc/), [
      'narrow_root ',
      'narrow_root small',
      'mount_new tmpfs /usr/share tmpfs ro',
      'mount_new tmpfs /host/etc tmpfs ro',
    ]);
    const nodes = [
      [true, plainCgroup('/')],
      [true, []],
      [false, plainCgroup('/')],
    ] as const;
    const ofCluster = '--pid=/proc/1073741824/ns/pid_for_children';
    t.strictSame(
      nodes.map(([hasMachineNetwork, cgroup]) => enterNodeProcesses({ ...namespaces, hasMachineNetwork, cgroup })),
      [`--pid=/proc/${process.pid}/ns/pid`, ofCluster, ofCluster],
    );
    const context = await prepare({});
    const exec = () =>
      isolation.programForExec(
        context,
        { argv: ['true'], tty: false },
        { ...identifyChild(process.pid), pid: identity.pid },
      );
    t.throws(exec, { code: 'CONTAINER_NOT_RUNNING', message: 'the container main is not running' });
  },
);

t.test(
  "the user of an exec is checked against the container's user namespace instead of the cluster's",
  onLinux,
  async (t) => {
    const { isolation, calls, prepare } = openIsolation(t);
    const child = spawn('cat');
    t.teardown(() => void child.kill());
    const map = [{ container_id: 70_000, host_id: 0, length: 1 }];
    const context = await prepare({});
    const config = withUserNamespace(context.config, { uids: map, gids: map });
    // With hostPID, the runtime takes the first child of the container's wrapper process as the container's first
    // process. This test process stands in for the wrapper, and the `cat` spawned above is that child.
    const pod = { ...context.pod, config: { ...context.pod.config, ...withNamespaces({ pid: 'NODE' }) } };
    const execAs = (user: string) =>
      isolation.programForExec(
        { ...context, config, pod },
        { argv: ['id'], tty: false, user },
        identifyChild(process.pid),
      );
    calls.length = 0;
    execAs('70000:70000');
    t.strictSame(calls, []);
    t.throws(() => execAs('70001:70000'), {
      code: 'INVALID_CONTAINER',
      message: /^user or group 70001 does not exist/,
    });
  },
);
