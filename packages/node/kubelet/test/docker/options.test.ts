/**
 * Tests the Docker options annotation of a pod. In particular, the options must not grant a tenant anything that Pod
 * Security forbids.
 */
import {
  type Pod,
  type PodSpec,
  dockerAnnotation,
  keepIdAnnotation,
  readDockerOptions,
  restartsAfter,
} from '@flotilla/api';
import type { ContainerConfig } from '@flotilla/cri';
import { readHardLimits } from '@flotilla/linux';
import t from 'tap';
import { fitLimits, mayShareNetwork, withDevices, withProcessOptions } from '../../dist/docker/container-options.js';
import { podNames } from '../../dist/container/config/host-names.js';
import { findForbiddenSysctl } from '../../dist/container/config/sysctls.js';
import { mayKeepIds } from '../../dist/volume/user-files.js';
import { checkBindSource, withMountOptions } from '../../dist/docker/mounts.js';

function podWith(options: unknown, spec: Partial<PodSpec> = {}, metadata: Partial<Pod['metadata']> = {}): Pod {
  const annotations = { [dockerAnnotation]: typeof options === 'string' ? options : JSON.stringify(options) };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p', namespace: 'shop', uid: 'u', labels: { app: 'vpn' }, annotations, ...metadata },
    spec: { containers: [{ name: 'main' }], ...spec },
  };
}

await t.test('readDockerOptions rejects malformed and unknown options', async (t) => {
  const cases = [
    ['{', /is not JSON/],
    [[], /must be a JSON object/],
    [{ future: true }, /"future"/],
    [{ toString: true }, /"toString"/],
    [{ ulimits: [{ name: 'nofile', soft: 2, hard: 1 }] }, /"ulimits"/],
    [{ ulimits: [{ name: 'nofile', soft: -1, hard: 1 }] }, /"ulimits"/],
    [{ ulimits: [{ name: 'files', soft: 1, hard: 1 }] }, /"ulimits"/],
    [{ hosts: [{ name: 'a\nb', address: '192.0.2.1' }] }, /"hosts"/],
    [{ hostname: 'a'.repeat(65) }, /"hostname"/],
    [{ network: {} }, /"network"/],
    [{ maxPids: 0 }, /"maxPids"/],
    [{ mounts: { '/a': { flags: ['dev'] } } }, /"mounts"/],
    [{ mounts: { '/a': { tmpfsMode: '0,dev' } } }, /"mounts"/],
    [{ replica: { id: '../other/a', service: 'web' } }, /"replica"/],
    [{ searchedNetworks: ['a.1.other'] }, /"searchedNetworks"/],
  ] as const;
  for (const [options, problem] of cases)
    t.throws(() => readDockerOptions(podWith(options)), problem, JSON.stringify(options));
});

await t.test('fitLimits lowers a ulimit to its ceiling and reports the lowered limit', async (t) => {
  const ceilings = [Infinity, Infinity, 0, 0, 0, 0, 0, 1000, 64];
  const cases = [
    [{ name: 'nofile', soft: 10, hard: 1000 }, [7, 10, 1000], []],
    [{ name: 'nofile', soft: 10, hard: 1001 }, [7, 10, 1000], ['nofile=1000']],
    [{ name: 'memlock', soft: -1, hard: -1 }, [8, 64, 64], ['memlock=64']],
    [{ name: 'cpu', soft: 0, hard: -1 }, [0, 0, -1], []],
    [{ name: 'fsize', soft: 1e30, hard: 1e30 }, [1, -1, -1], []],
  ] as const;
  for (const [ulimit, granted, reported] of cases) {
    const { rlimits, lowered } = fitLimits([ulimit], ceilings);
    t.strictSame([rlimits.flatMap(({ resource, soft, hard }) => [resource, soft, hard]), lowered], [granted, reported]);
  }
});

/**
 * Applies Docker options to a container config on a simulated node. All hard resource limits (rlimits) of that node are
 * 64, but it has the privilege to raise them without bound.
 */
async function applyOptions(options: object, { isTenant }: { readonly isTenant: boolean }) {
  const reasons: string[] = [];
  const given = { mounts: [{ container_path: '/a' }, { container_path: '/b' }] } as unknown as ContainerConfig;
  const request = { pod: podWith(options), container: { name: 'main' }, signal: new AbortController().signal };
  const everyLimit = (ceiling: number) => () => Array.from({ length: 16 }, () => ceiling);
  const config = await withProcessOptions(given, request, {
    runtime: { listContainers: () => Promise.resolve({ containers: [] }) },
    listPods: () => [],
    isTenantPod: () => Promise.resolve(isTenant),
    recordEvent: (_, { reason }) => void reasons.push(reason),
    ulimitCeilings: { forTenants: everyLimit(64), forOthers: everyLimit(Infinity) },
  });
  return { config, reasons };
}

