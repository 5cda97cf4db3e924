/**
 * Tests the pod network on a managed machine that has a firewall, against the real kernel.
 * test/e2e/machines/firewalls.long.test.ts tests with the real ufw and firewalld.
 */
import { until } from '@flotilla/base/test/support/until';
import { sh } from '@flotilla/linux/test/support/own-machine';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import t, { type Test } from 'tap';
import { type TableKeeper, firewallMarks } from '@flotilla/linux';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { hasZoneFor } from '../../dist/machine/firewalld.js';
import { inputFilterTables } from '../../dist/machine/machine-firewall.js';
import { createMachineNetwork } from '../../dist/machine-network.js';
import { findMissingTables } from '../../dist/machine/managed-network.js';
import { asRootOfNode, createUplink, ownNode, settings, startPod } from '../support/machine.ts';

void t.test(
  "inputFilterTables lists the nftables tables that filter IPv4 input, including flotilla-admission but none of Flotilla's other tables",
  async (t) => {
    const cases = [
      ['inet', 'firewalld', 'filter', 'input', true],
      ['ip', 'filter', 'filter', 'input', true],
      ['ip', 'flotilla-admission', 'filter', 'input', true],
      ['inet', 'flotilla-pods', 'filter', 'input', false],
      ['ip', 'filter', 'filter', 'forward', false],
      ['ip', 'nat', 'nat', 'input', false],
      ['ip6', 'filter', 'filter', 'input', false],
    ] as const;
    for (const [family, table, type, hook, counts] of cases) {
      const found = inputFilterTables([{ family, table, type, hook }]);
      t.strictSame(found, counts ? [`${family} ${table}`] : [], `${family} ${table} ${type} ${hook}`);
    }
  },
);

void t.test('hasZoneFor is true only if a firewalld rule sends exactly that source range to a zone', async (t) => {
  const cases = {
    'ip saddr 10.244.0.0/16 goto filter_IN_trusted': true,
    'ip saddr 10.244.0.0/16 jump filter_IN_internal': true,
    'ip saddr 110.244.0.0/16 goto filter_IN_trusted': false,
    'ip saddr 10.244.0.0/16 tcp dport 22 accept\ngoto filter_IN_public': false,
  };
  for (const [rules, expected] of Object.entries(cases)) t.equal(hasZoneFor('10.244.0.0/16', rules), expected, rules);
});

function openNetwork() {
  const keeper: TableKeeper = {
    add: () => ({ write: async (change) => void (await change()) }),
    close: () => Promise.resolve(),
  };
  const logger = createRecordingLogger();
  return createMachineNetwork({ ...settings, isManaged: true, keeper, logger, runningAddresses: () => new Set() });
}

/**
 * Publishes the UDP ports 53 and 54 with rules like the Service proxy's. Returns a list to which each datagram that
 * arrives is added as `SOURCE LENGTH`.
 */
async function publishPorts(t: Test): Promise<readonly string[]> {
  const { unchecked, held } = firewallMarks;
  sh(`nft 'table ip flotilla-services { chain arriving {
    type nat hook prerouting priority -100
    udp dport { 53, 54 } ct mark & ${unchecked} != 0 ct mark set ${held} accept
    udp dport { 53, 54 } dnat to 192.0.2.11:5353
  }; }'`);
  const received: string[] = [];
  const server = createSocket('udp4', ({ length }, { address }) => received.push(`${address} ${length}`));
  t.teardown(() => void server.close());
  await once(server.bind(5353), 'listening');
  return received;
}

/** Sends one datagram of each given length from a single socket in the network namespace `client`. */
function send(source: string, port: number, ...lengths: readonly number[]): void {
  sh(`ip netns exec client perl -MSocket -e 'socket my $s, AF_INET, SOCK_DGRAM, 0; bind $s, pack_sockaddr_in 0, inet_aton "${source}";
    for (@ARGV) { send $s, "x" x $_, 0, pack_sockaddr_in ${port}, inet_aton "192.0.2.11"; select undef, undef, undef, 0.05 }' ${lengths.join(' ')}`);
}

