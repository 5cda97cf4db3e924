/** The dashboard pages for the `compose`, `capacity` and `multicluster` add-ons. */
import type { ComposeService } from '@flotilla/api';
import { conditionsOf } from '@flotilla/api/explanations';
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
import { assessHealth, assessReplica } from '../objects/health.ts';
import { podsByWorkload, podsOfStackService } from '../objects/holdings.ts';
import { objectKeyOf, qualifiedKindName, referenceTo } from '../objects/kinds.ts';
import { searchableText } from '../objects/listing.ts';
import { allContainers, podSpecOf } from '../objects/pod-spec.ts';
import { Card, chips } from '../parts/card.tsx';
import { type Column, List, Table, createStateColumn, linkColumn, stateColumn } from '../parts/list.tsx';
import { Age, Link, Problems, Squares, State } from '../parts/marks.tsx';
import { useComposeServices, useHealth } from '../server/use-answers.ts';
import { type Scope, useObjects } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';
import { KindPage } from './kinds.tsx';

/** Lists the services of each stack. A stack is a Compose project, and lives in a namespace with the same name. */
export function StacksPage(scope: Scope): VNode {
  const [services, pods] = [useObjects('StackService', scope), useObjects('Pod', scope)];
  const compose = useComposeServices(scope.namespace, true);
  const assess = useHealth(scope.namespace, services.value ?? []);
  const nameOf = (service: StackService): string => compose.find(service)?.name ?? service.metadata.name;
  const columns: readonly Column<StackService>[] = [
    { title: 'Name', sortKey: nameOf, cell: (service) => <Link to={referenceTo(service)}>{nameOf(service)}</Link> },
    createStateColumn(assess),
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
          textOf={(service) => `${searchableText(service)} ${nameOf(service)} ${assess(service).word}`}
          readings={[services, pods, compose.reading]}
          empty="No stacks found. Start one with flotilla compose up."
        />
      ))}
    </>
  );
}

const replicaColumns: readonly Column<ComposeService['replicas'][number]>[] = [
  { title: 'Name', cell: ({ Name }) => Name },
  { title: 'Status', cell: (replica) => <State {...assessReplica(replica)} /> },
  { title: 'Node', isDetail: true, cell: ({ Node }) => Node && <Link to={{ kind: 'Node', name: Node }} /> },
];

/** Shows the service's rows of `flotilla compose ps --all`, if it belongs to a Compose project. */
export function Replicas({ service }: { readonly service: StackService }): VNode | null {
  const { reading, find } = useComposeServices(service.metadata.namespace, true);
  const rows = find(service)?.replicas;
  if (!rows) return null;
  return (
    <Card title="Replicas">
      <Problems readings={[reading]} />
      <Table columns={replicaColumns} rows={rows} keyOf={({ Name, Pod }) => `${Name} ${Pod}`} />
    </Card>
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
    if (recommendations.length === 0) return <span class="quiet">None</span>;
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
    {
      ...linkColumn,
      cell(autoscaler) {
        const health = assessHealth(autoscaler);
        const why = health.why ?? conditionsOf(autoscaler).find(({ message }) => message)?.message;
        return (
          <>
            {linkColumn.cell(autoscaler)} <State {...health} why={why} />
          </>
        );
      },
    },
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
    { title: 'Update mode', isDetail: true, cell: ({ spec }) => spec.updatePolicy?.updateMode ?? 'Auto' },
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
