/** Implements the downward API: it resolves `fieldRef` and `resourceFieldRef` for environment variables and volumes. */
import { quantityMillis, quantityUnits, type Container, type Pod, type ResourceFieldSelector } from '@flotilla/api';
import { OperatingError, memoizedWeakly } from '@flotilla/base';
import { findContainer } from './pod-spec.ts';

export interface DownwardNode {
  readonly nodeName: string;
  readonly hostAddresses: readonly string[];
  /** The node's allocatable resources, which are reported as the limits of a container that sets none. */
  readonly allocatable: Readonly<Record<string, string>>;
}

export interface PodPlacement extends DownwardNode {
  /** The pod's IP addresses, one per IP family. */
  readonly podAddresses: readonly string[];
}

const mapField = /^metadata\.(labels|annotations)\['(.+)'\]$/;

/**
 * Returns the value of a `fieldRef` path, such as `metadata.name`.
 * @throws OperatingError `CONTAINER_CONFIG` if the path is not supported
 */
export function fieldValue(pod: Pod, path: string, placement: PodPlacement): string {
  const [, map, key] = mapField.exec(path) ?? [];
  if (map !== undefined && key !== undefined) {
    return (map === 'labels' ? pod.metadata.labels : pod.metadata.annotations)?.[key] ?? '';
  }
  switch (path) {
    case 'metadata.name':
      return pod.metadata.name;
    case 'metadata.namespace':
      return pod.metadata.namespace ?? '';
    case 'metadata.uid':
      return pod.metadata.uid ?? '';
    case 'metadata.labels':
      return mapLines(pod.metadata.labels ?? {});
    case 'metadata.annotations':
      return mapLines(pod.metadata.annotations ?? {});
    case 'spec.nodeName':
      return placement.nodeName;
    case 'spec.serviceAccountName':
      return pod.spec.serviceAccountName ?? '';
    case 'status.podIP':
      return placement.podAddresses[0] ?? '';
    case 'status.podIPs':
      return placement.podAddresses.join(',');
    case 'status.hostIP':
      return placement.hostAddresses[0] ?? '';
    case 'status.hostIPs':
      return placement.hostAddresses.join(',');
    default:
      throw new OperatingError('CONTAINER_CONFIG', `unsupported fieldPath: ${path}`);
  }
}

/**
 * Returns the value of a `resourceFieldRef`, such as a container's `limits.cpu`, in units of the divisor and rounded
 * up.
 * @param own the container to use if the selector has no `containerName`
 * @throws OperatingError `CONTAINER_CONFIG` if the resource is not supported or the container does not exist
 */
export function resourceValue(
  pod: Pod,
  { resource: path, containerName, divisor = '0' }: ResourceFieldSelector,
  { placement, own }: { readonly placement: PodPlacement; readonly own?: Container },
): string {
  const container = (containerName === undefined ? undefined : findContainer(pod, containerName)) ?? own;
  const [, kind, resource = ''] = /^(limits|requests)\.(cpu|memory|ephemeral-storage|hugepages-.+)$/.exec(path) ?? [];
  if (kind === undefined) {
    throw new OperatingError('CONTAINER_CONFIG', `unsupported container resource: ${path}`);
  }
  if (!container) throw new OperatingError('CONTAINER_CONFIG', `container ${containerName} not found`);
  const { limits, requests } = container.resources ?? {};
  const amount = kind === 'limits' ? (limits?.[resource] ?? placement.allocatable[resource]) : requests?.[resource];
  const measure = resource === 'cpu' ? quantityMillis : quantityUnits;
  return String(Math.ceil(measure(amount ?? '0') / measure(divisor === '0' ? '1' : divisor)));
}

/** Formats labels or annotations as `key="value"` lines sorted by key, as in a downward API volume. */
const mapLines = memoizedWeakly((map: Readonly<Record<string, string>>): string =>
  Object.entries(map)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .join('\n'),
);
