/** Translates one service of a Compose project into a StackService. */
import { type Annotation, stableJson } from '@flotilla/api';
import { shortHash, toObjectName } from '../../stack-service/names.ts';
import {
  type Dependency,
  type RestartPolicy,
  type StackService,
  type Task,
  type UpdatePolicy,
  stackServices,
} from '../../stack-service/stack-service.ts';
import { type Project, resolveServiceImage } from '../loader/project.ts';
import type { Service } from '../loader/schema.ts';
import { isMachinePlatform, machineArchitecture } from './build.ts';
import { type Context, labelsToAnnotations, projectObjectMetadata } from './context.ts';
import { findNetworkOwner, translateNetworking } from './networking.ts';
import { translatePorts } from './ports.ts';
import { translateProcess } from './process.ts';
import { translateSecurity } from './security.ts';
import { translateStorage } from './storage.ts';
import { type Subject, unlessAllUndefined, createSubject, toWholeSeconds, unlessEmpty } from './subject.ts';

/** The service's original name in the Compose file. */
export const nameAnnotation = 'compose.flotilla.dev/name' satisfies Annotation<{
  on: 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/** A hash of the service's `pre_start` hooks, so that a changed hook recreates the service and runs. */
const preStartAnnotation = 'compose.flotilla.dev/pre-start' satisfies Annotation<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

const conditions = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
} as const;

/** The default period of the kernel's CPU quota, in microseconds, used if `cpu_period` is not set. */
const defaultCpuPeriod = 100_000;

export function translateService(name: string, service: Service, context: Context): StackService {
  const { project } = context;
  const subject = createSubject(name, service, context);
  const { deploy = {} } = service;
  const task = taskOf(subject);
  for (const { action, exec } of service.develop?.watch ?? []) {
    if (exec?.user && ![service.user, 'root', '0'].includes(exec.user))
      subject.refuse('develop.watch', `the command would run as the service's user, and not as ${exec.user}`);
    if (!service.build && action === 'rebuild')
      subject.warn('develop.watch', 'the action rebuild cannot update the files of a service that has no build');
  }
  const [owner] = findNetworkOwner(subject);
  // Add a dependency on the service that owns the network namespace. The loader adds it for
  // `network_mode: service:NAME`, but not for `container:NAME`.
  const implied = owner === name ? {} : { [owner]: { condition: 'service_started', required: true } as const };
  const dependsOn = translateDependencies(project, { ...service, depends_on: { ...implied, ...service.depends_on } });
  const annotations = {
    ...labelsToAnnotations(deploy.labels, ['services', name, 'deploy', 'labels'], context),
    [nameAnnotation]: name,
  };
  return {
    apiVersion: stackServices.apiVersion,
    kind: stackServices.kind,
    metadata: projectObjectMetadata(project, toObjectName(name), annotations),
    spec: {
      task,
      mode: modeOf(subject),
      replicas: service.scale ?? deploy.replicas,
      ports: translatePorts(subject),
      replicaName: service.container_name ? undefined : `${project.name}-${name}`,
      containerName: service.container_name,
      endpointMode: subject.choose('deploy.endpoint_mode', deploy.endpoint_mode, ['vip', 'dnsrr']),
      dependsOn: unlessEmpty(dependsOn),
      // Without `update_config`, behave like Docker Compose: replace all containers at once, and continue even if the
      // new ones fail.
      update: policyOf('update_config', subject) ?? { parallelism: 0, monitorSeconds: 0, failureAction: 'continue' },
      rollback: policyOf('rollback_config', subject),
    },
  };
}

/** Returns the enabled dependencies. As in Docker Compose, a service that `deploy.replicas` disables waits for none. */
export function translateDependencies(project: Project, service: Service): readonly Dependency[] {
  if (service.deploy?.replicas === 0 && !service.scale) return [];
  return Object.entries(service.depends_on ?? {})
    .filter(([other]) => other in project.services)
    .map(([other, { condition = 'service_started', required }]) => ({
      service: toObjectName(other),
      condition: conditions[condition],
      optional: !required || undefined,
    }));
}

function modeOf({ service, choose }: Subject): StackService['spec']['mode'] {
  return choose('deploy.mode', service.deploy?.mode, ['replicated', 'global', 'replicated-job', 'global-job']);
}

