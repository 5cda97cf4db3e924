/**
 * Tests the validation of a machine's config file, the accepted copy that the machine runs from, and the component
 * options derived from it.
 */
import { existsSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { parseOptions } from '@flotilla/base';
import { type MachineRecord, planComponents } from '@flotilla/cluster';
import { daemonOptions } from '@flotilla/base/daemon';
import { evictionSettings, kubeletOptions, parseReserved } from '@flotilla/kubelet';
import { createDirectory, createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { acceptConfig, readAcceptedConfig, removeUnusedCopies } from '../../dist/config/accepted-config.js';
import { checkMachineConfig } from '../../dist/config/check-config.js';
import type { MachineConfig } from '../../dist/config/machine-config.js';
import { machineCatalog } from '../../dist/plan/catalog.js';
import { machineSpec } from '../../dist/spec.js';
import { createContext, serverRecord } from '../support/bench.ts';

const policy = 'apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{ level: Metadata }]\n';
const anonymous =
  'apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\nanonymous: { enabled: false }\n';

/**
 * Creates a directory with sample files, and returns a function that validates a config in it. In the config text, `@`
 * is replaced by the directory's path.
 */
function createConfigDirectory(t: Test) {
  const directory = createDirectory(t);
  createFiles(directory, { policy, anonymous, broken: 'kind: Policy' });
  const check = (source: string, role: MachineRecord['role'] = 'server') => {
    writeFileSync(`${directory}/c`, source.replaceAll('@', directory));
    return checkMachineConfig({ role }, `${directory}/c`);
  };
  return { directory, check };
}

function planOptions(config: MachineConfig | undefined) {
  const spec = machineSpec(serverRecord, {
    stateDirectory: '/s',
    servers: [],
    ownNames: [],
    datastore: undefined,
    ...(config && { config }),
  });
  const plans = planComponents({ ...spec, supervision: { ...spec.supervision, processes: 'one' } }, machineCatalog);
  return (kind: string) => plans.find((plan) => plan.kind === kind);
}

t.test("checkMachineConfig reports each problem in a machine's config with its line number", async (t) => {
  const { directory, check } = createConfigDirectory(t);
  const flags = (...all: readonly string[]): string => `apiServerFlags: [${all.map((one) => `"${one}"`).join()}]`;
  const cases = [
    ['[', /^c:1: unexpected end of the stream/],
    ['- a', /^c:1: the config must be a mapping with apiServerFlags, /],
    ['\nmaxPods: 3', /^c:2: maxPods is not known here; known are apiServerFlags, .*kubelet/],
    [
      'electionTtlSeconds: 0\nmanifests: 1',
      /^c:1: electionTtlSeconds must be a whole number from 1 to 3600, not 0\nc:2: manifests must be the path of a folder, not 1$/,
    ],
    [
      'store: { heartbeatIntervalMs: 500 }',
      /^c:1: store.electionTimeoutMs must be at least 5 heartbeat intervals, 2500 ms/,
    ],
    [
      'kubelet: { allowedUnsafeSysctls: [vm.*] }',
      /allowedUnsafeSysctls\[0\] can't be used: .* not known to be namespaced/,
    ],
    ['kubelet: { maxPods: 251 }', /kubelet.maxPods must be a whole number from 1 to 250, not 251$/],
    [
      'kubelet: { kubeReserved: { memory: 1GB } }',
      /kubelet.kubeReserved.memory must be a quantity such as 500m or 1Gi, not "1GB"$/,
    ],
    [
      'kubelet: { systemReserved: { pid: 1 } }',
      /kubelet.systemReserved.pid is not known here; known are cpu, memory, /,
    ],
    ['kubelet: { evictionHard: { nodefs.available: 101% } }', /must be a quantity or a percentage, .* not "101%"$/],
    [
      'kubelet: { evictionSoft: { pid.available: 9 } }',
      /pid.available needs a period in kubelet.evictionSoftGracePeriod$/,
    ],
    ['kubelet: { evictionSoftGracePeriod: { pid.available: 9s } }', /needs a threshold in kubelet.evictionSoft$/],
    ['kubelet: { evictionSoftGracePeriod: { pid.available: 9 } }', /must be a duration such as 1m30s, not 9$/],
    [flags('oidc'), /apiServerFlags\[0\] must be a flag such as/],
    [flags('--secure-port=1'), /apiServerFlags\[0\] must be one of --oidc-\*, .* not --secure-port: /],
    [flags('--oidc-isuer=x'), /apiServerFlags\[0\] can't be used: unknown flag --oidc-isuer$/],
    [
      flags('--oidc-client-id=x'),
      /apiServerFlags can't be used: oidc-issuer-url and oidc-client-id must be specified together/,
    ],
    [flags('--oidc-client-id=x', '--oidc-issuer-url=http://a'), /can't be used: --oidc-issuer-url: .*https/],
    [flags('--oidc-ca-file=absent'), /can't be used: ENOENT.*'\/etc\/flotilla\/absent'$/],
    [flags('--oidc-ca-file=/dev/zero'), /\/dev\/zero is not a regular file$/],
    [flags('--audit-policy-file=@/policy'), /--audit-policy-file needs --audit-log-path$/],
    [flags('--audit-log-path=@/log'), /nothing is audited without --audit-policy-file$/],
    [flags('--audit-policy-file=@/broken', '--audit-log-path=-'), /can't be used: broken:1: apiVersion is missing/],
    [
      flags('--audit-policy-file=@/policy', '--audit-log-path=@/policy/log'),
      /apiServerFlags\[1\] can't be used: ENOTDIR/,
    ],
    [flags('--authentication-config=@/anonymous'), /must not limit anonymous requests/],
  ] as const;
  for (const [source, expected] of cases) {
    const failure = await describeFailure(check(source));
    t.match(failure.replace('CONFIG_INVALID: ', '').replaceAll(`${directory}/`, ''), expected, source);
  }
  t.strictSame(readdirSync(directory).sort(), ['anonymous', 'broken', 'c', 'policy'], 'the checks leave no file');
  symlinkSync('absent', `${directory}/link`);
  t.match(await describeFailure(checkMachineConfig({ role: 'server' }, `${directory}/link`)), /^CONFIG_UNREADABLE/);
  t.equal(await checkMachineConfig({ role: 'server' }, `${directory}/absent`), undefined);
});

t.test('checkMachineConfig refuses a trusted network only on a worker behind NAT', async (t) => {
  const { directory, check } = createConfigDirectory(t);
  t.equal((await check('trustedNetwork: true', 'worker'))?.config.trustedNetwork, true);
  const failure = await describeFailure(checkMachineConfig({ role: 'worker', isBehindNat: true }, `${directory}/c`));
  t.match(failure, /^CONFIG_INVALID.*trustedNetwork.*behind NAT/s);
});

t.test(
  'checkMachineConfig warns about server-only keys on a worker, and does not require the files that they refer to',
  async (t) => {
    const { directory, check } = createConfigDirectory(t);
    const source =
      'apiServerFlags: [--oidc-ca-file=absent]\nnodes:\n  monitorGraceSeconds: 20\n  podEvictionSeconds: 0';
    t.strictSame((await check(source, 'worker'))?.warnings, [
      `${directory}/c:1: apiServerFlags has no effect on a worker`,
      `${directory}/c:4: nodes.podEvictionSeconds has no effect on a worker`,
    ]);
    t.strictSame((await check('electionTtlSeconds: 9'))?.warnings, []);
  },
);

t.test(
  "acceptConfig saves copies of a machine's config and of the files that it refers to, and the machine runs from those copies",
  async (t) => {
    const [{ directory, check }, { state }] = [createConfigDirectory(t), createContext(t)];
    const source = 'apiServerFlags: [--audit-policy-file=@/policy, --audit-log-path=@/log]';
    const policyCopy = (): string => readAcceptedConfig(state).apiServerFlags[0]?.split('=')[1] ?? '';
    t.strictSame([acceptConfig(state, undefined), existsSync(state.acceptedConfig)], [false, false]);
    t.strictSame([acceptConfig(state, await check(source)), acceptConfig(state, await check(source))], [true, false]);
    const first = policyCopy();
    writeFileSync(`${directory}/policy`, policy.replace('Metadata', 'None'));
    t.equal(readFileSync(first, 'utf8'), policy);
    t.ok(acceptConfig(state, await check(source)), 'a changed policy is a changed config');
    rmSync(`${directory}/policy`);
    removeUnusedCopies(state);
    t.strictSame([existsSync(first), existsSync(policyCopy())], [false, true]);
    t.ok(acceptConfig(state, undefined));
    t.strictSame(readAcceptedConfig(state).apiServerFlags, []);
  },
);

t.test("each key in a machine's config is passed to the right component as an option", async (t) => {
  const checked = await createConfigDirectory(t).check(`
    apiServerFlags: ["--oidc-client-id={name}", --oidc-issuer-url=https://a.example]
    manifests: objects
    store: { heartbeatIntervalMs: 300, electionTimeoutMs: 3000 }
    electionTtlSeconds: 21
    rebalance: false
    nodes: { monitorGraceSeconds: 22, podEvictionSeconds: 23, notReadyEvictionSeconds: 24, pressureTransitionSeconds: 25 }
    kubelet:
      maxPods: 26
      allowedUnsafeSysctls: [net.core.*]
      kubeReserved: { cpu: 0.5 }
      systemReserved: { memory: 1k, ephemeral-storage: 2Ki }
      evictionHard: { nodefs.available: 1Ki, imagefs.available: 0, nodefs.inodesFree: 0%, imagefs.inodesFree: 0 }
      evictionSoft: { pid.available: 12.5% }
      evictionSoftGracePeriod: { pid.available: 1m30s }
      evictionMaxPodGracePeriod: 27
      evictionMinimumReclaim: { nodefs.available: 2Ki }`);
  const find = planOptions(checked?.config);
  const cases = {
    manifests: { folder: '/etc/flotilla/objects', isRequired: true },
    store: { 'heartbeat-interval': 300, 'election-timeout': 3_000 },
    scheduler: { 'leader-elect-lease-duration': '21s' },
    controllers: { 'leader-elect-lease-duration': '21s', 'node-monitor-grace-seconds': 22, 'pod-eviction-seconds': 23 },
    apiserver: { 'default-unreachable-toleration-seconds': 23, 'default-not-ready-toleration-seconds': 24 },
    kubelet: { 'node-lease-duration-seconds': 22, 'max-pods': 26, 'allowed-unsafe-sysctls': ['net.core.*'] },
  };
  for (const [kind, options] of Object.entries(cases)) t.hasStrict(find(kind)?.options, options, kind);
  t.notMatch(JSON.stringify(find('controllers')?.options), 'rebalance-controller');
  t.strictSame(find('apiserver')?.argv, ['--oidc-client-id=one', '--oidc-issuer-url=https://a.example']);
  const flags = daemonOptions({ flags: kubeletOptions }, { options: find('kubelet')?.options, argv: [] }, {});
  t.strictSame(
    (['kube-reserved', 'system-reserved'] as const).map((flag) => parseReserved(flag, flags[flag])),
    [{ cpu: 500_000_000n }, { memory: 1_000_000_000_000n, 'ephemeral-storage': 2_048_000_000_000n }],
  );
  t.strictSame(evictionSettings(flags), {
    thresholds: [
      { signal: 'memory.available', below: { units: 100 * 2 ** 20 }, graceMs: 0, reclaim: { units: 0 } },
      { signal: 'nodefs.available', below: { units: 1_024 }, graceMs: 0, reclaim: { units: 2_048 } },
      { signal: 'pid.available', below: { fraction: 0.125 }, graceMs: 90_000, reclaim: { units: 0 } },
    ],
    maxPodGraceSeconds: 27,
    pressureTransitionMs: 25_000,
  });
});

t.test("a machine without a config file uses Kubernetes' default eviction thresholds", async (t) => {
  const { 'eviction-hard': thresholds } = parseOptions(kubeletOptions, { argv: [], env: {} });
  t.hasStrict(planOptions(undefined)('kubelet')?.options, { 'eviction-hard': thresholds });
});

t.test("a machine's config may fix the number of the API server's processes", async (t) => {
  const [{ check }, { state }] = [createConfigDirectory(t), createContext(t)];
  acceptConfig(state, await check('apiServerFlags: [--processes=1]'));
  t.strictSame(readAcceptedConfig(state).apiServerFlags, ['--processes=1']);
  t.match(await describeFailure(check('apiServerFlags: [--processes=0]')), /apiServerFlags\[0\] can't be used/);
});

t.test(
  'the audit log may be standard output, an existing file or in a new directory, and its check changes nothing',
  async (t) => {
    const { directory, check } = createConfigDirectory(t);
    const { state } = createContext(t);
    const checkLog = (path: string) =>
      check(`apiServerFlags: [--audit-log-path=${path}, --audit-policy-file=@/policy]`);
    for (const path of ['-', `${directory}/anonymous`, `${directory}/new/deeper/log`]) {
      acceptConfig(state, await checkLog(path));
      t.equal(readAcceptedConfig(state).apiServerFlags[0], `--audit-log-path=${path}`);
    }
    t.strictSame([readFileSync(`${directory}/anonymous`, 'utf8'), existsSync(`${directory}/new`)], [anonymous, false]);
    t.match(await describeFailure(checkLog('@')), /is not a regular file$/);
  },
);

t.test(
  'a worker accepts external addresses that clients can reach, and is warned of each key for servers',
  async (t) => {
    const { check } = createConfigDirectory(t);
    const keys =
      'manifests: a\nstore: {}\nelectionTtlSeconds: 9\nrebalance: false\nnodes: { notReadyEvictionSeconds: 9 }';
    const checked = await check(`${keys}\nexternalAddresses: [203.0.113.7]`, 'worker');
    t.equal(checked?.warnings.length, 5);
    t.hasStrict(planOptions(checked?.config)('proxy')?.options, { 'external-addresses': ['203.0.113.7'] });
    for (const address of ['127.0.0.1', 'web', '2001:db8::1'])
      t.match(
        await describeFailure(check(`externalAddresses: ["${address}"]`)),
        /^CONFIG_INVALID: .*must be an IPv4 address/,
      );
  },
);

t.test('an accepted config keeps its fields, and one that this version cannot read is an error', async (t) => {
  const { state } = createContext(t);
  acceptConfig(state, await createConfigDirectory(t).check('electionTtlSeconds: 9'));
  t.equal(readAcceptedConfig(state).electionTtlSeconds, 9);
  createFiles(state.acceptedConfig, { 'config.json': '{"later":1}' });
  t.match(await describeFailure(() => readAcceptedConfig(state)), /^STATE_BROKEN: .*\(later is not known/);
});
