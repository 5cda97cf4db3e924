/**
 * Tests pod networking with `flotilla kubelet` on separate machines, which are simulated by network namespaces on one
 * host. n1 and n2 share a subnet. n3 uses CNI plugins, and is behind a router that has no routes for pods.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { type Pod, clusterRoleBindings, clusterRoles, nodes, pods } from '@flotilla/api';
import { buildKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { enterNetwork, nodeNetwork, openClusterNamespaces, trySandbox } from '@flotilla/runtime';
import t, { type Test } from 'tap';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { selfSigned, startTestApiServer, tokens } from './api-server.ts';

const addresses = { n1: '192.0.2.11', n2: '192.0.2.12', n3: '198.51.100.13' } as const;
type Machine = keyof typeof addresses;

const wiring = `set -e
echo 1 > /proc/sys/net/ipv4/ip_forward
for subnet in 192.0.2 198.51.100; do
  ip link add "$subnet" up address 02:00:00:00:00:01 type bridge
  ip address add "$subnet.1/24" dev "$subnet"
done
for address; do
  name=node-n$((number += 1))
  ip netns add "$name"
  ip link add "$name" master "\${address%.*}" up type veth peer name eth0 netns "$name"
  nsenter --net="/run/netns/$name" ip -batch - <<END
link set lo up
link set eth0 up
address add $address/24 dev eth0
address add 2001:db8:\${address%%.*}::$number/64 dev eth0 nodad
route add default via \${address%.*}.1
END
done`;

/**
 * The script of an HTTP server that responds with the client's address, padded so that the response spans many packets.
 */
const server = `require('http').createServer(({ socket }, answer) =>
  answer.end(socket.remoteAddress.replace('::ffff:', '').padEnd(100000))).listen(80)`;
const client = `for host; do
  until curl -gs --connect-timeout 2 -o /tmp/answer "http://$host/"; do sleep 0.1; done
  echo $(cat /tmp/answer) >> /dev/termination-log
done`;

async function obstacle(): Promise<string | false> {
  if (process.getuid?.() !== 0 || !(await trySandbox()).works) return 'needs root, and namespaces';
  if (!existsSync('/usr/lib/cni/ptp')) return 'needs containernetworking-plugins';
  const { code } = await runCommand('unshare', '--net ip link add type vxlan id 1 dstport 4789'.split(' '));
  return code !== 0 && 'the kernel has no VXLAN';
}

