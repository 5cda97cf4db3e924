/**
 * Defines the interface of components, and starts them. A component is started from typed options. A daemon is a
 * component that can also be run from the command line.
 */
import type { Server } from 'node:net';
import type { AddonSwitch } from '@flotilla/api';
import type { ApiClient, ApiClientOptions } from '@flotilla/api-client';
import { type DialTarget, type NetworkAccess, type OptionValues } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import {
  type Acceptor,
  type Daemon,
  type DaemonContext,
  type DaemonInput,
  type StartedDaemon,
  startDaemon,
} from '@flotilla/base/daemon';
import type { IngressRoutes, NetworkNode } from '@flotilla/runtime';

/** A component that always runs in the supervisor's process. */
export interface Component<Options> {
  /**
   * Starts the component.
   * @throws OperatingError with advice for the user if the component cannot start
   */
  start(options: Options, context: ComponentContext): Promise<Started>;
}

export type AnyComponent = Daemon | Component<never>;

/**
 * The type of the options that a plan can pass to a component. A daemon's options are all optional, because its flags
 * have defaults.
 */
export type OptionsOf<C> =
  C extends Daemon<infer Table> ? Partial<OptionValues<Table>> : C extends Component<infer Options> ? Options : never;

export interface ComponentContext extends DaemonContext {
  /** Objects shared by other components in the same process. Empty if the daemon runs as a separate process. */
  readonly shared: Shared;
  /**
   * Returns an object that hands connections to the named daemon, which must run under the same supervisor. Returns
   * undefined if that daemon is not ready.
   */
  readonly acceptorOf?: ((name: string) => Acceptor | undefined) | undefined;
  /**
   * Shows the user of a local cluster what the component is stuck on. Pass a sentence without a final period, or
   * undefined once the problem is resolved.
   */
  readonly onProblem?: ((problem: string | undefined) => void) | undefined;
}

/** The result of starting a component. A component that only performs a one-time job has no `close`. */
export interface Started extends Partial<Omit<StartedDaemon, 'outputs'>> {
  /** Resolves when the component has renewed the cluster's certificates on disk. */
  readonly renewed?: Promise<void> | undefined;
  /**
   * Registers a listener that is called when the cluster's add-on settings are first read and after each change.
   * Register only one listener.
   */
  readonly followAddons?: ((listener: (isEnabled: (addon: AddonSwitch) => boolean) => void) => void) | undefined;
  readonly outputs?: Outputs | undefined;
  readonly shared?: Shared | undefined;
}

/**
 * Values that are known only after a component has started. They can be used in the plans of the components that wait
 * for it.
 */
export interface Outputs {
  /** Client URLs of the in-memory store. */
  readonly storeEndpoints?: readonly string[];
  /** `host:port` that an API server has bound. */
  readonly apiServerAddress?: string;
  readonly namespaces?: NamespacesOutput;
}

export interface NamespacesOutput {
  /** PID of the init process of the cluster namespaces. */
  readonly pid: number;
  /** Whether the nodes can write nftables rules. */
  readonly hasNftables: boolean;
  /** Socket of the HTTP CONNECT proxy through which kubelets reach image registries. */
  readonly registryProxy: string;
  /** The `nsenter` arguments for entering the network namespace that connects the nodes. */
  readonly enterGateway: readonly string[];
  /** Returns the `nsenter` arguments for entering a node's network namespace. */
  readonly enterNode: (name: string) => readonly string[];
}

/** Live objects that a component shares with the components in the same process that depend on it. */
export interface Shared {
  readonly admin?: AdminClients;
  readonly clusterNetwork?: {
    /** Opens connections to pods and nodes. */
    readonly access: NetworkAccess;
    /** The listener inside the cluster namespaces through which nodes and pods reach the API server. */
    readonly apiListener: Server;
    /** Opens a listener in the network namespace in which the API servers make their outgoing connections. */
    listen(target: DialTarget): Promise<Server>;
    /** Describes what pods cannot do on this machine and how to fix that, as a sentence without a final period. */
    readonly limitation: string | undefined;
    /** Creates the network of each given node that does not have one yet. */
    addNodes(nodes: readonly NetworkNode[]): Promise<void>;
    /** Replaces the nodes' routes to Service ranges. */
    routeServiceCidrs(cidrs: readonly string[]): Promise<void>;
    /**
     * Adds rules that let pods reach the ingress controller, which listens on loopback addresses. Does nothing if
     * nftables is unavailable.
     */
    routeIngress(routes: IngressRoutes): Promise<void>;
  };
}

/** Clients with the administrator's credentials. */
export interface AdminClients {
  /** The API server's URL and the credentials. The object is replaced when the certificates are renewed. */
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  readonly api: ApiClient;
  /** The store client. It is replaced by a new client when the certificates are renewed. */
  readonly etcd: EtcdClient;
  /** The client endpoint of each store member. */
  readonly endpoints: readonly string[];
}

/**
 * Returns a value that one of the component's dependencies should have provided.
 * @throws Error if the value is missing because the component's plan does not wait for its provider
 */
export function requireProvided<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`${what} is missing: the component must wait for its provider`);
  return value;
}

export function adminApi({ shared }: ComponentContext): ApiClient {
  return requireProvided(shared.admin, "the administrator's client").api;
}

/**
 * Starts a component or a daemon. Errors from its `start` are rethrown.
 * @throws OperatingError `INVALID_OPTIONS` if the options or flags are invalid
 */
export async function startComponent(
  component: AnyComponent,
  input: DaemonInput,
  context: ComponentContext,
): Promise<Started> {
  // The cast is safe because the catalog's types check the plan's options against the component's type.
  if (!('flags' in component)) return await component.start(input.options as never, context);
  return await startDaemon(component, input, context);
}
