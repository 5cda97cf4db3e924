/** On cgroup v2 an OOM kill ends all processes of a container, as in Kubernetes since 1.28. containerd does that only on request. */
import { existsSync, readFileSync } from 'node:fs';
import type { LinuxContainerResources } from '@flotilla/cri';

/**
 * Adds the request, unless the machine lacks the memory controller on cgroup v2: runc would then refuse the container.
 * @param controllersFile it exists only if cgroup v2 is the machine's one hierarchy
 */
export function withOomGroup(
  resources: LinuxContainerResources,
  controllersFile = '/sys/fs/cgroup/cgroup.controllers',
): LinuxContainerResources & { readonly unified?: Record<string, string> } {
  const controllers = existsSync(controllersFile) ? readFileSync(controllersFile, 'utf8').split(/\s+/) : [];
  return controllers.includes('memory') ? { ...resources, unified: { 'memory.oom.group': '1' } } : resources;
}
