/**
 * Plans the control plane components of a server: the store member, the API server, the scheduler and the controller
 * manager.
 */
import type { daemon as apiServer } from '../programs/apiserver.ts';
import type { daemon as store } from '@flotilla/store-server/main';
import type { daemon as controllers } from '../programs/controllers.ts';
import type { daemon as scheduler } from '@flotilla/scheduler/main';
import type { ReplicaSettings } from '@flotilla/api-client/daemon';
import type { OptionsOf } from '../manager/component.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import { peerName } from '../pki/store-certificates.ts';
import type { ClusterSpec, StoreTlsFiles } from '../spec.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  apiClient,
  clusterCertificateFiles,
  clusterIdOf,
  componentPorts,
  dualStack,
  componentKubeconfigPath,
  memberUrl,
  monitoringOptions,
  prefersFirstEndpoint,
  sharedCertificate,
  storeEndpoints,
  storeTls,
  tokenFile,
} from './planning.ts';

export type PlannedMemberOptions = OptionsOf<typeof store>;
export type PlannedControllersOptions = OptionsOf<typeof controllers>;
type ApiServerOptions = OptionsOf<typeof apiServer>;

const serverGraceMs = 400;

export function planMember(input: PlanInput): readonly Planned<PlannedMemberOptions>[] {
  const { spec, state, machine } = input;
  const member = machine.server?.member;
  if (!member || spec.store.type !== 'replicated') return [];
  const { name, clientPort, peerPort } = member;
  const { firstPeerPorts } = spec.store;
  const peersAt = (ports?: ReadonlyMap<string, number>): readonly string[] =>
    spec.machines.flatMap((peer) => {
      const other = peer.server?.member;
      return other ? `${other.name}=${memberUrl(spec, peer, ports?.get(other.name) ?? other.peerPort)}` : [];
    });
  const peers = peersAt(firstPeerPorts);
  const moved = peersAt().filter((peer) => !peers.includes(peer));
  const options: PlannedMemberOptions = {
    name,
    'data-dir': state.store(name),
    'founded-marker': state.founded(name),
    'listen-client-urls': [memberUrl(spec, machine, clientPort)],
    'advertise-client-urls': [memberUrl(spec, machine, clientPort)],
    'listen-peer-urls': [memberUrl(spec, machine, peerPort)],
    'initial-advertise-peer-urls': [memberUrl(spec, machine, firstPeerPorts?.get(name) ?? peerPort)],
    ...(moved.length > 0 && { 'peer-url-overrides': moved.join(',') }),
    'initial-cluster': spec.store.joins ?? peers.join(','),
    'initial-cluster-state': spec.store.joins === undefined ? 'new' : 'existing',
    'initial-cluster-token': clusterIdOf(spec),
    'heartbeat-interval': spec.store.heartbeatIntervalMs,
    'election-timeout': spec.store.electionTimeoutMs,
    // The value cache is small because the API servers have their own caches. The storage quota is raised because a
    // burst of 150,000 pods writes more than etcd's default quota between two compactions.
    'value-cache-bytes': 4 * 1024 ** 2,
    'quota-backend-bytes': 8 * 1024 ** 3,
    // Snapshot often, because the Raft log is also held in memory. This keeps the log near the 5,000 entries that slow
    // followers may need.
    'snapshot-count': 1_000,
    ...memberTls(input),
  };
  const serves = `${machine.address}:${clientPort}`;
  return [{ name, options, serves, waitsFor: ['member-certificates'], stopGraceMs: serverGraceMs }];
}

function memberTls(input: PlanInput): PlannedMemberOptions {
  const [server, peer] = [storeTls(input, 'member-server'), storeTls(input, 'member-peer')];
  if (!server || !peer) return {};
  return {
    'cert-file': server.certificate,
    'key-file': server.key,
    'trusted-ca-file': server.authority,
    'client-cert-auth': true,
    'peer-cert-file': peer.certificate,
    'peer-key-file': peer.key,
    'peer-trusted-ca-file': peer.authority,
    'peer-client-cert-auth': true,
    'peer-cert-allowed-cn': [peerName],
  };
}

