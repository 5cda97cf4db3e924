/**
 * Tests the pure functions that compute the commands to correct the VXLAN tunnel, the routes to other nodes, and the
 * pods' links.
 */
import t from 'tap';
import type { KernelNetwork, Link } from '../../dist/machine/kernel-network.js';
import { findLostLinks, findPodLinks, podLinkCorrections } from '../../dist/machine/pod-links.js';
import { routeCorrections } from '../../dist/machine/route-corrections.js';

const node = { nodeAddress: '192.0.2.11', ownRanges: ['10.244.1.0/24'], clusterRanges: ['10.244.0.0/16'] };
const route = { range: '10.244.2.0/24', via: '10.244.2.0', tunnelTo: '192.0.2.12' };
const [dev, peerMac] = ['flotilla-vxlan', '02:f1:c0:00:02:0c'];

function link(ifindex: number, ifname: string, address?: string, more: Partial<Link> = {}): Link {
  const addresses = address === undefined ? [] : [{ local: address, prefixlen: 32, scope: 'global' }];
  return { ifindex, ifname, flags: ['UP'], mtu: 1500, addr_info: addresses, ...more };
}

const uplink = link(2, 'eth0', node.nodeAddress);
const settings = { id: 244, port: 4789, local: node.nodeAddress, learning: false };
const tunnel = link(3, dev, '10.244.1.0', {
  mtu: 1450,
  address: '02:f1:c0:00:02:0b',
  linkinfo: { info_data: settings },
});
const whole: KernelNetwork = {
  links: [uplink, tunnel],
  nodeRoutes: [{ dst: route.range, gateway: route.via, dev }],
  podRoutes: [],
  neighbors: [{ dst: route.via, lladdr: peerMac }],
  fdb: [{ mac: peerMac, dst: route.tunnelTo }],
};

t.test('routeCorrections returns commands only for what differs from the planned tunnel and routes', (t) => {
  const creation = ['link add', 'link set', 'address replace', 'neighbour replace', 'fdb replace', 'route replace'];
  const withTunnel = (change: Partial<Link>) => ({ links: [uplink, { ...tunnel, ...change }] });
  const cases: readonly (readonly [string, Partial<KernelNetwork>, readonly string[]])[] = [
    ['nothing differs', {}, []],
    ['no tunnel', { links: [uplink] }, creation],
    [
      'a tunnel that learns',
      withTunnel({ linkinfo: { info_data: { ...settings, learning: true } } }),
      ['link delete', ...creation],
    ],
    ['a tunnel of an earlier address', withTunnel({ address: '02:f1:c0:00:02:63' }), ['link delete', ...creation]],
    ['another kind of link', withTunnel({ linkinfo: {} }), ['link delete', ...creation]],
    ['a tunnel that is down', withTunnel({ flags: [] }), ['link set']],
    ['a larger MTU of the uplink', { links: [{ ...uplink, mtu: 9000 }, tunnel] }, ['link set']],
    ['no address', withTunnel({ addr_info: [] }), ['address replace']],
    ['another address', withTunnel(link(3, dev, '10.244.9.0', { mtu: 1450 })), ['address replace']],
    ['another next hop', { nodeRoutes: [{ dst: route.range, gateway: '10.244.9.0', dev }] }, ['route replace']],
    [
      'a route over another link',
      { nodeRoutes: [{ dst: route.range, gateway: route.via, dev: 'eth0' }] },
      ['route replace'],
    ],
    ['a route to a removed node', { nodeRoutes: [...whole.nodeRoutes, { dst: '10.244.3.0/24' }] }, ['route delete']],
    ['a wrong neighbor', { neighbors: [{ dst: route.via, lladdr: '02:00:00:00:00:01' }] }, ['neighbour replace']],
    ['an FDB entry for another host', { fdb: [{ mac: peerMac, dst: '203.0.113.1' }] }, ['fdb replace']],
    ['a default FDB entry', { fdb: [...whole.fdb, { mac: '00:00:00:00:00:00', dst: '203.0.113.1' }] }, ['fdb delete']],
  ];
  for (const [title, change, expected] of cases) {
    const corrections = routeCorrections([route], node, { ...whole, ...change });
    t.same(
      corrections.map(({ command }) => command.split(' ', 2).join(' ')),
      expected,
      title,
    );
  }
  t.same(
    routeCorrections([], node, whole),
    [{ tool: 'ip', command: `link delete ${dev}` }],
    'the last other node has left',
  );
  t.end();
});

t.test(
  'routeCorrections removes the entries of a departed node, and routes to a node on the same subnet without the tunnel',
  async (t) => {
    const direct = { range: '10.244.3.0/24', via: '192.0.2.13' };
    const moved = { range: '10.244.4.0/24', via: '10.244.4.0', tunnelTo: '192.0.3.14' };
    const describe = (...routes: Parameters<typeof routeCorrections>[0]) =>
      routeCorrections(routes, node, whole).map(({ tool, command }) => `${tool} ${command}`);
    t.strictSame(describe(direct, moved), [
      `ip neighbour delete 10.244.2.0 dev ${dev}`,
      `ip neighbour replace 10.244.4.0 lladdr 02:f1:c0:00:03:0e dev ${dev}`,
      `bridge fdb delete ${peerMac} dev ${dev}`,
      `bridge fdb replace 02:f1:c0:00:03:0e dev ${dev} dst 192.0.3.14`,
      'ip route delete 10.244.2.0/24 proto 244',
      'ip route replace 10.244.3.0/24 proto 244 via 192.0.2.13',
      `ip route replace 10.244.4.0/24 proto 244 via 10.244.4.0 dev ${dev} onlink`,
    ]);
    const ipv6 = { range: 'fd00:244:3::/64', via: '2001:db8:0:0::13' };
    const kernel = {
      ...whole,
      links: [uplink],
      nodeRoutes: [{ dst: ipv6.range, gateway: '2001:db8::13', dev: 'eth0' }],
    };
    t.strictSame(routeCorrections([ipv6], node, kernel), [], 'an IPv6 address may be spelt in another way');
  },
);

