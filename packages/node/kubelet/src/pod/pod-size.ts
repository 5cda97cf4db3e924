/**
 * Limits the number of containers and volumes in a pod. Kubernetes limits only the size of the object in bytes, but
 * each container and volume uses kubelet memory, file descriptors and watches that no quota accounts for.
 */
import type { Container, Pod } from '@flotilla/api';
import { allContainers } from './pod-spec.ts';

const maxContainers = 64;
const maxVolumes = 256;

/**
 * Returns a description of the limit that the pod exceeds, e.g. `64 containers`, or undefined if it exceeds none.
 * @param starting the container that is about to start. Ephemeral containers that are listed after it are not counted.
 *   They cannot be removed from a pod, so adding too many must not keep the earlier containers from starting.
 */
export function exceededLimit(pod: Pod, starting?: Container): string | undefined {
  const { ephemeralContainers = [], volumes = [] } = pod.spec;
  const later = ephemeralContainers.length - 1 - ephemeralContainers.findIndex(({ name }) => name === starting?.name);
  const containers = allContainers(pod).slice(0, -later || undefined);
  if (containers.length > maxContainers) return `${maxContainers} containers`;
  const sources = volumes.reduce((sum, { projected }) => sum + (projected?.sources.length || 1), 0);
  if (sources > maxVolumes) return `${maxVolumes} volumes and projected sources`;
  const hasTooManyMounts = containers.some(({ volumeMounts = [] }) => volumeMounts.length > maxVolumes);
  return hasTooManyMounts ? `${maxVolumes} volumeMounts in a container` : undefined;
}

/**
 * Truncates each of a pod's container lists to `maxContainers` + 1 entries. An oversized pod is then still rejected,
 * but the rejection is cheap and the pod's status stays small.
 */
export function truncatePod(pod: Pod): Pod {
  const { spec } = pod;
  const cut = (['initContainers', 'containers', 'ephemeralContainers'] as const)
    .filter((list) => (spec[list]?.length ?? 0) > maxContainers)
    .map((list) => [list, spec[list]?.slice(0, maxContainers + 1)] as const);
  return cut.length === 0 ? pod : { ...pod, spec: { ...spec, ...Object.fromEntries(cut) } };
}