export function planMemoryMember(input: PlanInput): readonly Planned<StoreTlsFiles>[] {
  const { spec, machine } = input;
  const options = storeTls(input, 'member-server');
  if (spec.store.type !== 'memory' || machine !== spec.machines[0] || !options) return [];
  return [{ options, waitsFor: ['tokens'], stopGraceMs: serverGraceMs }];
}

export const frontProxy = { id: 'front-proxy-client', issuer: 'front-proxy-ca' } as const;
const kubeletClient = 'apiserver-kubelet-client';

export function apiServerCertificates({ apiServer: { certSans } }: ClusterSpec): readonly CertificateSpec[] {
  const names = ['kubernetes', 'kubernetes.default', 'kubernetes.default.svc', 'kubernetes.default.svc.cluster.local'];
  const purpose = { type: 'client' } as const;
  return [
    {
      id: 'apiserver',
      subject: { commonName: 'kube-apiserver' },
      purpose: { type: 'server', hosts: ['localhost', ...certSans, ...names] },
    },
    {
      id: kubeletClient,
      subject: { commonName: 'kube-apiserver-kubelet-client', organization: 'system:kubelet-api-admins' },
      purpose,
    },
    // The front proxy's certificate has a dedicated CA, because a front proxy can impersonate any user.
    { ...frontProxy, subject: { commonName: frontProxy.id }, purpose },
  ];
}

export function planApiServer(input: PlanInput): readonly Planned<ApiServerOptions>[] {
  const { spec, state, machine } = input;
  if (!machine.server?.apiServer) return [];
  const { name, port } = machine.server.apiServer;
  const store = storeTls(input, 'apiserver');
  const options: ApiServerOptions = {
    'etcd-servers': storeEndpoints(input),
    'etcd-cafile': store?.authority,
    'etcd-certfile': store?.certificate,
    'etcd-keyfile': store?.key,
    'etcd-prefer-first': prefersFirstEndpoint(spec),
    'bind-address': machine.address,
    'secure-port': port,
    ...(spec.authentication === 'tokens' ? tokenOptions(input) : certificateOptions(input)),
    'service-cluster-ip-range': dualStack(spec.network.serviceCidr, spec.network.ipv6ServiceCidr),
    'default-not-ready-toleration-seconds': spec.timings.notReadyEvictionSeconds ?? spec.timings.podEvictionSeconds,
    'default-unreachable-toleration-seconds': spec.timings.podEvictionSeconds,
    'service-account-issuer': ['https://kubernetes.default.svc.cluster.local'],
    'service-account-signing-key-file': state.serviceAccountKeys.privateKey,
    'service-account-key-file': [state.serviceAccountKeys.publicKey],
    // Limit the audit log's size, because with kube-apiserver's defaults it can fill the disk.
    'audit-log-maxsize': 100,
    'audit-log-maxbackup': 5,
    ...spec.apiServer.options,
  };
  return [
    {
      name,
      options,
      argv: (spec.apiServer.flags ?? []).map((flag) => flag.replaceAll('{name}', name)),
      serves: `${machine.address}:${port}`,
      waitsFor: ['certificates', 'tokens', 'memory-store'],
      uses: ['store', 'api-load-balancer'],
      stopGraceMs: serverGraceMs,
    },
  ];
}

function tokenOptions(input: PlanInput): ApiServerOptions {
  const serving = clusterCertificateFiles(input, sharedCertificate);
  return {
    'tls-cert-file': serving.certificate,
    'tls-private-key-file': serving.key,
    'token-auth-file': tokenFile(input),
  };
}

