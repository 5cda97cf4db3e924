/** Plans the components to run, each with its flags, from a config whose ports are all set. */
import type { ClusterConfig } from '../config/cluster-config.ts';
import { host } from '../config/draw-ports.ts';
import { accountKeysIn } from '../pki/account-keys.ts';
import { type CertificateSpec, type CertificateSet, certificatesIn } from '../pki/cluster-certificates.ts';
import { type StateDirectory, stateDirectory } from '../state/state-directory.ts';
import { type ClusterNetwork, apiServerAddress, gateway, loopbackNetwork, worldNetwork } from './cluster-network.ts';
import type { ClusterWorld } from './cluster-world.ts';
import type { PlannedComponent } from './launcher.ts';
import { apiServerTlsFlags, memberTlsFlags, storeUrl } from './plan-store-tls.ts';

/** `host:port` */
export function endpoint(port: number): string {
  return `${host}:${port}`;
}

export interface PlanInput {
  readonly config: ClusterConfig;
  readonly state: StateDirectory;
}

export function planBrains({ config, state }: PlanInput): readonly PlannedComponent[] {
  const { members, heartbeatIntervalMs, electionTimeoutMs } = config.brain;
  const url = (port: number): string => storeUrl(config, endpoint(port));
  const initialCluster = members.map(({ name, peerPort }) => `${name}=${url(peerPort)}`).join(',');
  return members.map(({ name, clientPort, peerPort }) => ({
    name,
    component: 'brain',
    serves: endpoint(clientPort),
    logFile: state.log(name),
    argv: flags({
      name,
      'data-dir': state.brain(name),
      'listen-client-urls': url(clientPort),
      'advertise-client-urls': url(clientPort),
      'listen-peer-urls': url(peerPort),
      'initial-advertise-peer-urls': url(peerPort),
      'initial-cluster': initialCluster,
      'initial-cluster-token': `flotilla-${config.name}`,
      'heartbeat-interval': heartbeatIntervalMs,
      'election-timeout': electionTimeoutMs,
      ...memberTlsFlags({ config, state }),
    }),
  }));
}

export interface CredentialsInput extends PlanInput {
  readonly certificates: CertificateSet;
  readonly network: ClusterNetwork;
  /** The world in which the nodes are, if their pods have networks of their own. */
  readonly world?: Pick<ClusterWorld, 'enterGateway' | 'enterNode' | 'pid' | 'registriesSocket'> | undefined;
  /** Advice on how to give the nodes a better runtime. */
  readonly runtimeAdvice?: string | undefined;
}

export function planApiServers({
  config,
  state,
  certificates,
  network,
  world,
}: CredentialsInput): readonly PlannedComponent[] {
  const serving = certificates.files(certificateIds.apiServer);
  const kubeletClient = certificates.files(certificateIds.kubeletClient);
  const frontProxy = certificates.files(certificateIds.frontProxy);
  const accountKeys = accountKeysIn(state.pki);
  return config.apiServers.map(({ name, port }) => ({
    name,
    component: 'apiserver',
    serves: endpoint(port),
    logFile: state.log(name),
    argv: [
      ...flags({
        'etcd-servers': config.brain.members.map(({ clientPort }) => storeUrl(config, endpoint(clientPort))).join(','),
        ...apiServerTlsFlags({ config, state }),
        'bind-address': host,
        'secure-port': port,
        'tls-cert-file': serving.certificate,
        'tls-private-key-file': serving.key,
        'client-ca-file': certificates.authority,
        'requestheader-client-ca-file': certificates.issuerOf(certificateIds.frontProxy),
        'requestheader-allowed-names': frontProxyName,
        'requestheader-username-headers': 'X-Remote-User',
        'requestheader-uid-headers': 'X-Remote-Uid',
        'requestheader-group-headers': 'X-Remote-Group',
        'requestheader-extra-headers-prefix': 'X-Remote-Extra-',
        'proxy-client-cert-file': frontProxy.certificate,
        'proxy-client-key-file': frontProxy.key,
        'kubelet-client-certificate': kubeletClient.certificate,
        'kubelet-client-key': kubeletClient.key,
        'kubelet-certificate-authority': certificates.authority,
        'service-cluster-ip-range': bothFamilies(network.serviceRange, network.ipv6?.serviceCidr),
        'default-not-ready-toleration-seconds': config.nodes.podEvictionSeconds,
        'default-unreachable-toleration-seconds': config.nodes.podEvictionSeconds,
        'service-account-issuer': 'https://kubernetes.default.svc.cluster.local',
        'service-account-signing-key-file': accountKeys.signing,
        'service-account-key-file': accountKeys.verifying,
        ...(world && {
          'egress-selector-config-file': state.egress,
          'advertise-address': gateway.host,
          'advertise-port': gateway.port,
        }),
      }),
      ...config.apiServerFlags.map((flag) => flag.replaceAll('{name}', name)),
    ],
  }));
}

