/** Reads the user and groups of a container's process from a config to which the image has been applied. */
import type { ContainerConfig } from '@flotilla/cri';

export interface User {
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
