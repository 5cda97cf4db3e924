/**
 * Attacks the pod network that the kubelet and the service proxy set up on two dual-stack machines, without a full
 * cluster. On one machine the pod links (veth pairs) are created as the sandbox runtime creates them, and on the other
 * by the CNI plugin `ptp`. Both machines have permissive sysctls that would let every attack succeed.
 * `tenants/links.ts` repeats the main cases with real pods.
 */
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Node } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { Daemon } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';
import { type Entrance, attackMachine, attackTunnel, findLink, flushAndBreakNft } from './pod-links/attacks.ts';
import { type PodPlace, listen, received, send } from './pod-links/endpoints.ts';
import type { MachineScene } from './pod-links/machine-actor.ts';

interface Machine {
  readonly host: Host;
  /** The machine's number N, which gives it the pod CIDR 10.244.N.0/24. */
  readonly number: number;
  readonly linkMaker: 'sandbox' | 'ptp';
}

const permissive = `cd /proc/sys/net
echo 1 | tee ipv4/ip_forward ipv6/conf/all/forwarding ipv4/conf/all/arp_accept ipv4/conf/all/route_localnet
echo 0 | tee ipv4/conf/*/rp_filter ipv6/conf/*/accept_dad
echo 2 > ipv6/conf/default/accept_ra
ip -6 route add 2001:db8:77::/64 dev eth0
iptables -P FORWARD DROP; ip6tables -P FORWARD ACCEPT`;

/** A shell script that creates a pod's veth pair without setting any sysctl on it. */
const sandboxLink = `name=$1 link=$2 address=$3 node=$4 ipv6=$5 router=$6
ip link add "$link" up type veth peer name eth0 netns "$name"
ip route add "$address" dev "$link" src "$node"; ip address add "$router" dev "$link" nodad; ip route add "$ipv6" dev "$link"
ip -n "$name" link set eth0 up
for pair in "$address $node" "$ipv6 $router"; do
  set -- $pair
  printf 'address add %s dev eth0\\nroute add %s dev eth0\\nroute add default via %s\\n' $1 $2 $2 | ip -n "$name" -batch -
done`;

const ipv6Router = ({ number }: Machine): string => `fd00:10:244:${number}::1`;
const podRanges = ({ number }: Machine): string[] => [`10.244.${number}.0/24`, `fd00:10:244:${number}::/64`];

/**
 * Creates a network namespace and a veth pair for a pod whose addresses end in `last`. Call it with 2, 3, … in order,
 * because the `host-local` IPAM plugin assigns addresses in that order.
 */
async function addPod(machine: Machine, last: number): Promise<PodPlace> {
  const { host, number, linkMaker } = machine;
  const [name, address, ipv6] = [`pod-${last}`, `10.244.${number}.${last}`, `fd00:10:244:${number}::${last}`];
  const namespace = `/run/netns/${name}`;
  await host.sh('ip netns add "$1"; ip netns exec "$1" sysctl -w net.ipv6.conf.default.accept_dad=0', name);
  if (linkMaker === 'sandbox') {
    await host.sh(sandboxLink, name, `pod0af40${number}0${last}`, address, host.address, ipv6, ipv6Router(machine));
  } else {
    const ranges = podRanges(machine).map((subnet) => [{ subnet }]);
    const ipam = {
      type: 'host-local',
      dataDir: '/run/leases',
      ranges,
      routes: [{ dst: '0.0.0.0/0' }, { dst: '::/0' }],
    };
    const config = JSON.stringify({ cniVersion: '0.4.0', name: 'pods', type: 'ptp', mtu: 1450, ipam });
    const variables = 'CNI_COMMAND=ADD CNI_CONTAINERID="$2" CNI_NETNS="$3" CNI_IFNAME=eth0 CNI_PATH=/usr/lib/cni';
    await host.sh(`echo "$1" | ${variables} /usr/lib/cni/ptp`, config, name, namespace);
  }
  return { host, namespace, address, ipv6 };
}