void t.test(
  "the host firewall's rules apply to connections to published ports, and match the port and client address from before NAT",
  asRootOfNode,
  async (t) => {
    createUplink(t);
    sh(`ip netns add client; ip link set switch netns client; ip -n client link set switch up
    for address in 192.0.2.1/24 192.0.2.2/24 10.244.9.9/32; do ip -n client address add $address dev switch; done
    echo 0 | tee /proc/sys/net/ipv4/conf/all/rp_filter /proc/sys/net/ipv4/conf/uplink/rp_filter; ip route add default dev uplink`);
    const received = await publishPorts(t);
    const network = openNetwork();
    await network.connect([ownNode]);
    t.notMatch(sh('nft list tables'), 'flotilla-admission', 'a machine without a firewall has no rules for one');
    const lacksAdmission = async (): Promise<boolean> =>
      (await findMissingTables({ hasPolicies: false })).includes('ip flotilla-admission');
    t.notOk(await lacksAdmission(), 'and does not lack them');

    sh(`for chain in INPUT FORWARD OUTPUT; do iptables -P $chain DROP; done
    iptables -A INPUT -s 192.0.2.1 -p udp --dport 53 -j ACCEPT`);
    t.ok(await lacksAdmission(), 'with a firewall, status would name the missing rules');
    await network.checkIptables();
    t.notOk(await lacksAdmission(), 'until the kubelet has written them');
    const receives = async (expected: readonly string[], title: string): Promise<void> => {
      const count = received.length + expected.length;
      await until(() => received.length >= count);
      t.strictSame(received.slice(count - expected.length), expected, title);
    };
    send('192.0.2.1', 54, 1);
    send('192.0.2.2', 53, 2);
    send('10.244.9.9', 5353, 3);
    send('192.0.2.1', 53, 4000, 5, 6);
    await receives(
      ['192.0.2.1 4000', '192.0.2.1 5', '192.0.2.1 6'],
      'a fragmented datagram, and those that follow without an answer',
    );

    await openNetwork().guardLinks();
    send('192.0.2.1', 53, 7);
    await receives(['192.0.2.1 7'], 'a restarted kubelet closes no port while the API server is away');
    sh('ip link delete flotilla-probe');
    send('192.0.2.1', 53, 8);
    await network.connect([ownNode]);
    send('192.0.2.1', 53, 9);
    await receives(['192.0.2.1 9'], 'nothing passes without the probe namespace, until it is repaired');
  },
);

void t.test(
  "a firewall decides on pods' connections to the machine, except for Flotilla's ports",
  asRootOfNode,
  async (t) => {
    createUplink(t);
    const pod = await startPod(t);
    const earlier = '-s 10.244.0.0/16 -m comment --comment flotilla-pods -j ACCEPT';
    sh(`iptables -P INPUT DROP; iptables -A INPUT ${earlier}; iptables -A INPUT -p tcp --dport 80 -j ACCEPT
    iptables -A INPUT -p tcp -j REJECT --reject-with icmp-host-prohibited
    nft 'table ip flotilla-services { chain arriving { type nat hook prerouting priority -100; ip daddr 10.96.0.7 dnat to 192.0.2.11; }; }'`);
    await openNetwork().connect([ownNode]);
    // Nothing listens, so a connection that passes the firewall is refused.
    const passes = (place: string): boolean =>
      pod.run(`perl -MIO::Socket -e 'IO::Socket::INET->new(PeerAddr => "${place}"); print $!{ECONNREFUSED}'`) !== '0';
    const places = ['192.0.2.11:22', '192.0.2.11:80', '192.0.2.11:10250', '10.96.0.7:22'];
    t.strictSame(places.filter(passes), places.slice(1));
  },
);
