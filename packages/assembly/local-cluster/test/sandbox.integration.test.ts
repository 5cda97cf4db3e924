/** Tests the cluster's Linux namespaces and the checks of `flotilla doctor`, using the real system programs. */
import {
  coverFile,
  hideProgram,
  onOwnMachine,
  sh,
  standIn,
  withTunDevice,
} from '@flotilla/linux/test/support/own-machine';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { systemClock } from '@flotilla/base';
import { planComponents, requireProvided, stateDirectoryAt } from '@flotilla/cluster';
import { componentContext } from '@flotilla/cluster/test/support/bench';
import { describeFailure, override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import {
  type NamespacesOptions,
  clusterNamespaces,
  lateNetworks,
  removeKeptNamespaces,
} from '../dist/components/namespaces.js';
import { parseClusterConfig } from '../dist/config/load.js';
import { diagnoseMachine } from '../dist/doctor.js';
import { localCatalog } from '../dist/plan/catalog.js';
import { localSpec } from '../dist/plan/local-spec.js';
import { openBuildSandbox } from '../dist/sandbox/build-sandbox.js';

const programs = ['nft', 'slirp4netns', 'nsenter', 'bash'];
const withPrograms = onOwnMachine(...programs);
const withTun = withTunDevice(...programs);
async function listen(t: Test, port: number): Promise<void> {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).end('hello'));
  t.teardown(() => server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
}
function plan(text: string, stateDirectory: string): NamespacesOptions {
  const spec = localSpec(parseClusterConfig(text, 'c.yaml'), { stateDirectory, runtime: { type: 'sandbox' } });
  return planComponents(spec, localCatalog).find(({ kind }) => kind === 'namespaces')?.options as NamespacesOptions;
}

void t.test(
  'the cluster namespaces give nodes access to the API server, DNS and the configured host ports',
  withTun,
  async (t) => {
    const state = stateDirectoryAt(sh('mktemp -d /run/state-XXXX'));
    coverFile(t, '/etc/resolv.conf', 'nameserver 192.0.2.1\nsearch corp.test\n');
    await listen(t, 7_000);
    const {
      outputs,
      shared = {},
      close,
    } = await clusterNamespaces.start(plan('network: { hostPorts: [7000, 7001] }', state.root), componentContext());
    const [namespaces, network] = [
      requireProvided(outputs?.namespaces, 'the output'),
      requireProvided(shared.clusterNetwork, 'the network'),
    ];
    const run = (enter: readonly string[], script: string) =>
      promisify(execFile)('nsenter', [...enter, 'bash', '-c', script]).then(
        ({ stdout }) => stdout,
        () => 'failed',
      );
    t.strictSame(
      [namespaces.hasNftables, namespaces.registryProxy, network.limitation],
      [true, state.registriesSocket, undefined],
    );
    t.has(network.apiListener.address(), { address: '10.243.0.1', port: 6443 });
    t.match(readFileSync(state.resolver, 'utf8'), /^(?=.*nameserver 10\.243\.0\.1\n)(?=.*search corp\.test)/s);
    t.strictSame(JSON.parse(readFileSync(state.egress, 'utf8')), {
      apiVersion: 'apiserver.k8s.io/v1beta1',
      kind: 'EgressSelectorConfiguration',
      egressSelections: [
        {
          name: 'cluster',
          connection: { proxyProtocol: 'HTTPConnect', transport: { uds: { udsName: state.egressSocket } } },
        },
      ],
    });
    t.strictSame((await run(namespaces.enterGateway, 'ip -4 -o address show dev nodes')).match(/10\.243\S+/g)?.sort(), [
      '10.243.0.1/24',
      '10.243.0.10/32',
      '10.243.0.2/32',
      '10.243.0.3/32',
      '10.243.0.9/32',
    ]);
    const resolve = `const dns = require('dns'); dns.setServers(['10.243.0.1']); dns.resolve4('host.flotilla.internal', (_, found) => process.stdout.write(found.join()))`;
    t.equal(await run(namespaces.enterNode('node-1'), `'${process.execPath}' -e "${resolve}"`), '10.243.0.10');
    t.equal(await run(namespaces.enterNode('node-1'), 'cat < /dev/tcp/10.243.0.10/7001'), 'failed');
    // The script below waits for the nftables rules, which are loaded in the background. Port 7002 also has a listener,
    // but must be unreachable because the config does not list it.
    await listen(t, 7_002);
    const askLocalhost = `until nft list chain ip machine-localhost source >/dev/null 2>&1; do sleep 0.1; done
      cat < /dev/tcp/127.0.0.1/7000; cat < /dev/tcp/127.0.0.1/7002 || echo refused`;
    t.equal(
      await run(namespaces.enterNode('node-1'), askLocalhost),
      'hellorefused\n',
      "a node's localhost has the listed ports",
    );
    await network.routeServiceCidrs(['10.96.0.0/16', '10.55.0.0/16']);
    const late = { nodes: [{ name: 'late', address: '10.243.0.12', podCidr: '10.244.1.0/24' }] };
    for (let i = 0; i < 2; i++) await lateNetworks.start(late, componentContext(undefined, { shared }));
    for (const node of ['node-1', 'late'])
      t.match(
        await run(
          namespaces.enterNode(node),
          'cat < /dev/tcp/10.243.0.10/7000; ip route show table all; nft list ruleset',
        ),
        /^hello(?=.*10\.55\.0\.0\/16)(?=.*127\.12\.0\.0\/16)/s,
      );
    const listener = await network.listen({ host: '127.0.0.1', port: 99 });
    listener.close();
    network.apiListener.close();
    await close?.();
    t.strictSame([state.egressSocket, state.registriesSocket, state.keptNamespaces].map(existsSync), [
      false,
      false,
      false,
    ]);
    t.equal(await run(namespaces.enterGateway, 'true'), 'failed');
  },
);

