/** All workloads and pods of a namespace, which several pages show together. */
import type { KubeObject, Pod } from '@flotilla/api';
import { isKind } from '../objects/kinds.ts';
import { useObjects } from './use-objects.ts';
import type { Reading } from './use-repeated.ts';

const workloadKinds = ['Deployment', 'StatefulSet', 'DaemonSet', 'CronJob', 'Job', 'ReplicaSet'] as const;

export const isWorkload = (object: KubeObject): boolean => isKind(object, ...workloadKinds);

export interface Workloads {
  readonly workloads: readonly KubeObject[];
  readonly pods: readonly Pod[];
  readonly readings: readonly Reading<unknown>[];
}

export function useWorkloads(namespace: string | undefined): Workloads {
  const pods = useObjects('Pod', { namespace });
  const lists = workloadKinds.map((kind) => useObjects(kind, { namespace }));
  return { workloads: lists.flatMap(({ value = [] }) => value), pods: pods.value ?? [], readings: [pods, ...lists] };
}
