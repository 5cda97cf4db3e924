/** Tests how the daemons parse and validate their flags and config files before they connect to anything. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { silentLogger } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { createDirectory, describeFailure, onLinux, override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { parseLeaseSeconds, transportNamed } from '@flotilla/api-client/daemon';
import { flagsOfConfigFile } from '../../../../state-store/store-server/dist/daemon/config-file.js';
import { store } from '../../../../state-store/store-server/dist/daemon/daemon.js';
import { readKubeletConfig } from '../../../../node/kubelet/dist/daemon/config-file.js';
import { openRuntime, reopenRuntime } from '../../../../node/kubelet/dist/daemon/runtime.js';
import { chooseRuntime } from '../../../../node/kubelet/dist/daemon/daemon.js';
import { daemon as kubelet, kubeletHost } from '../../dist/programs/kubelet.js';
import { type Daemon, daemonOptions } from '@flotilla/base/daemon';
import { startComponent } from '../../dist/manager/component.js';
import { loadComponent } from '../../dist/plan/catalog.js';
import { standardComponents } from '../../dist/plan/standard-components.js';
import { componentContext } from '../support/bench.ts';

const catalog = { entries: Object.values(standardComponents) };
const words = (line: string): string[] => line.split(' ').filter(Boolean);

void t.test('each flag of each daemon has a help text, and a placeholder if it takes a value', async (t) => {
  for (const { kind } of catalog.entries.filter(({ isDaemon }) => isDaemon)) {
    const flags = Object.entries(((await loadComponent(catalog, kind)) as Daemon).flags) as [
      string,
      { kind: string; help: string; placeholder?: string },
    ][];
    t.strictSame(
      flags
        .filter(
          ([, flag]) =>
            flag.help === '' ||
            flag.placeholder === '' ||
            !['string', 'boolean', 'integer', 'list'].includes(flag.kind) ||
            flag.help === undefined,
        )
        .map(([name]) => name),
      [],
      kind,
    );
  }
  t.hasStrict(daemonOptions((await loadComponent(catalog, 'scheduler')) as Daemon, { argv: [] }, {}), {
    'api-transport': 'auto',
    'grpc-engine': 'grpc-js',
    'log-level': 'info',
    'leader-elect-sole-replica': false,
    'requestheader-username-headers': ['X-Remote-User'],
    'requestheader-group-headers': ['X-Remote-Group'],
    'requestheader-extra-headers-prefix': ['X-Remote-Extra-'],
  });
  t.strictSame(['grpc', 'rest', 'auto'].map(transportNamed), ['grpc', 'rest', 'auto']);
  t.strictSame(
    ['2500ms', undefined].map((value) => parseLeaseSeconds({ 'leader-elect-lease-duration': value })),
    [3, undefined],
  );
});

void t.test(
  'a daemon that gets an invalid or missing flag fails with INVALID_OPTIONS and describes the problem',
  async (t) => {
    const noKubeconfig = '--kubeconfig is required: it has the API server and the credentials';
    const required = 'is required: the kubelet serves HTTPS, to known clients only';
    for (const [line, problem] of [
      ['scheduler --api-transport=soap', '"soap" is not one of auto, grpc, rest'],
      ['scheduler --grpc-engine=c', '"c" is neither grpc-js nor builtin'],
      ['scheduler --leader-elect-lease-duration=1999ms', '"1999ms" is not a duration of at least 2s, like 15s'],
      [
        'scheduler --leader-elect-lease-duration=2s --grpc-engine=grpc-js --api-transport=rest --health-address=host:80 --log-level=warn',
        noKubeconfig,
      ],
      ['dns --health-address=host:80x', '"host:80x" is not an address like 127.0.0.1:10257'],
      ['dns --log-level=loud', '"loud" is not one of debug, info'],
      ['nodes', '--simulate N is required: how many nodes'],
      ['controllers --root-ca-file=/none', '--root-ca-file: ENOENT'],
      [
        'controllers --cluster-signing-key-file=/dev/null',
        '--cluster-signing-cert-file and --cluster-signing-key-file must be set together',
      ],
      [
        'controllers --cluster-signing-kubelet-serving-cert-file=/dev/null',
        '--cluster-signing-kubelet-serving-cert-file and --cluster-signing-kubelet-serving-key-file must be set together',
      ],
      ['kubelet --node-labels=a=b,c,d', '--node-labels: c, d is not of the form key=value'],
      ['kubelet --kube-reserved=x', 'kube-reserved'],
      ['kubelet --system-reserved=x', 'system-reserved'],
      [
        'kubelet',
        `INVALID_OPTIONS: --tls-cert-file ${required}\n--tls-private-key-file ${required}\n--client-ca-file ${required}`,
      ],
      ['kubelet --rotate-server-certificates --client-ca-file=/none', 'INVALID_OPTIONS: --client-ca-file: ENOENT'],
      [
        'kubelet --rotate-server-certificates --tls-cert-file=/dev/null',
        `INVALID_OPTIONS: --tls-private-key-file ${required}`,
      ],
      [
        'kubelet --rotate-server-certificates --tls-private-key-file=/dev/null',
        `INVALID_OPTIONS: --tls-cert-file ${required}`,
      ],
    ] as const) {
      const [kind = '', ...argv] = words(line);
      const failure = await describeFailure(
        startComponent(await loadComponent(catalog, kind), { argv }, componentContext()),
      );
      t.ok(failure.startsWith('INVALID_OPTIONS: ') && failure.includes(problem), line, { failure });
    }
  },
);

void t.test(
  "chooseRuntime derives the runtime's addresses, and the paths hidden from pods, from the kubelet's flags",
  onLinux,
  async (t) => {
    override(t, process.env, 'XDG_STATE_HOME', '/xdg');
    const machine = createDirectory(t, { 'machine.json': '' });
    const facts = {
      nodeName: 'n',
      network: { usesMachine: false, cni: undefined },
      metrics: new Metrics(),
      logger: silentLogger,
      allocated: undefined,
    };
    const choose = (line: string, more: object = {}) =>
      chooseRuntime(daemonOptions(kubelet, { argv: words(`--root-dir=/root ${line}`) }, {}), {
        ...facts,
        statePaths: [],
        ...more,
      });
    const dualStack = '--node-ip=10.0.0.5,fd00::5 --pod-cidr=10.1.0.0/24,fd01::/64';
    for (const [line, expected] of [
      [
        '',
        {
          name: 'process',
          clusterId: 'default',
          podCidr: undefined,
          ipv6: undefined,
          podMaxPids: 4096,
          leavesService: true,
          endsWhenKilled: false,
        },
      ],
      [
        '--runtime=sandbox --pod-max-pids=1 --cluster-id=c --stop-pods-on-exit',
        { podCidr: '10.244.0.0/24', podMaxPids: 1, clusterId: 'c', leavesService: false },
      ],
      [
        '--end-pods-when-killed --pod-max-pids=0 --image-dir=/i --registry-proxy=/p --sandbox-namespaces=7',
        {
          leavesService: false,
          endsWhenKilled: true,
          podMaxPids: Infinity,
          imageDirectory: '/i',
          registryProxy: '/p',
          namespacesPid: 7,
        },
      ],
      [
        dualStack,
        { nodeAddress: '10.0.0.5', podCidr: '10.1.0.0/24', ipv6: { nodeAddress: 'fd00::5', podCidr: 'fd01::/64' } },
      ],
    ] as const)
      t.hasStrict(choose(line), expected, line);
    t.equal(choose('--pod-cidr=auto', { allocated: '10.2.0.0/24' }).podCidr, '10.2.0.0/24');
    t.equal(choose('--runtime=sandbox', { network: { cni: {} } }).podCidr, undefined);
    t.strictSame(
      choose('--kubeconfig=/k --bootstrap-kubeconfig=/b --cert-dir=/c --tls-private-key-file=/t').privatePaths,
      ['/root', '/k', '/b', '/c', '/t'],
    );
    t.strictSame(
      choose('--cluster-state-dir=/base/c', { statePaths: kubeletHost.listStatePaths('/base/c') }).privatePaths,
      ['/root', '/base/c', '/base', '/base/c', '/xdg/flotilla/projects'],
    );
    t.strictSame(kubeletHost.listStatePaths(machine), []);
    for (const line of [
      '--node-ip=10.0.0.5,fd00::5',
      '--pod-cidr=10.1.0.0/24,fd01::/64',
      dualStack.replace('fd00::5', '10.0.0.6'),
      dualStack.replace('fd01::/64', '10.2.0.0/24'),
    ])
      t.equal(
        await describeFailure(() => choose(line)),
        'INVALID_OPTIONS: a dual-stack node needs an IPv4 value and then an IPv6 value, separated by a comma, in both --node-ip and --pod-cidr',
      );
    t.equal(
      await describeFailure(openRuntime(choose(dualStack))),
      'INVALID_OPTIONS: --pod-cidr: pods of the process runtime have only IPv4 addresses',
    );
    t.equal(await reopenRuntime(machine, silentLogger), undefined);
  },
);

/** Wraps `value` in nested objects along a dotted path: `nested('a.b', 1)` returns `{ a: { b: 1 } }`. */
const nested = (path: string, value: unknown): unknown =>
  path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value);

