/**
 * Defines the spec of a local cluster: a `ClusterSpec` extended with the settings of the components that only
 * `flotilla up` runs.
 */
import { OperatingError } from '@flotilla/base';
import type { ApiLoadBalancerSpec, ClusterSpec } from '@flotilla/cluster';
import type { ConfiguredNames } from '@flotilla/dns';

export interface LocalSpec extends ClusterSpec {
  readonly runtime: NonNullable<ClusterSpec['runtime']>;
  readonly apiLoadBalancer: ApiLoadBalancerSpec;
  readonly localhost: LocalhostSpec;
  /**
   * The network between the nodes. Set only with the sandbox runtime, where each worker is a network namespace inside
   * the cluster namespaces.
   */
  readonly sandbox?: SandboxSpec | undefined;
  /**
   * The names of the nodes that were added while the cluster was running, after its Linux namespaces had been created.
   */
  readonly lateNodes: readonly string[];
}

/** How the user's machine and the cluster reach each other. */
export interface LocalhostSpec {
  readonly ingressAddress: string;
  /** The ingress controller's address inside the cluster namespaces. */
  readonly podIngressAddress: string;
  /** The ingress controller's ports at 127.0.0.1. */
  readonly ingressPorts: { readonly http: number; readonly https: number };
  /**
   * The address of `host.flotilla.internal` inside the cluster namespaces, and the ports that are forwarded from that
   * address to the machine's localhost.
   */
  readonly hostAccess: { readonly address: string; readonly ports: readonly number[] };
  /** The DNS names and zones that resolve differently for pods than for the user's machine. */
  readonly names: ConfiguredNames;
}

/** The network between the nodes. */
export interface SandboxSpec {
  /** The nodes' default gateway, and the prefix length of their network. */
  readonly gateway: { readonly address: string; readonly prefixLength: number };
  /** The IPv6 gateway, in CIDR notation, and the IPv6 Service CIDR. Set only in a dual-stack cluster. */
  readonly ipv6?: { readonly gateway: string; readonly serviceCidr: string };
  /** The addresses of the cluster DNS. Absent if the cluster has no DNS server. */
  readonly dns?: ClusterDns;
}

export interface ClusterDns {
  /** ClusterIP of the Service `kube-dns`. */
  readonly address: string;
  /** The addresses of the DNS servers that back the `kube-dns` Service. */
  readonly servers: readonly string[];
}

/** The port on the gateway's address at which nodes and pods reach the API server. */
export const gatewayApiPort = 6443;

/** Thrown if the cluster namespaces, which the sandbox runtime needs, cannot be created on this machine. */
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