const ptp = link(7, 'veth0123abcd', '10.244.1.1', { link_netnsid: 4 });
const withPod = { ...whole, links: [uplink, ptp], podRoutes: [{ dst: '10.244.1.5', dev: ptp.ifname, scope: 'host' }] };
const known = findPodLinks([], node, withPod);

t.test(
  "podLinkCorrections restores the state, address and route of a pod's link, and ignores other programs' links",
  (t) => {
    const commands = (links: readonly Link[]): readonly string[] => {
      const kernel = { ...whole, links };
      return findPodLinks(known, node, kernel).flatMap((one) =>
        podLinkCorrections(one, kernel).map(({ command }) => command),
      );
    };
    t.same(
      known.flatMap((one) => podLinkCorrections(one, withPod)),
      [],
    );
    t.same(commands([{ ...ptp, flags: [], addr_info: [] }]), [
      'link set veth0123abcd up',
      'address replace 10.244.1.1 dev veth0123abcd',
      'route replace 10.244.1.5 dev veth0123abcd scope host',
    ]);
    t.same(commands([link(8, 'pod0af40106')]), ['route replace 10.244.1.6 dev pod0af40106 scope link src 192.0.2.11']);
    t.same(
      commands([link(8, 'pod0af40906'), link(9, 'podman0'), link(10, 'veth99999999', undefined, { flags: [] })]),
      [],
    );
    t.end();
  },
);

t.test(
  "findLostLinks reports a pod's deleted network interface only if no other interface has its network namespace or IP",
  (t) => {
    t.same(findLostLinks(known, whole), known);
    t.same(findLostLinks(known, withPod), []);
    t.same(findLostLinks(known, { ...whole, links: [link(9, 'veth99999999', undefined, { link_netnsid: 4 })] }), []);
    const newPod = {
      links: [link(9, 'veth99999999', undefined, { link_netnsid: 5 })],
      podRoutes: [{ dst: '10.244.1.5', dev: 'veth99999999' }],
    };
    t.same(findLostLinks(known, { ...whole, ...newPod }), []);
    t.same(
      findLostLinks(known, { ...withPod, links: [uplink] }),
      known,
      'a deleted link is reported even if its route was read before the deletion',
    );
    t.end();
  },
);

t.test(
  "findPodLinks recognizes a pod's host-side network interface by name, and records the interface's routes and gateway addresses",
  async (t) => {
    const dualStack = { ...node, ownRanges: [...node.ownRanges, 'fd00:244:1::/64'] };
    const addresses = [
      { local: '10.244.1.1', prefixlen: 32, scope: 'global' },
      { local: '10.244.1.2', prefixlen: 32, scope: 'host' },
      { local: '203.0.113.1', prefixlen: 32, scope: 'global' },
      { local: 'fd00:244:1::1', prefixlen: 128, scope: 'global' },
    ];
    const routes = ['10.244.1.5', 'fd00:244:1::5'].map((dst) => ({ dst, dev: ptp.ifname }));
    const strangers = ['xveth0123abcd', 'veth0123abcde', 'veth0123abc', 'veth0af40106'];
    const kernel = {
      ...whole,
      links: [{ ...ptp, addr_info: addresses }, ...strangers.map((name, index) => link(20 + index, name))],
      podRoutes: [
        ...routes,
        ...['10.244.1.0/28', 'fd00:244:1::1'].map((dst) => ({ dst, dev: ptp.ifname })),
        ...strangers.slice(0, -1).map((name) => ({ dst: '10.244.1.9', dev: name })),
      ],
    };
    const found = findPodLinks([], dualStack, kernel);
    const routers = ['10.244.1.1', 'fd00:244:1::1'];
    t.strictSame(found, [{ name: ptp.ifname, index: 7, mtu: 1500, namespaceId: 4, routes, routers }]);
    const withoutIpv6Gateway = { ...kernel, links: [ptp] };
    const halfCreated = findPodLinks([], dualStack, { ...withoutIpv6Gateway, podRoutes: routes.slice(0, 1) });
    t.strictSame(
      findPodLinks(halfCreated, dualStack, kernel),
      found,
      'an IPv6 gateway that is added later is recorded',
    );
    t.strictSame(
      findPodLinks(found, dualStack, withoutIpv6Gateway),
      found,
      'after the gateway address is deleted, a stale route to that address is not recorded as a route to the pod',
    );
    const withStrayRoute = { ...kernel, podRoutes: [...routes, { dst: '10.244.1.9', dev: ptp.ifname }] };
    t.strictSame(findPodLinks(found, dualStack, withStrayRoute), found, "another program's route is not recorded");
    const damaged = { links: [uplink, ptp], podRoutes: [{ dst: '10.244.1.5', dev: 'eth0' }, ...routes.slice(1)] };
    t.strictSame(
      found.flatMap((one) => podLinkCorrections(one, damaged)),
      [
        { tool: 'ip', command: 'address replace fd00:244:1::1 dev veth0123abcd nodad' },
        { tool: 'ip', command: 'route replace 10.244.1.5 dev veth0123abcd scope link' },
      ],
    );
    t.strictSame(findLostLinks(found, whole), found, 'a deleted dual-stack link is reported as lost');
  },
);