void t.test(
  'readKubeletConfig converts each supported KubeletConfiguration field to the corresponding Kubernetes kubelet flag',
  async (t) => {
    const directory = createDirectory(t);
    const file = join(directory, 'config');
    const defaultFlags = [
      '--address=0.0.0.0',
      '--healthz-port=10248',
      '--runtime=containerd',
      '--node-log-dir=/var/log',
      '--device-plugin-dir=/var/lib/kubelet/device-plugins',
    ];
    const read = (field: string, value: unknown) => {
      writeFileSync(
        file,
        JSON.stringify({
          apiVersion: 'kubelet.config.k8s.io/v1beta1',
          kind: 'KubeletConfiguration',
          ...(nested(field, value) as object),
        }),
      );
      const { flags, unsupported } = readKubeletConfig(file);
      return [...flags.slice(defaultFlags.length), ...unsupported].join().replace(directory, '.');
    };
    const pairs = `address:address authentication.anonymous.enabled:anonymous-auth authorization.mode:authorization-mode clusterDNS:cluster-dns clusterDomain:cluster-domain
    containerRuntimeEndpoint:container-runtime-endpoint evictionMaxPodGracePeriod:eviction-max-pod-grace-period evictionMinimumReclaim:eviction-minimum-reclaim
    evictionPressureTransitionPeriod:eviction-pressure-transition-period evictionSoftGracePeriod:eviction-soft-grace-period healthzBindAddress:healthz-bind-address healthzPort:healthz-port
    imageGCHighThresholdPercent:image-gc-high-threshold imageGCLowThresholdPercent:image-gc-low-threshold imageMaximumGCAge:maximum-image-ttl-duration imageMinimumGCAge:minimum-image-ttl-duration
    kubeReserved:kube-reserved maxPods:max-pods nodeLeaseDurationSeconds:node-lease-duration-seconds podCIDR:pod-cidr podPidsLimit:pod-max-pids port:port rotateCertificates:rotate-certificates
    seccompDefault:seccomp-default serverTLSBootstrap:rotate-server-certificates shutdownGracePeriod:shutdown-grace-period shutdownGracePeriodCriticalPods:shutdown-grace-period-critical-pods systemReserved:system-reserved`;
    for (const [field = '', flag] of pairs.split(/\s+/).map((pair) => pair.split(':')))
      t.equal(read(field, 'x'), `--${flag}=x`);
    for (const [field, value, result] of [
      ['authentication.x509.clientCAFile', 'x', '--client-ca-file=./x'],
      ['resolvConf', 'x', '--resolv-conf=./x'],
      ['resolvConf', '', '--resolv-conf='],
      ['staticPodPath', 'x', '--pod-manifest-path=./x'],
      ['tlsCertFile', '/x', '--tls-cert-file=/x'],
      ['tlsPrivateKeyFile', 'x', '--tls-private-key-file=./x'],
      ['evictionHard', { a: 1, b: 2 }, '--eviction-hard=a<1,b<2'],
      ['evictionSoft', { a: 1 }, '--eviction-soft=a<1'],
      ['kubeReserved', { cpu: 1 }, '--kube-reserved=cpu=1'],
      ['allowedUnsafeSysctls', ['a', 'b'], '--allowed-unsafe-sysctls=a,b'],
      ['oomScoreAdj', -9, '--oom-score-adj=-9'],
      ['enableDebuggingHandlers', true, ''],
      ['enableServer', true, ''],
      ['imagePullCredentialsVerificationPolicy', 'NeverVerify', ''],
      ['tlsMinVersion', 'VersionTLS10', ''],
      ['tlsMinVersion', 'VersionTLS11', ''],
      ['port', null, ''],
      ['shutdownGracePeriod', '0s', ''],
      ['other', 0, ''],
      ['other', '0', ''],
      ['other', '', ''],
      ['other.inner', 1, 'other.inner'],
      ['authentication.webhook.enabled', true, ''],
      ['tlsMinVersion', 'VersionTLS12', ''],
      ['tlsCipherSuites', [], ''],
    ] as const)
      t.equal(read(field, value), result, field);
    t.strictSame(readKubeletConfig(file).flags, defaultFlags);
    for (const [field, value] of Object.entries({
      'authentication.webhook.enabled': false,
      enableDebuggingHandlers: false,
      enableServer: false,
      imagePullCredentialsVerificationPolicy: 'AlwaysVerify',
      tlsCipherSuites: ['TLS_AES_256_GCM_SHA384'],
      tlsMinVersion: 'VersionTLS13',
    }))
      t.throws(() => read(field, value), { code: 'CONFIG_INVALID', message: `${field} restricts access` });
    for (const field of ['kind', 'apiVersion'])
      t.equal(
        await describeFailure(() => read(field, 'x')),
        `CONFIG_INVALID: --config ${file} is not a KubeletConfiguration of kubelet.config.k8s.io/v1beta1`,
      );
    t.match(await describeFailure(() => readKubeletConfig('/none')), 'CONFIG_UNREADABLE: cannot read /none: ENOENT');
  },
);