async function openMachines(t: Test) {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-machines-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const keep = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const api = await startTestApiServer({ admissionPlugins: { enabled: [], disabled: ['ServiceAccount'] } });
  t.teardown(() => api.stop());
  const namespaces = await openClusterNamespaces();
  t.teardown(() => namespaces.close());
  await namespaces.run(wiring, Object.values(addresses));
  const door = await namespaces.listen({ host: '192.0.2.1', port: 6443 });
  door.on('connection', (socket) => {
    pipeline(socket, connect(Number(new URL(api.url).port), '127.0.0.1'), socket, () => socket.destroy());
  });
  const outside = await namespaces.listen({ host: '192.0.2.1', port: 80 });
  outside.on('connection', (socket) => {
    socket.on('error', () => socket.destroy());
    socket.once('data', () => socket.end(`HTTP/1.0 200 OK\r\n\r\n${socket.remoteAddress}`));
  });
  t.teardown(() => [door, outside].forEach((listener) => listener.close()));

  const ranges = [[{ subnet: '10.244.3.0/24', rangeStart: '10.244.3.100' }], [{ subnet: 'fd00:10:244:3::/64' }]];
  const ipam = { type: 'host-local', dataDir: directory, ranges, routes: [{ dst: '0.0.0.0/0' }, { dst: '::/0' }] };
  const plugins = [
    { type: 'ptp', ipam },
    { type: 'tuning', dataDir: directory },
  ];
  mkdirSync(join(directory, 'cni-n3'));
  keep('cni-n3/10-pods.conflist', JSON.stringify({ cniVersion: '0.4.0', name: 'leases', plugins }));
  const pair = await selfSigned();
  const [cert, key] = [keep('cert', pair.cert), keep('key', pair.key)];
  const enter = (name: Machine) => enterNetwork({ ...namespaces, network: nodeNetwork(namespaces.identity.pid, name) });

  /**
   * Starts the kubelet on a machine.
   * @returns a function that sends a signal to the kubelet and waits for it to exit
   */
  const startKubelet = (
    name: Machine,
    more: Readonly<Record<string, string | boolean>> = { 'end-pods-when-killed': true },
  ) => {
    const kubeconfig = buildKubeconfig({
      clusterName: 'test',
      server: 'https://192.0.2.1:6443',
      authority: api.authority,
      tlsServerName: 'localhost',
      user: name,
      credential: { token: name === 'n1' ? tokens['system:node:n1'] : tokens.admin },
    });
    const flags = Object.entries({
      runtime: 'sandbox',
      kubeconfig: keep(`${name}.conf`, JSON.stringify(kubeconfig)),
      'hostname-override': name,
      'node-ip': `${addresses[name]},2001:db8:${addresses[name].slice(0, 3)}::${name[1]}`,
      'pod-cidr': `10.244.${name[1]}.0/24,fd00:10:244:${name[1]}::/64`,
      'cni-conf-dir': join(directory, `cni-${name}`),
      'policies-loaded-file': '',
      'root-dir': join(directory, name),
      'image-dir': join(directory, 'images'),
      'eviction-hard': 'memory.available<1',
      'tls-cert-file': cert,
      'tls-private-key-file': key,
      'client-ca-file': cert,
      'log-level': 'error',
      ...more,
    }).map(([flag, value]) => `--${flag}=${value}`);
    const words = ['setpriv', '--pdeathsig', 'KILL', process.execPath, flotillaCommand, 'kubelet', ...flags];
    const child = spawn('nsenter', [...enter(name), ...words], { stdio: ['ignore', 'ignore', 'inherit'] });
    const exited = once(child, 'exit');
    const end = async (signal: NodeJS.Signals): Promise<void> => {
      child.kill(signal);
      await exited;
    };
    t.teardown(() => end('SIGTERM'));
    return end;
  };
  return {
    admin: api.client('grpc'),
    startKubelet,
    on: async (name: Machine, script: string) =>
      (await runCommand('nsenter', [...enter(name), 'sh', '-c', script])).stdout.trim(),
    leases: () => readdirSync(join(directory, 'leases')).filter((name) => name.startsWith('10.')),
  };
}