await t.test(
  "a pod in an untrusted tenant's namespace gets no ulimit above the kubelet's own, even if the node could grant a higher one",
  async (t) => {
    const ulimits = [{ name: 'memlock', soft: -1, hard: -1 }];
    for (const [isTenant, amount, events] of [
      [true, 64, ['UlimitLowered']],
      [false, -1, []],
    ] as const) {
      const { config, reasons } = await applyOptions({ ulimits }, { isTenant });
      t.strictSame(
        [config.rlimits, reasons],
        [[{ type: 'RLIMIT_MEMLOCK', resource: 8, soft: amount, hard: amount }], events],
      );
    }
  },
);

await t.test('the Docker options maxPids and mounts are passed to the runtime in the container config', async (t) => {
  const { config } = await applyOptions({ maxPids: 9, mounts: { '/b': { flags: ['noexec'] } } }, { isTenant: true });
  t.strictSame(config, {
    max_pids: 9,
    mounts: [{ container_path: '/a' }, { container_path: '/b', flags: ['noexec'] }],
  });
});

await t.test(
  'readHardLimits returns all 16 resource limits of the kernel',
  { skip: process.platform !== 'linux' && 'needs Linux' },
  async (t) => {
    t.equal(readHardLimits().length, 16);
  },
);

await t.test(
  'mayShareNetwork lets a pod join the network of a target pod only if the target is in the same namespace, has the expected labels and is not hostNetwork',
  async (t) => {
    const shares = (owner: Pod): boolean => mayShareNetwork(owner, podWith({}), { app: 'vpn' });
    t.ok(shares(podWith({})));
    t.notOk(shares(podWith({}, {}, { namespace: 'other' })), 'another namespace');
    t.notOk(shares(podWith({}, {}, { labels: { app: 'web' } })), 'other labels');
    t.notOk(shares(podWith({}, { hostNetwork: true })), "the node's network");
    t.notOk(shares(podWith({}, { hostUsers: false })), 'a network in which root would have every capability');
    t.notOk(shares(podWith({ network: 'loopback' })), 'a network that the pod itself does not use');
    t.notOk(shares(podWith({}, {}, { deletionTimestamp: '2026-01-01T00:00:00Z' })), 'a pod that is being deleted');
  },
);

await t.test(
  'mayKeepIds allows Podman-style keep-id user mapping only for a pod that has a hostPath volume or a network capability such as NET_ADMIN',
  async (t) => {
    const asking = { annotations: { [keepIdAnnotation]: 'true' } };
    const volumes = [{ name: 'v', hostPath: { path: '/home/ann' } }];
    const adding = (name: string) => [{ name: 'main', securityContext: { capabilities: { add: [name] } } }];
    const dropping = (drop: string[], add: string[] = []) => ({
      name: 'other',
      securityContext: { capabilities: { add, drop } },
    });
    const containers = [{ name: 'main', env: [{ name: 'PUID', value: '1000' }] }];
    const cases: readonly (readonly [Partial<PodSpec>, Partial<Pod['metadata']>, boolean])[] = [
      [{}, asking, false],
      [{ containers: adding('NET_BIND_SERVICE') }, asking, false],
      [{ containers }, {}, false],
      [{ volumes }, {}, false],
      [{ containers: adding('NET_ADMIN') }, asking, true],
      [{ volumes }, asking, true],
      [{ volumes, containers }, {}, true],
      [{ volumes, containers: [...containers, dropping(['NET_RAW'])] }, {}, false],
      [{ volumes, containers: [...containers, dropping(['ALL'], ['SETUID'])] }, {}, false],
      [{ volumes, containers: [...containers, dropping(['ALL'])] }, {}, true],
    ];
    for (const [spec, metadata, expected] of cases)
      t.equal(mayKeepIds(podWith({}, spec, metadata), 1000), expected, JSON.stringify([spec, metadata]));
  },
);