void t.test(
  "flagsOfConfigFile converts each key in the sections of etcd's config file to its flag, and ignores obsolete keys",
  async (t) => {
    const file = join(createDirectory(t), 'config');
    const read = (path: string) => {
      writeFileSync(file, JSON.stringify(nested(path, 'x')));
      return flagsOfConfigFile(file, store.flags).join();
    };
    const tls = 'cert-file key-file client-cert-auth trusted-ca-file auto-tls';
    for (const [section, prefix, keys] of [
      ['client-transport-security', '', tls],
      ['client-transport-security', 'client-cert-', 'allowed-hostname'],
      ['peer-transport-security', 'peer-', `${tls} client-cert-file client-key-file skip-client-san-verification`],
      ['peer-transport-security', 'peer-cert-', 'allowed-cn allowed-hostname'],
      ['discovery-config', 'discovery-', 'token'],
      [
        'discovery-config.client',
        'discovery-',
        'endpoints dial-timeout request-timeout keepalive-time keepalive-timeout',
      ],
      ['discovery-config.client.secure', 'discovery-', 'cert key cacert insecure-transport insecure-skip-tls-verify'],
      ['discovery-config.client.auth', 'discovery-', 'password'],
    ] as const)
      for (const key of words(keys)) t.equal(read(`${section}.${key}`), `--${prefix}${key}=x`);
    t.equal(read('discovery-config.client.auth.username'), '--discovery-user=x');
    for (const key of words(
      'discovery discovery-fallback discovery-proxy enable-v2 proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout',
    ))
      t.equal(read(key), '');
    t.match(
      await describeFailure(
        startComponent(store, { argv: [] }, componentContext(undefined, { env: { ETCD_CONFIG_FILE: '/none' } })),
      ),
      "CONFIG_UNREADABLE: can't read the configuration /none: ENOENT",
    );
  },
);
