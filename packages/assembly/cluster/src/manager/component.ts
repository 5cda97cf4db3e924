/** A component is a function from typed options to something that runs. A daemon can also be run from the command line. */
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
import type { EtcdClient } from '@flotilla/etcd-client';
import type { Acceptor } from '@flotilla/network';
import type { IngressRoutes, NetworkNode } from '@flotilla/runtime';
import type { Accept } from './hand-over.ts';

/** A component that always runs in the supervisor's process. */
export interface Component<Options> {
  /** @throws OperatingError whose message says what to do */
  start(options: Options, context: ComponentContext): Promise<Started>;
}

/** A component that can have a process of its own: `flotilla NAME`. Its options are the values of its flags. */
export interface Daemon<Table extends OptionTable = OptionTable> {
  readonly flags: Table;
  /** Prefix of the environment variables that stand in for flags. Default: the environment is not read. */
  readonly envPrefix?: string;
  /** @throws OperatingError whose message says what to do */
  start(options: OptionValues<Table>, context: ComponentContext): Promise<StartedDaemon>;
  /** Returns the flags that a config file stands for, as `--name=value`. A later one overrides an earlier one, and the command line overrides all. */
  configFlags?(options: OptionValues<Table>, context: ComponentContext): Promise<readonly string[]>;
  /** Tunes V8. Called once the daemon serves, and only if it has a process of its own. */
  readonly tuneProcess?: () => void;
}

export type AnyComponent = Daemon | Component<never>;

/** The options that a plan may give a component. A daemon's have defaults. */
export type OptionsOf<C> =
  C extends Daemon<infer Table> ? Partial<OptionValues<Table>> : C extends Component<infer Options> ? Options : never;

export interface ComponentContext {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  /** Creates the component's logger. Default level: `info`. */
  readonly logger: (level?: LogLevel) => Logger;
  /** Empty in a daemon's own process. */
  readonly shared: Shared;
  /** Finds a daemon of the same supervisor by name. Undefined unless it is ready. */
  readonly acceptorOf?: ((name: string) => Acceptor | undefined) | undefined;
  /** Tells the user of a local cluster what is stuck, as a sentence without a full stop; undefined when it no longer is. */
  readonly onProblem?: ((problem: string | undefined) => void) | undefined;
  /** Makes the supervisor start or stop a daemon that runs on demand. The demand outlives the component that has set it. */
  readonly setDemand?: ((demand: Demand) => void) | undefined;
}

/** Whether the daemon of a catalog entry with `runsOnDemand` should run. */
export interface Demand {
  readonly kind: string;
  readonly isNeeded: boolean;
}

/** A component that has started. One that only did a job has nothing to close. */
export interface Started extends Partial<Running> {
  /** Resolves when the component serves. Absent if it already does. */
  readonly ready?: Promise<void> | undefined;
  /** Time that its options allow for a graceful shutdown. Default: 0. */
  readonly shutdownMs?: number | undefined;
  /** Ends the daemon's work gracefully, however long that takes. Called before `close` when a signal stops its process. */
  readonly prepareToClose?: (() => Promise<void>) | undefined;
  /** Resolves when it has replaced the cluster's certificates on disk. */
  readonly renewed?: Promise<void> | undefined;
  /** Calls the listener once the cluster's add-on settings are known, and after each change. Call it only once. */
  readonly followAddons?: ((listener: (isEnabled: (addon: AddonSwitch) => boolean) => void) => void) | undefined;
  /** Present in a daemon to which its parent process hands connections. */
  readonly accept?: Accept | undefined;
  readonly outputs?: Outputs | undefined;
  readonly shared?: Shared | undefined;
}

export type StartedDaemon = Started & Running;

/** Data that is known only once a component runs. The plans of the components that wait for it may use it. */
export interface Outputs {
  /** Client URLs of the in-memory store. */
  readonly storeEndpoints?: readonly string[];
  /** `host:port` that an API server has bound. */
  readonly apiServerAddress?: string;
  readonly namespaces?: NamespacesOutput;
}

export interface NamespacesOutput {
  /** The init process of the cluster namespaces. */
  readonly pid: number;
  /** Whether the nodes can write rules of nftables. */
  readonly hasNftables: boolean;
  /** Socket of the HTTP CONNECT proxy through which kubelets reach image registries. */
  readonly registryProxy: string;
  /** Arguments of `nsenter` for the network between the nodes. */
  readonly enterGateway: readonly string[];
  /** Returns the arguments of `nsenter` for a node's network. */
  readonly enterNode: (name: string) => readonly string[];
}

/** Live objects that a component lends to those in its process that wait for it. */
export interface Shared {
  readonly admin?: AdminClients;
  readonly clusterNetwork?: {
    /** Dials pods and nodes. */
    readonly access: NetworkAccess;
    /** The listener inside the cluster namespaces at which nodes and pods reach the API. */
    readonly apiListener: Server;
    /** Listens in the network from which the API servers dial. */
    listen(target: DialTarget): Promise<Server>;
    /** A limit on pods on this machine, with its remedy, as a sentence without a full stop. */
    readonly limitation: string | undefined;
    /** Creates the networks of those nodes that have none yet. */
    addNodes(nodes: readonly NetworkNode[]): Promise<void>;
    /** Replaces the nodes' routes to Service ranges. */
    routeServiceCidrs(cidrs: readonly string[]): Promise<void>;
    /** Lets pods reach the ingress controller at its loopback addresses. It does nothing without nftables. */
    routeIngress(routes: IngressRoutes): Promise<void>;
  };
}

/** Clients with the administrator's credentials. */
export interface AdminClients {
  /** Another object after the certificates have been renewed. */
  readonly access: Pick<ApiClientOptions, 'server' | 'tls' | 'token'>;
  readonly api: ApiClient;
  /** Another client after the certificates have been renewed. */
  readonly etcd: EtcdClient;
  /** The client address of each member. */
  readonly endpoints: readonly string[];
}

/** Returns a value that a component's dependencies have provided. @throws Error if its plan does not wait for them */
export function requireProvided<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`${what} is missing: the component must wait for its provider`);
  return value;
}

export function adminApi({ shared }: ComponentContext): ApiClient {
  return requireProvided(shared.admin, "the administrator's client").api;
}

export interface ComponentInput {
  /** From a plan. With them, environment variables are not read: one that is meant for somebody's etcd must not reach our members. */
  readonly options?: object | undefined;
  /** Flags. They override `options`, except that a flag with `addsToPlan` adds to its list. */
  readonly argv: readonly string[];
}

/** @throws OperatingError `INVALID_OPTIONS`, and whatever the component throws */
export async function startComponent(
  component: AnyComponent,
  input: ComponentInput,
  context: ComponentContext,
): Promise<Started> {
  // The catalog has checked the plan's options against the component's type.
  if (!('flags' in component)) return await component.start(input.options as never, context);
  return await startDaemon(component, input, context);
}

/** @throws OperatingError `INVALID_OPTIONS`, and whatever the daemon throws */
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

/** Combines defaults, planned options and flags. @throws OperatingError `INVALID_OPTIONS` */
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

/** @throws OperatingError `INVALID_OPTIONS` */
export function parseLogLevel(value: string): LogLevel {
  if (!isLogLevel(value)) throw new OperatingError('INVALID_OPTIONS', `--log-level: "${value}" is not a log level`);
  return value;
}
