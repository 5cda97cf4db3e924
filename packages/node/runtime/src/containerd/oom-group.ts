/**
 * Makes an OOM kill on cgroup v2 kill all processes of a container, as Kubernetes has done since 1.28. containerd does
 * this only if `memory.oom.group` is requested.
 */
import { existsSync, readFileSync } from 'node:fs';
import type { LinuxContainerResources } from '@flotilla/cri';

/**
 * Adds `memory.oom.group` to a container's resources. They are returned unchanged if the machine has no memory
 * controller on cgroup v2, because runc would then reject the container.
 * @param controllersFile the list of cgroup v2 controllers; this file exists only if the machine uses cgroup v2
 *   exclusively
 */
export function withOomGroup(
  resources: LinuxContainerResources,
  controllersFile = '/sys/fs/cgroup/cgroup.controllers',
): LinuxContainerResources & { readonly unified?: Record<string, string> } {
  const controllers = existsSync(controllersFile) ? readFileSync(controllersFile, 'utf8').split(/\s+/) : [];
  return controllers.includes('memory') ? { ...resources, unified: { 'memory.oom.group': '1' } } : resources;
}
