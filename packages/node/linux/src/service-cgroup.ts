/**
 * Lets child processes outlive a systemd service. When a service stops or restarts, systemd kills every process in its
 * cgroup, so these processes are spawned in a sibling cgroup: `flotilla-pods` next to `flotilla.service`.
 */
import { type Cgroup, cgroupJoinFiles, readProcessCgroup, createCgroup, mayManageCgroup } from './cgroup.ts';

export interface ServiceOptions {
  /** Spawns processes outside the cgroup of this process's systemd service, if it has one. Default: false. */
  readonly leavesService?: boolean | undefined;
}

/**
 * If `leavesService` is set, creates a cgroup next to that of this process's systemd service, and returns the `spawn`
 * option that moves a child process into the new cgroup.
 */
export function outsideService({ leavesService }: ServiceOptions): { readonly cgroupFiles: readonly string[] } {
  const sibling = leavesService === true ? serviceSibling() : [];
  createCgroup(sibling);
  return { cgroupFiles: cgroupJoinFiles(sibling) };
}

/**
 * Returns the cgroup `UNIT-pods` next to the cgroup of this process's systemd service. The result is empty if the
 * process is not in a service, or this user may not create that cgroup.
 */
function serviceSibling(): Cgroup {
  return readProcessCgroup('self').flatMap((own): Cgroup => {
    const [, parent, unit] = /^(.*)\/([^/]+)\.service(?:\/|$)/.exec(own.path) ?? [];
    // Skip the v1 cpuset hierarchy: systemd does not use it, and a new cgroup in it has no CPUs.
    if (parent === undefined || (own.version === 1 && own.controllers.includes('cpuset'))) return [];
    return mayManageCgroup({ ...own, path: parent }) ? [{ ...own, path: `${parent}/${unit}-pods` }] : [];
  });
}
