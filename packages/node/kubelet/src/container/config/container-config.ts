/** Converts a pod and its containers to CRI configs. */
import { join } from 'node:path';
import type { Container, Pod, Probes } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import {
  type ContainerConfig,
  type Mount,
  type NamespaceOption,
  type PodSandboxConfig,
  type PortMapping,
  type UserNamespaceOption,
  sharedLimitsAnnotation,
} from '@flotilla/cri';
import { runHooks } from '../../docker/hooks.ts';
import { hasPodLevelResources } from '../../pod/pod-limits.ts';
import { allContainers, expandVariables, graceSecondsAnnotation, graceSecondsOf } from '../../pod/pod-spec.ts';
import { execBudget } from '../../pod/size-budget.ts';
import { normalizeSysctl } from './sysctls.ts';
import { type NodeDns, buildDnsConfig } from './dns-config.ts';
import { linuxResources, computeOomScoreAdjustment, podLinuxResources } from './linux-resources.ts';
import { createdFromAnnotation } from '../../pod/pod-view.ts';
import { buildSecurityContext } from './security-context.ts';
import { containerNameLabel, podIdentityOf, podLabels } from '../../pod/pod-identity.ts';
import { type MountSources, buildContainerMounts } from '../../volume/mounts.ts';

export interface SandboxInput {
  readonly pod: Pod;
  readonly attempt: number;
  readonly hostname: string;
  readonly logDirectory: string;
  readonly dns: NodeDns | undefined;
  /** The uid and gid mappings of the user namespace of a pod with `hostUsers: false`. */
  readonly users?: UserNamespaceOption | undefined;
}

export function sandboxConfig({ pod, attempt, hostname, logDirectory, dns, users }: SandboxInput): PodSandboxConfig {
  const identity = podIdentityOf(pod);
  const { hostNetwork, hostPID, hostIPC, shareProcessNamespace, securityContext } = pod.spec;
  const sysctls = (securityContext?.sysctls ?? []).map(({ name, value }) => [normalizeSysctl(name), value] as const);
  return {
    metadata: { ...identity, attempt },
    hostname,
    log_directory: logDirectory,
    ...(dns && { dns_config: buildDnsConfig(pod, dns) }),
    port_mappings: pod.spec.containers.flatMap(portMappings),
    has_several_containers: allContainers(pod).length > 1,
    labels: { ...pod.metadata.labels, ...podLabels(identity) },
    annotations: {
      ...pod.metadata.annotations,
      [graceSecondsAnnotation]: String(graceSecondsOf(pod)),
      ...(hasPodLevelResources(pod) && { [sharedLimitsAnnotation]: 'true' }),
    },
    linux: {
      security_context: {
        namespace_options: {
          network: hostNetwork === true ? 'NODE' : 'POD',
          pid: hostPID === true ? 'NODE' : shareProcessNamespace === true ? 'POD' : 'CONTAINER',
          ipc: hostIPC === true ? 'NODE' : 'POD',
          ...(users && { userns_options: users }),
        },
        privileged: allContainers(pod).some((container) => container.securityContext?.privileged === true),
      },
      sysctls: Object.fromEntries(sysctls),
      resources: podLinuxResources(pod),
    },
  };
}

function portMappings({ ports = [] }: Container): PortMapping[] {
  return ports.map(({ protocol = 'TCP', containerPort, hostPort = 0, hostIP = '' }) => ({
    protocol: protocol as PortMapping['protocol'],
    container_port: containerPort,
    host_port: hostPort,
    host_ip: hostIP,
  }));
}

export interface ContainerInput extends MountSources {
  readonly container: Container;
  readonly attempt: number;
  readonly round?: number | undefined;
  /** The runtime's reference to the pulled image. */
  readonly imageRef: string;
  readonly imageProbes?: Probes | undefined;
  readonly machineMemoryBytes: number;
  readonly seccompDefault: boolean;
  /** Files that the kubelet mounts into every container, in addition to its volumes. */
  readonly ownMounts: readonly Mount[];
  /** The Linux namespaces that the container uses. Default: the sandbox's namespaces. */
  readonly namespaces?: NamespaceOption | undefined;
}

/**
 * Builds the CRI config of a container.
 * @throws OperatingError `CONTAINER_CONFIG` if the container's spec cannot be converted
 */
export function containerConfig(input: ContainerInput): ContainerConfig {
  const { pod, container, attempt, imageRef, variables, ownMounts, namespaces } = input;
  // Check for NUL bytes here, because the runtime's error would quote the expanded argument, which may contain a
  // Secret.
  if ([container.command ?? [], container.args ?? []].some((argv) => argv.some((word) => word.includes('\0'))))
    throw new OperatingError('CONTAINER_CONFIG', "the container's command or one of its arguments contains a NUL byte");
  const spend = execBudget('arguments', pod);
  const expandAll = (argv: readonly string[] | undefined): string[] =>
    (argv ?? []).map((argument) => expandVariables(argument, variables, spend));
  const mounts = buildContainerMounts(container, input);
  const recursiveMounts = mounts.flatMap((mount) => (mount.recursive_read_only ? mount.container_path : []));
  return {
    metadata: { name: container.name, attempt },
    image: { image: imageRef, user_specified_image: container.image ?? '' },
    command: expandAll(container.command),
    args: expandAll(container.args),
    working_dir: container.workingDir ?? '',
    envs: [...variables].map(([key, value]) => ({ key, value })),
    mounts: [...mounts, ...ownMounts],
    labels: { ...podLabels(podIdentityOf(pod)), [containerNameLabel]: container.name },
    annotations: createdFromAnnotation(container, {
      probes: input.imageProbes,
      round: input.round,
      ...(recursiveMounts.length > 0 && { recursiveMounts }),
    }),
    log_path: runHooks.keepsLog(pod, container) ? join(container.name, `${attempt}.log`) : '',
    stdin: container.stdin === true,
    stdin_once: container.stdinOnce === true,
    tty: container.tty === true,
    linux: {
      security_context: {
        ...buildSecurityContext(pod, container, input),
        ...(namespaces && { namespace_options: namespaces }),
      },
      resources: {
        ...linuxResources(container.resources ?? {}),
        oom_score_adj: computeOomScoreAdjustment(pod, container, input.machineMemoryBytes),
      },
    },
  };
}
