/**
 * The meaning of each config key, as Markdown. The keys, their allowed values and their defaults come from the programs' schemas, and
 * generating the pages fails if a key has no description here, or if a description has no key.
 */

/**
 * The description of a config key. If the key's default is not a fixed value in the schema, this is a pair whose second
 * text describes the default.
 */
export type KeyDescription = string | readonly [description: string, defaultText: string];

export type KeyDescriptions = Readonly<Record<string, KeyDescription>>;

const allocatedPort = 'a free port, unless `ports` is `fixed`';
const addressRange = 'chosen at the first start ([address ranges](../guides/networking.md#address-ranges))';

const timings = {
  'store.heartbeatIntervalMs': "The time in milliseconds between two heartbeats of the store's leader.",
  'store.electionTimeoutMs':
    'The time in milliseconds without a heartbeat after which the store elects a new leader. It must be at least five heartbeat intervals.',
  electionTtlSeconds:
    'The longest time in seconds until another replica takes over from a dead scheduler or controller manager.',
  'nodes.monitorGraceSeconds': 'The time in seconds that a node may miss heartbeats before it is marked NotReady.',
  'nodes.podEvictionSeconds': 'The time in seconds that pods stay on an unreachable node before they are evicted.',
  'nodes.volumeTrashSeconds': [
    'The running time in seconds that the files of a deleted or replaced volume stay in the [trash](../guides/volumes.md#the-trash).',
    'three days',
  ] as const,
};

export const clusterConfigDescriptions: KeyDescriptions = {
  ...timings,
  name: ['The name of the cluster and of its state directory.', "the config file's name without its extension"],
  processes:
    'With `separate`, each component is a process. With `one`, the components share the process of `flotilla up`.',
  restart: "Whether a component's process is restarted when it exits.",
  ports:
    'With `fixed`, the config must give every port. With `auto`, a port that is omitted or 0 is allocated at the first start and then reused.',
  'apiLoadBalancer.port': ['The port of the API address in the kubeconfig.', allocatedPort],
  'store.tls':
    "Whether the store's peers and clients use mutual TLS. **With `false`, every user of the machine can read and change all of the cluster's data.**",
  'store.members': 'The members of the store. Their number must be odd.',
  'store.members[].name': ['The name of the store member.', '`store-N` for the Nth member'],
  'store.members[].clientPort': ['The port at which the store member serves clients.', allocatedPort],
  'store.members[].peerPort': ['The port at which the store member serves the other members.', allocatedPort],
  apiServers: 'The API servers.',
  'apiServers[].name': ['The name of the API server.', '`apiserver-N` for the Nth API server'],
  'apiServers[].port': ['The port of the API server.', allocatedPort],
  apiServerFlags:
    "Additional [flags](components.md#flotilla-apiserver) for every API server. `{name}` in a flag is replaced with the API server's name.",
  admissionConfig: "The file that configures the API servers' admission plugins.",
  schedulerConfig: "The file that configures the schedulers' profiles and plugins.",
  initialObjects: 'A manifest whose missing objects each `flotilla up` creates. Objects that exist are not changed.',
  manifests:
    'A [folder of manifests](../guides/dev-loop.md#a-folder-of-manifests), which is applied at each start and whenever it changes.',
  schedulers: 'The number of scheduler replicas. One replica is the leader.',
  controllers: 'The number of controller manager replicas. One replica is the leader.',
  dns: 'The number of cluster DNS servers. Only the runtime `sandbox` uses them.',
  kubelets: 'The nodes. Each node runs a kubelet and a Service proxy.',
  'kubelets[].name': ['The name of the node.', '`node-N` for the Nth node'],
  'kubelets[].port': ["The port of the node's kubelet.", `10250 in the sandbox, and otherwise ${allocatedPort}`],
  'kubelets[].labels': 'The labels of the node.',
  'kubelets[].taints': 'The taints of the node. A taint is a mapping, or a string such as `gpu=true:NoSchedule`.',
  'kubelets[].taints[].key': 'The key of the taint.',
  'kubelets[].taints[].value': 'The value of the taint.',
  'kubelets[].taints[].effect': 'The effect of the taint.',
  metricsPorts:
    'The ports at which schedulers, controller managers, proxies and DNS servers serve metrics, such as `{ scheduler-1: 10259, node-1-proxy: 10249 }`. Such a component serves no metrics unless it is listed.',
  runtime:
    'With `sandbox`, each pod has its own network, mount and PID namespaces. With `process`, pods are plain processes. `auto` chooses `sandbox` if a trial pod starts, and always once the cluster has had the sandbox.',
  allowUnenforcedNetworkPolicies:
    'Whether pods start without isolation if `nft` is missing or fails. Otherwise the pods that a [NetworkPolicy](../guides/networking.md#networkpolicies) selects wait.',
  dualStack:
    'Whether pods also get an IPv6 address in fd00:10:244::/56, and Services can get one in fd00:10:96::/112. Dual stack needs the runtime `sandbox`.',
  'images.fallback':
    'Whether a container whose image is unavailable runs the host program that its `command` names ([images](../guides/images.md)).',
  'images.registries':
    'The [file](component-configs.md#registriesyaml) with the mirrors, certificates and credentials of image registries.',
  electionTtlSeconds: `${timings.electionTtlSeconds} A component with only one replica has a lease of at least 90 s.`,
  'nodes.monitorGraceSeconds': `${timings['nodes.monitorGraceSeconds']} If a node's Lease lasts longer, that duration applies.`,
  'nodes.shutdownGraceSeconds':
    "The time limit in seconds for all pods of a node that shuts down, as in Kubernetes' graceful node shutdown. The pods end as Failed, and critical pods get the last third of the time. With 0, each pod gets its own grace period and starts again with the cluster.",
  'nodes.keepPods':
    'Whether pods keep running when `flotilla up` is stopped or killed. The next `flotilla up` adopts them.',
  'network.podRange': ['The addresses of pods. Each node gets a /24 of this range.', addressRange],
  'network.serviceRange': ['The cluster IPs of Services.', addressRange],
  'network.nodeRange': ['The addresses of nodes.', addressRange],
  'network.loadBalancerRange': ['The addresses of LoadBalancer Services, within 127.0.0.0/8.', addressRange],
  'network.ingressPorts.http': [
    'The port at which Ingresses serve HTTP as `NAME.localhost`.',
    'chosen for each cluster',
  ],
  'network.ingressPorts.https': [
    'The port at which Ingresses serve HTTPS as `NAME.localhost`.',
    'chosen for each cluster',
  ],
  'network.hostPorts': "The TCP ports of your machine's localhost that pods can reach as `host.flotilla.internal`.",
  'network.hosts':
    'Additional [DNS names for pods](../guides/networking.md#names-for-pods). Each name maps to IP addresses, to `ingress` or to `host`.',
  'network.forwardZones':
    "DNS zones, each with the DNS servers to which the pods' queries for that zone are forwarded.",
};

