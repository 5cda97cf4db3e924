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
  'the settings choose the further addresses that serve, and the public ones among them are published',
  async (t) => {
    const all = [virtual, floating, open];
    const cases = [
      ['a cluster without settings publishes nothing', undefined, {}, [[], [], []]],
      ['neither does one with a malformed value', { loadBalancers: 'All' }, {}, [[], [], []]],
      ['a new cluster serves LoadBalancers everywhere', { loadBalancers: 'all' }, {}, [all, [], [open]]],
      ['node ports have a setting of their own', { nodePorts: 'all' }, {}, [[], all, []]],
      ['an address that does not serve is not published', { loadBalancers: '10.0.0.64/27' }, {}, [[floating], [], []]],
      ['the virtual address serves whatever the settings say', {}, { virtualAddress: virtual }, [[virtual], [], []]],
      [
        'a public virtual address belongs to no node',
        { loadBalancers: 'all' },
        { virtualAddress: open },
        [all, [], []],
      ],
      [
        'an address behind NAT is only published',
        { loadBalancers: 'all' },
        { externalAddresses: [nat] },
        [all, [], [nat, open]],
      ],
      ["an external address that is the machine's serves", {}, { externalAddresses: [open] }, [[open], [], [open]]],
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

t.test('the virtual address is no external IP, even without an allow list', async (t) => {
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'web' },
    spec: { externalIPs: [virtual, floating] },
  } as const;
  const rules = { allowList: undefined, podRanges: [], clusterIps: new Set<string>(), virtualAddress: virtual };
  t.strictSame(judgeExternalIps(service, rules).served, [floating]);
});