void t.test(
  'with nodes.keepPods, a restarted cluster reuses its Linux namespaces, and refuses to start if its network config has changed',
  withPrograms,
  async (t) => {
    const state = stateDirectoryAt(sh('mktemp -d /run/state-XXXX'));
    const start = async (more = '') => {
      const { outputs, shared, close } = await clusterNamespaces.start(
        plan(`{ nodes: { keepPods: true }, ${more} }`, state.root),
        componentContext(),
      );
      shared?.clusterNetwork?.apiListener.close();
      await close?.();
      return {
        pid: outputs?.namespaces?.pid,
        hasNftables: outputs?.namespaces?.hasNftables,
        limitation: shared?.clusterNetwork?.limitation,
      };
    };
    hideProgram(t, 'slirp4netns');
    const first = await start();
    t.equal(
      first.limitation,
      "they can't ping hosts outside of the cluster: that needs slirp4netns, see `flotilla doctor`",
    );
    t.equal(
      await describeFailure(start('dns: 1')),
      'KEPT_PODS_ELSEWHERE: the kept pods live in a network that was made for other `kubelets`, `dns`, ranges or `dualStack`: undo that change of the config, or start once without `nodes.keepPods`, which restarts all pods',
    );
    standIn(t, 'nft', 'exit 1');
    t.match(await start(), {
      pid: first.pid,
      hasNftables: false,
      limitation: /^they reach nothing outside of the cluster \(.+\): install the packages nftables and slirp4netns$/s,
    });
    await removeKeptNamespaces(state, systemClock);
    t.notOk(existsSync(state.keptNamespaces));
    const runner = await openBuildSandbox({ clock: systemClock, report: () => undefined });
    t.ok(runner.users);
    await runner.close();
  },
);

const lack = (found: unknown, cost: string, ...remedy: unknown[]) => ({ found, lack: { cost, remedy } });
const [noNft, noPing] = [
  'Pods reach nothing outside the cluster, pods with a NetworkPolicy do not start, and Services are slower.',
  "Egress goes through a built-in proxy, so pods can't ping hosts outside the cluster.",
];
const noImages =
  "Images do not run. Pods with `image: none` are plain processes that share this machine's ports and files.";

