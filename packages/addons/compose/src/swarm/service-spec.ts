/** Translates a Swarm service's spec into a StackService's. The original is kept in `source`, because it must come back as it was sent. */
import { posix } from 'node:path';
import { isRecord } from '@flotilla/base';
import { buildRestartPolicy } from '../plan/subject.ts';
import { toObjectName } from '../stack-service/names.ts';
import type {
  FileMount,
  Mount,
  NetworkAttachment,
  PublishedPort,
  Resources,
  StackServiceSpec,
  Task,
  UpdatePolicy,
} from '../stack-service/stack-service.ts';
import type { ContainerSpec, FileTarget, MountSpec, ResourceAmounts, ServiceSpec, UpdateConfig } from './engine-api.ts';

export interface SpecContext {
  /** Finds a network by its name or ID. */
  readonly network: (ref: string) => { readonly Name: string; readonly Internal?: boolean };
  readonly pullSecrets: readonly string[] | undefined;
}

export const hostNetwork = 'host';
/** The one key of the Secret or ConfigMap that holds a secret or config. */
export const dataKey = 'data';

/** The name of the object that holds one of Swarm's. */
export function storedName(kind: 'secret' | 'config' | 'network' | 'volume' | 'registry', name: string): string {
  return `${kind}.${toObjectName(name)}`;
}

/** Fills in the defaults that the `docker` command relies on. */
export function withDefaults(spec: ServiceSpec): ServiceSpec {
  const { Replicated, Global, ReplicatedJob, GlobalJob } = spec.Mode ?? {};
  if (Global ?? GlobalJob) return spec;
  if (!ReplicatedJob) return { ...spec, Mode: { Replicated: { Replicas: Replicated?.Replicas ?? 1 } } };
  const { MaxConcurrent = 1, TotalCompletions = MaxConcurrent } = ReplicatedJob;
  return { ...spec, Mode: { ReplicatedJob: { MaxConcurrent, TotalCompletions } } };
}

export function toStackServiceSpec(spec: ServiceSpec, context: SpecContext): StackServiceSpec {
  const { Replicated, Global, ReplicatedJob, GlobalJob } = spec.Mode ?? {};
  const mode =
    (Global && 'global') ?? (GlobalJob && 'global-job') ?? (ReplicatedJob && 'replicated-job') ?? 'replicated';
  return {
    task: taskOf(spec, mode, context),
    mode,
    replicas: Replicated?.Replicas ?? ReplicatedJob?.TotalCompletions,
    maxConcurrent: ReplicatedJob?.MaxConcurrent,
    ports: spec.EndpointSpec?.Ports?.map((port) => ({
      target: port.TargetPort,
      published: port.PublishedPort || undefined,
      protocol: (port.Protocol?.toUpperCase() || 'TCP') as PublishedPort['protocol'],
      mode: port.PublishMode,
    })),
    endpointMode: spec.EndpointSpec?.Mode || undefined,
    update: policyOf(spec.UpdateConfig),
    rollback: policyOf(spec.RollbackConfig),
    source: JSON.stringify(spec),
  };
}

function taskOf(spec: ServiceSpec, mode: StackServiceSpec['mode'], context: SpecContext): Task {
  const {
    ContainerSpec: container,
    Resources: resources,
    RestartPolicy: restart,
    Placement: placement,
    Networks: attached = [],
  } = spec.TaskTemplate;
  const networks = attached.map(({ Target, Aliases = [] }): NetworkAttachment => {
    const { Name, Internal } = context.network(Target);
    return { name: toObjectName(Name), aliases: [spec.Name, ...Aliases], internal: Internal };
  });
  const isOnHost = networks.some(({ name }) => name === hostNetwork);
  return {
    ...containerOf(container),
    pullSecrets: context.pullSecrets,
    onUnhealthy: 'restart',
    drains: true,
    restart: buildRestartPolicy(
      mode,
      restart?.Condition,
      restart?.Condition === 'none' ? undefined : restart?.MaxAttempts,
    ),
    ...(isOnHost ? { networkMode: 'host' } : { networks }),
    limits: amountsOf(resources?.Limits),
    reservations: amountsOf(resources?.Reservations),
    placement: {
      constraints: placement?.Constraints,
      spread: placement?.Preferences?.flatMap(({ Spread }) => Spread?.SpreadDescriptor ?? []),
      maxReplicasPerNode: placement?.MaxReplicas,
    },
    forceUpdate: spec.TaskTemplate.ForceUpdate,
  };
}

function containerOf(container: ContainerSpec): Task {
  const { Env = [], Hosts = [], Secrets = [], Configs = [], Healthcheck: check } = container;
  return {
    image: container.Image,
    entrypoint: container.Command?.length ? container.Command : undefined,
    command: container.Args,
    // A name without a value unsets nothing: the command line has looked it up already.
    environment: Object.fromEntries(
      Env.filter((one) => one.includes('=')).map((one) => [
        one.slice(0, one.indexOf('=')),
        one.slice(one.indexOf('=') + 1),
      ]),
    ),
    workingDir: container.Dir,
    user: container.User,
    groups: container.Groups?.map(Number),
    hostname: container.Hostname,
    labels: container.Labels,
    tty: container.TTY,
    stdin: container.OpenStdin,
    readOnly: container.ReadOnly,
    noNewPrivileges: container.Privileges?.NoNewPrivileges,
    capAdd: container.CapabilityAdd,
    capDrop: container.CapabilityDrop,
    stopGraceSeconds: secondsOf(container.StopGracePeriod),
    mounts: container.Mounts?.map(mountOf),
    files: [
      ...Secrets.map(({ SecretName, File }) => fileOf('Secret', storedName('secret', SecretName), File)),
      ...Configs.map(({ ConfigName, File }) => fileOf('ConfigMap', storedName('config', ConfigName), File)),
    ],
    healthcheck: check && {
      test: check.Test,
      intervalSeconds: secondsOf(check.Interval),
      timeoutSeconds: secondsOf(check.Timeout),
      startPeriodSeconds: secondsOf(check.StartPeriod),
      retries: check.Retries,
    },
    extraHosts: Hosts.flatMap((line) => {
      const [address = '', ...names] = line.split(/\s+/);
      return names.map((name) => ({ name, address }));
    }),
    dnsSearch: container.DNSConfig?.Search,
  };
}

