/** Defines the command-line flags of the proxy. Where kube-proxy has an equivalent flag, the name is the same. */
import type { OptionTable } from '@flotilla/base';

export const proxyModes = ['auto', 'nftables', 'userspace'] as const;
export type ProxyMode = (typeof proxyModes)[number];

export const proxyOptions = {
  'hostname-override': { kind: 'string', help: 'Node name. Default: the host name', placeholder: 'NAME' },
  kubeconfig: { kind: 'string', help: 'Path to the kubeconfig file', placeholder: 'FILE' },
  'nodeport-addresses': { kind: 'list', default: ['127.0.0.1'], help: 'Addresses that node ports are served on' },
  'cluster-cidr': {
    kind: 'list',
    default: [],
    help: 'Pod CIDRs; traffic from them counts as cluster-internal',
  },
  'node-load-balancers': {
    kind: 'boolean',
    default: false,
    help: 'Serve LoadBalancer Services at --nodeport-addresses; the controller manager needs this flag too',
  },
  'further-addresses': {
    kind: 'boolean',
    default: false,
    help: "Also serve Services on the machine's other addresses, as configured in the ConfigMap kube-system/flotilla-addresses",
  },
  'external-addresses': {
    kind: 'list',
    default: [],
    help: 'With --further-addresses: addresses at which clients reach this machine through NAT, for the status of LoadBalancers',
  },
  'virtual-address': {
    kind: 'string',
    placeholder: 'IP',
    help: "With --further-addresses: the cluster's virtual address, which serves LoadBalancers while this machine has it",
  },
  'reserved-node-ports': {
    kind: 'list',
    default: [],
    help: 'Ports of this machine that are never used for a Service, even while nothing listens on them, such as 6443/TCP',
  },
  'external-ip-allow-list': {
    kind: 'boolean',
    default: false,
    help: 'Serve only the externalIPs that the ConfigMap kube-system/flotilla-external-ips allows',
  },
  'policies-loaded-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Create this file once the NetworkPolicies are loaded, for the kubelet to wait for (default for root: /run/flotilla-policies/NODE)',
  },
  'allow-unenforced-network-policies': {
    kind: 'boolean',
    default: false,
    help: "Let pods start even if their NetworkPolicies can't be enforced",
  },
  'cluster-only': {
    kind: 'boolean',
    default: false,
    help: 'Leave load balancers and node ports to another proxy of this machine',
  },
  'probe-nodes': {
    kind: 'boolean',
    default: false,
    help: 'Probe the other nodes each second, and avoid the endpoints of those that stop answering',
  },
  'local-dns': {
    kind: 'string',
    placeholder: 'IP',
    help: "Send kube-dns traffic to this machine's own DNS server for as long as the proxy runs",
  },
  'status-ports': {
    kind: 'boolean',
    default: false,
    help: 'Serve /healthz at 127.0.0.1:10256 and /proxyMode at 127.0.0.1:10249, as kube-proxy does',
  },
  'proxy-mode': {
    kind: 'string',
    default: 'auto',
    placeholder: 'MODE',
    help: `Dataplane for Services: ${proxyModes.join(', ')}; auto uses nftables if available`,
    check: (value: string) => (parseProxyMode(value) ? undefined : `"${value}" is not one of ${proxyModes.join(', ')}`),
  },
} as const satisfies OptionTable;

export function parseProxyMode(value: string): ProxyMode | undefined {
  return proxyModes.find((mode) => mode === value);
}