await t.test(
  'pods on separate machines reach each other over direct routes and VXLAN',
  { skip: await obstacle() },
  async (t) => {
    const { admin, startKubelet, on, leases } = await openMachines(t);
    // This script lists a machine's network configuration. It omits the link states, because the kernel updates them with
    // a delay.
    const traces = `ip -oneline -4 address; nft list tables
    { ip -brief link; ip route; ip -6 route | grep fd00; } | cut -d ' ' -f 1`;
    const untouched = { n1: await on('n1', traces), n2: await on('n2', traces) };
    const end = {
      n1: startKubelet('n1', {}),
      n2: startKubelet('n2'),
      n3: startKubelet('n3', { 'pod-routes': 'vxlan', 'end-pods-when-killed': true }),
    };
    const readiness = async (name: Machine) => {
      const node = (await admin.resource(nodes).list()).items.find(({ metadata }) => metadata.name === name);
      return node?.status?.conditions?.find(({ type }) => type === 'Ready');
    };
    t.match(await until(() => readiness('n1')), { status: 'False', message: /may list and watch nodes/ });
    const apiGroup = 'rbac.authorization.k8s.io';
    const head = { apiVersion: `${apiGroup}/v1`, metadata: { name: 'node-reader' } } as const;
    const rules = [{ apiGroups: [''], resources: ['nodes'], verbs: ['list', 'watch'] }];
    await admin.resource(clusterRoles).create({ ...head, kind: 'ClusterRole', rules });
    await admin.resource(clusterRoleBindings).create({
      ...head,
      kind: 'ClusterRoleBinding',
      roleRef: { apiGroup, kind: 'ClusterRole', name: 'node-reader' },
      subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
    });
    const machines = ['n1', 'n2', 'n3'] as const;
    for (const name of machines) await until(async () => (await readiness(name))?.status, { equals: 'True' });

    const runPod = async (nodeName: Machine, phase: 'Running' | 'Succeeded', command: readonly string[]) => {
      const metadata = { namespace: 'default', name: `${phase.toLowerCase()}-${nodeName}` };
      const containers = [{ name: 'main', image: 'none', imagePullPolicy: 'Never', command }];
      const spec = { nodeName, restartPolicy: 'Never', terminationGracePeriodSeconds: 0, containers };
      await admin.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec } as unknown as Pod);
      const { podIPs = [], containerStatuses } = await until(async () => {
        const { status } = await admin.resource(pods).get(metadata);
        return status?.phase === phase && status;
      });
      return { ips: podIPs.map(({ ip }) => ip), words: containerStatuses?.[0]?.state?.terminated?.message };
    };
    const servers = await Promise.all(machines.map((name) => runPod(name, 'Running', ['node', '-e', server])));
    t.same(servers[2]?.ips, ['10.244.3.100', 'fd00:10:244:3::2'], 'the plugins give the addresses');
    const hosts = servers.flatMap(({ ips: [first = '', second] }) => [first, `[${second}]`]);
    for (const name of machines) {
      const { ips, words } = await runPod(name, 'Succeeded', ['sh', '-c', client, 'sh', ...hosts, '192.0.2.1']);
      const seen = [...ips, ...ips, ...ips, addresses[name]];
      t.same(words?.trim().split('\n'), seen, `pods see the address of a pod on ${name}, others that of its machine`);
    }
    t.match(await on('n1', 'ip route show 10.244.2.0/24'), 'via 192.0.2.12 dev eth0');
    t.match(await on('n1', 'ip route show 10.244.3.0/24'), 'dev flotilla-vxlan');
    t.equal(await on('n1', `curl -s --interface ${addresses.n1} 10.244.3.100`), '10.244.1.0', 'a machine reaches pods');

    await end.n1('SIGTERM');
    const served = await on('n3', `curl -s --max-time 60 ${servers[0]?.ips[0]}`);
    t.not(served, '', 'pods and their routes outlive the kubelet');
    end.n1 = startKubelet('n1', { 'stop-pods-on-exit': true });

    await end.n2('SIGKILL');
    await t.resolves(
      until(async () => (await on('n2', traces)) === untouched.n2),
      'with --end-pods-when-killed, a killed kubelet leaves no address, link, route or rule',
    );
    await admin.resource(nodes).delete({ name: 'n2' });
    const ways = String.raw`{ ip route; ip neighbour show nud permanent; bridge fdb; } | grep -E '10\.244\.2\.|dst 192\.0\.2\.12'`;
    for (const name of ['n1', 'n3'] as const) {
      await t.resolves(
        until(() => on(name, ways), { equals: '' }),
        `${name} removes its routes to a deleted node`,
      );
    }

    await end.n3('SIGKILL');
    t.ok(leases().includes('10.244.3.100'));
    startKubelet('n3', { 'pod-routes': 'none', 'end-pods-when-killed': true });
    await t.resolves(
      until(() => Promise.resolve(!leases().includes('10.244.3.100'))),
      'the next kubelet gives the addresses of ended pods back to the plugins',
    );
    await admin.resource(pods).delete({ namespace: 'default', name: 'succeeded-n1' });
    await runPod('n1', 'Succeeded', ['sh', '-c', client, 'sh', servers[0]?.ips[0] ?? '']);
    const { status } = await admin.resource(pods).get({ namespace: 'default', name: 'running-n1' });
    t.match(status, { phase: 'Running', containerStatuses: [{ restartCount: 0 }] }, 'the next kubelet adopts them');
    await end.n1('SIGTERM');
    await until(async () => (await on('n1', traces)) === untouched.n1);
  },
);
