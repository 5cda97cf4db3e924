/**
 * Defines the input and output types of a catalog entry's `plan` function, and computes the addresses and file paths
 * that several entries need.
 */
import { join } from 'node:path';
import type { ingressUser } from '@flotilla/api';
import type { AddonSwitch } from '@flotilla/api';
import type { ManagedComponent } from '../manager/component-manager.ts';
import type { Outputs } from '../manager/component.ts';
import { type CertificateFiles, type CertificateSpec, certificateFiles } from '../pki/cluster-certificates.ts';
import { type ClusterSpec, type Machine, type StoreTlsFiles, loopback } from '../spec.ts';
import type { StateDirectory } from '../state/state-directory.ts';

/** Returns the cluster's ID. It is the token of a new store, and kubelets reject data that was written under another. */
export const clusterIdOf = ({ name, firstName = name }: ClusterSpec): string => `flotilla-${firstName}`;

export interface ClusterInput<Spec extends ClusterSpec = ClusterSpec> {
  readonly spec: Spec;
  readonly state: StateDirectory;
  /**
   * Values that are known only after a component has started, such as its bound address. An option that depends on a
   * value that is not available yet is left unset. That is safe because the component that takes the option is still
   * waiting to start.
   */
  readonly outputs: Outputs;
}

export interface PlanInput<Spec extends ClusterSpec = ClusterSpec> extends ClusterInput<Spec> {
  readonly machine: Machine;
  /**
   * The identities (API server users) that the cluster's components request. `certificates` has the certificates that
   * the components request.
   */
  readonly identities: readonly Identity[];
  readonly certificates: readonly CertificateSpec[];
}

/** A user of the API server. It gets a credential and a kubeconfig. */
export interface Identity {
  /** The base name of this identity's certificate and kubeconfig files. */
  readonly id: string;
  readonly user: string;
  readonly group?: string;
  /** Whether this user connects to the API server from the nodes' network. */
  readonly onNode?: boolean;
}

/** One instance of a component on one machine. `ManagedComponent` explains the dependencies. */
export interface Planned<Options> {
  /** The instance's name. Default: the component's kind. */
  readonly name?: string;
  readonly options: Options;
  readonly waitsFor?: readonly string[];
  readonly uses?: readonly string[];
  /** The instance's shutdown grace period. Default: 0. */
  readonly stopGraceMs?: number;
  /** The user's extra flags for a daemon. */
  readonly argv?: readonly string[];
  /**
   * The `nsenter` arguments, for a daemon that must run in other Linux namespaces. Such a daemon always runs as a
   * separate process.
   */
  readonly enter?: readonly string[] | undefined;
  /** The `host:port` on which the instance listens, shown in progress messages. */
  readonly serves?: string;
}

/** Everything that is needed to run one instance of a component, as plain data. */
export interface ComponentPlan extends ManagedComponent, Pick<Planned<object>, 'options' | 'enter' | 'serves'> {
  readonly argv: readonly string[];
  readonly isDaemon: boolean;
  /**
   * The add-on that the component belongs to. The component runs only while that add-on is enabled, and the cluster's
   * startup does not wait for it.
   */
  readonly addon?: AddonSwitch | undefined;
  /**
   * If true, this component runs only while another component requests it with `setDemand`, and the cluster's startup
   * does not wait for it.
   */
  readonly runsOnDemand?: true;
  /** A counter that is incremented to restart the component when the rest of its plan is unchanged. */
  readonly generation: number;
  readonly placement: 'in-process' | 'process';
  readonly logFile: string | undefined;
}

/**
 * The dependencies and grace period of a daemon that is a client of the API server. The daemon need not wait for an API
 * server, because the load balancer holds its connections until one is ready. The daemon's code can therefore load
 * while the store elects a leader.
 *
 * Once the pods have stopped, a shutdown takes under 3 s: these daemons get 1.9 s, and API servers and store members
 * get 400 ms each.
 */
export const apiClient = {
  waitsFor: ['kubeconfigs', 'api-load-balancer'],
  uses: ['apiserver'],
  stopGraceMs: 1_900,
};

/** The dependencies of a component that uses the administrator's client as soon as it starts. */
export const adminClient = { waitsFor: ['admin', 'apiserver', 'api-load-balancer'] };

/**
 * A long stop grace period, which lets a component finish starting if a shutdown begins meanwhile. It is for components
 * whose interrupted start would leave files or processes behind.
 */
export const finishesItsStart = { stopGraceMs: 10_000 };

export const admin: Identity = { id: 'admin', user: 'flotilla-admin', group: 'system:masters' };

// The type checks the name, because the supervisor must not load `@flotilla/api` to plan.
export const ingressIdentity: Identity = {
  id: 'ingress',
  user: 'flotilla:ingress-controller' satisfies typeof ingressUser,
};

export function componentKubeconfigPath({ state }: ClusterInput, { id }: Identity): string {
  return id === admin.id ? state.privateKubeconfig : state.kubeconfigOf(id);
}