void t.test(
  'diagnoseMachine reports no problems on a fully equipped machine, and reports installed programs that fail',
  withTun,
  async (t) => {
    const {
      runsImages,
      findings: { cgroups, 'subordinate ids': ids, 'ports below 1024': low, ...findings },
    } = await diagnoseMachine({});
    t.ok(runsImages && cgroups?.found && ids?.found && low?.found);
    t.strictSame(findings, {
      'user namespaces': { found: 'a trial pod ran' },
      tar: { found: 'a trial layer was unpacked' },
      nft: { found: 'rules can be loaded' },
      slirp4netns: { found: 'it starts' },
      ports: { found: 'those of `--config local` are free' },
      proxy: { found: 'none is used' },
    });
    standIn(t, 'slirp4netns', 'echo broken >&2; exit 1');
    t.match((await diagnoseMachine({})).findings, {
      slirp4netns: lack(/^it does not start \(/, noPing, 'sudo modprobe tun; sudo chmod 666 /dev/net/tun'),
    });
    standIn(t, 'nft', 'echo broken >&2; exit 1');
    t.match((await diagnoseMachine({})).findings, {
      nft: lack(/broken/, noNft, 'sudo modprobe -a nf_tables nft_chain_nat'),
      slirp4netns: { found: 'installed, but not tried' },
    });
  },
);

void t.test(
  "diagnoseMachine reports an unavailable sandbox, and suggests install commands for the machine's package manager",
  withPrograms,
  async (t) => {
    standIn(t, 'unshare', 'echo denied >&2; exit 1');
    override(t, process, 'getuid', () => 1234);
    override(t, process, 'geteuid', () => 1234);
    const setFirstPort = coverFile(t, '/proc/sys/net/ipv4/ip_unprivileged_port_start', '81');
    const { runsImages, findings } = await diagnoseMachine({});
    t.notOk(runsImages);
    t.match(findings, {
      'user namespaces': lack(/denied/, noImages, /\w/),
      nft: { found: 'installed, but not tried' },
      slirp4netns: { found: 'installed, but not tried' },
    });
    t.strictSame(
      findings['ports below 1024'],
      lack(
        'only root may listen below 81',
        'Load balancers and Ingresses add 8000 to such a port: 80 becomes 8080.',
        'sudo sysctl -w net.ipv4.ip_unprivileged_port_start=80 | sudo tee -a /etc/sysctl.d/99-flotilla.conf',
      ),
    );
    t.match(
      await describeFailure(openBuildSandbox({ clock: systemClock, report: () => undefined })),
      /^SANDBOX_UNAVAILABLE: no sandbox: .*denied/s,
    );
    t.match(
      await describeFailure(clusterNamespaces.start(plan('', '/run'), componentContext())),
      /^SANDBOX_UNAVAILABLE: a trial pod did not start/,
    );
    setFirstPort('80');
    for (const program of ['apt-get', 'dnf', 'zypper', 'pacman', 'apk', 'nft', 'slirp4netns', 'newuidmap'])
      hideProgram(t, program);
    for (const [manager, install, uidmap] of [
      ['none', '# install', 'uidmap'],
      ['apk', 'sudo apk add', 'shadow-subids'],
      ['pacman', 'sudo pacman -S', 'shadow'],
      ['zypper', 'sudo zypper install', 'shadow'],
      ['dnf', 'sudo dnf install', 'shadow-utils'],
      ['apt-get', 'sudo apt-get install', 'uidmap'],
    ] as const) {
      standIn(t, manager, '');
      t.hasStrict((await diagnoseMachine({})).findings, {
        nft: lack('not installed', noNft, `${install} nftables`),
        slirp4netns: lack('not installed', noPing, `${install} slirp4netns`),
        'ports below 1024': { found: 'you may listen on 80 and 443' },
        'subordinate ids': lack(
          'newuidmap is not installed',
          "Images that switch to another user, as nginx's and PostgreSQL's do, fail unless the pod sets runAsUser.",
          `${install} ${uidmap}`,
        ),
      });
    }
  },
);

void t.test(
  'on Windows and macOS, diagnoseMachine suggests a Linux VM and still checks ports and proxies',
  onOwnMachine(),
  async (t) => {
    override(t, process, 'platform', 'win32');
    t.strictSame((await diagnoseMachine({})).findings['user namespaces']?.lack?.remedy, [
      'wsl --install    # then install Node and Flotilla in it',
    ]);
    override(t, process, 'platform', 'darwin');
    await listen(t, 6443);
    const { findings } = await diagnoseMachine({ HTTPS_PROXY: 'http://me:secret@127.0.0.1:6443' });
    t.strictSame(Object.keys(findings), ['user namespaces', 'ports', 'proxy']);
    t.match(findings['user namespaces']?.lack?.remedy, [
      /^brew install lima/,
      /^npm pack/,
      /install node/,
      /npm install --global/,
      /flotilla doctor$/,
    ]);
    t.strictSame(
      findings['ports'],
      lack(
        'in use: 6443',
        '`up --config local` does not start. A plain `up` picks free ports.',
        'sudo lsof -nP -sTCP:LISTEN -iTCP:6443    # shows what to stop',
      ),
    );
    t.strictSame(findings['proxy'], { found: 'images are pulled through 127.0.0.1:6443' });
    t.match(
      (await diagnoseMachine({ HTTPS_PROXY: 'http://127.0.0.1:1' })).findings['proxy'],
      lack(/ECONNREFUSED/, "Images can't be pulled.", /^export HTTPS_PROXY=/),
    );
    t.match(
      (await diagnoseMachine({ HTTP_PROXY: 'http://127.0.0.1:6443' })).findings['proxy'],
      lack(
        'NO_PROXY does not cover this machine',
        "curl sends requests for the cluster's URLs to the proxy.",
        /^no_proxy=".*,localhost,\.localhost,127\.0\.0\.0\/8"; export/,
      ),
    );
  },
);
