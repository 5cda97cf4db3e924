/** Hooks that return all workloads and pods of a namespace, for the pages that show them together. */
import type { KubeObject, Pod } from '@flotilla/api';
import { podsByWorkload, podsOfStackService } from '../objects/holdings.ts';
import { isKind } from '../objects/kinds.ts';
import { useObjects } from './use-objects.ts';
import type { Reading } from './use-repeated.ts';

const workloadKinds = ['Deployment', 'StatefulSet', 'DaemonSet', 'CronJob', 'Job', 'ReplicaSet'] as const;

export const hasPods = (object: KubeObject): boolean => isKind(object, ...workloadKinds, 'StackService');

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

/** Like `useWorkloads` for the workload's namespace, but `pods` contains only the pods of this workload. */
export function usePodsOf(workload: KubeObject): Workloads {
  const { namespace, uid } = workload.metadata;
  const { workloads, pods: all, readings } = useWorkloads(namespace);
  const pods = isKind(workload, 'StackService')
    ? podsOfStackService(workload, all)
    : (podsByWorkload(all, workloads).get(uid) ?? []);
  return { workloads, pods, readings };
}
