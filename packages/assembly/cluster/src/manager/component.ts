/**
 * Defines the interfaces of components and daemons, and starts them. A component is started from typed options. A
 * daemon is a component that can also be run from the command line.
 */
import type { Server } from 'node:net';
import type { AddonSwitch } from '@flotilla/api';
import type { ApiClient, ApiClientOptions } from '@flotilla/api-client';
import {
  type Clock,
  type DialTarget,
  type LogLevel,
  type Logger,
  type NetworkAccess,
  OperatingError,
  type OptionTable,
  type OptionValues,
  type Running,
  logLevels,
  parseOptions,
} from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import type { Acceptor } from '@flotilla/network';
import type { IngressRoutes, NetworkNode } from '@flotilla/runtime';
import type { Accept } from './hand-over.ts';

/** A component that always runs in the supervisor's process. */
export interface Component<Options> {
  /**
   * Starts the component.
   * @throws OperatingError with advice for the user if the component cannot start
   */
  start(options: Options, context: ComponentContext): Promise<Started>;
}

/** A component that can run as a separate process with `flotilla NAME`. Its options are the values of its flags. */
export interface Daemon<Table extends OptionTable = OptionTable> {
  readonly flags: Table;
  /** Prefix of the environment variables that can be used instead of flags. Default: the environment is not read. */
  readonly envPrefix?: string;
  /** The output of `--version`. Default: the daemon has no such flag. */
  readonly version?: string;
  /**
   * Starts the daemon.
   * @throws OperatingError with advice for the user if the daemon cannot start
   */
  start(options: OptionValues<Table>, context: ComponentContext): Promise<StartedDaemon>;
  /**
   * Converts the daemon's config file to flags of the form `--name=value`. A later flag overrides an earlier one, and
   * command-line flags override all of them.
   */
  configFlags?(options: OptionValues<Table>, context: ComponentContext): Promise<readonly string[]>;
  /** Tunes V8 for this daemon. Called once the daemon is ready, and only if it runs as a separate process. */
  readonly tuneProcess?: () => void;
}

export type AnyComponent = Daemon | Component<never>;

/**
 * The type of the options that a plan can pass to a component. A daemon's options are all optional, because its flags
 * have defaults.
 */
export type OptionsOf<C> =
  C extends Daemon<infer Table> ? Partial<OptionValues<Table>> : C extends Component<infer Options> ? Options : never;

export interface ComponentContext {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  /** Creates the component's logger. Default level: `info`. */
  readonly logger: (level?: LogLevel) => Logger;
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
  /**
   * Makes the supervisor start or stop a daemon that runs on demand. The request stays in effect even after the
   * component that made it has stopped.
   */
  readonly setDemand?: ((demand: Demand) => void) | undefined;
}

/** A request to start or stop an on-demand daemon, which is one that runs only while another component needs it. */
export interface Demand {
  readonly kind: string;
  readonly isNeeded: boolean;
}

/** The result of starting a component. A component that only performs a one-time job has no `close`. */
export interface Started extends Partial<Running> {
  /** Resolves when the component is ready. Absent if the component is ready as soon as `start` returns. */
  readonly ready?: Promise<void> | undefined;
  /** How many milliseconds the component's options allow for a graceful shutdown. Default: 0. */
  readonly shutdownMs?: number | undefined;
  /**
   * Finishes the daemon's work gracefully, without a time limit. Called before `close` when the daemon's process is
   * stopped by a signal.
   */
  readonly prepareToClose?: (() => Promise<void>) | undefined;
  /** Resolves when the component has renewed the cluster's certificates on disk. */
  readonly renewed?: Promise<void> | undefined;
  /**
   * Registers a listener that is called when the cluster's add-on settings are first read and after each change.
   * Register only one listener.
   */
  readonly followAddons?: ((listener: (isEnabled: (addon: AddonSwitch) => boolean) => void) => void) | undefined;
  /** Present in a daemon to which its parent process hands connections. */
  readonly accept?: Accept | undefined;
  readonly outputs?: Outputs | undefined;
  readonly shared?: Shared | undefined;
}

export type StartedDaemon = Started & Running;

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