export const machineConfigDescriptions: KeyDescriptions = {
  ...timings,
  apiServerFlags:
    "Additional [flags](components.md#flotilla-apiserver) for the API server. Only `--oidc-*`, `--audit-*`, `--authentication-config` and `--processes` are allowed. `{name}` in a flag is replaced with the server's name. The `--audit-log-*` flags are exempt from the rule that servers must agree.",
  manifests:
    'The [folder of manifests](../guides/configure-a-machine.md#a-folder-of-manifests) that the server applies.',
  externalAddresses:
    'The addresses at which clients reach this machine [through NAT](../guides/expose-services.md#an-address-behind-nat), in addition to those of `--external-address`.',
  trustedNetwork:
    'Whether pod traffic between the machines goes [unencrypted](../guides/private-network.md#a-trusted-network) through VXLAN, instead of WireGuard.',
  'nodes.monitorGraceSeconds': `${timings['nodes.monitorGraceSeconds']} This is also the duration of the node's Lease.`,
  'nodes.podEvictionSeconds': `${timings['nodes.podEvictionSeconds']} A change applies only to new pods.`,
  'nodes.notReadyEvictionSeconds':
    'The time in seconds that pods stay on a node that reports itself as not ready, before they are evicted.',
  'nodes.pressureTransitionSeconds':
    'The time in seconds that a node keeps a pressure condition after the shortage has ended.',
  rebalance:
    'Whether pods without local data are moved to keep the replicas of each Deployment spread over the machines.',
  'kubelet.maxPods': 'The maximum number of pods on this node.',
  'kubelet.kubeReserved':
    "The resources that are reserved for the cluster's own processes, and that pods can't request.",
  'kubelet.systemReserved': "The resources that are reserved for the operating system, and that pods can't request.",
  'kubelet.evictionHard':
    'For each signal, the quantity or percentage below which pods are evicted immediately. Unlike in Kubernetes, a signal that you omit keeps its default. 0 turns a signal off.',
  'kubelet.evictionSoft':
    'For each signal, the quantity or percentage below which pods are evicted after a grace period.',
  'kubelet.evictionSoftGracePeriod':
    'For each signal in `kubelet.evictionSoft`, how long the node may stay below the threshold, such as `1m30s`.',
  'kubelet.evictionMaxPodGracePeriod':
    'The longest termination grace period, in seconds, of a pod that is evicted because of a soft threshold.',
  'kubelet.evictionMinimumReclaim': 'For each signal, how much an eviction frees beyond the threshold.',
  'kubelet.allowedUnsafeSysctls':
    'The [sysctls](node-agents.md#sysctls) that pods may set in addition to the safe ones. A name that ends in `*` is a prefix.',
};

export const registriesDescriptions: KeyDescriptions = {
  'mirrors.HOST.rewrite':
    "Maps a regular expression for a repository's name to its name at the mirror, in Go's syntax.",
  'mirrors.HOST.endpoint':
    'The list of URLs that are tried in order before the registry itself. The `HOST` `*` matches every registry without an entry.',
  'configs.HOST.auth.username': 'The user name for the registry.',
  'configs.HOST.auth.password': 'The password for the registry.',
  'configs.HOST.auth.auth': 'The credentials for the registry as `USER:PASSWORD`, encoded in base64.',
  'configs.HOST.auth.identity_token': "An OAuth refresh token, which is exchanged for the registry's access tokens.",
  'configs.HOST.tls.ca_file': "The file with a CA certificate that is trusted in addition to the machine's CAs.",
  'configs.HOST.tls.cert_file': 'The file with the client certificate to present to the registry.',
  'configs.HOST.tls.key_file': 'The file with the private key of the client certificate.',
  'configs.HOST.tls.insecure_skip_verify': [
    "Whether to skip the verification of the registry's certificate.",
    '`false`',
  ],
};
