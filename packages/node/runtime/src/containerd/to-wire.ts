/**
 * Converts the request types of `cri.ts` to CRI protobuf messages. The field names are the same, and enum names become
 * numbers.
 */
import { resolve } from 'node:path';
import type {
  ContainerConfig,
  ContainerFilter,
  Image,
  NamespaceOption,
  PodSandboxConfig,
  PodSandboxFilter,
  SecurityProfile,
} from '@flotilla/cri';
import { runtime } from '@flotilla/wire/cri';
import { maskedPaths, readOnlyPaths } from '../masked-paths.ts';
import { withOomGroup } from './oom-group.ts';
import type { CgroupDriver } from './pod-cgroups.ts';

const cri = runtime.v1;

type WireSandboxConfig = runtime.v1.PodSandboxConfig.$Properties;
type WireContainerConfig = runtime.v1.ContainerConfig.$Properties;

export function sandboxConfigToWire(config: PodSandboxConfig, cgroups: CgroupDriver): WireSandboxConfig {
  const { metadata, hostname, log_directory, labels, annotations, dns_config: dns } = config;
  const { namespace_options: options, privileged = false } = config.linux?.security_context ?? {};
  return {
    metadata,
    // A `hostNetwork` pod gets an empty hostname, because it shares the node's hostname and runc refuses to set that.
    hostname: options?.network === 'NODE' ? '' : hostname,
    log_directory,
    labels,
    annotations,
    port_mappings: config.port_mappings.map((port) => ({ ...port, protocol: cri.Protocol[port.protocol] })),
    linux: {
      cgroup_parent: cgroups.pathOf(metadata),
      security_context: { namespace_options: namespaceOptions(options), privileged },
      sysctls: { ...config.linux?.sysctls },
    },
    ...(dns && { dns_config: { servers: [...dns.servers], searches: [...dns.searches], options: [...dns.options] } }),
  };
}

/**
 * Converts namespace options to their CRI message. By default each container has a separate PID namespace, and shares
 * the pod's network and IPC namespaces.
 */
function namespaceOptions(options: NamespaceOption = {}): runtime.v1.NamespaceOption.$Properties {
  const { network = 'POD', pid = 'CONTAINER', ipc = 'POD', target_id = '', userns_options: users } = options;
  const modes = cri.NamespaceMode;
  const userns = users && { userns_options: { mode: modes.POD, uids: [...users.uids], gids: [...users.gids] } };
  return { network: modes[network], pid: modes[pid], ipc: modes[ipc], target_id, ...userns };
}

function profileToWire({ profile_type, localhost_ref }: SecurityProfile): runtime.v1.SecurityProfile.$Properties {
  return { profile_type: cri.SecurityProfile.ProfileType[profile_type], localhost_ref };
}

function seccompToWire(profile: SecurityProfile, directory: string): runtime.v1.SecurityProfile.$Properties {
  if (profile.profile_type !== 'Localhost') return profileToWire(profile);
  return profileToWire({ ...profile, localhost_ref: resolve(directory, profile.localhost_ref) });
}

/**
 * Returns the security context fields that run a container as its image's user. An image that specifies no user runs as
 * root.
 */
function imageUserToWire({
  uid = { value: 0 },
  username,
}: Image): runtime.v1.LinuxContainerSecurityContext.$Properties {
  return username === '' ? { run_as_user: uid } : { run_as_username: username };
}

export interface ContainerContext {
  readonly sandbox: PodSandboxConfig;
  readonly seccompDirectory: string;
  /**
   * The image to take the user from, if the container sets a group but no user. containerd rejects a group without a
   * user.
   */
  readonly userFrom: Image | undefined;
}

/**
 * The annotation that marks a container with a terminal. It is needed because CRI's container status does not report
 * this.
 */
export const terminalAnnotation = 'flotilla.terminal';

/**
 * The annotation that stores a container's custom stop signal, so that the signal is still known after the kubelet
 * restarts.
 */
export const stopSignalAnnotation = 'flotilla.stop-signal';

