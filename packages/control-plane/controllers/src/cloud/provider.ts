/**
 * The seam to the infrastructure that a cluster runs on, after Kubernetes' `cloudprovider.Interface`. A provider offers either or both of two parts,
 * and the controller of an absent part does nothing. Providers never write to the API server: the controllers do.
 *
 * A call that fails is repeated, and a new leader repeats calls that have succeeded. So every call must be idempotent. The leader's fence
 * does not cover these calls.
 */
import type { EndpointSlice, Node, Service, coreV1 } from '@flotilla/api';

export interface CloudProvider {
  readonly instances?: Instances;
  /** Called at the start of each term. */
  loadBalancers?(cluster: ClusterView): LoadBalancers;
}

/** The controllers' caches, which show every write of earlier leaders. */
export interface ClusterView {
  readonly services: () => readonly Service[];
  readonly slicesOf: (service: Service) => readonly EndpointSlice[];
}

/** The machine behind a node. */
export interface Instance {
  /** `<provider>://<the provider's name for the machine>`. */
  readonly providerId: string;
  readonly type?: string;
  readonly region?: string;
  readonly zone?: string;
}

export interface Instances {
  describe(node: Node, signal: AbortSignal): Promise<Instance>;
  /** `gone` deletes the node, so a provider that is not sure must throw. */
  stateOf(node: Node, signal: AbortSignal): Promise<'running' | 'shutDown' | 'gone'>;
}

/** A load balancer is identified by its Service's key, `namespace/name`. Calls are serialized. */
export interface LoadBalancers {
  /** Lists only this cluster's load balancers: any that no Service needs is deleted. */
  list(signal: AbortSignal): Promise<readonly string[]>;
  /** Creates or updates the load balancer that targets these nodes. @returns the addresses at which clients reach it. */
  ensure(service: Service, nodes: readonly Node[], signal: AbortSignal): Promise<readonly coreV1.LoadBalancerIngress[]>;
  remove(key: string, signal: AbortSignal): Promise<void>;
  /** Whether the Service's addresses can change by themselves, so that `ensure` is repeated periodically. Default: false. */
  needsResync?(service: Service): boolean;
  /**
   * Whether this provider has written the Service's status, and not another controller. Only a provider that can tell may be switched
   * off with `loadBalancers: none`.
   */
  ownsStatus?(service: Service, nodes: readonly Node[]): boolean;
}