function mountOf({
  Type: type = 'volume',
  Source: source,
  Target,
  ReadOnly,
  VolumeOptions,
  TmpfsOptions,
}: MountSpec): Mount {
  return {
    type,
    source: type === 'volume' && source ? storedName('volume', source) : source,
    target: Target,
    readOnly: ReadOnly,
    noCopy: VolumeOptions?.NoCopy,
    subPath: VolumeOptions?.Subpath,
    sizeBytes: TmpfsOptions?.SizeBytes,
  };
}

function fileOf(kind: FileMount['kind'], name: string, { Name, Mode }: FileTarget): FileMount {
  return {
    kind,
    name,
    key: dataKey,
    target: posix.resolve(kind === 'Secret' ? '/run/secrets' : '/', Name),
    mode: Mode,
  };
}

function amountsOf({ NanoCPUs = 0, MemoryBytes }: ResourceAmounts = {}): Resources {
  return { cpus: NanoCPUs / 1e9, memoryBytes: MemoryBytes };
}

function policyOf(config: UpdateConfig | undefined): UpdatePolicy | undefined {
  return (
    config && {
      parallelism: config.Parallelism,
      delaySeconds: secondsOf(config.Delay),
      order: config.Order || undefined,
      monitorSeconds: secondsOf(config.Monitor) || undefined,
      maxFailureRatio: config.MaxFailureRatio,
      failureAction: config.FailureAction || undefined,
    }
  );
}

function secondsOf(nanoseconds: number | undefined): number | undefined {
  return nanoseconds === undefined ? undefined : Math.ceil(nanoseconds / 1e9);
}

/** The fields that are translated, or mean nothing here. Lists are left out of the paths. */
const honored = new RegExp(
  `^(${[
    'Name|Labels|Mode|UpdateConfig|RollbackConfig|EndpointSpec',
    'TaskTemplate.(ForceUpdate|Runtime|Networks.(Target|Aliases)|Placement|RestartPolicy.(Condition|MaxAttempts))',
    'TaskTemplate.Resources.(Limits|Reservations).(NanoCPUs|MemoryBytes)',
    'TaskTemplate.ContainerSpec.(Image|Labels|Command|Args|Hostname|Env|Dir|User|Groups|TTY|OpenStdin|ReadOnly|StopGracePeriod|Hosts)',
    'TaskTemplate.ContainerSpec.(Isolation|CapabilityAdd|CapabilityDrop|DNSConfig.Search|Privileges.NoNewPrivileges)',
    'TaskTemplate.ContainerSpec.Healthcheck.(Test|Interval|Timeout|StartPeriod|Retries)',
    'TaskTemplate.ContainerSpec.(Secrets|Configs).((Secret|Config)(ID|Name)|File.(Name|Mode))',
    'TaskTemplate.ContainerSpec.Mounts.(Type|Source|Target|ReadOnly|Consistency|TmpfsOptions.SizeBytes|VolumeOptions.(NoCopy|Subpath|Labels))',
  ].join('|')})$`,
);

/** Without these, a service would do something else, or keep its data somewhere else. */
const essential = /Sysctls|DNSConfig|DriverConfig.Options|CredentialSpec|GenericResources|PluginSpec/;

export interface Unsupported {
  /** The service runs without them. */
  readonly warnings: readonly string[];
  readonly errors: readonly string[];
}

export function unsupportedIn(spec: ServiceSpec): Unsupported {
  const { Env = [], Hostname = '', Mounts = [], Groups = [] } = spec.TaskTemplate.ContainerSpec;
  const paths = [...new Set(pathsOf(spec, ''))].map((path) => path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, ''));
  const templates = [...Env, Hostname, ...Mounts.map(({ Source = '' }) => Source)].flatMap(
    (text) => /\{\{\s*\.(Service|Node|Task)\.\w*/.exec(text)?.[0] ?? [],
  );
  return {
    warnings: paths.filter((path) => !essential.test(path)).map((path) => `${path} is not supported, and is ignored`),
    errors: [
      ...paths.filter((path) => essential.test(path)).map((path) => `${path} is not supported`),
      ...templates.map((template) => `templates such as ${template}}} are not supported`),
      ...Groups.filter((group) => !/^\d+$/.test(group)).map(
        (group) => `the group "${group}" must be given as a number`,
      ),
    ],
  };
}

/** The paths of all values that are set and not honored. */
function pathsOf(value: unknown, path: string): readonly string[] {
  if (honored.test(path) || !value || value === '0') return [];
  if (Array.isArray(value)) return value.flatMap((item) => pathsOf(item, path));
  if (!isRecord(value)) return [path];
  return Object.entries(value).flatMap(([key, inner]) => pathsOf(inner, path === '' ? key : `${path}.${key}`));
}
