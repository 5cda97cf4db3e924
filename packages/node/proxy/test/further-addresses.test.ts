/**
 * Tests how the proxy chooses which of a machine's additional addresses serve Services, and which addresses it
 * publishes on the Node.
 */
import { judgeExternalIps, parseAddressSettings } from '@flotilla/api';
import { chooseAddresses } from '@flotilla/proxy';
import t from 'tap';

const [cluster, floating, virtual, open, nat] = ['10.0.0.11', '10.0.0.90', '10.0.0.100', '192.0.2.11', '203.0.113.7'];
const present = ['127.0.0.1', '169.254.1.1', '10.244.0.1', cluster, floating, virtual, open, open];

function choose(data: Record<string, string> | undefined, named: object = {}) {
  const machine = { nodePortAddresses: [cluster], clusterRanges: ['10.244.0.0/16'], externalAddresses: [], ...named };
  const { served, published } = chooseAddresses(present, parseAddressSettings(data && { data }), machine);
  return [served.loadBalancers, served.nodePorts, published];
}

t.test(
  "chooseAddresses picks which of a machine's extra IP addresses serve load balancers and node ports, and which are published on the Node",
  async (t) => {
    const all = [virtual, floating, open];
    const cases = [
      ['a cluster without settings publishes nothing', undefined, {}, [[], [], []]],
      ['a malformed setting publishes nothing', { loadBalancers: 'All' }, {}, [[], [], []]],
      ['a new cluster serves LoadBalancers on all addresses', { loadBalancers: 'all' }, {}, [all, [], [open]]],
      ['node ports have a separate setting', { nodePorts: 'all' }, {}, [[], all, []]],
      [
        'an address that serves no LoadBalancers is not published',
        { loadBalancers: '10.0.0.64/27' },
        {},
        [[floating], [], []],
      ],
      [
        'the virtual address serves LoadBalancers regardless of the settings',
        {},
        { virtualAddress: virtual },
        [[virtual], [], []],
      ],
      [
        'a public virtual address is not published on the Node',
        { loadBalancers: 'all' },
        { virtualAddress: open },
        [all, [], []],
      ],
      [
        'an external NAT address is published but not served',
        { loadBalancers: 'all' },
        { externalAddresses: [nat] },
        [all, [], [nat, open]],
      ],
      [
        'an external address that is assigned to the machine is served',
        {},
        { externalAddresses: [open] },
        [[open], [], [open]],
      ],
      [
        'a public cluster address is published',
        { loadBalancers: '192.0.2.0/24' },
        { nodePortAddresses: [open] },
        [[], [], [open]],
      ],
    ] as const;
    for (const [title, data, named, expected] of cases) t.strictSame(choose(data, named), expected, title);
  },
);

t.test(
  "judgeExternalIps never lets a Service use the cluster's own virtual IP address as an external IP, even if no allow list restricts external IPs",
  async (t) => {
    const service = {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'web' },
      spec: { externalIPs: [virtual, floating] },
    } as const;
    const rules = { allowList: undefined, podRanges: [], clusterIps: new Set<string>(), virtualAddress: virtual };
    t.strictSame(judgeExternalIps(service, rules).served, [floating]);
  },
);

t.test('a malformed value of loadBalancers turns load balancers off, as none does', async (t) => {
  for (const [loadBalancers, isOff] of Object.entries({ none: true, None: true, cluster: false, all: false }))
    t.equal(parseAddressSettings({ data: { loadBalancers } }).areLoadBalancersOff, isOff, loadBalancers);
});
