/**
 * Tests egress from a pod through a gateway namespace to the test's isolated machine, and how the egress provider is
 * chosen and restarted.
 */
import { until } from '@flotilla/base/test/support/until';
import { hideProgram, onOwnMachine, sh, standIn, withTunDevice } from '@flotilla/linux/test/support/own-machine';
import { execFile } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { type DialTarget, createManualClock, dialTcp, maxFileDescriptors } from '@flotilla/base';
import { listChildProcesses, createSocketFactory, toolEnvironment } from '@flotilla/linux';
import {
  createDirectory,
  createRecordingLogger,
  describeFailure,
  idleScript,
  override,
  startScript,
} from '@flotilla/base/test/support/bench';
import { type EgressOptions, defaultEgressLimits, startEgress } from '@flotilla/network';
import { startChild } from '../../dist/egress/child.js';
import { startServer } from '../support/sockets.ts';

const options = onOwnMachine('nft');
const limits = { connections: 20, udpFlows: 10 };
const ipv4Ranges = ['10.244.0.0/16'];

/**
 * Creates a fake gateway that has no network namespace of its own, and records the scripts and dials that are requested
 * of it.
 */
function createIdleGateway() {
  const runs: (readonly string[])[] = [];
  const dialed: DialTarget[] = [];
  const gateway: EgressOptions['gateway'] = {
    network: `/proc/${process.pid}/ns/net`,
    enterUser: [],
    run: async (script, args) => void runs.push([script.includes('chain fragments') ? 'pasta' : 'other', ...args]),
    dial(target, dialOptions) {
      dialed.push(target);
      return dialTcp(target, dialOptions);
    },
  };
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  return { runs, dialed, gateway, clock, logger, clusterRanges: ipv4Ranges, limits };
}

const unusable = (provider: string, reason: string) => ['info', 'egress provider is not usable', { provider, reason }];
const readArguments = (): readonly string[] => readFileSync('/run/arguments', 'utf8').trim().split(' ');
const readyPasta =
  'echo "$@" > /run/arguments; for a; do case $a in --pid=*) echo 1 > "${a#--pid=}";; esac; done; exec sleep 1000';

t.test(
  'startEgress tries slirp4netns, the built-in proxy and pasta in turn, and reports each reason if none of them starts',
  options,
  async (t) => {
    const bench = createIdleGateway();
    const before = listChildProcesses(process.pid);
    hideProgram(t, 'slirp4netns');
    standIn(t, 'pasta', readyPasta);
    standIn(t, 'perl', 'echo "raw socket: not permitted" >&2; exit 1');
    await t.rejects(startEgress(bench), {
      code: 'EGRESS_FAILED',
      message:
        'slirp4netns: it is not installed; built-in: raw socket: not permitted; pasta: the machine has no IPv4 address',
      cause: Error,
    });
    t.strictSame(bench.logger.lines, [
      unusable('slirp4netns', 'it is not installed'),
      unusable('built-in', 'raw socket: not permitted'),
      unusable('pasta', 'the machine has no IPv4 address'),
    ]);
    t.strictSame(listChildProcesses(process.pid), before);
  },
);

