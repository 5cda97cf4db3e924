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
 * @param starting the container that is about to start. Ephemeral containers after it are not counted, because they
 *   cannot be removed and must not block the other containers.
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
 * Truncates each of a pod's container lists to one more than the limit. The pod is still rejected, but that is cheap
 * and its status stays small.
 */
export function truncatePod(pod: Pod): Pod {
  const { spec } = pod;
  const cut = (['initContainers', 'containers', 'ephemeralContainers'] as const)
    .filter((list) => (spec[list]?.length ?? 0) > maxContainers)
    .map((list) => [list, spec[list]?.slice(0, maxContainers + 1)] as const);
  return cut.length === 0 ? pod : { ...pod, spec: { ...spec, ...Object.fromEntries(cut) } };
}