/** Schedulers, controller managers, kubelets and proxies: all that work through the API server. */
export function planClients(input: CredentialsInput): readonly PlannedComponent[] {
  return [...planElected(input), ...planDns(input), ...planNodes(input)];
}

function planDns({ state, network, world }: CredentialsInput): readonly PlannedComponent[] {
  if (!network.dns || !world) return [];
  return network.dns.servers.map((address, i) => {
    const name = `dns-${i + 1}`;
    const kubeconfig = state.kubeconfigOf(certificateIds.dns);
    const argv = flags({ kubeconfig, address, 'resolv-conf': state.resolver });
    return {
      name,
      component: 'dns',
      enter: world.enterGateway,
      serves: `${address}:53`,
      logFile: state.log(name),
      argv,
    };
  });
}

function planElected({ config, state, certificates }: CredentialsInput): readonly PlannedComponent[] {
  const { electionTtlSeconds: ttl, nodes } = config;
  const elected = (component: 'scheduler' | 'controllers', count: number, own: Flags): readonly PlannedComponent[] =>
    Array.from({ length: count }, (_, i) => {
      const name = `${component}-${i + 1}`;
      const argv = flags({ kubeconfig: state.kubeconfigOf(component), identity: name, ...own });
      return { name, component, logFile: state.log(name), argv };
    });
  return [
    ...elected('scheduler', config.schedulers, { 'leader-elect-lease-duration': ttl }),
    ...elected('controllers', config.controllers, {
      'leader-elect-ttl-seconds': ttl,
      'node-monitor-grace-seconds': nodes.monitorGraceSeconds,
      'pod-eviction-seconds': nodes.podEvictionSeconds,
      'load-balancer-range': config.network.loadBalancerRange,
      'local-volume-directory': state.volumes,
      'root-ca-file': certificates.authority,
      'service-account-private-key-file': accountKeysIn(state.pki).signing,
      'cluster-signing-cert-file': certificates.authority,
      'cluster-signing-key-file': certificates.authorityKey,
    }),
  ];
}

function planNodes(input: CredentialsInput): readonly PlannedComponent[] {
  const { config, state, certificates, network, world, runtimeAdvice } = input;
  return config.kubelets.flatMap(({ name, port }, i): readonly PlannedComponent[] => {
    const serving = certificates.files(certificateIds.kubeletServing(name));
    const proxyName = `${name}-proxy`;
    const { address = host, podCidr = '', ipv6 } = network.nodes[i] ?? {};
    const addresses = bothFamilies(address, ipv6?.nodeAddress);
    const place = world && { enter: world.enterNode(name) };
    return [
      {
        name,
        component: 'kubelet',
        ...place,
        serves: `${address}:${port}`,
        logFile: state.log(name),
        argv: flags({
          kubeconfig: state.kubeconfigOf(certificateIds.kubelet(name)),
          'hostname-override': name,
          'root-dir': state.node(name),
          'cluster-id': `flotilla-${config.name}`,
          'stop-pods-on-exit': String(!config.nodes.keepPods),
          // A kubelet with a process of its own is started again when it was killed, and ends its pods when all the others are gone.
          'end-pods-when-killed': String(config.processes === 'one' && !config.nodes.keepPods),
          'shutdown-grace-period': `${config.nodes.shutdownGraceSeconds}s`,
          'shutdown-grace-period-critical-pods': `${Math.floor(config.nodes.shutdownGraceSeconds / 3)}s`,
          // A laptop's disk may be nearly full for months, so a threshold in percent would evict pods without need.
          'eviction-hard': 'memory.available<100Mi,nodefs.available<100Mi',
          'node-lease-duration-seconds': config.nodes.monitorGraceSeconds,
          address,
          port,
          'node-ip': addresses,
          'pod-cidr': bothFamilies(podCidr, ipv6?.podCidr),
          ...(world && {
            runtime: 'sandbox',
            'sandbox-world': world.pid,
            'cluster-state-dir': state.root,
            'resolv-conf': state.resolver,
            ...(network.dns && { 'cluster-dns': network.dns.address }),
            'registry-proxy': world.registriesSocket,
          }),
          ...(runtimeAdvice !== undefined && { 'runtime-advice': runtimeAdvice }),
          'tls-cert-file': serving.certificate,
          'tls-private-key-file': serving.key,
          'client-ca-file': certificates.authority,
          'rotate-certificates': 'true',
          'rotate-server-certificates': 'true',
        }),
      },
      {
        name: proxyName,
        component: 'proxy',
        ...place,
        logFile: state.log(proxyName),
        argv: flags({
          kubeconfig: state.kubeconfigOf(certificateIds.proxy),
          'hostname-override': name,
          'nodeport-addresses': addresses,
          'cluster-cidr': network.nodes.map((node) => bothFamilies(node.podCidr, node.ipv6?.podCidr)).join(','),
          // The kernel does not translate loopback addresses.
          'proxy-mode': world ? 'auto' : 'userspace',
        }),
      },
    ];
  });
}