t.test(
  "startEgress runs slirp4netns sandboxed, in its own mount namespace and without access to the host's loopback",
  options,
  async (t) => {
    const bench = createIdleGateway();
    standIn(
      t,
      'slirp4netns',
      'echo "$@" > /run/arguments; readlink /proc/self/ns/mnt /proc/self/fd/0 > /run/seen; echo; exec sleep 1000',
    );
    const [before, descriptors] = [listChildProcesses(process.pid), readdirSync('/proc/self/fd').length];
    const egress = await startEgress(bench);
    t.equal(egress.provider, 'slirp4netns');
    const internal = '10.244.0.0/16, 0.0.0.0/8, 127.0.0.0/8, 224.0.0.0/4, 255.255.255.255, 169.254.243.0/24';
    t.strictSame(bench.runs, [['other', '169.254.243.100', '169.254.243.2', internal, '20', '10']]);
    const safety = ['--disable-host-loopback', '--disable-dns', '--enable-sandbox', '--enable-seccomp'];
    const link = [
      '--ready-fd=1',
      '--mtu=65520',
      '--cidr=169.254.243.0/24',
      '--netns-type=path',
      '/proc/self/fd/0',
      'egress',
    ];
    t.strictSame(readArguments(), [...safety, ...link]);
    const [mounts, network] = sh('cat /run/seen').split('\n');
    t.strictSame([mounts === sh('readlink /proc/self/ns/mnt'), network], [false, sh('readlink /proc/self/ns/net')]);
    await egress.close();
    t.strictSame(
      [listChildProcesses(process.pid), bench.logger.lines, readdirSync('/proc/self/fd').length],
      [before, [], descriptors],
    );

    standIn(t, 'perl', 'exit 3');
    const dualStack = { ...bench, clusterRanges: [...ipv4Ranges, 'fd00:244::/32'] };
    t.equal(await describeFailure(startEgress(dualStack)), 'EGRESS_FAILED: exit code 3');
    t.strictSame(listChildProcesses(process.pid), before, 'it ends if IPv6 gets no egress');
  },
);

t.test('an egress provider that exits is restarted, with backoff while it keeps failing', options, async (t) => {
  const bench = createIdleGateway();
  const { clock, logger } = bench;
  const working = 'echo $$ > /run/pid; echo; exec sleep 1000';
  standIn(t, 'slirp4netns', working);
  const egress = await startEgress(bench);
  t.teardown(() => egress.close());
  const expectStop = async (reason: string, pauseLimitMs: number): Promise<void> => {
    await until(() => logger.lines.length > 0);
    t.strictSame(logger.take(), [['warn', 'egress stopped; restarting it', { reason }]]);
    const starts = bench.runs.length;
    await clock.advance(pauseLimitMs * 0.79);
    t.equal(bench.runs.length, starts);
    await clock.advance(pauseLimitMs * 0.21 + 1);
    t.equal(bench.runs.length, starts + 1);
  };
  standIn(t, 'slirp4netns', 'read -r line < /run/proceed; echo "no tap device" >&2; exit 1');
  sh('mkfifo /run/proceed; kill $(cat /run/pid); rm /run/pid');
  await expectStop('SIGTERM', 100);
  sh('echo > /run/proceed');
  standIn(t, 'slirp4netns', working);
  await expectStop('no tap device', 200);
  await until(() => sh('cat /run/pid 2>/dev/null || :') !== '');
  await clock.advance(10_001);
  sh('kill -9 $(cat /run/pid); rm /run/pid');
  await expectStop('SIGKILL', 100);
  await until(() => sh('cat /run/pid 2>/dev/null || :') !== '');
  sh('kill -9 $(cat /run/pid)');
  await until(() => logger.lines.length > 0);
  await egress.close();
  t.strictSame([bench.runs.length, clock.pending], [4, 0], 'nothing is started after the close');
});

t.test("the reason for an egress provider's exit is the last 500 characters of its stderr", options, async (t) => {
  const run = (...argv: readonly string[]) => startChild([], argv, ['ignore', 'ignore', 'pipe']).ended;
  t.equal(await run('sh', '-c', 'printf "first %0500d" 1 >&2'), `${'0'.repeat(499)}1`);
  t.equal(await run('absent'), 'spawn absent ENOENT');
  const session = await run('sh', '-c', 'read -r pid _ _ _ _ session _ < /proc/$$/stat; echo $((pid - session)) >&2');
  t.equal(session, '0', 'it has its own session, so that Ctrl-C does not reach it');
});

t.test(
  'defaultEgressLimits gives a pod a sixteenth of the file descriptors for each protocol, up to a fixed maximum',
  async (t) => {
    const share = Math.floor(maxFileDescriptors() / 16);
    t.strictSame(defaultEgressLimits(), {
      connections: share > 4096 ? 4096 : share,
      udpFlows: share > 1000 ? 1000 : share,
    });
  },
);

