/** Facts about a pod for its own containers: `fieldRef` and `resourceFieldRef` of environment variables. */
import { quantityMillis, quantityUnits, type Container, type Pod, type ResourceFieldSelector } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { containerOf } from './pod-spec.ts';

export interface PodPlace {
  readonly nodeName: string;
  /** One of each IP family that the cluster has. */
  readonly podAddresses: readonly string[];
  readonly hostAddresses: readonly string[];
  /** The limits of a container that sets none. */
  readonly allocatable: Readonly<Record<string, string>>;
}

const mapField = /^metadata\.(labels|annotations)\['(.+)'\]$/;

/** @throws OperatingError `CONTAINER_CONFIG` for a path that is not supported */
export function fieldValue(pod: Pod, path: string, place: PodPlace): string {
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
      return mapLines(pod.metadata.labels);
    case 'metadata.annotations':
      return mapLines(pod.metadata.annotations);
    case 'spec.nodeName':
      return place.nodeName;
    case 'spec.serviceAccountName':
      return pod.spec.serviceAccountName ?? '';
    case 'status.podIP':
      return place.podAddresses[0] ?? '';
    case 'status.podIPs':
      return place.podAddresses.join(',');
    case 'status.hostIP':
      return place.hostAddresses[0] ?? '';
    case 'status.hostIPs':
      return place.hostAddresses.join(',');
    default:
      throw new OperatingError('CONTAINER_CONFIG', `unsupported fieldPath: ${path}`);
  }
}

/**
 * `limits.cpu` and the like of one container, in units of the divisor, rounded up.
 * @param own the container that asks, for a reference that names none. @throws OperatingError `CONTAINER_CONFIG`
 */
export function resourceValue(
  pod: Pod,
  { resource: path, containerName, divisor = '0' }: ResourceFieldSelector,
  { place, own }: { readonly place: PodPlace; readonly own?: Container },
): string {
  const container = (containerName === undefined ? undefined : containerOf(pod, containerName)) ?? own;
  const [, kind, resource = ''] = /^(limits|requests)\.(cpu|memory|ephemeral-storage|hugepages-.+)$/.exec(path) ?? [];
  if (kind === undefined) {
    throw new OperatingError('CONTAINER_CONFIG', `unsupported container resource: ${path}`);
  }
  if (!container) throw new OperatingError('CONTAINER_CONFIG', `container ${containerName} not found`);
  const { limits, requests } = container.resources ?? {};
  const amount = kind === 'limits' ? (limits?.[resource] ?? place.allocatable[resource]) : requests?.[resource];
  const measure = resource === 'cpu' ? quantityMillis : quantityUnits;
  return String(Math.ceil(measure(amount ?? '0') / measure(divisor === '0' ? '1' : divisor)));
}

/** `key="value"` lines in the order of the keys, as in a downward file. */
function mapLines(map: Readonly<Record<string, string>> | undefined): string {
  return Object.entries(map ?? {})
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .join('\n');
}
