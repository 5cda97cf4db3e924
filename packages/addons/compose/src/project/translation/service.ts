/** One service of a project as a StackService. */
import { isIP } from 'node:net';
import { isLoopbackAddress } from '@flotilla/base';
import { toObjectName } from '../../stack-service/names.ts';
import {
  type NetworkAttachment,
  type PublishedPort,
  type RestartPolicy,
  type StackService,
  type Task,
  type UpdatePolicy,
  stackServices,
} from '../../stack-service/stack-service.ts';
import { invalid } from '../loader/document.ts';
import { resolveServiceImage } from '../loader/project.ts';
import type { Port, Service } from '../loader/schema.ts';
import { isZero } from '../loader/shapes.ts';
import { type Context, labelsToAnnotations, projectObjectMetadata } from './context.ts';
import { isEveryAddress } from './pinning.ts';
import { translateStorage } from './storage.ts';

/** On a StackService: its name in the compose file. */
export const nameAnnotation = 'compose.flotilla.dev/name';

/** The translation's context, narrowed to one service. Keys are dotted paths below it. */
interface Subject {
  readonly name: string;
  readonly service: Service;
  readonly context: Context;
  readonly warn: (key: string, message: string) => undefined;
  /** @throws OperatingError `COMPOSE_INVALID` if `value` is none of `choices` */
  readonly choose: <const T extends string>(key: string, value: string | undefined, choices: T[]) => T | undefined;
}

const conditions = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
} as const;

const localhost = '127.0.0.1';

const seconds = (ms: number | undefined): number | undefined => (ms ? Math.ceil(ms / 1000) : undefined);
const unlessEmpty = <T>(value: T): T | undefined => (isZero(value) ? undefined : value);
/** Returns undefined for an object without a defined value. */
const compact = <T extends object>(value: T): T | undefined =>
  Object.values(value).some((one) => one !== undefined) ? value : undefined;

export function translateService(name: string, service: Service, context: Context): StackService {
  const { project } = context;
  const pathOf = (key: string): string[] => ['services', name, ...key.split('.')];
  const subject: Subject = {
    name,
    service,
    context,
    warn: (key, message) => context.warn(pathOf(key), message),
    choose(key, value, choices) {
      const choice = choices.find((one) => one === value);
      if (!value || choice) return choice;
      throw invalid(project.positionOf(pathOf(key)), `must be one of ${choices.join(', ')}, not "${value}"`);
    },
  };
  const { deploy = {} } = service;
  const task = taskOf(subject);
  for (const { action } of service.develop?.watch ?? []) {
    if (!service.build && action === 'rebuild')
      subject.warn('develop.watch', 'rebuild brings no files into a service without a build');
  }
  const dependsOn = Object.entries(service.depends_on ?? {})
    .filter(([other]) => other in project.services)
    .map(([other, { condition = 'service_started', required }]) => ({
      service: toObjectName(other),
      condition: conditions[condition],
      optional: !required || undefined,
    }));
  const annotations = {
    ...labelsToAnnotations(deploy.labels, pathOf('deploy.labels'), context),
    [nameAnnotation]: name,
  };
  return {
    apiVersion: stackServices.apiVersion,
    kind: stackServices.kind,
    metadata: projectObjectMetadata(project, toObjectName(name), annotations),
    spec: {
      task,
      mode: subject.choose('deploy.mode', deploy.mode, ['replicated', 'global', 'replicated-job', 'global-job']),
      replicas: service.scale ?? deploy.replicas,
      ports: unlessEmpty(portsOf(subject)),
      endpointMode: subject.choose('deploy.endpoint_mode', deploy.endpoint_mode, ['vip', 'dnsrr']),
      dependsOn: unlessEmpty(dependsOn),
      // Compose replaces all containers at once, whatever becomes of them.
      update: policyOf('update_config', subject) ?? { parallelism: 0, monitorSeconds: 0, failureAction: 'continue' },
      rollback: policyOf('rollback_config', subject),
    },
  };
}

