/**
 * Measures the throughput between pods on two test hosts: through Flotilla's tunnel, through VXLAN, and through a tunnel
 * that is configured directly with `wg` on hosts without Flotilla. iperf3 runs in the namespace `flotilla-probe`, which
 * is attached like a pod.
 */
import { createToken, startMachine } from '#e2e/machines/machines.js';
import type { Host } from '#support/hosts/host.js';
import type { Hosts } from '#support/hosts/hosts.js';
import { probeNamespace, probeNamespaceScript } from '@flotilla/network';
import type { Row } from './benchmark.ts';
import { benchmarkOnHosts } from './on-hosts.ts';

type Pair = readonly [Host, Host];

const inPod = ['ip', 'netns', 'exec', probeNamespace];
const seconds = 5;

export const benchmark = benchmarkOnHosts(5, async ({ runs, say, samples, withHosts }) => {
  await withHosts(async (hosts) => {
    const [encrypted, plain, direct] = await Promise.all([
      startCluster(await addPair(hosts, 'e'), '{}'),
      startCluster(await addPair(hosts, 'p'), 'trustedNetwork: true'),
      connectDirectly(await addPair(hosts, 'd')),
    ]);
    const add = (name: string, side: Row['side'], rate: number, goal?: Row['goal']): void =>
      samples.add({ name, side, unit: 'MB/s', ...(goal && { goal }) }, rate);
    for (let run = 0; run < runs; run++) {
      const [ours, wg, vxlan] = [await measure(encrypted), await measure(direct), await measure(plain)];
      add('pod to pod, beside wg', 'flotilla', ours, { of: 'ratio', is: 'at least', bound: 0.9 });
      add('pod to pod, beside wg', 'wg', wg);
      add('pod to pod, beside VXLAN', 'flotilla', ours);
      add('pod to pod, beside VXLAN', 'vxlan', vxlan);
      say(`${ours.toFixed(0)} MB/s; wg ${wg.toFixed(0)}; VXLAN ${vxlan.toFixed(0)}`);
    }
  });
});

const addPair = (hosts: Hosts, name: string): Promise<Pair> =>
  Promise.all([hosts.add(`${name}0`), hosts.add(`${name}1`)]);

async function startCluster(pair: Pair, config: string): Promise<Pair> {
  for (const host of pair) await host.sh('mkdir /etc/flotilla; echo "$1" >/etc/flotilla/config.yaml', config);
  const server = startMachine(pair[0], 'init');
  await server.ready();
  await startMachine(pair[1], 'join', await createToken(server, 'worker')).ready();
  return pair;
}

/** Like Flotilla, this uses the kernel's WireGuard if there is one. */
async function connectDirectly(pair: Pair): Promise<Pair> {
  const start = async (host: Host, index: number): Promise<string> => {
    await host.sh(probeNamespaceScript(), probeNamespace, `10.244.${index}.255`, host.address, probeNamespace);
    return await host.sh(`echo 1 >/proc/sys/net/ipv4/ip_forward; ip -n ${probeNamespace} link set eth0 mtu 1420
      ip link add wg0 type wireguard 2>/dev/null || wireguard-go wg0 >/dev/null 2>&1
      umask 077; wg genkey >/run/key; wg set wg0 private-key /run/key listen-port 51820
      ip link set wg0 up mtu 1420; ip route add 10.244.0.0/16 dev wg0; wg show wg0 public-key`);
  };
  const keys = await Promise.all(pair.map(start));
  for (const [index, host] of pair.entries()) {
    const other = 1 - index;
    await host.sh(
      `wg set wg0 peer ${keys[other]} endpoint ${pair[other]?.address}:51820 allowed-ips 10.244.${other}.0/24`,
    );
  }
  return pair;
}

/** Returns the rate of one TCP connection in MB/s. */
async function measure([sender, receiver]: Pair): Promise<number> {
  const [, address = ''] = /inet ([\d.]+)/.exec(await receiver.sh(`ip -n ${probeNamespace} address show eth0`)) ?? [];
  const server = receiver.start([...inPod, 'iperf3', '--server', '--one-off', '--forceflush']);
  await server.printed(/listening/);
  const report = await sender.sh('"$@"', ...inPod, 'iperf3', '--json', `--time=${seconds}`, `--client=${address}`);
  await server.exited;
  return (
    (JSON.parse(report) as { end: { sum_received: { bits_per_second: number } } }).end.sum_received.bits_per_second /
    8e6
  );
}