function taskOf(subject: Subject): Task {
  const { name, service, context } = subject;
  const { limits, reservations } = service.deploy?.resources ?? {};
  const { mounts, files } = translateStorage(subject);
  const environment = Object.entries(service.environment ?? {}).filter(
    (one): one is [string, string] => one[1] !== null,
  );
  const unset = Object.entries(service.environment ?? {}).flatMap(([key, value]) => (value === null ? key : []));
  const { cpu_quota: quota = 0, cpu_period: period } = service;
  const cpus = limits?.cpus || service.cpus || quota / (period || defaultCpuPeriod);
  if (service.cpu_shares)
    subject.warn('cpu_shares', 'ignored: services share the CPUs in proportion to deploy.resources.reservations.cpus');
  const memoryBytes = limits?.memory || service.mem_limit || 0;
  return {
    image: resolveServiceImage(context.project, name),
    pullPolicy: pullPolicyOf(subject),
    environment: unlessEmpty(Object.fromEntries(environment)),
    unsetVariables: unlessEmpty(unset.sort()),
    labels: unlessEmpty({
      ...labelsToAnnotations(service.annotations, ['services', name, 'annotations'], context),
      ...labelsToAnnotations(service.labels, ['services', name, 'labels'], context),
      ...(unlessEmpty(service.pre_start) && { [preStartAnnotation]: shortHash(stableJson(service.pre_start), 12) }),
    }),
    ...translateProcess(subject),
    ...translateSecurity(subject),
    drains: service.deploy?.update_config && true,
    mounts: unlessEmpty(mounts),
    files: unlessEmpty(files),
    volumesFrom: unlessEmpty(service.volumes_from)?.map((entry) => ({
      service: toObjectName(entry.replace(/:.*/s, '')),
      readOnly: entry.endsWith(':ro') || undefined,
    })),
    healthcheck: healthcheckOf(subject),
    restart: restartOf(subject),
    ...translateNetworking(subject),
    limits: unlessAllUndefined({
      cpus: cpus > 0 ? cpus : undefined,
      memoryBytes: memoryBytes > 0 ? memoryBytes : undefined,
    }),
    reservations: unlessAllUndefined({
      cpus: reservations?.cpus,
      memoryBytes: reservations?.memory || service.mem_reservation,
    }),
    placement: placementOf(subject),
  };
}

function pullPolicyOf({ service: { pull_policy: policy = 'missing', build }, warn }: Subject): Task['pullPolicy'] {
  if (policy === 'never') return 'Never';
  if (policy === 'always' && !build) return 'Always';
  if (policy !== 'missing' && policy !== 'build')
    warn('pull_policy', 'ignored: the image is fetched only if it is missing');
  return 'IfNotPresent';
}

function healthcheckOf({ service: { healthcheck = {} }, refuse }: Subject): Task['healthcheck'] {
  if (healthcheck.disable) return { test: ['NONE'] };
  if (healthcheck.start_interval !== undefined && healthcheck.start_period === undefined)
    refuse('healthcheck.start_interval', 'requires start_period');
  return unlessAllUndefined({
    test: unlessEmpty(healthcheck.test),
    intervalSeconds: toWholeSeconds(healthcheck.interval),
    timeoutSeconds: toWholeSeconds(healthcheck.timeout),
    retries: healthcheck.retries || undefined,
    startPeriodSeconds: toWholeSeconds(healthcheck.start_period),
    // Set the start interval only if there is a start period, because Docker uses it only during that period.
    startIntervalSeconds: healthcheck.start_period ? toWholeSeconds(healthcheck.start_interval) : undefined,
  });
}

/**
 * Returns the service's restart policy. If none is set, the service is not restarted, as in Docker Compose. However, a
 * service that uses Swarm's modes or rolling updates gets Swarm's default policy, for which this returns undefined.
 */
function restartOf(subject: Subject): RestartPolicy | undefined {
  const { service, choose } = subject;
  const { restart, deploy = {} } = service;
  const { restart_policy: policy, mode = 'replicated' } = deploy;
  if (policy) {
    const condition = choose('deploy.restart_policy.condition', policy.condition, ['any', 'on-failure', 'none']);
    return unlessAllUndefined({ condition, maxAttempts: policy.max_attempts || undefined });
  }
  if (!restart && (mode !== 'replicated' || deploy.update_config || deploy.rollback_config)) return undefined;
  const [, attempts] = /^on-failure:(\d+)$/.exec(restart ?? '') ?? [];
  if (attempts !== undefined) return { condition: 'on-failure', maxAttempts: Number(attempts) || undefined };
  const word = choose('restart', restart, ['no', 'always', 'unless-stopped', 'on-failure']) ?? 'no';
  return { condition: word === 'no' ? 'none' : word === 'on-failure' ? word : 'any' };
}

function placementOf(subject: Subject): Task['placement'] {
  const { service, context, warn } = subject;
  const { constraints = [], preferences, max_replicas_per_node: most = 0 } = service.deploy?.placement ?? {};
  const places = context.node === undefined ? constraints : [`node.hostname==${context.node}`];
  return unlessAllUndefined({
    constraints: unlessEmpty([...places, ...platformConstraints(subject)]),
    spread: unlessEmpty(preferences?.flatMap(({ spread }) => spread ?? [])),
    maxReplicasPerNode:
      most > 1 ? warn('deploy.placement.max_replicas_per_node', 'ignored: only 1 is supported') : most || undefined,
  });
}

/**
 * Converts the service's `platform` to a placement constraint on the node's architecture. A platform other than this
 * machine's is ignored with a warning, because nodes pull images for their own platform and do not emulate others.
 */
function platformConstraints({ service: { platform }, context, warn }: Subject): readonly string[] {
  if (!platform) return [];
  if (!isMachinePlatform(platform))
    return warn('platform', "ignored: the service runs the image for its node's own platform") ?? [];
  return context.isLocal ? [] : [`node.platform.arch==${machineArchitecture}`];
}

function policyOf(key: 'update_config' | 'rollback_config', { service, choose }: Subject): UpdatePolicy | undefined {
  const config = service.deploy?.[key];
  if (!config) return undefined;
  return {
    parallelism: config.parallelism,
    delaySeconds: toWholeSeconds(config.delay),
    order: config.order,
    monitorSeconds: toWholeSeconds(config.monitor),
    maxFailureRatio: config.max_failure_ratio,
    failureAction: choose(`deploy.${key}.failure_action`, config.failure_action, ['pause', 'continue', 'rollback']),
  };
}
