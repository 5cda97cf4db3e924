/**
 * Generates large NetworkPolicies and pods for tests. A naive compiler would turn them into a number of rules that
 * grows with the product of two or more lists.
 */
import type { NetworkPolicy, Pod } from '@flotilla/api';
import type { PolicyInput } from '@flotilla/proxy';

export const many = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

/** Returns the `i`th test address. No two of these addresses are adjacent, so they cannot be merged into ranges. */
const address = (first: number, i: number): string => `${first}.${i >> 15}.${(i >> 7) & 255}.${(i & 127) * 2 + 1}`;
const block = (i: number) => ({ ipBlock: { cidr: `${address(11, i)}/32` } });
const port = (i: number) => ({ protocol: ['TCP', 'UDP', 'SCTP'][i >> 15] ?? 'TCP', port: (2 * i + 1) % 65_536 });
const allBut = (i: number) => ({
  podSelector: { matchExpressions: [{ key: 'id', operator: 'NotIn', values: [`x${i}`] }] },
});

export function policyWith(name: string, spec: NetworkPolicy['spec'], namespace = 'tenant'): NetworkPolicy {
  return { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata: { namespace, name }, spec };
}

export function numberedPod(i: number, { nodeName = 'own', namespace = 'tenant' } = {}): Pod {
  const ports = [
    { name: 'http', containerPort: 1 + i },
    { name: `p${i}`, containerPort: 80 },
  ];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace, name: `pod-${i}`, labels: { id: `${i}` } },
    spec: { nodeName, containers: [{ name: 'main', ports }] },
    status: { podIP: address(10, i) },
  };
}

type Rules = NonNullable<NetworkPolicy['spec']['ingress']>;

/**
 * Generators of NetworkPolicy rules, by name. Each generates about `n` items in each of its lists, such as peers and
 * ports.
 */
export const policyShapes: Readonly<Record<string, (n: number) => Rules>> = {
  'addresses and ports': (n) => [{ from: many(n, block), ports: many(n, port) }],
  'exceptions and port ranges': (n) => [
    {
      from: [{ ipBlock: { cidr: '11.0.0.0/8', except: many(n, (i) => block(i).ipBlock.cidr) } }],
      ports: many(n, (i) => ({
        protocol: port(2 * i).protocol,
        port: port(2 * i).port,
        endPort: port(2 * i).port + 1,
      })),
    },
  ],
  'addresses and named ports': (n) => [{ from: many(n, block), ports: many(n, (i) => ({ port: `p${i}` })) }],
  'selectors and ports': (n) => [
    { from: many(n, (i) => ({ podSelector: { matchLabels: { id: `${i}` } } })), ports: many(n, port) },
  ],
  'rules with an address and a port each': (n) => many(n, (i) => ({ from: [block(i)], ports: [port(i)] })),
  'rules with overlapping port ranges': (n) =>
    many(n, (i) => ({
      from: [block(i), { ipBlock: { cidr: '12.0.0.0/8' } }],
      ports: [{ port: 1 + i, endPort: 65_535 }],
    })),
  'rules with a common and a rare port name': (n) =>
    many(n, (i) => ({ from: [block(i)], ports: [{ port: 'http' }, { port: `p${i}` }] })),
  'rules whose different selectors match all pods': (n) =>
    many(n, (i) => ({ from: [allBut(i), block(i)], ports: [port(i)] })),
};

/**
 * Returns compiler input with `podCount` pods and one policy that applies the rules to all those pods, for both ingress
 * and egress.
 */
export function inputWith(rules: Rules, podCount: number): PolicyInput {
  const egress = rules.map(({ from, ports }) => ({ to: from, ports }));
  const spec = { podSelector: {}, policyTypes: ['Ingress', 'Egress'], ingress: rules, egress };
  const pods = many(podCount, (i) => numberedPod(i));
  return { policies: [policyWith('large', spec)], namespaces: [], pods, nodeName: 'own', family: 'IPv4' };
}
