/** The options of `flotilla controllers`: flags, environment, help and defaults in one table. */
import { type OptionTable, durationProblem, healthAddressOption, logLevels, parseIpv4Range } from '@flotilla/base';

export const defaults = {
  leaseTtlSeconds: 15,
  nodeMonitorGraceSeconds: 50,
  podEvictionSeconds: 300,
  terminatedPodThreshold: 12_500,
  certificateLifeMs: 365 * 24 * 60 * 60 * 1000,
} as const;

/** Returns a check that refuses any value other than these words. */
function oneOf(names: readonly string[]): (value: string) => string | undefined {
  return (value) => (names.includes(value) ? undefined : `"${value}" is none of ${names.join(', ')}`);
}

export const controllersOptions = {
  kubeconfig: { kind: 'string', help: 'names the API server and holds the credential', placeholder: 'FILE' },
  transport: {
    kind: 'string',
    help: 'grpc, or rest for API servers without flotilla.v1',
    default: 'grpc',
    check: oneOf(['grpc', 'rest']),
  },
  identity: {
    kind: 'string',
    help: 'name in the leader election (default: host and process id)',
    placeholder: 'NAME',
  },
  controllers: {
    kind: 'list',
    help: 'which controllers run: * for all, NAME to add one, -NAME to leave one out',
    default: ['*'],
    placeholder: 'NAME,…',
  },
  'leader-elect-ttl-seconds': {
    kind: 'integer',
    help: 'how long after the death of the leader another may lead',
    default: defaults.leaseTtlSeconds,
    min: 1,
  },
  'node-monitor-grace-seconds': {
    kind: 'integer',
    help: 'how long a node may miss its heartbeats',
    default: defaults.nodeMonitorGraceSeconds,
    min: 1,
  },
  'pod-eviction-seconds': {
    kind: 'integer',
    help: 'how long pods stay on a node that is unreachable or not ready',
    default: defaults.podEvictionSeconds,
    min: 0,
  },
  'terminated-pod-gc-threshold': {
    kind: 'integer',
    help: 'how many finished pods are kept',
    default: defaults.terminatedPodThreshold,
    min: 0,
  },
  'load-balancer-range': {
    kind: 'string',
    help: 'runs the cloud provider local, with these addresses of this machine for load balancers, such as 127.12.0.0/16',
    placeholder: 'CIDR',
    check: (value: string) => (parseIpv4Range(value) ? undefined : `"${value}" is no IPv4 range such as 127.12.0.0/16`),
  },
  'cluster-cidr': {
    kind: 'list',
    help: "the addresses of pods, one range a family: each node gets a part of each; none: nodes' ranges are somebody else's",
    default: [],
    placeholder: 'CIDR,…',
  },
  'node-cidr-mask-size-ipv4': {
    kind: 'integer',
    help: "prefix length of a node's IPv4 range",
    default: 24,
    min: 1,
  },
  'node-cidr-mask-size-ipv6': {
    kind: 'integer',
    help: "prefix length of a node's IPv6 range",
    default: 64,
    min: 1,
  },
  'local-volume-directory': {
    kind: 'string',
    help: 'where claims on local volumes get their directories, if all nodes are on this machine; none: there are no such volumes',
    placeholder: 'DIR',
  },
  'root-ca-file': {
    kind: 'string',
    help: 'the authority by which pods verify the API server; every namespace is told',
    placeholder: 'FILE',
  },
  'service-account-private-key-file': {
    kind: 'string',
    help: 'the key that signs the tokens of service accounts which lie in Secrets',
    placeholder: 'FILE',
  },
  'cluster-signing-cert-file': {
    kind: 'string',
    help: "the authority that signs approved requests for certificates of Kubernetes' own signers",
    placeholder: 'FILE',
  },
  'cluster-signing-key-file': {
    kind: 'string',
    help: 'the key of that authority',
    placeholder: 'FILE',
  },
  'cluster-signing-duration': {
    kind: 'string',
    help: 'how long such a certificate is good, at most',
    default: '8760h',
    placeholder: 'DURATION',
    check: durationProblem,
  },
  'health-address': healthAddressOption,
  'log-level': { kind: 'string', help: logLevels.join(', '), default: 'info', check: oneOf(logLevels) },
} as const satisfies OptionTable;
