/** Produces the setup steps that give a process a container's user, resource limits and privileges. */
import type { ContainerConfig, IDMapping, UserNamespaceOption } from '@flotilla/cri';
import { ownerAttribute, subordinateIdsRemedy } from '@flotilla/linux';
import { type User, containerUserOf } from '../../process/container-user.ts';
import { effectiveCapabilities, capabilityMask } from './capabilities.ts';
import { type Step, defineSyscalls } from './init.ts';
import { canLoadFilter, defaultFilter, ownerFilter, ownerSyscalls } from './seccomp.ts';

export interface Users {
  /**
   * True if the cluster's user namespace maps more than one uid. If not, the process cannot switch users, and already
   * has its final uid before it drops privileges.
   */
  readonly hasOtherUsers: boolean;
}

/**
 * Returns the ID mappings of the container's user namespace, or undefined if the container runs in the cluster's user
 * namespace.
 */
export function userNamespaceOptionOf({ linux }: ContainerConfig): UserNamespaceOption | undefined {
  return linux?.security_context?.namespace_options?.userns_options;
}

export function withUserNamespace(
  config: ContainerConfig,
  users: UserNamespaceOption,
  more: { readonly supplemental_groups?: readonly number[] } = {},
): ContainerConfig {
  const security = config.linux?.security_context;
  const options = { ...security?.namespace_options, userns_options: users };
  return {
    ...config,
    linux: { ...config.linux, security_context: { ...security, ...more, namespace_options: options } },
  };
}

/**
 * Translates a uid or gid inside a user namespace to the corresponding ID on the node. Returns undefined if the ID is
 * not mapped.
 */
export function toNodeId(map: readonly IDMapping[], id: number): number | undefined {
  const range = map.find(({ container_id: first, length }) => id >= first && id < first + length);
  return range && range.host_id + id - range.container_id;
}

/**
 * Translates a container's uid and gid to the IDs on the node. The setup steps that run before `enter_users` need the
 * node's IDs.
 */
export function toNodeIds(config: ContainerConfig, { uid, gid }: Omit<User, 'groups'>): Omit<User, 'groups'> {
  const { uids = [], gids = [] } = userNamespaceOptionOf(config) ?? {};
  return { uid: toNodeId(uids, uid) ?? uid, gid: toNodeId(gids, gid) ?? gid };
}

export function firstSteps({ linux }: ContainerConfig): Step[] {
  const score = linux?.resources?.oom_score_adj;
  return [...(score === undefined ? [] : [['adjust_oom_score', score] as const]), ['forbid_tracing']];
}

/**
 * Returns the steps that set the container's rlimits. They must run before a nested user namespace is entered, because
 * raising a hard limit needs the node's privileges.
 */
export function limitSteps({ rlimits = [] }: ContainerConfig): Step[] {
  return rlimits.map(({ type, resource, soft, hard }) => ['set_limit', type, resource, soft, hard]);
}

/**
 * Returns the steps that load the seccomp filter, switch to the container's user and drop capabilities.
 * @throws OperatingError `INVALID_CONTAINER` if the config names an unknown capability
 */
export function dropPrivileges(config: ContainerConfig, { hasOtherUsers }: Users): Step[] {
  const { privileged = false, seccomp, no_new_privs: noNewPrivileges = false } = config.linux?.security_context ?? {};
  const capabilities = effectiveCapabilities(config);
  const mask = capabilityMask(capabilities);
  const { uid, gid, groups } = containerUserOf(config);
  // Running without a filter on a kernel that lacks seccomp is safe, because the kubelet rejects a container that
  // explicitly requests a seccomp profile there (see `missing-fields.ts`).
  const isFiltered = !privileged && seccomp?.profile_type !== 'Unconfined' && canLoadFilter();
  return [
    // A container with the seccomp filter needs no new keyring, because the filter denies access to keyrings. Creating
    // one for each container would count against the user's quota.
    isFiltered ? ['load_filter', defaultFilter(capabilities).toString('hex')] : ['leave_keyring'],
    ['bound_capabilities', mask],
    ...(hasOtherUsers ? [['set_user', uid, gid, ...groups] as const] : []),
    ['set_capabilities', mask],
    ...(noNewPrivileges ? [['forbid_new_privileges'] as const] : []),
  ];
}

/** The path in a build step's container at which `RunStep.ownerList` is mounted. */
export const ownerListPath = '/dev/.owners';

/**
 * Returns the steps that emulate users and file owners where only one id is mapped (`init-emulation.pl`). They must
 * follow the steps of `dropPrivileges`.
 */
export function emulateOwners(config: ContainerConfig): Step[] {
  const { uid, gid, groups } = containerUserOf(config);
  const tracerSyscalls = ['ptrace', 'wait4', 'process_vm_readv', 'process_vm_writev'] as const;
  const settings = [ownerAttribute, ownerListPath, process.arch, subordinateIdsRemedy(), ownerSyscalls.join(' ')];
  return [
    defineSyscalls([...ownerSyscalls, ...tracerSyscalls]),
    ['continue_with_emulated_owners', ownerFilter().toString('hex'), ...settings, uid, gid, ...groups],
  ];
}