function connectMachine(t: Test): void {
  sh(`ip link add lan up type veth peer name switch; ip link set switch up; ip address add 192.0.2.1/24 dev lan
    ip address add 2001:db8::1/64 dev lan nodad; ip route add default via 192.0.2.254
    ip route add unreachable 203.0.113.0/24; ip route add unreachable 2001:db8:2::/64`);
  t.teardown(() => void sh('ip link delete lan; ip route flush type unreachable; ip -6 route flush type unreachable'));
}

t.test(
  'startEgress runs pasta without port forwarding, and uses it only if a test connection to the machine succeeds',
  options,
  async (t) => {
    connectMachine(t);
    const bench = { ...createIdleGateway(), candidates: ['pasta'] as const };
    const temporary = createDirectory(t);
    override(t, process.env, 'TMPDIR', temporary);
    standIn(t, 'pasta', readyPasta);
    const egress = await startEgress(bench);
    await egress.close();
    t.strictSame([egress.provider, bench.runs[0]?.[0], bench.dialed[0]?.host], ['pasta', 'pasta', '192.0.2.1']);
    t.strictSame(
      readArguments().filter((argument) => !argument.startsWith('--pid=')),
      [
        '--foreground',
        '--quiet',
        '--ipv4-only',
        '--no-dhcp',
        '--no-map-gw',
        '--runas=0',
        '--tcp-ports=none',
        '--udp-ports=none',
        '--tcp-ns=none',
        '--udp-ns=none',
        '--ns-ifname=egress',
        '--address=169.254.243.100',
        '--netmask=24',
        '--gateway=169.254.243.2',
        '--no-netns-quit',
        '--netns-only',
        '--netns=/proc/self/fd/0',
      ],
    );
    const gateway = { ...bench.gateway, dial: () => Promise.reject(new Error('timed out')) };
    t.equal(await describeFailure(startEgress({ ...bench, gateway })), 'EGRESS_FAILED: timed out');
    standIn(t, 'pasta', 'echo "invalid option" >&2');
    t.equal(await describeFailure(startEgress(bench)), 'EGRESS_FAILED: invalid option');
    t.strictSame([readdirSync(temporary), sh('ss -Hltn')], [[], '']);
  },
);

t.test(
  'startPasta leaves no temporary directory behind if the calling process is killed while pasta is starting',
  options,
  async (t) => {
    const temporary = createDirectory(t);
    standIn(t, 'pasta', 'kill -KILL $PPID');
    const program = `import { startPasta } from '${new URL('../../dist/egress/tap-helpers.js', import.meta.url).href}';
    const gateway = { network: '/proc/self/ns/net', enterUser: [], run: async () => undefined };
    await startPasta({ gateway, internal: [], limits: {} });`;
    const env = { ...process.env, TMPDIR: temporary };
    const owner = execFile(process.execPath, ['--input-type=module', '-e', program], { env });
    t.same(await once(owner, 'exit'), [null, 'SIGKILL']);
    await until(() => readdirSync(temporary).length, { equals: 0 });
  },
);