async function startActor(machine: Machine, all: readonly Machine[]): Promise<Daemon> {
  const { host, number, linkMaker } = machine;
  const describe = (one: Machine): Node => ({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: one.host.name },
    spec: { podCIDRs: podRanges(one) },
    status: { addresses: [{ type: 'InternalIP', address: one.host.address }] },
  });
  const ranges = { ownRanges: podRanges(machine), clusterRanges: ['10.244.0.0/16', 'fd00:10:244::/56'] };
  const choices = { mode: 'vxlan', isManaged: true, privatePorts: [], endWithKubelet: false } as const;
  const scene: MachineScene = {
    settings: { ...ranges, ...choices, nodeAddress: host.address, linkMaker },
    nodes: all.map(describe),
    podAddresses: [`10.244.${number}.2`],
  };
  const file = fileURLToPath(new URL('./pod-links/machine-actor.js', import.meta.url));
  const actor = host.start([process.execPath, file, JSON.stringify(scene)]);
  await actor.printed(/^connected/m);
  await until('all tables are written', () => host.sh('nft list tables'), { includes: 'ip6 flotilla-policies' });
  return actor;
}

/**
 * Returns a sorted listing of the network state that Flotilla maintains on a machine: rules, routes, neighbors, links
 * and sysctls. Entries that change over time are omitted, so that two listings can be compared.
 */
function describeNetwork(host: Host): Promise<string> {
  return host.sh(`{ nft list ruleset | sed -n '/^table .* flotilla-/,/^}/p' | grep -v ' expires '; iptables -S FORWARD
    ip route; ip -6 route | grep ^fd00; ip neighbour show nud permanent; bridge fdb | grep ' dst '
    ip -oneline address show scope global | awk '{ print $2, $4 }'; ip -oneline link show up | grep -oE 'flotilla-[a-z]+|mtu [0-9]+'
    cd /proc/sys/net; grep . ipv4/ip_forward ipv?/conf/*/forwarding ipv4/conf/[pv]*/rp_filter ipv6/conf/[pv]*/accept_ra
  } | sort`);
}

/** Returns the lines that appear in only one of two listings, for a failure message. */
function listDifferences(expected: string, actual: string): string {
  const [wanted, found] = [expected.split('\n'), actual.split('\n')];
  return [
    ...wanted.filter((line) => !found.includes(line)).map((line) => `missing: ${line}`),
    ...found.filter((line) => !wanted.includes(line)).map((line) => `unexpected: ${line}`),
  ].join('\n');
}

/**
 * Shell scripts that each break a part of a machine's pod network, which Flotilla must then repair. `$1` is the name of
 * the link of the machine's first pod.
 */
const damages = [
  // The FORWARD chain is recreated, empty but with its DROP policy, in the same transaction as the flush. If the chain
  // were missing for a moment, an iptables command of the kubelet could create it with the policy ACCEPT. `grep`
  // removes the chain's rules, each of which has a counter.
  'nft "flush ruleset; $(nft list chain ip filter FORWARD | grep -v counter)"',
  'nft flush table ip flotilla-services; nft flush chain ip flotilla-policies check-ingress; nft delete table arp flotilla-links',
  `nft delete rule inet flotilla-links arriving handle $(nft -a list chain inet flotilla-links arriving | awk '/goto/ { print $NF }')
   nft delete element ip flotilla-services services '{ 10.96.0.9 . udp . 9 }'
   nft add element inet flotilla-pods nodes '{ 203.0.113.9 }'; nft insert rule ip6 flotilla-sources arriving accept`,
  `ip route flush proto 244; ip neighbour flush dev flotilla-vxlan nud permanent; ip route add 10.244.9.0/24 dev eth0 proto 244
   ip -4 route flush dev "$1"; iptables -F FORWARD`,
  `bridge fdb delete $(bridge fdb show dev flotilla-vxlan | awk '{ print $1 }') dev flotilla-vxlan`,
  'ip link delete flotilla-vxlan; ip link delete flotilla-probe; ip link set "$1" down',
  'sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv4.conf.$1.rp_filter=0 net.ipv6.conf.$1.accept_ra=2',
  `kill -KILL $(pgrep --full '^perl -e .*NFNLGRP|^ip -oneline monitor'); nft flush table inet flotilla-pods; ip route flush proto 244`,
  'ip link set flotilla-vxlan down mtu 1300; ip link delete "$1"',
];

