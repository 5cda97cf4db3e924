/**
 * Defines the options of `flotilla controllers` in one table, from which the flags, environment variables, help text
 * and defaults are derived.
 */
import {
  OperatingError,
  type OptionTable,
  cidrsOverlap,
  durationProblem,
  parseIpRange,
  parseIpv4Range,
} from '@flotilla/base';
import type { ClusterCidr } from './framework/settings.ts';

export const defaults = {
  leaseTtlSeconds: 15,
  nodeMonitorGraceSeconds: 50,
  podEvictionSeconds: 300,
  terminatedPodThreshold: 12_500,
  certificateLifeMs: 365 * 24 * 60 * 60 * 1000,
} as const;

export const controllersOptions = {
  kubeconfig: { kind: 'string', help: 'Path to the kubeconfig file', placeholder: 'FILE' },
  identity: {
    kind: 'string',
    help: 'Identity in leader election. Default: host name and process id',
    placeholder: 'NAME',
  },
  controllers: {
    kind: 'list',
    help: 'Controllers to run: * for all, NAME to enable one, -NAME to disable one',
    default: ['*'],
    placeholder: 'NAME,…',
  },
  'leader-elect': {
    kind: 'boolean',
    default: true,
    help: 'Run the controllers only while elected; false is safe for a single replica only',
  },
  'node-monitor-grace-seconds': {
    kind: 'integer',
    help: 'How long a node may miss heartbeats before it is marked unhealthy',
    default: defaults.nodeMonitorGraceSeconds,
    min: 1,
  },
  'pod-eviction-seconds': {
    kind: 'integer',
    help: 'How long pods stay on an unreachable or not-ready node before eviction',
    default: defaults.podEvictionSeconds,
    min: 0,
  },
  'terminated-pod-gc-threshold': {
    kind: 'integer',
    help: 'Number of terminated pods to keep before garbage collection',
    default: defaults.terminatedPodThreshold,
    min: 0,
  },
  'load-balancer-range': {
    kind: 'string',
    help: 'Enable the local cloud provider, which allocates load balancer IPs from this local CIDR, such as 127.12.0.0/16',
    placeholder: 'CIDR',
    check: (value: string) =>
      parseIpv4Range(value) ? undefined : `"${value}" is not an IPv4 CIDR such as 127.12.0.0/16`,
  },
  'node-load-balancers': {
    kind: 'boolean',
    default: false,
    help: "Serve LoadBalancer Services at the nodes' own addresses; the proxies need --node-load-balancers too",
  },
  'virtual-address': {
    kind: 'string',
    placeholder: 'IP',
    help: 'With --node-load-balancers: a virtual IP, always held by one node, to list in the status of LoadBalancer Services',
  },
  'reserved-node-ports': {
    kind: 'list',
    default: [],
    help: 'Ports on the nodes (or on 127.0.0.1 in a local cluster) that load balancers must not use, such as 6443/TCP',
    placeholder: 'PORT/PROTOCOL,…',
  },
  'cluster-cidr': {
    kind: 'list',
    help: 'Pod CIDRs, one per IP family, from which each node is allocated a subnet; if unset, node CIDRs are not allocated',
    default: [],
    placeholder: 'CIDR,…',
  },
  'allocate-node-cidrs': { kind: 'boolean', default: true, help: 'Allocate node CIDRs from --cluster-cidr' },
  'service-cluster-ip-range': {
    kind: 'list',
    default: [],
    placeholder: 'CIDR,…',
    help: 'Service CIDRs, which --cluster-cidr must not overlap',
  },
  'cluster-name': {
    kind: 'string',
    placeholder: 'NAME',
    help: 'Name of the cluster; no built-in cloud provider uses it',
  },
  'use-service-account-credentials': {
    kind: 'boolean',
    default: false,
    help: 'Run each controller as its own ServiceAccount in kube-system; needed with the stock roles of kube-apiserver',
  },
  'node-cidr-mask-size-ipv4': {
    kind: 'integer',
    help: "Mask size of a node's IPv4 CIDR",
    default: 24,
    min: 1,
  },
  'node-cidr-mask-size-ipv6': {
    kind: 'integer',
    help: "Mask size of a node's IPv6 CIDR",
    default: 64,
    min: 1,
  },
  'local-volume-directory': {
    kind: 'string',
    help: 'Directory in which local volumes are provisioned, if all nodes are on this machine; if unset, none are provisioned',
    placeholder: 'DIR',
  },
  'node-volumes': {
    kind: 'boolean',
    default: false,
    help: "Provision local volumes on the node of their pod, in the kubelet's --volume-directory",
  },
  'root-ca-file': {
    kind: 'string',
    help: 'Root CA with which pods verify the API server; published to every namespace',
    placeholder: 'FILE',
  },
  'service-account-private-key-file': {
    kind: 'string',
    help: 'Private key that signs ServiceAccount tokens stored in Secrets',
    placeholder: 'FILE',
  },
  'cluster-signing-cert-file': {
    kind: 'string',
    help: 'CA certificate that signs approved CertificateSigningRequests for the built-in signers',
    placeholder: 'FILE',
  },
  'cluster-signing-key-file': {
    kind: 'string',
    help: 'Private key for --cluster-signing-cert-file',
    placeholder: 'FILE',
  },
  'cluster-signing-kubelet-serving-cert-file': {
    kind: 'string',
    help: "CA certificate that signs kubelets' serving certificates. Default: --cluster-signing-cert-file",
    placeholder: 'FILE',
  },
  'cluster-signing-kubelet-serving-key-file': {
    kind: 'string',
    help: 'Private key for --cluster-signing-kubelet-serving-cert-file',
    placeholder: 'FILE',
  },
  'cluster-signing-duration': {
    kind: 'string',
    help: 'Maximum duration of signed certificates',
    default: '8760h',
    placeholder: 'DURATION',
    check: durationProblem,
  },
} as const satisfies OptionTable;