function certificateOptions(input: PlanInput): ApiServerOptions {
  const authority = clusterCertificateFiles(input, 'ca').certificate;
  const serving = clusterCertificateFiles(input, 'apiserver');
  const toKubelets = clusterCertificateFiles(input, kubeletClient);
  const toAggregated = clusterCertificateFiles(input, frontProxy.id);
  return {
    'tls-cert-file': serving.certificate,
    'tls-private-key-file': serving.key,
    'client-ca-file': authority,
    'enable-bootstrap-token-auth': true,
    'enforce-node-revocations': true,
    'requestheader-client-ca-file': clusterCertificateFiles(input, frontProxy.issuer).certificate,
    'requestheader-allowed-names': [frontProxy.id],
    'requestheader-username-headers': ['X-Remote-User'],
    'requestheader-uid-headers': ['X-Remote-Uid'],
    'requestheader-group-headers': ['X-Remote-Group'],
    'requestheader-extra-headers-prefix': ['X-Remote-Extra-'],
    'proxy-client-cert-file': toAggregated.certificate,
    'proxy-client-key-file': toAggregated.key,
    'kubelet-client-certificate': toKubelets.certificate,
    'kubelet-client-key': toKubelets.key,
    'kubelet-certificate-authority': authority,
  };
}

/**
 * Returns the flags from which a component's leader election finds out whether other replicas exist.
 * @param replicas the number of the component's replicas in the spec
 */
export function replicaSettings({ spec, state }: PlanInput, replicas: number): ReplicaSettings {
  return spec.discoversReplicas
    ? { 'leader-elect-server-state-dir': state.root }
    : { 'leader-elect-sole-replica': replicas === 1 };
}

export const schedulerIdentity: Identity = { id: 'scheduler', user: 'system:kube-scheduler' };

export function planScheduler(input: PlanInput): readonly Planned<OptionsOf<typeof scheduler>>[] {
  const { spec, machine } = input;
  if (!machine.server?.scheduler) return [];
  const { name } = machine.server.scheduler;
  const options: OptionsOf<typeof scheduler> = {
    kubeconfig: componentKubeconfigPath(input, schedulerIdentity),
    ...(spec.schedulerConfig !== undefined && { config: spec.schedulerConfig }),
    identity: name,
    ...(spec.grpcEngine && { 'grpc-engine': spec.grpcEngine }),
    ...monitoringOptions(input, { name, address: machine.address, serving: 'apiserver' }),
    'leader-elect-lease-duration': `${spec.timings.electionTtlSeconds}s`,
    ...replicaSettings(input, spec.machines.filter(({ server }) => server?.scheduler).length),
  };
  return [{ ...apiClient, name, options }];
}

export const controllersIdentity: Identity = { id: 'controllers', user: 'system:kube-controller-manager' };

export function planControllers(input: PlanInput): readonly Planned<PlannedControllersOptions>[] {
  const { spec, state, machine } = input;
  if (!machine.server?.controllers) return [];
  const { name } = machine.server.controllers;
  const authority = clusterCertificateFiles(input, 'ca');
  const options: PlannedControllersOptions = {
    kubeconfig: componentKubeconfigPath(input, controllersIdentity),
    identity: name,
    ...(spec.grpcEngine && { 'grpc-engine': spec.grpcEngine }),
    ...monitoringOptions(input, { name, address: machine.address, serving: 'apiserver' }),
    controllers: spec.controllers,
    'leader-elect-lease-duration': `${spec.timings.electionTtlSeconds}s`,
    ...replicaSettings(input, spec.machines.filter(({ server }) => server?.controllers).length),
    'node-monitor-grace-seconds': spec.timings.monitorGraceSeconds,
    'pod-eviction-seconds': spec.timings.podEvictionSeconds,
    ...(spec.network.podCidr !== undefined && { 'cluster-cidr': [spec.network.podCidr] }),
    'load-balancer-range': spec.network.loadBalancerCidr,
    'reserved-node-ports': [
      ...(spec.apiLoadBalancer ? [`${spec.apiLoadBalancer.port}/TCP`] : []),
      ...spec.machines.flatMap(componentPorts),
    ],
    'root-ca-file': authority.certificate,
    ...(spec.authentication === 'certificates' && {
      'service-account-private-key-file': state.serviceAccountKeys.privateKey,
      'cluster-signing-cert-file': authority.certificate,
      'cluster-signing-key-file': authority.key,
    }),
  };
  return [{ ...apiClient, name, options }];
}
