/**
 * Defines a pod's identity, and the names that Kubernetes derives from that identity: the CRI labels and the log
 * directory.
 */
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';

export const podNameLabel = 'io.kubernetes.pod.name';
export const podNamespaceLabel = 'io.kubernetes.pod.namespace';
export const podUidLabel = 'io.kubernetes.pod.uid';
export const containerNameLabel = 'io.kubernetes.container.name';

/** Identifies one pod. It includes the UID, because a name can be reused by a later pod. */
export interface PodIdentity {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

export function podIdentityOf({ metadata }: Pick<Pod, 'metadata'>): PodIdentity {
  return { namespace: metadata.namespace ?? 'default', name: metadata.name, uid: metadata.uid ?? '' };
}

export function podLabels({ namespace, name, uid }: PodIdentity): Readonly<Record<string, string>> {
  return { [podNameLabel]: name, [podNamespaceLabel]: namespace, [podUidLabel]: uid };
}

/** Returns the directory that contains one subdirectory per pod, named after the pod's UID. */
export function podsDirectoryIn(dataDirectory: string): string {
  return join(dataDirectory, 'pods');
}

export function podLogDirectory(logsDirectory: string, pod: Pick<Pod, 'metadata'>): string {
  const { namespace, name, uid } = podIdentityOf(pod);
  return join(logsDirectory, `${namespace}_${name}_${uid}`);
}