/**
 * Returns the file paths of a certificate in the cluster's PKI directory. The ID `ca` refers to the cluster's CA
 * itself.
 */
export function clusterCertificateFiles({ state }: ClusterInput, id: string): CertificateFiles {
  return certificateFiles(state.pki, id);
}

/**
 * Returns the options that make a daemon serve its metrics, or no options if the spec assigns it no metrics port.
 * @param serving the ID of the daemon's serving certificate. Default: the daemon uses a self-signed certificate.
 */
export function monitoringOptions(
  input: ClusterInput,
  { name, address, serving }: { readonly name: string; readonly address: string; readonly serving?: string },
) {
  const port = input.spec.metricsPorts?.[name];
  if (port === undefined) return {};
  const files = serving === undefined ? undefined : clusterCertificateFiles(input, serving);
  return {
    'secure-port': port,
    'bind-address': address,
    'client-ca-file': clusterCertificateFiles(input, 'ca').certificate,
    'tls-cert-file': files?.certificate,
    'tls-private-key-file': files?.key,
  };
}

/** The ID of the single serving certificate that all components share when the spec has `authentication: 'tokens'`. */
export const sharedCertificate = 'shared';
export const tokenFile = ({ state }: ClusterInput): string => join(state.pki, 'tokens.csv');

/**
 * Returns the ports of the machine's components, such as `6443/TCP`. They are reserved, so that no LoadBalancer Service
 * can use them.
 */
export function componentPorts({ server, worker }: Machine): readonly string[] {
  const ports = [server?.apiServer?.port, server?.member?.clientPort, server?.member?.peerPort, worker?.kubeletPort];
  return ports.flatMap((port) => (port === undefined ? [] : `${port}/TCP`));
}

/**
 * Returns the API URL for kubeconfigs: that of the API load balancer or, if there is none, that of the first API
 * server.
 */
export function apiUrl({ spec, outputs }: ClusterInput, { onNode = false }: Pick<Identity, 'onNode'> = {}): string {
  const balancer = spec.apiLoadBalancer;
  if (onNode && balancer?.nodeAddress !== undefined) return `https://${balancer.nodeAddress}`;
  if (balancer) return `https://${loopback}:${balancer.port}`;
  const [first] = listApiServers(spec);
  return `https://${first?.port === 0 ? outputs.apiServerAddress : `${first?.host}:${first?.port}`}`;
}

export function listApiServers({ machines }: ClusterSpec): readonly { name: string; host: string; port: number }[] {
  return machines.flatMap(({ address, server }) => (server?.apiServer ? { ...server.apiServer, host: address } : []));
}

export function memberUrl({ store }: ClusterSpec, { address }: Pick<Machine, 'address'>, port: number): string {
  return `${store.type === 'replicated' && !store.tls ? 'http' : 'https'}://${address}:${port}`;
}

/** Returns the store's client URLs. The members listed in the spec come before `otherMembers`. */
export function storeEndpoints({ spec, outputs }: ClusterInput): readonly string[] {
  if (spec.store.type === 'external') return spec.store.endpoints;
  if (spec.store.type === 'memory') return outputs.storeEndpoints ?? [];
  const { otherMembers = [] } = spec.store;
  return spec.machines.flatMap(({ address: own, server }) => {
    const member = server?.member;
    return member ? [own, ...otherMembers].map((address) => memberUrl(spec, { address }, member.clientPort)) : [];
  });
}

/**
 * Returns true if store clients should use the first of `storeEndpoints` whenever that member can serve requests. It
 * cannot while it is down or is still a learner (a non-voting member).
 */
export function prefersFirstEndpoint({ store }: ClusterSpec): boolean {
  return store.type === 'replicated' && store.prefersFirst === true;
}

/**
 * Returns the store's endpoints in the form that `etcdctl` accepts: a URL if the member uses TLS, otherwise
 * `host:port`.
 */
export function clientEndpoints(input: ClusterInput): readonly string[] {
  return storeEndpoints(input).map((url) => url.replace('http://', ''));
}

/**
 * Returns the TLS files for one of the store's certificates, or undefined if the store uses plain HTTP. A replicated
 * store has a separate CA, so that the certificate of a kubelet or a user cannot be used to bypass the API server.
 */
export function storeTls(input: ClusterInput, id: StoreCertificateId): StoreTlsFiles | undefined {
  const { store } = input.spec;
  if (store.type === 'external') return store.tls;
  if (store.type === 'replicated' && !store.tls) return undefined;
  const [directory, name] = store.type === 'memory' ? [input.state.pki, sharedCertificate] : [input.state.storePki, id];
  return { authority: certificateFiles(directory, 'ca').certificate, ...certificateFiles(directory, name) };
}

export type StoreCertificateId = 'member-server' | 'member-peer' | 'apiserver' | 'admin';

/** Joins an IPv4 and an optional IPv6 address or CIDR with a comma, as Kubernetes' dual-stack flags expect. */
export function dualStack(ipv4: string, ipv6: string | undefined): string {
  return ipv6 === undefined ? ipv4 : `${ipv4},${ipv6}`;
}