export interface ComponentInput {
  /**
   * The options from the component's plan. If they are set, environment variables are ignored, so that an `ETCD_`
   * variable meant for another etcd cannot affect the store members.
   */
  readonly options?: object | undefined;
  /**
   * Command-line flags. They override `options`, except that a list flag with `addsToPlan` is appended to the planned
   * list.
   */
  readonly argv: readonly string[];
}

/**
 * Starts a component or a daemon. Errors from its `start` are rethrown.
 * @throws OperatingError `INVALID_OPTIONS` if the options or flags are invalid
 */
export async function startComponent(
  component: AnyComponent,
  input: ComponentInput,
  context: ComponentContext,
): Promise<Started> {
  // The cast is safe because the catalog's types check the plan's options against the component's type.
  if (!('flags' in component)) return await component.start(input.options as never, context);
  return await startDaemon(component, input, context);
}

/**
 * Starts a daemon with its options merged from the plan, its config file and the flags. Errors from its `start` are
 * rethrown.
 * @throws OperatingError `INVALID_OPTIONS` if the options or flags are invalid
 */
export async function startDaemon(
  daemon: Daemon,
  input: ComponentInput,
  context: ComponentContext,
): Promise<StartedDaemon> {
  const given = daemonOptions(daemon, input, context.env);
  if (!daemon.configFlags) return await daemon.start(given, context);
  const configured = await daemon.configFlags(given, context);
  const isOverridden = (flag: string, index: number): boolean =>
    hasFlag([...configured.slice(index + 1), ...input.argv], flagNameOf(flag));
  const argv = [...configured.filter((flag, index) => !isOverridden(flag, index)), ...input.argv];
  return await daemon.start(daemonOptions(daemon, { ...input, argv }, context.env), context);
}

const flagNameOf = (word: string): string => word.replace(/^--?|=.*/gs, '');

const hasFlag = (argv: readonly string[], name: string): boolean =>
  argv.some((word) => word.startsWith('-') && flagNameOf(word) === name);

/**
 * Merges a daemon's defaults, planned options and flags into its final options.
 * @throws OperatingError `INVALID_OPTIONS` if an option is unknown or invalid
 */
export function daemonOptions<Table extends OptionTable>(
  { flags: table, envPrefix }: Pick<Daemon<Table>, 'flags' | 'envPrefix'>,
  { options, argv }: ComponentInput,
  env: ComponentContext['env'],
): OptionValues<Table> {
  if (!options) return parseOptions(table, { argv, env, ...(envPrefix !== undefined && { envPrefix }) });
  const values: Record<string, unknown> = parseOptions(table, { argv, env: {} });
  for (const [name, value] of Object.entries(options) as [string, unknown][]) {
    const option = Object.hasOwn(table, name) ? table[name] : undefined;
    if (!option) throw new OperatingError('INVALID_OPTIONS', `unknown option "${name}"`);
    if (value === undefined) continue;
    if (!hasKind(value, option.kind)) {
      const article = option.kind === 'integer' ? 'an' : 'a';
      throw new OperatingError('INVALID_OPTIONS', `"${name}" must be ${article} ${option.kind}`);
    }
    if (!hasFlag(argv, name)) values[name] = value;
    else if (option.kind === 'list' && option.addsToPlan) values[name] = [value, values[name]].flat();
  }
  return values as OptionValues<Table>;
}

function hasKind(value: unknown, kind: OptionTable[string]['kind']): boolean {
  if (kind === 'list') return Array.isArray(value) && value.every((entry) => typeof entry === 'string');
  return kind === 'integer' ? Number.isSafeInteger(value) : typeof value === kind;
}

export const logLevelOption = {
  kind: 'string',
  default: 'info',
  placeholder: 'LEVEL',
  help: `Minimum log level: ${logLevels.join(', ')}`,
  check: (value: string) => (isLogLevel(value) ? undefined : `"${value}" is not one of ${logLevels.join(', ')}`),
} as const;

function isLogLevel(value: string): value is LogLevel {
  return logLevels.some((level) => level === value);
}

/**
 * Parses the value of `--log-level`.
 * @throws OperatingError `INVALID_OPTIONS` if the value is not a log level
 */
export function parseLogLevel(value: string): LogLevel {
  if (!isLogLevel(value)) throw new OperatingError('INVALID_OPTIONS', `--log-level: "${value}" is not a log level`);
  return value;
}