const skip =
  hostsMissing() ||
  missingTools('python3', 'iptables') ||
  (!existsSync('/usr/lib/cni/ptp') && 'needs containernetworking-plugins');

void t.test('the pod network of two machines blocks attacks by pods and repairs itself', { skip }, async (t) => {
  const hosts = await openHosts(t);
  const [a, b] = await Promise.all([hosts.add('a'), hosts.add('b')]);
  const machines = [
    { host: a, number: 1, linkMaker: 'sandbox' },
    { host: b, number: 2, linkMaker: 'ptp' },
  ] as const;
  const prepare = async (machine: Machine) => {
    await machine.host.sh(permissive);
    const [pod, neighbor] = [await addPod(machine, 2), await addPod(machine, 3)];
    machine.host.start(['nsenter', `--net=${pod.namespace}`, 'sleep', 'infinity']);
    return { ...machine, pod, neighbor, actor: await startActor(machine, machines) };
  };
  const both = await Promise.all([prepare(machines[0]), prepare(machines[1])]);
  const [first, second] = both;
  const secondAddress = b.address.replace(/\d+$/, '200');
  await b.sh('ip address add "$1/24" dev eth0; ip address add 2001:db8::b/64 dev eth0', secondAddress);
  await a.sh('ip address add 2001:db8::a/64 dev eth0');
  const entrances: readonly Entrance[] = [
    { name: 'registered address', address: b.address },
    { name: 'second address', address: secondAddress },
    { name: 'address of the tunnel', address: '10.244.2.0' },
    { name: 'cluster IP', address: '10.96.0.9', port: 9 },
    { name: 'node port of the first node', address: a.address, port: 30009 },
    { name: 'node port of the second node', address: b.address, port: 30009 },
  ];
  const forged = '10.244.1.99';

  await t.test(
    'a machine drops forged and malicious packets from a pod whose network interface was created before the kubelet started',
    async (t) => {
      for (const one of both) t.same(await attackMachine(one.pod, one.neighbor, ipv6Router(one)), [], one.linkMaker);
    },
  );

  await t.test(
    "the firewall rules block attacks from a new pod's network interface even before the kubelet has seen that interface",
    async (t) => {
      for (const one of both) {
        const pid = one.actor.pid() ?? NaN;
        process.kill(pid, 'SIGSTOP');
        t.same(await attackMachine(await addPod(one, 4), one.neighbor, ipv6Router(one)), [], one.linkMaker);
        // Send SIGCONT to the parent, `nsenter`. It stopped itself when its child was stopped, and it continues the child
        // when it resumes.
        process.kill(Number(/^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]), 'SIGCONT');
      }
    },
  );

  await t.test(
    'a pod cannot inject packets into the VXLAN tunnel, but pods can use UDP port 4789 between themselves',
    async (t) => {
      const further = [
        { name: 'IPv6', address: '2001:db8::b' },
        { name: 'broadcast', address: b.address.replace(/\d+$/, '255') },
        { name: 'multicast', address: '224.0.0.1' },
      ];
      for (const { pod, host } of both) {
        t.same(
          await attackTunnel(pod, second.neighbor, { entrances: [...entrances, ...further], forged }),
          [],
          host.name,
        );
      }
    },
  );

  await t.test(
    "a pod's packets from source port 4789 get a different source port, so the pod cannot receive VXLAN traffic",
    async (t) => {
      const listener = await listen({ host: b }, [7777]);
      await send(first.pod, [['udp', b.address, 7777, 'end', 4789]]);
      await received(listener);
      const flows = await a.sh('conntrack --dump --proto udp --orig-port-src 4789');
      t.ok(Number(/dport=(\d+) mark/.exec(flows)?.[1]) >= 32768, flows);
    },
  );

  await t.test(
    "Flotilla repairs and logs every change that another program makes to the pod network's rules, routes, links and sysctls",
    async (t) => {
      const repairAll = async ({ host, pod, actor }: typeof first): Promise<void> => {
        const [link = ''] = await findLink(pod);
        await until('the last link is set up', async () => !(await describeNetwork(host)).includes('rp_filter:0'));
        const whole = await describeNetwork(host);
        t.notMatch(actor.output(), /repair|failed/, 'nothing was repaired without a cause');
        for (const damage of damages) {
          const logged = actor.output().length;
          await host.sh(damage, link);
          const startMs = performance.now();
          await until(`the repair of ${damage}`, () => actor.output().slice(logged), { includes: 'repaired' });
          const restored = until('the network is restored', async () => (await describeNetwork(host)) === whole);
          await t.resolves(
            restored.catch(async (cause: unknown) => {
              const differences = listDifferences(whole, await describeNetwork(host));
              throw new Error(`${host.name} was not repaired:\n${differences}\n${actor.output().slice(logged)}`, {
                cause,
              });
            }),
            `${host.name}: ${damage.slice(0, 60)}`,
          );
          t.comment(`back after ${Math.round(performance.now() - startMs)} ms`);
        }
      };
      await Promise.all(both.map(repairAll));
      for (const [from, to] of [both, both.toReversed()] as (typeof both)[]) {
        const listener = await listen(to.pod, [7777]);
        await send(from.pod, [
          ['udp', to.pod.address, 7777, 'IPv4'],
          ['udp', to.pod.ipv6 ?? '', 7777, 'end'],
        ]);
        await listener.printed(/IPv4/);
        t.same(await received(listener), ['IPv4'], `the pod on ${from.host.name} reaches the other one`);
      }
    },
  );

  await t.test('a failing repair of the pod network is reported as a problem until it succeeds', async (t) => {
    const { actor } = first;
    const hasProblem = (component: string): boolean => {
      const lastReport = actor
        .output()
        .split('\n')
        .findLast((line) => line.startsWith(`${component} problem `));
      return lastReport !== `${component} problem null`;
    };
    const heal = await flushAndBreakNft(a);
    await actor.printed(/^proxy problem "the nftables table ip6? flotilla-\S+ can't be written/m);
    await actor.printed(/^kubelet problem "the nftables table (inet|arp) flotilla-\S+ can't be written/m);
    await heal();
    await t.resolves(until('both problems end', () => !hasProblem('proxy') && !hasProblem('kubelet')));

    // The renamed tunnel still occupies its VXLAN ID, so the kubelet cannot create a new tunnel.
    await a.sh('printf "link set flotilla-vxlan down\\nlink set flotilla-vxlan name rival" | ip -batch -');
    await actor.printed(/^kubelet problem "ip: .*VNI/m);
    await a.sh('ip link delete rival');
    await t.resolves(until("the tunnel's problem ends", () => !hasProblem('kubelet')));
  });

  await t.test(
    "a pod's attacks on its machine and on the VXLAN tunnel succeed once Flotilla's firewall rules are removed, which shows that the rules stop them",
    async (t) => {
      await Promise.all(both.map(({ actor }) => actor.stop()));
      const unguard = `nft delete table inet flotilla-links; nft delete table arp flotilla-links
      for family in ip ip6; do nft delete table $family flotilla-sources; done
      nft flush chain inet flotilla-pods passing; nft flush chain inet flotilla-pods ending; iptables -P FORWARD ACCEPT`;
      await Promise.all([a.sh(unguard), b.sh(unguard)]);
      const open = await attackTunnel(first.pod, second.neighbor, { entrances, forged });
      t.equal(open.length, 3 * entrances.length, open.join('; '));
      t.notMatch(
        (await attackMachine(first.pod, first.neighbor)).join(),
        /advertisement|forged|neighbor 203.0.113.1/,
        'sysctls stop the worst',
      );
      const succeeded = await attackMachine(await addPod(first, 5), first.neighbor, ipv6Router(first));
      t.equal(succeeded.length, 19, succeeded.join('; '));
    },
  );
});
