/** Defines the interface of daemons, and starts one with the options from its plan, its config file and its flags. */
import { type Clock } from '../time/clock.ts';
import { type LogLevel, type Logger, logLevels } from '../observability/logger.ts';
import { OperatingError } from '../errors.ts';
import { type OptionTable, type OptionValues, parseOptions } from '../config/options.ts';
import { type Running } from '../async/task-group.ts';
import type { Accept } from './hand-over.ts';

/** A server that runs as `flotilla NAME`, or inside its supervisor's process. Its options are the values of its flags. */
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
  start(options: OptionValues<Table>, context: DaemonContext): Promise<StartedDaemon>;
  /**
   * Converts the daemon's config file to flags of the form `--name=value`. A later flag overrides an earlier one, and
   * command-line flags override all of them.
   */
  configFlags?(options: OptionValues<Table>, context: DaemonContext): Promise<readonly string[]>;
  /** Tunes V8 for this daemon. Called once the daemon is ready, and only if it runs as a separate process. */
  readonly tuneProcess?: () => void;
}

export interface DaemonContext {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  /** Creates the component's logger. Default level: `info`. */
  readonly logger: (level?: LogLevel) => Logger;
  /** The file to which the logger appends. Default: it writes to the output of this process. */
  readonly logFile?: string | undefined;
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

export interface StartedDaemon extends Running {
  /** Resolves when the component is ready. Absent if the component is ready as soon as `start` returns. */
  readonly ready?: Promise<void> | undefined;
  /** How many milliseconds the component's options allow for a graceful shutdown. Default: 0. */
  readonly shutdownMs?: number | undefined;
  /**
   * Finishes the daemon's work gracefully, without a time limit. Called before `close` when the daemon's process is
   * stopped by a signal.
   */
  readonly prepareToClose?: (() => Promise<void>) | undefined;
  /** Present in a daemon to which its parent process hands connections. */
  readonly accept?: Accept | undefined;
  /** Values that the plans of other components need, such as the `host:port` that an API server has bound. */
  readonly outputs?: Readonly<Record<string, string>> | undefined;
}

export interface DaemonInput {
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
 * Starts a daemon with its options merged from the plan, its config file and the flags. Errors from its `start` are
 * rethrown.
 * @throws OperatingError `INVALID_OPTIONS` if the options or flags are invalid
 */
export async function startDaemon(daemon: Daemon, input: DaemonInput, context: DaemonContext): Promise<StartedDaemon> {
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
  { options, argv }: DaemonInput,
  env: DaemonContext['env'],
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