async function createPodBehindGateway(t: Test) {
  const start = () => startScript(t, `exec unshare --net sh -c '${idleScript}'`);
  const [gateway, pod] = [await start(), await start()];
  const setUp = (
    pid: number,
    host: number,
    more: string,
  ) => `nsenter -t ${pid} -n sh -ec 'ip link set lo up; ip link set eth0 up
    ip address add 10.244.0.${host}/24 dev eth0; ip address add fd00:244::${host}/64 dev eth0 nodad; ${more}'`;
  sh(`ip link add eth0 netns ${gateway.pid} type veth peer name eth0 netns ${pod.pid}
    ${setUp(gateway.pid, 1, 'echo 1 > /proc/sys/net/ipv6/conf/all/forwarding')}
    ${setUp(pod.pid, 5, 'ip route add default via 10.244.0.1; ip route add default via fd00:244::1')}`);
  const sockets = createSocketFactory([`--target=${pod.pid}`, '--net']);
  t.teardown(() => sockets.close());
  const network = `/proc/${gateway.pid}/ns/net`;
  const run = async (script: string, args: readonly string[]): Promise<void> =>
    void (await promisify(execFile)('nsenter', [`--net=${network}`, 'sh', '-c', script, 'sh', ...args], {
      env: toolEnvironment(),
    }));
  const rules = (): string => sh(`nsenter --net=${network} nft list ruleset`);
  return { sockets, rules, gateway: { network, enterUser: [], run, dial: sockets.dial } };
}

type Pod = Awaited<ReturnType<typeof createPodBehindGateway>>;

async function checkEgress(t: Test, { sockets }: Pod, host: string): Promise<void> {
  const server = await startServer(t, host);
  const client = await sockets.dial({ host, port: server.port });
  (await server.next()).end('hello');
  t.equal(await text(client), 'hello', `TCP to ${host}`);
  const type = host.includes(':') ? 'udp6' : 'udp4';
  const [echo, asker] = [createSocket(type).bind(123, host), await sockets.openDatagrams(type)];
  t.teardown(() => [echo, asker].forEach((socket) => socket.close()));
  echo.on('message', (payload, from) => echo.send(`re: ${String(payload)}`, from.port, from.address));
  asker.send('time?', 123, host);
  const [payload, from] = (await once(asker, 'message')) as [Buffer, object];
  t.match([String(payload), from], ['re: time?', { address: host, port: 123 }], `UDP to ${host}`);
}

t.test(
  'the built-in egress proxy forwards TCP and UDP over IPv4 and IPv6, and passes connection errors to the pod',
  options,
  async (t) => {
    connectMachine(t);
    const pod = await createPodBehindGateway(t);
    const bench = { ...createIdleGateway(), candidates: ['built-in'] as const };
    const before = listChildProcesses(process.pid).length;
    const run = () => Promise.reject(new Error('no TPROXY'));
    t.equal(
      await describeFailure(startEgress({ ...bench, gateway: { ...pod.gateway, run } })),
      'EGRESS_FAILED: no TPROXY',
    );
    await until(() => listChildProcesses(process.pid).length === before);

    const egress = await startEgress({
      ...bench,
      gateway: pod.gateway,
      clusterRanges: [...ipv4Ranges, 'fd00:244::/32'],
    });
    t.teardown(() => egress.close());
    t.equal(egress.provider, 'built-in');
    t.match(pod.rules(), 'ip6 daddr { ::/64, fd00:244::/32, fe80::/10, ff00::/8 } accept');
    for (const [host, unreachable] of [
      ['192.0.2.1', '203.0.113.1'],
      ['2001:db8::1', '2001:db8:2::1'],
    ] as const) {
      await checkEgress(t, pod, host);
      await t.rejects(pod.sockets.dial({ host, port: 1 }), { code: 'ECONNREFUSED' });
      await t.rejects(pod.sockets.dial({ host: unreachable, port: 1 }), { code: 'EHOSTUNREACH' });
    }
    await egress.close();
    t.strictSame(
      [listChildProcesses(process.pid).length, bench.clock.pending],
      [before + 1, 0],
      "only the pod's helper is left",
    );
  },
);

for (const provider of ['slirp4netns', 'pasta'] as const) {
  t.test(`egress through the real ${provider} forwards TCP and UDP`, withTunDevice('nft', provider), async (t) => {
    connectMachine(t);
    const pod = await createPodBehindGateway(t);
    const egress = await startEgress({ ...createIdleGateway(), gateway: pod.gateway, candidates: [provider] });
    t.teardown(() => egress.close());
    await checkEgress(t, pod, '192.0.2.1');
  });
}
