/**
 * Labels of a Node object that its kubelet may set. Labels decide where pods run. So only an administrator may set
 * labels in Kubernetes' own domains, except for a few that a kubelet reports. A node can never set a label below
 * `node-restriction.kubernetes.io/`.
 */
import type { KubeObject } from '@flotilla/api';

const reported = new Set([
  'kubernetes.io/hostname',
  'kubernetes.io/os',
  'kubernetes.io/arch',
  'beta.kubernetes.io/os',
  'beta.kubernetes.io/arch',
  'node.kubernetes.io/instance-type',
  'beta.kubernetes.io/instance-type',
  'topology.kubernetes.io/zone',
  'topology.kubernetes.io/region',
  'failure-domain.beta.kubernetes.io/zone',
  'failure-domain.beta.kubernetes.io/region',
]);

/** Returns the sorted keys of the labels that were added, removed or changed. */
export function changedLabels(next: KubeObject, old: KubeObject | undefined): string[] {
  const [after, before] = [next.metadata.labels ?? {}, old?.metadata.labels ?? {}];
  const keys = new Set([...Object.keys(after), ...Object.keys(before)]);
  return [...keys].filter((key) => after[key] !== before[key]).sort();
}

export function isForbiddenToNodes(label: string): boolean {
  const domain = label.includes('/') ? label.slice(0, label.indexOf('/')) : '';
  const lies = (parent: string): boolean => domain === parent || domain.endsWith(`.${parent}`);
  if (lies('node-restriction.kubernetes.io')) return true;
  if (!lies('kubernetes.io') && !lies('k8s.io')) return false;
  return !reported.has(label) && !lies('kubelet.kubernetes.io') && !lies('node.kubernetes.io');
}
