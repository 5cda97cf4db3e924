/** The Pods page, and the pod list that other pages embed. */
import type { Pod } from '@flotilla/api';
import { podSummary } from '@flotilla/api/pod-summary';
import type { VNode } from 'preact';
import { type Column, List, ageColumn, createStateColumn, nameColumn } from '../parts/list.tsx';
import { Link } from '../parts/marks.tsx';
import { useUsageColumns } from '../parts/usage.tsx';
import { useHealth } from '../server/use-answers.ts';
import { type Scope, useObjects } from '../server/use-objects.ts';
import type { Workloads } from '../server/use-workloads.ts';

const columns: readonly Column<Pod>[] = [
  {
    title: 'Restarts',
    isDetail: true,
    cell: (pod) => podSummary(pod).restarts,
  },
  {
    title: 'Node',
    isDetail: true,
    cell: ({ spec, status }) =>
      spec.nodeName && (
        <>
          <Link to={{ kind: 'Node', name: spec.nodeName }} />
          <small>{status?.podIP}</small>
        </>
      ),
  },
];

export function PodList({ pods, readings, namespace }: Pick<Workloads, 'pods' | 'readings'> & Scope): VNode {
  const stateColumn = createStateColumn(useHealth(namespace, pods));
  const usage = useUsageColumns(namespace, (pod: Pod) => [pod]);
  return (
    <List
      title="Pods"
      objects={pods}
      columns={[nameColumn, stateColumn, ...columns, ...usage, ageColumn]}
      readings={readings}
      empty="No pods found."
    />
  );
}

export function PodsPage(scope: Scope): VNode {
  const reading = useObjects('Pod', scope);
  return <PodList pods={reading.value ?? []} readings={[reading]} namespace={scope.namespace} />;
}