function taskOf(subject: Subject): Task {
  const { name, service, context, warn } = subject;
  const { limits, reservations } = service.deploy?.resources ?? {};
  const { mounts, files } = translateStorage(name, service, context);
  const environment = Object.entries(service.environment ?? {}).filter(
    (one): one is [string, string] => one[1] !== null,
  );
  const isLabel = /^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)?$/.test(service.hostname ?? '');
  return {
    image: resolveServiceImage(context.project, name),
    pullPolicy: pullPolicyOf(subject),
    entrypoint: service.entrypoint ?? undefined,
    command: service.command ?? undefined,
    environment: unlessEmpty(Object.fromEntries(environment)),
    workingDir: service.working_dir || undefined,
    hostname: isLabel
      ? service.hostname || undefined
      : warn('hostname', "not a DNS label, so it is only the service's alias"),
    labels: unlessEmpty({
      ...labelsToAnnotations(service.annotations, ['services', name, 'annotations'], context),
      ...labelsToAnnotations(service.labels, ['services', name, 'labels'], context),
    }),
    tty: service.tty,
    stdin: service.stdin_open,
    ...securityOf(subject),
    stopGraceSeconds: service.stop_grace_period === 0 ? 0 : seconds(service.stop_grace_period),
    drains: service.deploy?.update_config && true,
    mounts: unlessEmpty(mounts),
    files: unlessEmpty(files),
    healthcheck: healthcheckOf(service),
    restart: restartOf(subject),
    ...networkingOf(subject),
    limits: compact({ cpus: limits?.cpus || service.cpus, memoryBytes: limits?.memory || service.mem_limit }),
    reservations: compact({ cpus: reservations?.cpus, memoryBytes: reservations?.memory || service.mem_reservation }),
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

function securityOf({ service, warn }: Subject): Partial<Task> {
  const options = service.security_opt ?? [];
  for (const option of options.filter((one) => !/^no-new-privileges([:=](true|false))?$/.test(one)))
    warn('security_opt', `${option} is ignored: not supported`);
  const groups = service.group_add?.flatMap((group) =>
    /^\d+$/.test(group) ? Number(group) : (warn('group_add', `${group} is ignored: give its number`) ?? []),
  );
  return {
    user: service.user || undefined,
    groups: unlessEmpty(groups),
    readOnly: service.read_only,
    privileged: service.privileged,
    noNewPrivileges: options.some((one) => /^no-new-privileges([:=]true)?$/.test(one)) || undefined,
    capAdd: unlessEmpty(service.cap_add),
    capDrop: unlessEmpty(service.cap_drop),
  };
}

function healthcheckOf({ healthcheck = {} }: Service): Task['healthcheck'] {
  if (healthcheck.disable) return { test: ['NONE'] };
  return compact({
    test: unlessEmpty(healthcheck.test),
    intervalSeconds: seconds(healthcheck.interval),
    timeoutSeconds: seconds(healthcheck.timeout),
    retries: healthcheck.retries || undefined,
    startPeriodSeconds: seconds(healthcheck.start_period),
  });
}

/** Compose's default is not to restart. A service that uses Swarm's modes or rolling updates gets Swarm's default. */
function restartOf({ service: { restart, deploy = {} }, choose }: Subject): RestartPolicy | undefined {
  const { restart_policy: policy, mode = 'replicated' } = deploy;
  if (policy) {
    const condition = choose('deploy.restart_policy.condition', policy.condition, ['any', 'on-failure', 'none']);
    return compact({ condition, maxAttempts: policy.max_attempts || undefined });
  }
  if (!restart && (mode !== 'replicated' || deploy.update_config || deploy.rollback_config)) return undefined;
  const [, attempts] = /^on-failure:(\d+)$/.exec(restart ?? '') ?? [];
  if (attempts !== undefined) return { condition: 'on-failure', maxAttempts: Number(attempts) || undefined };
  const word = choose('restart', restart, ['no', 'always', 'unless-stopped', 'on-failure']) ?? 'no';
  return { condition: word === 'no' ? 'none' : word === 'on-failure' ? word : 'any' };
}

function networkingOf(subject: Subject): Partial<Task> {
  const { service, warn } = subject;
  const extraHosts = service.extra_hosts?.flatMap((entry) => {
    const [name = '', address = ''] = entry.split('=');
    return isIP(address) ? { name, address } : (warn('extra_hosts', `${entry} is ignored: not an IP address`) ?? []);
  });
  const common = { extraHosts: unlessEmpty(extraHosts), dnsSearch: unlessEmpty(service.dns_search) };
  const { network_mode: mode } = service;
  if (mode === 'host' || mode === 'none') return { ...common, networkMode: mode };
  if (mode) warn('network_mode', 'ignored: the service joins the default network');
  const attachments = mode ? { default: null } : (service.networks ?? {});
  const networks = Object.entries(attachments).map(([key, one]) => attachmentOf(key, one?.aliases ?? [], subject));
  return { ...common, networks };
}

function attachmentOf(key: string, own: readonly string[], { name, service, context }: Subject): NetworkAttachment {
  const { project } = context;
  const { internal, external, driver = 'bridge' } = project.networks[key] ?? {};
  if (external) context.warn(['networks', key, 'external'], "ignored: the network joins only this project's services");
  if (driver !== 'bridge' && driver !== 'overlay') context.warn(['networks', key, 'driver'], 'ignored: not supported');
  const linkAliases = Object.values({ ...project.services, ...project.disabledServices })
    .flatMap(({ links = [] }) => links.map((link) => link.split(':')))
    .flatMap(([target, alias]) => (target === name ? [alias] : []));
  const names = [name, service.container_name, service.hostname, ...own, ...linkAliases].flatMap((one) => one || []);
  const aliases = [...new Set(names)].filter((alias) => alias !== toObjectName(name));
  return { name: toObjectName(key), aliases: unlessEmpty(aliases), internal: internal || undefined };
}

function portsOf(subject: Subject): readonly PublishedPort[] | undefined {
  const { ports = [], network_mode: mode } = subject.service;
  if (ports.length > 0 && (mode === 'host' || mode === 'none'))
    return subject.warn('ports', `ignored in network mode ${mode}`);
  // `0.0.0.0:80:80` and `[::]:80:80` are one port here.
  const translated = ports.map((port) => portOf(port, subject));
  return [...new Map(translated.map((port) => [JSON.stringify(port), port])).values()];
}

function portOf({ target, published = '', protocol, mode, host_ip: address }: Port, subject: Subject): PublishedPort {
  const { choose } = subject;
  return {
    target,
    // Any port of a range will do.
    published: Number.parseInt(published) || undefined,
    protocol: choose('ports', protocol?.toUpperCase(), ['TCP', 'UDP', 'SCTP']),
    mode: choose('ports', mode, ['ingress', 'host']) === 'host' ? 'host' : undefined,
    hostIP: address ? hostAddressOf(address, subject) : undefined,
  };
}

/** Undefined for all addresses. A local cluster opens nothing to the network. */
function hostAddressOf(address: string, { context: { sharesFiles, node }, warn }: Subject): string | undefined {
  const isLocal = sharesFiles && node === undefined;
  const isPrivate = isLoopbackAddress(address);
  if (address !== localhost && (isLocal || isPrivate))
    warn('ports', `${address} is not served: the port answers at ${localhost}`);
  if (isPrivate) return localhost;
  return isLocal || isEveryAddress(address) ? undefined : address;
}

function placementOf({ service, context: { node }, warn }: Subject): Task['placement'] {
  const { constraints, preferences, max_replicas_per_node: most = 0 } = service.deploy?.placement ?? {};
  return compact({
    constraints: node === undefined ? unlessEmpty(constraints) : [`node.hostname==${node}`],
    spread: unlessEmpty(preferences?.flatMap(({ spread }) => spread ?? [])),
    maxReplicasPerNode:
      most > 1 ? warn('deploy.placement.max_replicas_per_node', 'ignored: only 1 is supported') : most || undefined,
  });
}

function policyOf(key: 'update_config' | 'rollback_config', { service, choose }: Subject): UpdatePolicy | undefined {
  const config = service.deploy?.[key];
  if (!config) return undefined;
  return {
    parallelism: config.parallelism,
    delaySeconds: seconds(config.delay),
    order: config.order,
    monitorSeconds: seconds(config.monitor),
    maxFailureRatio: config.max_failure_ratio,
    failureAction: choose(`deploy.${key}.failure_action`, config.failure_action, ['pause', 'continue', 'rollback']),
  };
}
