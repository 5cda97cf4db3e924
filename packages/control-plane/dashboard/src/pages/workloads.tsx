/**
 * The Workloads page, which lists each workload with its pods. A workload that is controlled by another, such as a
 * Deployment's ReplicaSet, is shown as part of its controller.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { podsByWorkload, topLevel } from '../objects/holdings.ts';
import { type Column, List, ageColumn, nameColumn, stateColumn } from '../parts/list.tsx';
import { Squares } from '../parts/marks.tsx';
import { useUsageColumns } from '../parts/usage.tsx';
import type { Scope } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';

export function WorkloadsPage({ namespace }: Scope): VNode {
  const { workloads, pods, readings } = useWorkloads(namespace);
  const held = podsByWorkload(pods, workloads);
  const usage = useUsageColumns(namespace, ({ metadata }: KubeObject) => held.get(metadata.uid) ?? []);
  const podsColumn: Column<KubeObject> = {
    title: 'Pods',
    cell: ({ metadata }) => <Squares pods={held.get(metadata.uid)} />,
  };
  return (
    <List
      title="Workloads"
      objects={topLevel(workloads)}
      columns={[nameColumn, stateColumn, podsColumn, ...usage, ageColumn]}
      readings={readings}
      empty="No workloads found. Choose Create, or run kubectl apply -f FILE."
    />
  );
}