await t.test(
  'withDevices turns a volume mount into a container device only if the volume is a hostPath and the mount has no subPath',
  async (t) => {
    const config = { mounts: [{ container_path: '/d', host_path: '/dev/net/tun' }] } as unknown as ContainerConfig;
    const convert = (source: object, mount: object = {}) => {
      const container = { name: 'main', volumeMounts: [{ name: 'v', mountPath: '/d', ...mount }] };
      return withDevices(config, { pod: podWith({}, { volumes: [{ name: 'v', ...source }] }), container }, ['/d']);
    };
    t.strictSame(convert({ hostPath: { path: '/dev/net/tun' } }), {
      mounts: [],
      devices: [{ host_path: '/dev/net/tun', container_path: '/d', permissions: 'rwm' }],
    });
    t.throws(() => convert({ emptyDir: {} }), /not the mount of a hostPath volume/);
    t.throws(() => convert({ hostPath: { path: '/tmp' } }, { subPath: 'disk' }), /not the mount of a hostPath volume/);
  },
);

await t.test(
  "the Docker option anySysctl allows only sysctls that are confined to the pod's own namespaces",
  async (t) => {
    const check = (name: string, spec: Partial<PodSpec> = {}) =>
      findForbiddenSysctl(
        podWith({ anySysctl: true }, { securityContext: { sysctls: [{ name, value: '1' }] }, ...spec }),
        [],
      );
    t.equal(check('net.core.somaxconn'), undefined);
    t.match(check('vm.max_map_count'), /not known to be namespaced/);
    t.match(check('net.core.somaxconn', { hostNetwork: true }), /not allowed with host net/);
  },
);

await t.test("the Docker options hostname and domainName determine the pod's names in /etc/hosts", async (t) => {
  const namesOf = (options: object) => podNames(podWith(options), { nodeHostname: 'node', clusterDomain: 'local' });
  t.strictSame(namesOf({ hostname: 'mail.test' }), { hostname: 'mail.test', aliases: ['mail.test', 'mail'] });
  t.strictSame(namesOf({ domainName: 'test' }), { hostname: 'p', aliases: ['p.test', 'p'] });
});

await t.test(
  'a container with the maxRestarts annotation is restarted after any exit until it reaches that number of restarts',
  async (t) => {
    const pod = podWith({ maxRestarts: 2 }, { restartPolicy: 'Never' });
    const restarts = [0, 1, 2].map((count) => restartsAfter(pod, { name: 'main' }, count % 2, count));
    t.strictSame(restarts, [true, true, false]);
  },
);

await t.test('a mount option applies only to the kind of volume for which it is safe', async (t) => {
  const mount = { container_path: '/a', host_path: process.execPath, readonly: true, is_sub_path: true };
  const containers = [{ name: 'main', volumeMounts: [{ name: 'v', mountPath: '/a' }] }];
  const podOf = (options: object, source: object) =>
    podWith({ mounts: { '/a': options } }, { containers, volumes: [{ name: 'v', ...source }] });
  const owner = { uid: 1, gid: 2 };
  t.strictSame(withMountOptions([mount], podOf({ owner }, { secret: {} })), [{ ...mount, owner }]);
  const memory = { emptyDir: { medium: 'Memory', sizeLimit: '1Ki' } };
  t.strictSame(withMountOptions([mount], podOf({ tmpfsMode: 0 }, memory))[0]?.tmpfs, { mode: 0, size_bytes: 1024 });
  const bind = { name: 'v', hostPath: { path: '/no/such/path' } };
  for (const source of [{ emptyDir: {} }, { persistentVolumeClaim: {} }, bind])
    for (const options of [{ owner }, { tmpfsMode: 0 }])
      t.throws(() => withMountOptions([mount], podOf(options, source)), { code: 'CONTAINER_CONFIG' });
  t.throws(() => checkBindSource(podOf({ mustExist: true }, bind), bind), /bind source path does not exist/);
  t.doesNotThrow(() => checkBindSource(podOf({}, bind), bind));
});

await t.test("a replica's ID is its hostname, unless it has one of its own or runs on every node", async (t) => {
  const hostnameOf = (spec: Partial<PodSpec>, isPerNode = false): string =>
    podNames(podWith({ replica: { id: 'abc123', service: 'web', isPerNode } }, spec), {
      nodeHostname: 'n',
      clusterDomain: 'c',
    }).hostname;
  t.strictSame([hostnameOf({}), hostnameOf({ hostname: 'own' })], ['abc123', 'own']);
  t.not(hostnameOf({ nodeName: 'a' }, true), hostnameOf({ nodeName: 'b' }, true));
});
