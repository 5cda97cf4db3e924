/**
 * Reads the scheduler's `--config` file, which is a Kubernetes KubeSchedulerConfiguration. An unsupported field that
 * would affect scheduling decisions must have the value at which it has no effect. Any other value is an error whose
 * message says what to do. Fields that only tune the kube-scheduler process are validated and then ignored.
 */
import { dirname } from 'node:path';
import {
  type Schema,
  anyNumber,
  anyText,
  anything,
  boolean,
  converted,
  integer,
  list,
  mapping,
  optional,
  text,
} from '@flotilla/base/schema';
import * as v from 'valibot';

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
  'podGroupPostFilter',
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
  mapping({
    enabled: optional(list(mapping({ name, weight: optional(integer(0, 1_000_000)) }), { min: 0, max: 256 }), []),
    disabled: optional(list(mapping({ name }), { min: 0, max: 256 }), []),
  }),
  noPlugins,
);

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

const everyNode = v.nullish(
  v.picklist([0, 100], 'must not be set: every node is scored, which is faster than sampling'),
);
const extendersMessage = 'are not supported; write a plugin and name its file under profiles[].plugins';
const noExtenders = v.nullish(v.pipe(v.array(anything, extendersMessage), v.empty(extendersMessage)));
const durationPattern = /^(?=.*[1-9])(?:(\d+)m)?(?:(\d+)s)?$/;
/** A duration in seconds. */
export const duration = converted(text(durationPattern, 'a duration such as 15s'), (value) => {
  const [, minutes = 0, seconds = 0] = durationPattern.exec(value) ?? [];
  return Number(minutes) * 60 + Number(seconds);
});

const schema = mapping({
  apiVersion: text(/^kubescheduler\.config\.k8s\.io\/v1$/, 'kubescheduler.config.k8s.io/v1'),
  kind: text(/^KubeSchedulerConfiguration$/, 'KubeSchedulerConfiguration'),
  profiles: optional(
    list<ProfileConfiguration>(
      mapping({
        schedulerName: optional(name, 'default-scheduler'),
        plugins: optional(mapping(pluginFields), withoutPlugins),
        pluginConfig: optional(list(mapping({ name, args: anything }), { min: 0, max: 256 }), []),
        percentageOfNodesToScore: everyNode,
      }),
      { min: 1, max: 64 },
    ),
    [defaultProfileConfiguration],
  ),
  podInitialBackoffSeconds: optional(integer(1, 86_400), 1),
  podMaxBackoffSeconds: optional(integer(1, 86_400), 10),
  percentageOfNodesToScore: everyNode,
  extenders: noExtenders,
  // `parallelism` is accepted but ignored, because scheduling cycles run one at a time on a single thread.
  parallelism: optional(integer(1, 1_000_000), 16),
  enableProfiling: optional(boolean, true),
  enableContentionProfiling: optional(boolean, true),
  delayCacheUntilActive: optional(boolean, false),
  clientConnection: optional(
    mapping({
      kubeconfig: optional(anyText, ''),
      acceptContentTypes: optional(anyText, ''),
      contentType: optional(anyText, ''),
      // `qps` and `burst` are accepted but ignored. The client has no rate limit, and relies on the API server's fair
      // queuing.
      qps: optional(anyNumber),
      burst: optional(anyNumber),
    }),
  ),
  leaderElection: optional(
    mapping({
      leaderElect: optional(boolean, true),
      leaseDuration: optional(duration),
      renewDeadline: optional(duration),
      retryPeriod: optional(duration),
      resourceLock: optional(text(/^leases$/, 'leases'), 'leases'),
      resourceName: optional(text(/^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/, 'the name of a Lease'), defaultElection),
      resourceNamespace: optional(text(/^kube-system$/, 'kube-system'), 'kube-system'),
    }),
  ),
});

/**
 * Reads and validates a KubeSchedulerConfiguration file.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem
 */
export async function readConfiguration(path: string): Promise<SchedulerConfiguration> {
  const { checkConfig, readConfig } = await import('@flotilla/base/config-file');
  const config = readConfig({ file: path, code: 'INVALID_OPTIONS' });
  const { value: read, problems: fieldProblems } = checkConfig(config, schema);
  const problems = [...fieldProblems];
  const isValid = (field: keyof typeof read): boolean =>
    fieldProblems.every(({ path: [key = field] }) => key !== field);
  if (isValid('profiles') && new Set(read.profiles.map((one) => one.schedulerName)).size < read.profiles.length) {
    problems.push({ path: ['profiles'], message: 'must each have a unique schedulerName' });
  }
  const hasBackoffs = isValid('podMaxBackoffSeconds') && isValid('podInitialBackoffSeconds');
  if (hasBackoffs && read.podMaxBackoffSeconds < read.podInitialBackoffSeconds) {
    problems.push({ path: ['podMaxBackoffSeconds'], message: 'must not be less than podInitialBackoffSeconds' });
  }
  config.refuse(problems);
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
