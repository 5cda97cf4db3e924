/**
 * When a systemd service stops or restarts, every process in its cgroup is killed. Processes that must outlive it are
 * spawned in a sibling cgroup: `flotilla-pods` beside `flotilla.service`.
 */
import { type Cgroup, cgroupJoinFiles, readProcessCgroup, createCgroup, mayManageCgroup } from './cgroup.ts';

export interface ServiceOptions {
  /** Spawns processes outside the cgroup of this process's systemd service, if it has one. Default: false. */
  readonly leavesService?: boolean | undefined;
}

/** Returns the `spawn` option that carries out `leavesService`, and creates the cgroup. */
export function outsideService({ leavesService }: ServiceOptions): { readonly cgroupFiles: readonly string[] } {
  const sibling = leavesService === true ? serviceSibling() : [];
  createCgroup(sibling);
  return { cgroupFiles: cgroupJoinFiles(sibling) };
}

/** Empty outside a service, and where this user may not create the sibling. */
function serviceSibling(): Cgroup {
  return readProcessCgroup('self').flatMap((own): Cgroup => {
    const [, parent, unit] = /^(.*)\/([^/]+)\.service(?:\/|$)/.exec(own.path) ?? [];
    // systemd does not use the cpuset hierarchy of v1, whose new cgroups have no CPUs.
    if (parent === undefined || (own.version === 1 && own.controllers.includes('cpuset'))) return [];
    return mayManageCgroup({ ...own, path: parent }) ? [{ ...own, path: `${parent}/${unit}-pods` }] : [];
  });
}