/**
 * Maximum difference between the node mask size and the cluster CIDR's prefix length. As in Kubernetes, this allows at
 * most 2^16 node subnets; more is probably a mistake in the flags.
 */
const partBitsMax = 16;

interface PrefixLengths {
  readonly ipv4: number;
  readonly ipv6: number;
}

/** Validates `--cluster-cidr` against the node CIDR mask sizes and the Service CIDRs. @throws OperatingError `INVALID_OPTIONS` */
export function parseClusterCidrs(
  cidrs: readonly string[],
  ofNodes: PrefixLengths,
  serviceCidrs: readonly string[] = [],
): readonly ClusterCidr[] {
  const families = new Set<string>();
  return cidrs.map((cidr) => {
    const reject = (why: string): OperatingError => new OperatingError('INVALID_OPTIONS', `--cluster-cidr: ${why}`);
    const range = parseIpRange(cidr);
    if (!range) throw reject(`"${cidr}" is not a CIDR such as 10.244.0.0/16`);
    if (families.has(range.family))
      throw reject(`${cidr} is a second ${range.family} CIDR; only one per family is allowed`);
    families.add(range.family);
    const overlapping = serviceCidrs.find((other) => cidrsOverlap(cidr, other));
    if (overlapping !== undefined) throw reject(`${cidr} overlaps the Service CIDR ${overlapping}`);
    const [nodePrefixLength, flag] =
      range.family === 'IPv4' ? [ofNodes.ipv4, 'node-cidr-mask-size-ipv4'] : [ofNodes.ipv6, 'node-cidr-mask-size-ipv6'];
    const addressBits = range.family === 'IPv4' ? 32 : 128;
    const partBits = nodePrefixLength - range.prefixLength;
    if (partBits < 0 || partBits > partBitsMax || nodePrefixLength > addressBits) {
      const most = Math.min(addressBits, range.prefixLength + partBitsMax);
      throw reject(`--${flag} must be from ${range.prefixLength} to ${most} for ${cidr}, not ${nodePrefixLength}`);
    }
    return { cidr, nodePrefixLength };
  });
}
