/** The spec of a local cluster: a `ClusterSpec` with the settings of the components that only `flotilla up` has. */
import { OperatingError } from '@flotilla/base';
import type { ApiLoadBalancerSpec, ClusterSpec } from '@flotilla/cluster';
import type { ConfiguredNames } from '@flotilla/dns';

export interface LocalSpec extends ClusterSpec {
  readonly runtime: NonNullable<ClusterSpec['runtime']>;
  readonly apiLoadBalancer: ApiLoadBalancerSpec;
  readonly localhost: LocalhostSpec;
  /** Present with the sandbox runtime. The workers are then network namespaces inside the cluster namespaces. */
  readonly sandbox?: SandboxSpec | undefined;
  /** Names of the nodes that were added to the running cluster, whose namespaces were created without them. */
  readonly lateNodes: readonly string[];
}

/** How the user's machine and the cluster reach each other. */
export interface LocalhostSpec {
  readonly ingressAddress: string;
  /** The ingress controller's address inside the cluster namespaces. */
  readonly podIngressAddress: string;
  /** The ingress controller's ports at 127.0.0.1. */
  readonly ingressPorts: { readonly http: number; readonly https: number };
  /** The address of `host.flotilla.internal` inside the cluster namespaces, and the ports that lead from there to localhost. */
  readonly hostAccess: { readonly address: string; readonly ports: readonly number[] };
  /** The names that pods resolve otherwise than the machine does. */
  readonly names: ConfiguredNames;
}

/** The network between the nodes. */
export interface SandboxSpec {
  /** The nodes' default gateway, and the prefix length of their network. */
  readonly gateway: { readonly address: string; readonly prefixLength: number };
  /** Present in a dual-stack cluster. `gateway` is in CIDR notation. */
  readonly ipv6?: { readonly gateway: string; readonly serviceCidr: string };
  /** Absent if the cluster has no DNS server. */
  readonly dns?: ClusterDns;
}

export interface ClusterDns {
  /** ClusterIP of the Service `kube-dns`. */
  readonly address: string;
  /** Addresses of the DNS servers behind it. */
  readonly servers: readonly string[];
}

/** The port at which nodes and pods reach the API at the address of their gateway. */
export const gatewayApiPort = 6443;

/** The cluster namespaces can't be created on this machine. */
export class SandboxUnavailableError extends OperatingError {
  readonly reason: string;
  /** Advice for the user. */
  readonly remedy: string;

  constructor({ reason, remedy }: { readonly reason: string; readonly remedy: string }) {
    super('SANDBOX_UNAVAILABLE', `a trial pod did not start: ${reason}; ${remedy}`);
    this.reason = reason;
    this.remedy = remedy;
  }
}
