/** The steps that give a process the user, the privileges and the program of a container. */
import type { ContainerConfig, IDMapping, UserNamespaceOption } from '@flotilla/cri';
import { effectiveCapabilities, capabilityMask } from './capabilities.ts';
import type { Step } from './init.ts';
import { canLoadFilter, defaultFilter, ownerFilter } from './seccomp.ts';

export interface Users {
  /** True if more than one uid is mapped. Otherwise a process has its user before it drops its privileges. */
  readonly hasOtherUsers: boolean;
}

interface User {
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
}

export function containerUserOf({ linux }: ContainerConfig): User {
  const { run_as_user: user, run_as_group: group, supplemental_groups: groups = [] } = linux?.security_context ?? {};
  const gid = group?.value ?? 0;
  // As in containerd, the primary group is also a supplementary one (CVE-2023-25173).
  return { uid: user?.value ?? 0, gid, groups: [...new Set([gid, ...groups])] };
}

/** The container's user namespace. Undefined if it runs in the cluster's. */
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

/** The node's id for one of a user namespace. Undefined if it has no such id. */
export function toNodeId(map: readonly IDMapping[], id: number): number | undefined {
  const range = map.find(({ container_id: first, length }) => id >= first && id < first + length);
  return range && range.host_id + id - range.container_id;
}

/** The ids that a container's user and group have for the steps before `enter_users`. */
export function toNodeIds(config: ContainerConfig, { uid, gid }: Omit<User, 'groups'>): Omit<User, 'groups'> {
  const { uids = [], gids = [] } = userNamespaceOptionOf(config) ?? {};
  return { uid: toNodeId(uids, uid) ?? uid, gid: toNodeId(gids, gid) ?? gid };
}

export function firstSteps({ linux }: ContainerConfig): Step[] {
  const score = linux?.resources?.oom_score_adj;
  return [...(score === undefined ? [] : [['adjust_oom_score', score] as const]), ['forbid_tracing']];
}

/** Raising a hard limit takes the node's privileges, so these steps come before any other user namespace is entered. */
export function limitSteps({ rlimits = [] }: ContainerConfig): Step[] {
  return rlimits.map(({ type, resource, soft, hard }) => ['set_limit', type, resource, soft, hard]);
}

/** @throws OperatingError `INVALID_CONTAINER` */
export function dropPrivileges(config: ContainerConfig, { hasOtherUsers }: Users): Step[] {
  const { privileged = false, seccomp, no_new_privs: noNewPrivileges = false } = config.linux?.security_context ?? {};
  const capabilities = effectiveCapabilities(config);
  const mask = capabilityMask(capabilities);
  const { uid, gid, groups } = containerUserOf(config);
  // The kubelet starts no container that asks for a filter which the sandbox can't load (`missing-fields.ts`).
  const isFiltered = !privileged && seccomp?.profile_type !== 'Unconfined' && canLoadFilter();
  return [
    // The filter denies access to keyrings, and a new one for each container would count against the user's quota.
    isFiltered ? ['load_filter', defaultFilter(capabilities).toString('hex')] : ['leave_keyring'],
    ['bound_capabilities', mask],
    ...(hasOtherUsers ? [['set_user', uid, gid, ...groups] as const] : []),
    ['set_capabilities', mask],
    ...(noNewPrivileges ? [['forbid_new_privileges'] as const] : []),
  ];
}

/** Must come before `dropPrivileges`. */
export function pretendOtherUsers(): Step[] {
  return canLoadFilter() ? [['load_filter', ownerFilter().toString('hex')]] : [];
}
