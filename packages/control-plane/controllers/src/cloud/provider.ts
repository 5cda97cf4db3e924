/**
 * The interface to the infrastructure that a cluster runs on, modeled on Kubernetes' `cloudprovider.Interface`. A
 * provider implements instances, load balancers or both, and the controllers for a missing part do nothing. Only
 * controllers write to the API server; providers never do.
 *
 * Every call must be idempotent, because failed calls are retried and a new leader repeats calls that already
 * succeeded. A deposed leader may still make these calls, because only its writes to the API server are rejected.
 */
import type { EndpointSlice, Node, Service, coreV1 } from '@flotilla/api';

export interface CloudProvider {
  readonly instances?: Instances;
  /**
   * Creates the provider's load balancer implementation. It is called each time the controller manager becomes the
   * leader.
   */
  loadBalancers?(cluster: ClusterView): LoadBalancers;
}

/** A provider's read access to the controllers' caches, which already reflect every write of earlier leaders. */
export interface ClusterView {
  readonly services: () => readonly Service[];
  readonly slicesOf: (service: Service) => readonly EndpointSlice[];
}

/** The cloud provider's description of the machine that a node runs on. */
export interface Instance {
  /** The machine's provider ID, in the form `<provider>://<the provider's name for the machine>`. */
  readonly providerId: string;
  readonly type?: string;
  readonly region?: string;
  readonly zone?: string;
}

export interface Instances {
  describe(node: Node, signal: AbortSignal): Promise<Instance>;
  /**
   * Returns the state of a node's machine. The result `gone` causes the Node to be deleted, so a provider that is
   * unsure must throw instead.
   */
  stateOf(node: Node, signal: AbortSignal): Promise<'running' | 'shutDown' | 'gone'>;
}

/**
 * Manages a provider's load balancers. Each is identified by its Service's key, `namespace/name`. Calls are never
 * concurrent.
 */
export interface LoadBalancers {
  /**
   * Returns the keys of the existing load balancers. It must list only those of this cluster, because any listed load
   * balancer that no Service needs is deleted.
   */
  list(signal: AbortSignal): Promise<readonly string[]>;
  /**
   * Creates or updates the Service's load balancer so that it targets the given nodes.
   * @returns the addresses at which clients reach the load balancer
   */
  ensure(service: Service, nodes: readonly Node[], signal: AbortSignal): Promise<readonly coreV1.LoadBalancerIngress[]>;
  remove(key: string, signal: AbortSignal): Promise<void>;
  /**
   * Returns true if the Service's addresses can change without any API change, in which case `ensure` is called
   * periodically. Default: false.
   */
  needsResync?(service: Service): boolean;
  /**
   * Returns true if this provider, and not another controller, wrote the Service's status. Only a provider that
   * implements this method can be switched off with `loadBalancers: none`.
   */
  ownsStatus?(service: Service, nodes: readonly Node[]): boolean;
}