/** All components of a config, in the order of their start, for the case that pods are plain processes. */
export function planAll(config: ClusterConfig, stateBase: string): readonly PlannedComponent[] {
  const state = stateDirectory(config.name, stateBase);
  const certificates = certificatesIn(state.pki, planCertificates(config));
  const input = { config, state, certificates, network: loopbackNetwork(config) };
  return [...planBrains(input), ...planApiServers(input), ...planClients(input)];
}

/** The authority of front proxies gives this name to no other certificate. */
const frontProxyName = 'front-proxy-client';

/** The certificates of a cluster, by the names of their files. */
export const certificateIds = {
  apiServer: 'apiserver',
  kubeletClient: 'apiserver-kubelet-client',
  /** The certificate that API servers show to aggregated ones. */
  frontProxy: 'front-proxy-client',
  admin: 'admin',
  scheduler: 'scheduler',
  controllers: 'controllers',
  proxy: 'proxy',
  dns: 'dns',
  kubelet: (node: string): string => `kubelet-${node}`,
  kubeletServing: (node: string): string => `kubelet-${node}-serving`,
} as const;

export interface ClientCredential {
  /** Name of its certificate, and of its kubeconfig. */
  readonly id: string;
  /** Whether its holder runs on a node. */
  readonly onNode: boolean;
}

/** Credentials that components present to the API server. */
export function clientCredentials({ kubelets }: ClusterConfig): readonly ClientCredential[] {
  const { scheduler, controllers, proxy, dns, kubelet } = certificateIds;
  return [
    ...[scheduler, controllers].map((id) => ({ id, onNode: false })),
    ...[proxy, dns, ...kubelets.map(({ name }) => kubelet(name))].map((id) => ({ id, onNode: true })),
  ];
}

export function planCertificates(config: ClusterConfig): readonly CertificateSpec[] {
  const client = (id: string, commonName: string, organization?: string): CertificateSpec => ({
    id,
    subject: { commonName, ...(organization === undefined ? {} : { organization }) },
    purpose: { type: 'client' },
  });
  // Cover both runtimes, because the next start may choose the other one.
  const inWorld = worldNetwork(config);
  const apiServers = [host, gateway.host, ...[loopbackNetwork(config), inWorld].map(apiServerAddress)];
  const kubernetes = [
    'kubernetes',
    'kubernetes.default',
    'kubernetes.default.svc',
    'kubernetes.default.svc.cluster.local',
  ];
  return [
    {
      id: certificateIds.apiServer,
      subject: { commonName: 'kube-apiserver' },
      purpose: { type: 'server', hosts: ['localhost', ...apiServers, ...kubernetes] },
    },
    client(certificateIds.kubeletClient, 'kube-apiserver-kubelet-client', 'system:kubelet-api-admins'),
    // The owner of a certificate of this authority may name any user, so it signs no others.
    { ...client(certificateIds.frontProxy, frontProxyName), issuer: 'front-proxy-ca' },
    client(certificateIds.admin, 'flotilla-admin', 'system:masters'),
    client(certificateIds.scheduler, 'system:kube-scheduler'),
    client(certificateIds.controllers, 'system:kube-controller-manager'),
    client(certificateIds.proxy, 'system:kube-proxy'),
    client(certificateIds.dns, 'system:kube-dns'),
    ...inWorld.nodes.flatMap(({ name, address }): readonly CertificateSpec[] => [
      client(certificateIds.kubelet(name), `system:node:${name}`, 'system:nodes'),
      {
        id: certificateIds.kubeletServing(name),
        subject: { commonName: `system:node:${name}`, organization: 'system:nodes' },
        purpose: { type: 'server', hosts: [name, 'localhost', host, address] },
      },
    ]),
  ];
}

/** Joins an address or a range of each IP family, in the form that flags take. */
function bothFamilies(ipv4: string, ipv6: string | undefined): string {
  return ipv6 === undefined ? ipv4 : `${ipv4},${ipv6}`;
}

type Flags = Readonly<Record<string, string | number>>;

function flags(values: Flags): readonly string[] {
  return Object.entries(values).map(([name, value]) => `--${name}=${value}`);
}
