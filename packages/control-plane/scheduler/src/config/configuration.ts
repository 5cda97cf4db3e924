/**
 * Reads the scheduler's `--config` file, which is a Kubernetes KubeSchedulerConfiguration. An unsupported field that
 * would affect scheduling decisions must have the value at which it has no effect. Any other value is an error whose
 * message says what to do. Fields that only tune the kube-scheduler process are validated and then ignored.
 */
import { readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import {
  type Problem,
  type Schema,
  boolean,
  integer,
  list,
  optional,
  pathText,
  record,
  text,
} from '@flotilla/base/schema';
import { parse } from 'yaml';

/** A plugin that is enabled at an extension point, with its optional score weight. */
export interface EnabledPlugin {
  readonly name: string;
  readonly weight: number | undefined;
}

export interface PluginSet {
  readonly enabled: readonly EnabledPlugin[];
  /** The plugins to disable. The name `*` disables all default plugins. */
  readonly disabled: readonly { readonly name: string }[];
}

export const extensionPoints = [
  'preEnqueue',
  'queueSort',
  'preFilter',
  'filter',
  'postFilter',
  'preScore',
  'score',
  'reserve',
  'permit',
  'preBind',
  'bind',
  'postBind',
] as const;
export type ExtensionPoint = (typeof extensionPoints)[number];

export interface ProfileConfiguration {
  readonly schedulerName: string;
  readonly plugins: Readonly<Record<ExtensionPoint | 'multiPoint', PluginSet>>;
  readonly pluginConfig: readonly { readonly name: string; readonly args: unknown }[];
}

export interface SchedulerConfiguration {
  readonly profiles: readonly ProfileConfiguration[];
  readonly podInitialBackoffSeconds: number;
  readonly podMaxBackoffSeconds: number;
  /** The duration of the leader election lease, in seconds. If undefined, the command-line flag applies. */
  readonly leaseDurationSeconds: number | undefined;
  /** The name of the leader election and of its Lease in kube-system. Undefined if leader election is disabled. */
  readonly election: string | undefined;
  /** The path from `clientConnection.kubeconfig`. The `--kubeconfig` flag overrides it. */
  readonly kubeconfig: string | undefined;
  /** The directory of the configuration file. The paths of custom plugins are resolved relative to it. */
  readonly directory: string;
}

const defaultElection = 'kube-scheduler';

const name = text(/./, 'a name');
const noPlugins: PluginSet = { enabled: [], disabled: [] };
const pluginSet: Schema<PluginSet> = optional(
  record({
    enabled: optional(
      list(record({ name, weight: optional(integer({ min: 0, max: 1_000_000 }), undefined) }), { min: 0, max: 256 }),
      [],
    ),
    disabled: optional(list(record({ name }), { min: 0, max: 256 }), []),
  }),
  noPlugins,
);
const anything: Schema<unknown> = (value) => value;

const pluginFields = Object.fromEntries(
  ['multiPoint', ...extensionPoints].map((point) => [point, pluginSet]),
) as Record<keyof ProfileConfiguration['plugins'], Schema<PluginSet>>;

const withoutPlugins = Object.fromEntries(
  ['multiPoint', ...extensionPoints].map((point) => [point, noPlugins]),
) as ProfileConfiguration['plugins'];

export const defaultProfileConfiguration: ProfileConfiguration = {
  schedulerName: 'default-scheduler',
  plugins: withoutPlugins,
  pluginConfig: [],
};

const everyNode: Schema<unknown> = (value, path, report) => {
  if (value === undefined || value === null || value === 0 || value === 100) return undefined;
  report(path, 'must not be set: every node is scored, which is faster than sampling');
  return undefined;
};
const noExtenders: Schema<unknown> = (value, path, report) => {
  if (value === undefined || value === null || (Array.isArray(value) && value.length === 0)) return undefined;
  report(path, 'are not supported; write a plugin and name its file under profiles[].plugins');
  return undefined;
};
const anyText = text(/^/, 'a text');
const anyNumber: Schema<unknown> = (value, path, report) => {
  if (typeof value !== 'number') report(path, 'must be a number');
  return value;
};
const duration: Schema<number> = (value, path, report) => {
  const match = /^(?:(\d+)m)?(?:(\d+)s)?$/.exec(typeof value === 'string' ? value : '');
  const seconds = Number(match?.[1] ?? 0) * 60 + Number(match?.[2] ?? 0);
  if (seconds === 0) report(path, 'must be a duration such as 15s');
  return seconds;
};

const schema = record({
  apiVersion: text(/^kubescheduler\.config\.k8s\.io\/v1$/, 'kubescheduler.config.k8s.io/v1'),
  kind: text(/^KubeSchedulerConfiguration$/, 'KubeSchedulerConfiguration'),
  profiles: optional(
    list<ProfileConfiguration>(
      record({
        schedulerName: optional(name, 'default-scheduler'),
        plugins: optional(record(pluginFields), withoutPlugins),
        pluginConfig: optional(list(record({ name, args: anything }), { min: 0, max: 256 }), []),
        percentageOfNodesToScore: everyNode,
      }) as Schema<ProfileConfiguration>,
      { min: 1, max: 64 },
    ),
    [defaultProfileConfiguration],
  ),
  podInitialBackoffSeconds: optional(integer({ min: 1, max: 86_400 }), 1),
  podMaxBackoffSeconds: optional(integer({ min: 1, max: 86_400 }), 10),
  percentageOfNodesToScore: everyNode,
  extenders: noExtenders,
  // `parallelism` is accepted but ignored, because scheduling cycles run one at a time on a single thread.
  parallelism: optional(integer({ min: 1, max: 1_000_000 }), 16),
  enableProfiling: optional(boolean, true),
  enableContentionProfiling: optional(boolean, true),
  delayCacheUntilActive: optional(boolean, false),
  clientConnection: optional(
    record({
      kubeconfig: optional(anyText, ''),
      acceptContentTypes: optional(anyText, ''),
      contentType: optional(anyText, ''),
      // `qps` and `burst` are accepted but ignored. The client has no rate limit, and relies on the API server's fair
      // queuing.
      qps: optional(anyNumber, undefined),
      burst: optional(anyNumber, undefined),
    }),
    undefined,
  ),
  leaderElection: optional(
    record({
      leaderElect: optional(boolean, true),
      leaseDuration: optional(duration, undefined),
      renewDeadline: optional(duration, undefined),
      retryPeriod: optional(duration, undefined),
      resourceLock: optional(text(/^leases$/, 'leases'), 'leases'),
      resourceName: optional(text(/^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/, 'the name of a Lease'), defaultElection),
      resourceNamespace: optional(text(/^kube-system$/, 'kube-system'), 'kube-system'),
    }),
    undefined,
  ),
});

/**
 * Reads and validates a KubeSchedulerConfiguration file.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem
 */
export async function readConfiguration(path: string): Promise<SchedulerConfiguration> {
  const problems: Problem[] = [];
  let document: unknown;
  try {
    document = parse(await readFile(path, 'utf8'));
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `${path}: ${errorMessageOf(error)}`);
  }
  const read = schema(document, [], (at, message) => problems.push({ path: at, message }));
  if (new Set(read.profiles.map(({ schedulerName }) => schedulerName)).size < read.profiles.length) {
    problems.push({ path: ['profiles'], message: 'must each have a unique schedulerName' });
  }
  if (read.podMaxBackoffSeconds < read.podInitialBackoffSeconds) {
    problems.push({ path: ['podMaxBackoffSeconds'], message: 'must not be less than podInitialBackoffSeconds' });
  }
  if (problems.length > 0) {
    const texts = problems.map((problem) => `${pathText(problem.path)} ${problem.message}`);
    throw new OperatingError('INVALID_OPTIONS', `${path}: ${texts.join('; ')}`);
  }
  const { profiles, podInitialBackoffSeconds, podMaxBackoffSeconds, leaderElection, clientConnection } = read;
  return {
    profiles,
    podInitialBackoffSeconds,
    podMaxBackoffSeconds,
    leaseDurationSeconds: leaderElection?.leaseDuration,
    election: leaderElection?.leaderElect === false ? undefined : (leaderElection?.resourceName ?? defaultElection),
    kubeconfig: clientConnection?.kubeconfig === '' ? undefined : clientConnection?.kubeconfig,
    directory: dirname(path),
  };
}

export const defaultConfiguration: SchedulerConfiguration = {
  profiles: [defaultProfileConfiguration],
  podInitialBackoffSeconds: 1,
  podMaxBackoffSeconds: 10,
  leaseDurationSeconds: undefined,
  election: defaultElection,
  kubeconfig: undefined,
  directory: '.',
};
