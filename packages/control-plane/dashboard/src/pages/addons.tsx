/** The dashboard pages for the `compose`, `capacity` and `multicluster` add-ons. */
import type { VNode } from 'preact';
import type { ManagedCluster, StackService, VerticalPodAutoscaler } from '../objects/addon-kinds.ts';
import {
  type ResourceName,
  parseAmount,
  amountText,
  capacityText,
  resourceNames,
  resourceTitles,
} from '../objects/amounts.ts';
import { conditionsOf } from '../objects/health.ts';
import { podsByWorkload, podsOfStackService } from '../objects/holdings.ts';
import { objectKeyOf, qualifiedKindName } from '../objects/kinds.ts';
import { allContainers, podSpecOf } from '../objects/pod-spec.ts';
import { chips } from '../parts/card.tsx';
import { type Column, List, linkColumn, stateColumn } from '../parts/list.tsx';
import { Age, Link, Squares } from '../parts/marks.tsx';
import { type Scope, useObjects } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';
import { KindPage } from './kinds.tsx';

/** Lists the services of each stack. A stack is a Compose project, and lives in a namespace with the same name. */
export function StacksPage(scope: Scope): VNode {
  const [services, pods] = [useObjects('StackService', scope), useObjects('Pod', scope)];
  const columns: readonly Column<StackService>[] = [
    linkColumn,
    stateColumn,
    { title: 'Image', isDetail: true, cell: ({ spec }) => chips([spec.task.image]) },
    {
      title: 'Ports',
      isDetail: true,
      cell: ({ status }) => chips(status?.ports?.map(({ published, target }) => `${published} → ${target}`)),
    },
    { title: 'Update', isDetail: true, cell: ({ status }) => status?.update?.state.replace('_', ' ') },
    { title: 'Ready', cell: ({ status }) => status?.replicas && `${status.replicas.ready}/${status.replicas.desired}` },
    { title: 'Pods', cell: (service) => <Squares pods={podsOfStackService(service, pods.value ?? [])} /> },
  ];
  const stacks = Map.groupBy(services.value ?? [], ({ metadata }) => `Stack ${metadata.namespace}`);
  if (stacks.size === 0) stacks.set('Stacks', []);
  return (
    <>
      {[...stacks].map(([title, objects]) => (
        <List
          key={title}
          title={title}
          objects={objects}
          columns={columns}
          readings={[services, pods]}
          empty="No stacks found. Start one with flotilla compose up."
        />
      ))}
    </>
  );
}

export function RecommendationsPage(scope: Scope): VNode {
  const autoscalers = useObjects('VerticalPodAutoscaler', scope);
  const { workloads, pods, readings } = useWorkloads(scope.namespace);
  const held = podsByWorkload(pods, workloads);
  const advice = (autoscaler: VerticalPodAutoscaler, resource: ResourceName): VNode | VNode[] => {
    const {
      metadata,
      spec: { targetRef },
      status,
    } = autoscaler;
    const recommendations = status?.recommendation?.containerRecommendations ?? [];
    if (recommendations.length === 0)
      return <small>{conditionsOf(autoscaler).find(({ message }) => message)?.message ?? 'None yet'}</small>;
    const workload = workloads.find(
      (one) => one.kind === targetRef.kind && objectKeyOf(one) === `${metadata.namespace}/${targetRef.name}`,
    );
    // Read the current requests from a pod if there is one, because the VerticalPodAutoscaler changes the requests of
    // pods and not those in the workload's template.
    const containers = allContainers(workload && podSpecOf(held.get(workload.metadata.uid)?.[0] ?? workload));
    const text = (quantity: string | number | undefined): string =>
      quantity === undefined ? 'none' : amountText(parseAmount(quantity), resource);
    return recommendations.map(({ containerName, target }) => (
      <div>
        {text(containers.find(({ name }) => name === containerName)?.resources?.requests?.[resource])} →{' '}
        <b>{text(target[resource])}</b>
        <small>{containerName}</small>
      </div>
    ));
  };
  const columns: readonly Column<VerticalPodAutoscaler>[] = [
    linkColumn,
    {
      title: 'Workload',
      isDetail: true,
      cell: ({ metadata: { namespace }, spec: { targetRef } }) => (
        <>
          <Link to={{ kind: qualifiedKindName(targetRef), namespace, name: targetRef.name }} />
          <small>
            {targetRef.kind} in {namespace}
          </small>
        </>
      ),
    },
    ...resourceNames.map((resource) => ({
      title: resourceTitles[resource],
      cell: (one: VerticalPodAutoscaler) => advice(one, resource),
    })),
    { title: 'Update mode', isDetail: true, cell: ({ spec }) => spec.updatePolicy?.updateMode },
  ];
  return (
    <List
      title="Recommendations"
      objects={autoscalers.value ?? []}
      columns={columns}
      readings={[autoscalers, ...readings]}
      empty="Create a VerticalPodAutoscaler for a workload to get recommendations for its requests."
    >
      <small>
        requested → <b>recommended</b>
      </small>
    </List>
  );
}

const clusterColumns: readonly Column<ManagedCluster>[] = [
  linkColumn,
  stateColumn,
  {
    title: 'Nodes ready',
    cell({ status }) {
      const { readyNodes = 0, notReadyNodes = 0, unknownNodes = 0 } = status?.nodeStatistics ?? {};
      return `${readyNodes}/${readyNodes + notReadyNodes + unknownNodes}`;
    },
  },
  { title: 'Allocatable', isDetail: true, cell: ({ status }) => capacityText(status?.allocatable) },
  { title: 'Version', isDetail: true, cell: ({ status }) => status?.k8sVersion },
  { title: 'Last report', isDetail: true, cell: ({ status }) => <Age since={status?.lastObservedTime} /> },
];

export function ClustersPage({ namespace }: Scope): VNode {
  const clusters = useObjects('ManagedCluster');
  return (
    <>
      <List
        title="Child clusters"
        objects={clusters.value ?? []}
        columns={clusterColumns}
        readings={[clusters]}
        empty="No cluster has joined. See flotilla clusters --help."
      />
      <KindPage kind="Subscription.apps.clusternet.io" namespace={namespace} />
    </>
  );
}