export function containerConfigToWire(config: ContainerConfig, place: ContainerContext): WireContainerConfig {
  const { sandbox, seccompDirectory, userFrom } = place;
  const { metadata, image, working_dir, labels, annotations, log_path, linux } = config;
  const {
    run_as_user: user,
    run_as_group: group,
    capabilities,
    seccomp,
    apparmor,
    ...security
  } = linux?.security_context ?? {};
  const { privileged = false, readonly_rootfs = false, no_new_privs = false, unmasked_proc = false } = security;
  const asked = security.namespace_options ?? sandbox.linux?.security_context?.namespace_options;
  // A container that wants an init process joins the pod's PID namespace, where the sandbox's pause process acts as
  // init.
  const isBelowPause = config.has_init === true && (asked?.pid ?? 'CONTAINER') === 'CONTAINER';
  const options = isBelowPause ? { ...asked, pid: 'POD' as const } : asked;
  const users = options?.userns_options;
  return {
    metadata,
    image,
    working_dir,
    labels,
    annotations: {
      ...annotations,
      ...(config.tty === true && { [terminalAnnotation]: 'true' }),
      ...(config.stop_signal !== undefined && { [stopSignalAnnotation]: config.stop_signal }),
    },
    log_path,
    stdin: config.stdin ?? false,
    stdin_once: config.stdin_once ?? false,
    tty: config.tty ?? false,
    command: [...config.command],
    args: [...config.args],
    envs: [...config.envs],
    mounts: config.mounts.map(({ propagation = 'PROPAGATION_PRIVATE', recursive_read_only: _setInSpec, ...mount }) => ({
      ...mount,
      propagation: cri.MountPropagation[propagation],
      ...(users && { uidMappings: [...users.uids], gidMappings: [...users.gids] }),
    })),
    devices: [...(config.devices ?? [])],
    CDI_devices: [...(config.CDI_devices ?? [])],
    linux: {
      security_context: {
        namespace_options: namespaceOptions(options),
        supplemental_groups: [...(security.supplemental_groups ?? [])],
        ...(security.supplemental_groups_policy && { supplemental_groups_policy: cri.SupplementalGroupsPolicy.Strict }),
        privileged,
        readonly_rootfs,
        no_new_privs,
        masked_paths: unmasked_proc ? [] : maskedPaths,
        readonly_paths: unmasked_proc ? [] : readOnlyPaths,
        ...(capabilities && {
          capabilities: {
            add_capabilities: [...capabilities.add_capabilities],
            drop_capabilities: [...capabilities.drop_capabilities],
          },
        }),
        ...(seccomp && { seccomp: seccompToWire(seccomp, seccompDirectory) }),
        ...(apparmor && { apparmor: profileToWire(apparmor) }),
        ...(userFrom && imageUserToWire(userFrom)),
        ...(security.run_as_username !== undefined && { run_as_username: security.run_as_username }),
        ...(user && { run_as_user: user }),
        ...(group && { run_as_group: group }),
      },
      ...(linux?.resources && { resources: withOomGroup(linux.resources) }),
    },
    ...(config.stop_signal !== undefined && { stop_signal: signalToWire(config.stop_signal) }),
  };
}

/**
 * Converts a signal name to its CRI enum value. CRI spells `SIGRTMIN+3` as `SIGRTMINPLUS3`. An unknown signal becomes
 * 0, which selects the runtime's default.
 */
export function signalToWire(name: string): runtime.v1.Signal {
  const wireName = name.replace('+', 'PLUS').replace('-', 'MINUS');
  return Object.hasOwn(cri.Signal, wireName) ? cri.Signal[wireName as keyof typeof cri.Signal] : 0;
}

export function sandboxFilterToWire({ id, state, label_selector }: PodSandboxFilter = {}) {
  return {
    ...(id !== undefined && { id }),
    ...(state !== undefined && { state: { state: cri.PodSandboxState[state] } }),
    ...(label_selector !== undefined && { label_selector }),
  };
}

export function containerFilterToWire({ id, state, pod_sandbox_id, label_selector }: ContainerFilter = {}) {
  return {
    ...(id !== undefined && { id }),
    ...(state !== undefined && { state: { state: cri.ContainerState[state] } }),
    ...(pod_sandbox_id !== undefined && { pod_sandbox_id }),
    ...(label_selector !== undefined && { label_selector }),
  };
}
