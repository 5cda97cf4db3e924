/** The workloads, each with its pods. A workload that another one of the list controls is shown as a part of that one. */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { controllerOf, podsByWorkload } from '../objects/holdings.ts';
import { type Column, List, ageColumn, nameColumn, stateColumn } from '../parts/list.tsx';
import { Squares } from '../parts/marks.tsx';
import type { Scope } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';

export function WorkloadsPage({ namespace }: Scope): VNode {
  const { workloads, pods, readings } = useWorkloads(namespace);
  const held = podsByWorkload(pods, workloads);
  const uids = new Set(workloads.map(({ metadata }) => metadata.uid));
  const podsColumn: Column<KubeObject> = {
    title: 'Pods',
    cell: ({ metadata }) => <Squares pods={held.get(metadata.uid)} />,
  };
  return (
    <List
      title="Workloads"
      objects={workloads.filter((workload) => !uids.has(controllerOf(workload)))}
      columns={[nameColumn, stateColumn, podsColumn, ageColumn]}
      readings={readings}
      empty="No workloads found. Create one with kubectl apply -f FILE."
    />
  );
}
