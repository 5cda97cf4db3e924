/**
 * Bounds the size of a pod. Kubernetes limits only its bytes, but each container and volume costs the kubelet memory,
 * descriptors and watches that are charged to nobody.
 */
import type { Container, Pod } from '@flotilla/api';
import { allContainers } from './pod-spec.ts';

const maxContainers = 64;
const maxVolumes = 256;

/**
 * The limit that the pod exceeds, e.g. `64 containers`; undefined if it exceeds none.
 * @param starting ephemeral containers count only up to this one: they can't be removed, and must not block the others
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

/** Cuts each list of containers just beyond the limit, so that refusing a huge pod is cheap and its status small. */
export function truncatePod(pod: Pod): Pod {
  const { spec } = pod;
  const cut = (['initContainers', 'containers', 'ephemeralContainers'] as const)
    .filter((list) => (spec[list]?.length ?? 0) > maxContainers)
    .map((list) => [list, spec[list]?.slice(0, maxContainers + 1)] as const);
  return cut.length === 0 ? pod : { ...pod, spec: { ...spec, ...Object.fromEntries(cut) } };
}
