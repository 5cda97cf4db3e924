/**
 * This file translates a Swarm service spec into a StackService spec. The original is stored in the `source` field,
 * because the API must return it exactly as it was sent.
 */
import { posix } from 'node:path';
import { isRecord } from '@flotilla/base';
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
import { parseStopSignal } from '../stack-service/stop-signal.ts';
import type { ContainerSpec, FileTarget, MountSpec, ResourceAmounts, ServiceSpec, UpdateConfig } from './engine-api.ts';

export interface SpecContext {
  /** Finds a network by its name or ID. */
  readonly network: (ref: string) => { readonly Name: string; readonly Internal?: boolean };
  readonly pullSecrets: readonly string[] | undefined;
}

export const hostNetwork = 'host';
/** The key under which a Swarm secret or config is stored in its Secret or ConfigMap. */
export const dataKey = 'data';

/** Returns the name of the Kubernetes object that stores a Swarm object of this kind and name. */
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
    task: taskOf(spec, context),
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

function keepsNoLog({ TaskTemplate }: ServiceSpec): boolean {
  return TaskTemplate.LogDriver?.Name === 'none';
}

function taskOf(spec: ServiceSpec, context: SpecContext): Task {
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
    ...(keepsNoLog(spec) && { keepsNoLog: true }),
    ...containerOf(container),
    pullSecrets: context.pullSecrets,
    onUnhealthy: 'restart',
    drains: true,
    restart: {
      condition: restart?.Condition,
      maxAttempts: restart?.Condition === 'none' ? undefined : restart?.MaxAttempts,
    },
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
    // Entries without `=` are dropped rather than treated as unsetting the variable, because the `docker` command has
    // already looked up their values.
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
    init: container.Init || undefined,
    ulimits: container.Ulimits?.length
      ? container.Ulimits.map(({ Name, Soft = 0, Hard = 0 }) => ({ name: Name, soft: Soft, hard: Hard }))
      : undefined,
    stopSignal: parseStopSignal(container.StopSignal ?? ''),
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
  BindOptions,
}: MountSpec): Mount {
  return {
    type,
    source: type === 'volume' && source ? storedName('volume', source) : source,
    target: Target,
    readOnly: ReadOnly,
    noCopy: VolumeOptions?.NoCopy,
    subPath: VolumeOptions?.Subpath,
    sizeBytes: TmpfsOptions?.SizeBytes,
    ...(TmpfsOptions?.Mode && { mode: TmpfsOptions.Mode & 0o7777 }),
    ...(type === 'bind' && !BindOptions?.CreateMountpoint && { mustExist: true }),
    ...(BindOptions?.ReadOnlyNonRecursive && { recursive: 'writable' }),
    ...(BindOptions?.ReadOnlyForceRecursive && { recursive: 'readonly' }),
    ...(BindOptions?.NonRecursive && { recursive: 'disabled' }),
  };
}

function fileOf(kind: FileMount['kind'], name: string, { Name, Mode, UID, GID }: FileTarget): FileMount {
  const owner = { uid: Number(UID ?? 0), gid: Number(GID ?? 0) };
  return {
    kind,
    name,
    key: dataKey,
    target: posix.resolve(kind === 'Secret' ? '/run/secrets' : '/', Name),
    mode: Mode,
    ...((owner.uid !== 0 || owner.gid !== 0) && { owner }),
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

/**
 * Matches the paths of the Swarm spec fields that are translated, or that are irrelevant in Flotilla. The paths contain
 * no array indexes.
 */
const honored = new RegExp(
  `^(${[
    'Name|Labels|Mode|UpdateConfig|RollbackConfig|EndpointSpec',
    'TaskTemplate.(ForceUpdate|Runtime|Networks.(Target|Aliases)|Placement|RestartPolicy.(Condition|MaxAttempts))',
    'TaskTemplate.Resources.(Limits|Reservations).(NanoCPUs|MemoryBytes)',
    'TaskTemplate.ContainerSpec.(Image|Labels|Command|Args|Hostname|Env|Dir|User|Groups|TTY|OpenStdin|ReadOnly|StopGracePeriod|Hosts)',
    'TaskTemplate.ContainerSpec.(Isolation|CapabilityAdd|CapabilityDrop|DNSConfig.Search|Privileges.NoNewPrivileges)',
    'TaskTemplate.ContainerSpec.(Init|Ulimits|StopSignal)',
    'TaskTemplate.ContainerSpec.Healthcheck.(Test|Interval|Timeout|StartPeriod|Retries)',
    'TaskTemplate.ContainerSpec.(Secrets|Configs).((Secret|Config)(ID|Name)|File.(Name|Mode|UID|GID))',
    'TaskTemplate.ContainerSpec.Mounts.(Type|Source|Target|ReadOnly|Consistency|TmpfsOptions.(SizeBytes|Mode)|BindOptions.(CreateMountpoint|NonRecursive|ReadOnlyNonRecursive|ReadOnlyForceRecursive)|VolumeOptions.(NoCopy|Subpath|Labels))',
  ].join('|')})$`,
);

/**
 * Matches the unsupported fields that cause an error instead of a warning, because ignoring them would change what a
 * service does, where it stores its data, or what it may access.
 */
const essential =
  /Sysctls|DNSConfig|DriverConfig.Options|CredentialSpec|GenericResources|PluginSpec|Seccomp.Profile|SELinuxContext.(?!Disable)|TmpfsOptions/;

export interface Unsupported {
  /** Messages about unsupported settings that are ignored. The service still runs. */
  readonly warnings: readonly string[];
  readonly errors: readonly string[];
}

export function unsupportedIn(spec: ServiceSpec): Unsupported {
  const { Env = [], Hostname = '', Mounts = [], Groups = [], StopSignal } = spec.TaskTemplate.ContainerSpec;
  const given = pathsOf(spec, '').filter((path) => !(keepsNoLog(spec) && path.startsWith('TaskTemplate.LogDriver')));
  const paths = [...new Set(given)].map((path) => path.replace(/^TaskTemplate\.(ContainerSpec\.)?/, ''));
  const templates = [...Env, Hostname, ...Mounts.map(({ Source = '' }) => Source)].flatMap(
    (text) => /\{\{\s*\.(Service|Node|Task)\.\w*/.exec(text)?.[0] ?? [],
  );
  return {
    warnings: paths.filter((path) => !essential.test(path)).map((path) => `${path} is not supported, and is ignored`),
    errors: [
      ...paths.filter((path) => essential.test(path)).map((path) => `${path} is not supported`),
      ...templates.map((template) => `templates such as ${template}}} are not supported`),
      ...(StopSignal && !parseStopSignal(StopSignal) ? [`"${StopSignal}" is not a signal`] : []),
      ...Groups.filter((group) => !/^\d+$/.test(group)).map(
        (group) => `the group "${group}" must be given as a number`,
      ),
    ],
  };
}

/** Returns the paths of all fields that are set in `value` but not supported, that is, not matched by `honored`. */
function pathsOf(value: unknown, path: string): readonly string[] {
  if (honored.test(path) || !value || value === '0') return [];
  if (Array.isArray(value)) return value.flatMap((item) => pathsOf(item, path));
  if (!isRecord(value)) return [path];
  return Object.entries(value).flatMap(([key, inner]) => pathsOf(inner, path === '' ? key : `${path}.${key}`));
}
