/** Builds the pod template of a StackService. */
import {
  type Container,
  type DockerMountOptions,
  type DockerOptions,
  type PodSpec,
  type PodTemplateSpec,
  type SecurityContext,
  type StringMap,
  type Volume,
  type VolumeMount,
  encodeDockerOptions,
  healthcheckProbes,
  labelProblems,
  withoutExpansion,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { networkLabel, revisionLabel, shortHash, slotLabel } from '../stack-service/names.ts';
import type { FileMount, Mount, Resources, Task } from '../stack-service/stack-service.ts';
import { nameFields, nameOptions } from './name-resolution.ts';
import { findHostPorts, isOnHost, networkAttachmentsOf, searchedNetworks } from './network.ts';
import { placementFields } from './placement.ts';
import { imageOnlyTargets, replicaMounts, replicaOptions, decideRetention } from './retention.ts';
import { inheritedMounts } from './volumes-from.ts';
import { type Subject, canEndForGood, findRestartLimit, isGlobal, isJob, serviceSelector } from './subject.ts';

/**
 * The length of the preStop sleep of a replica that drains connections. It keeps serving for this long, so that every
 * proxy has stopped sending it new connections.
 */
const drainSeconds = 2;

/** Returns a hash of everything that defines a service's replicas. When the hash changes, the replicas are replaced. */
export const hashReplicaRevision = memoizedWeakly((subject: Subject): string => {
  const { spec } = subject;
  const { labels = {}, forceUpdate = 0, restart } = spec.task;
  const workload = [isGlobal(spec), isJob(spec), canEndForGood(spec), restart?.condition, restart?.maxAttempts];
  const retention = decideRetention(spec);
  const retained = retention ? [retention.containerId, retention.volumesId, imageOnlyTargets(subject)] : [];
  return shortHash(
    JSON.stringify([
      unlabeledTemplate(subject),
      sorted(labels),
      forceUpdate,
      workload,
      ...retained,
      ...inheritedMounts(subject),
    ]),
    8,
  );
});

/**
 * Builds the pod template for a service's workload.
 * @param slot identifies the replica, if the workload runs exactly one replica of the service
 */
export function buildPodTemplate(subject: Subject, slot?: string): PodTemplateSpec {
  const task = { ...subject.spec.task, mounts: replicaMounts(subject, slot) };
  const { metadata, spec } = unlabeledTemplate(
    { ...subject, spec: { ...subject.spec, task } },
    {
      options: replicaOptions(subject, slot),
      node: slot && task.retention?.nodes?.[slot],
    },
  );
  const labels = {
    ...metadata?.labels,
    [revisionLabel]: hashReplicaRevision(subject),
    ...(slot !== undefined && { [slotLabel]: slot }),
  };
  return { metadata: { ...metadata, labels }, spec };
}

/** The parts of a pod template that differ between the replicas of one revision. */
interface ReplicaParts {
  readonly options?: DockerOptions;
  readonly node?: string | undefined;
}

function unlabeledTemplate(subject: Subject, { options, node }: ReplicaParts = {}): PodTemplateSpec {
  const { task, ports = [] } = subject.spec;
  const selector = serviceSelector(subject);
  const networks = networkAttachmentsOf(task).map(({ name }) => [networkLabel(name), ''] as const);
  const volumes = volumesOf(task);
  // Add a preStop sleep to drain connections only if the user has set no preStop hook, because a container can have
  // only one.
  const drains = !task.preStop && (task.drains === true || ports.some((port) => !isOnHost(port)));
  const { hostname, ...resolution } = nameFields(subject);
  const container: Container = {
    ...containerOf(subject),
    volumeMounts: volumes.map(({ mount }) => mount),
    lifecycle: lifecycleOf(task, { drains }),
  };
  return {
    metadata: {
      labels: { ...selector, ...Object.fromEntries(networks) },
      annotations: {
        ...labelAnnotations(task),
        ...encodeDockerOptions({ ...buildDockerOptions(subject), ...options }),
      },
    },
    spec: {
      containers: [container],
      volumes: volumes.flatMap(({ volume }) => volume ?? []),
      hostname,
      hostNetwork: task.networkMode === 'host' || undefined,
      hostPID: task.hostNamespaces?.includes('pid') || undefined,
      hostIPC: task.hostNamespaces?.includes('ipc') || undefined,
      ...resolution,
      imagePullSecrets: task.pullSecrets?.map((name) => ({ name })),
      securityContext: podSecurityContextOf(task),
      terminationGracePeriodSeconds: (task.stopGraceSeconds ?? 10) + (drains ? drainSeconds : 0),
      // Service links are off because they would set variables such as DB_PORT to a URL, where programs expect a
      // number. The token is not mounted because Docker containers have no cluster credentials.
      enableServiceLinks: false,
      automountServiceAccountToken: false,
      ...placementFields(task.placement ?? {}, {
        selector,
        hasManagers: subject.cluster.hasManagers,
        preferredNodes: node ? [node] : [],
        beside: networkOwnerSelector(task),
      }),
    },
  };
}

function lifecycleOf({ postStart, preStop }: Task, { drains }: { readonly drains: boolean }): Container['lifecycle'] {
  if (!postStart && !preStop && !drains) return undefined;
  return {
    postStart: postStart && { exec: { command: postStart } },
    preStop: drains ? { sleep: { seconds: drainSeconds } } : preStop && { exec: { command: preStop } },
  };
}

function podSecurityContextOf({ groups, sysctls }: Task): PodSpec['securityContext'] {
  const settings = sysctls && sorted(sysctls).map(([name, value]) => ({ name, value }));
  return (groups ?? settings) && { supplementalGroups: groups, sysctls: settings };
}

function networkOwnerSelector({ networkMode, networkService: name }: Task): StringMap | undefined {
  return networkMode === 'service' && name !== undefined ? serviceSelector({ name }) : undefined;
}

/**
 * Returns the Docker settings that a pod spec cannot express. They go into an annotation that only Flotilla's kubelet
 * applies.
 */
export function buildDockerOptions(subject: Subject): DockerOptions {
  const { task } = subject.spec;
  const devices = (task.mounts ?? []).filter(({ type }) => type === 'device').map(({ target }) => target);
  const filled = volumesOf(task).flatMap(({ mount, fills }) => (fills ? mount.name : []));
  const networks = searchedNetworks(subject);
  return {
    user: hasNamedUser(task) ? task.user : undefined,
    healthcheck: healthcheckOption(task),
    startGate: subject.spec.oneOff?.attaches || undefined,
    maxRestarts: findRestartLimit(subject.spec),
    filledVolumes: filled.length > 0 ? [...new Set(filled)] : undefined,
    protectedClaims: task.protectedClaims,
    searchedNetworks: networks.length > 0 ? networks : undefined,
    init: task.init || undefined,
    stopSignal: task.stopSignal,
    ulimits: task.ulimits,
    maxPids: task.maxPids,
    keepsNoLog: task.keepsNoLog || undefined,
    unsetVariables: task.unsetVariables,
    mounts: mountOptions(task),
    devices: devices.length > 0 ? devices : undefined,
    anySysctl: task.sysctls && true,
    network: task.networkMode === 'loopback' ? 'loopback' : networkOwnerSelector(task),
    ...nameOptions(subject),
  };
}

function containerOf(subject: Subject): Container {
  const { task } = subject.spec;
  // In Docker, an empty entrypoint clears the image's ENTRYPOINT. To get the same effect, use the Docker command as the
  // container's `command`.
  const [command, args] = task.entrypoint?.length === 0 ? [task.command] : [task.entrypoint, task.command];
  const limits = quantitiesOf(task.limits);
  // Default the request to 0 for each limited resource. Otherwise Kubernetes would set the request to the limit and
  // reserve that amount.
  const unreserved = Object.fromEntries(Object.keys(limits).map((name) => [name, '0']));
  return {
    name: subject.name,
    image: task.image,
    imagePullPolicy: task.pullPolicy,
    command: command?.map(withoutExpansion),
    args: args?.map(withoutExpansion),
    env: sorted(task.environment ?? {}).map(([name, value]) => ({ name, value: withoutExpansion(value) })),
    workingDir: task.workingDir,
    tty: task.tty,
    stdin: task.stdin,
    ...(subject.spec.oneOff?.attaches && { stdinOnce: true }),
    ports: findHostPorts(subject).map(({ target, published, protocol, hostIP }) => ({
      containerPort: target,
      hostPort: published,
      protocol,
      hostIP,
    })),
    resources: { limits, requests: { ...unreserved, ...quantitiesOf(task.reservations) } },
    securityContext: securityContextOf(task),
    ...healthcheckProbes({ ...task.healthcheck, restarts: task.onUnhealthy === 'restart' }),
  };
}

function quantitiesOf({ cpus, memoryBytes }: Resources = {}): StringMap {
  return { ...(cpus && { cpu: `${Math.ceil(cpus * 1000)}m` }), ...(memoryBytes && { memory: String(memoryBytes) }) };
}

function securityContextOf(task: Task): SecurityContext {
  const [runAsUser, runAsGroup] = hasNamedUser(task) || !task.user ? [] : task.user.split(':').map(Number);
  const names = (list: readonly string[] | undefined) => list?.map((name) => name.toUpperCase().replace(/^CAP_/, ''));
  const isPrivileged = task.privileged === true;
  return {
    runAsUser,
    runAsGroup,
    runAsNonRoot: (runAsUser ?? 0) > 0 || undefined,
    privileged: isPrivileged || undefined,
    readOnlyRootFilesystem: task.readOnly,
    allowPrivilegeEscalation: task.noNewPrivileges === true && !isPrivileged ? false : undefined,
    capabilities: (task.capAdd ?? task.capDrop) && { add: names(task.capAdd), drop: names(task.capDrop) },
    seccompProfile: isPrivileged
      ? undefined
      : { type: task.unconfined?.includes('seccomp') ? 'Unconfined' : 'RuntimeDefault' },
    appArmorProfile: task.unconfined?.includes('apparmor') ? { type: 'Unconfined' } : undefined,
  };
}

export function hasNamedUser({ user = '' }: Task): boolean {
  return !/^(\d+(:\d+)?)?$/.test(user);
}

export function usesImageHealthcheck({ healthcheck }: Task): boolean {
  return (healthcheck?.test ?? []).length === 0;
}

export function isFilled({ type, noCopy }: Mount): boolean {
  return type === 'volume' && noCopy !== true;
}

function labelAnnotations({ labels = {} }: Task): StringMap {
  return Object.fromEntries(
    sorted(labels).filter(([key]) => labelProblems('annotations', { [key]: '' }) === undefined),
  );
}

function healthcheckOption(task: Task): DockerOptions['healthcheck'] {
  const { test, intervalSeconds, timeoutSeconds, retries, startPeriodSeconds, startIntervalSeconds } =
    task.healthcheck ?? {};
  const restarts = task.onUnhealthy === 'restart';
  if (!usesImageHealthcheck(task) && (!restarts || test?.[0] === 'NONE')) return undefined;
  return { intervalSeconds, timeoutSeconds, retries, startPeriodSeconds, startIntervalSeconds, restarts };
}

function mountOptions({ mounts = [], files = [] }: Task): DockerOptions['mounts'] {
  const byPath = new Map<string, DockerMountOptions>();
  for (const { type, target, flags, mustExist, recursive, mode = 0o1777, owner } of mounts) {
    const omitsSubmounts = recursive === 'disabled' || undefined;
    if (type === 'tmpfs') byPath.set(target, { flags, tmpfsMode: mode, owner });
    else if (flags ?? mustExist ?? omitsSubmounts) byPath.set(target, { flags, mustExist, omitsSubmounts });
  }
  for (const { target, owner } of files) if (owner) byPath.set(target, { owner });
  return byPath.size > 0 ? Object.fromEntries(byPath) : undefined;
}

interface MountedVolume {
  /**
   * The pod volume to declare. Undefined if an earlier mount already declares it, because a pod must list each
   * PersistentVolumeClaim only once.
   */
  readonly volume: Volume | undefined;
  readonly mount: VolumeMount;
  readonly fills: boolean;
}

const recursiveModes = { disabled: 'Disabled', writable: 'Disabled', readonly: 'Enabled' } as const;

function volumesOf({ mounts = [], files = [] }: Task): readonly MountedVolume[] {
  const firstMounts = new Map<string, number>();
  const mounted = mounts.map((mount, index): MountedVolume => {
    const claim = mount.type === 'volume' ? mount.source : undefined;
    const first = claim ? (firstMounts.get(claim) ?? index) : index;
    if (claim) firstMounts.set(claim, first);
    const name = `${mount.type}-${first}`;
    return {
      volume: first === index ? { name, ...sourceOf(mount) } : undefined,
      mount: {
        name,
        mountPath: mount.target,
        readOnly: mount.readOnly,
        ...(mount.readOnly && mount.recursive && { recursiveReadOnly: recursiveModes[mount.recursive] }),
        subPath: mount.subPath,
        mountPropagation: mount.followsHost ? 'HostToContainer' : undefined,
      },
      fills: isFilled(mount),
    };
  });
  return [...mounted, ...files.map(fileVolume)];
}

function sourceOf({ type, source, sizeBytes }: Mount): Omit<Volume, 'name'> {
  if (type === 'bind' || type === 'device') return { hostPath: { path: source ?? '' } };
  if (type === 'tmpfs') return { emptyDir: { medium: 'Memory', sizeLimit: sizeBytes ? String(sizeBytes) : undefined } };
  return source ? { persistentVolumeClaim: { claimName: source } } : { emptyDir: {} };
}

function fileVolume({ kind, name: object, key, target, mode = 0o444 }: FileMount, index: number): MountedVolume {
  const name = `file-${index}`;
  const items = [{ key, path: key, mode }];
  return {
    volume:
      kind === 'Secret'
        ? { name, secret: { secretName: object, items } }
        : { name, configMap: { name: object, items } },
    mount: { name, mountPath: target, subPath: key, readOnly: true },
    fills: false,
  };
}

function sorted(map: StringMap): readonly (readonly [string, string])[] {
  return Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1));
}
