/** The vocabulary of plans: what a catalog entry is given and returns, and the addresses and files that several of them need. */
import { join } from 'node:path';
import type { AddonSwitch } from '@flotilla/api';
import type { ManagedComponent } from '../manager/component-manager.ts';
import type { Outputs } from '../manager/component.ts';
import { type CertificateFiles, type CertificateSpec, certificateFiles } from '../pki/cluster-certificates.ts';
import { type ClusterSpec, type Machine, type StoreTlsFiles, loopback } from '../spec.ts';
import type { StateDirectory } from '../state/state-directory.ts';

/** Members and kubelets reject data that was written under another id. */
export const clusterIdOf = ({ name, firstName = name }: ClusterSpec): string => `flotilla-${firstName}`;

export interface ClusterInput<Spec extends ClusterSpec = ClusterSpec> {
  readonly spec: Spec;
  readonly state: StateDirectory;
  /** Outputs of the components that are ready. An option that needs a missing output stays unset: its component is still waiting. */
  readonly outputs: Outputs;
}

export interface PlanInput<Spec extends ClusterSpec = ClusterSpec> extends ClusterInput<Spec> {
  readonly machine: Machine;
  /** Identities and certificates that all catalog entries ask for. */
  readonly identities: readonly Identity[];
  readonly certificates: readonly CertificateSpec[];
}

/** A user of the API server. It gets a credential and a kubeconfig. */
export interface Identity {
  /** Names its files. */
  readonly id: string;
  readonly user: string;
  readonly group?: string;
  /** Whether it connects from the nodes' network.  */
  readonly onNode?: boolean;
}

/** One instance of a component on one machine. `ManagedComponent` explains the dependencies. */
export interface Planned<Options> {
  /** Default: its kind. */
  readonly name?: string;
  readonly options: Options;
  readonly waitsFor?: readonly string[];
  readonly uses?: readonly string[];
  /** Default: 0. */
  readonly stopGraceMs?: number;
  /** The user's extra flags for a daemon. */
  readonly argv?: readonly string[];
  /** Arguments of `nsenter`, if a daemon runs in other namespaces. It then has a process of its own. */
  readonly enter?: readonly string[] | undefined;
  /** `host:port`, for progress messages. */
  readonly serves?: string;
}

/** Everything that is needed to run one instance of a component. It is plain data. */
export interface ComponentPlan extends ManagedComponent, Pick<Planned<object>, 'options' | 'enter' | 'serves'> {
  readonly argv: readonly string[];
  readonly isDaemon: boolean;
  /** It runs only while this add-on is enabled, and no start waits for it. */
  readonly addon?: AddonSwitch | undefined;
  /** It runs only while another component demands it, and no start waits for it. */
  readonly runsOnDemand?: true;
  /** A plan that differs only in this restarts its component. */
  readonly generation: number;
  readonly placement: 'in-process' | 'process';
  readonly logFile: string | undefined;
}

/**
 * Dependencies of a daemon that is a client of the API server. The load balancer holds its connections until an API
 * server answers, so its code loads while the members elect a leader. Once the pods have stopped, stopping takes under 3 s:
 * these get 1.9 s, and API servers and members get 400 ms each.
 */
export const apiClient = {
  waitsFor: ['kubeconfigs', 'api-load-balancer'],
  uses: ['apiserver'],
  stopGraceMs: 1_900,
};

/** Dependencies of a component that uses the administrator's client from its start. */
export const adminClient = { waitsFor: ['admin', 'apiserver', 'api-load-balancer'] };

/** For a component whose start must be awaited at shutdown, because it would leave files or processes behind. */
export const finishesItsStart = { stopGraceMs: 10_000 };

export const admin: Identity = { id: 'admin', user: 'flotilla-admin', group: 'system:masters' };

export function componentKubeconfigPath({ state }: ClusterInput, { id }: Identity): string {
  return id === admin.id ? state.kubeconfig : state.kubeconfigOf(id);
}

/** The files of a certificate of the cluster's CA; `ca` is that CA itself. */
export function clusterCertificateFiles({ state }: ClusterInput, id: string): CertificateFiles {
  return certificateFiles(state.pki, id);
}

/**
 * The options that make a daemon serve its metrics, if the spec gives it a port.
 * @param serving the id of its serving certificate. Default: it signs one itself.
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

/** With `authentication: 'tokens'`: the one certificate of all servers, and the file of all tokens. */
export const sharedCertificate = 'shared';
export const tokenFile = ({ state }: ClusterInput): string => join(state.pki, 'tokens.csv');

/** The ports of the machine's components, such as `6443/TCP`. No load balancer gets them. */
export function componentPorts({ server, worker }: Machine): readonly string[] {
  const ports = [server?.apiServer?.port, server?.member?.clientPort, server?.member?.peerPort, worker?.kubeletPort];
  return ports.flatMap((port) => (port === undefined ? [] : `${port}/TCP`));
}

/** The URL in kubeconfigs: the API load balancer's, or else that of the first API server. */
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

/** The client URLs of the store. Those of the spec's own members come first. */
export function storeEndpoints({ spec, outputs }: ClusterInput): readonly string[] {
  if (spec.store.type === 'external') return spec.store.endpoints;
  if (spec.store.type === 'memory') return outputs.storeEndpoints ?? [];
  const { otherMembers = [] } = spec.store;
  return spec.machines.flatMap(({ address: own, server }) => {
    const member = server?.member;
    return member ? [own, ...otherMembers].map((address) => memberUrl(spec, { address }, member.clientPort)) : [];
  });
}

/** Whether clients stay with the first of `storeEndpoints` while it serves. A learner does not serve. */
export function prefersFirstEndpoint({ store }: ClusterSpec): boolean {
  return store.type === 'replicated' && store.prefersFirst === true;
}

/** As `etcdctl` takes them: a URL if the member speaks TLS, else `host:port`. */
export function clientEndpoints(input: ClusterInput): readonly string[] {
  return storeEndpoints(input).map((url) => url.replace('http://', ''));
}

/**
 * TLS files for the store; undefined if it speaks plain HTTP. A replicated store has a CA of its own, so that no
 * kubelet's or user's certificate can bypass the API server.
 */
export function storeTls(input: ClusterInput, id: StoreCertificateId): StoreTlsFiles | undefined {
  const { store } = input.spec;
  if (store.type === 'external') return store.tls;
  if (store.type === 'replicated' && !store.tls) return undefined;
  const [directory, name] = store.type === 'memory' ? [input.state.pki, sharedCertificate] : [input.state.storePki, id];
  return { authority: certificateFiles(directory, 'ca').certificate, ...certificateFiles(directory, name) };
}

export type StoreCertificateId = 'member-server' | 'member-peer' | 'apiserver' | 'admin';

/** Joins an address or range of each IP family, as Kubernetes' flags take them. */
export function dualStack(ipv4: string, ipv6: string | undefined): string {
  return ipv6 === undefined ? ipv4 : `${ipv4},${ipv6}`;
}
