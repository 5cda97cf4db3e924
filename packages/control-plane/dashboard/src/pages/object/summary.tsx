/**
 * The Summary tab of an object. It shows the sections that are specific to the object's kind, followed by the details
 * and Events that every object has.
 */
import type { KubeObject } from '@flotilla/api';
import { type Condition, conditionsOf } from '@flotilla/api/explanations';
import type { VNode } from 'preact';
import { labelTexts } from '../../objects/endpoints.ts';
import { isPodRunning } from '../../objects/health.ts';
import { isKind, qualifiedKindName, referenceTo } from '../../objects/kinds.ts';
import { cellText } from '../../objects/listing.ts';
import { claimTemplateKind, podGroupKind, resourceClaimKind } from '../../objects/pod-spec.ts';
import { Card, Facts, chips } from '../../parts/card.tsx';
import { type Column, Table } from '../../parts/list.tsx';
import { Age, Link, Problems } from '../../parts/marks.tsx';
import { useTable } from '../../server/use-objects.ts';
import { hasPods } from '../../server/use-workloads.ts';
import { RecommendationsPage } from '../addons.tsx';
import { EventsPage } from '../events.tsx';
import { KindPage } from '../kinds.tsx';
import { WorkloadsPage } from '../workloads.tsx';
import { ClaimSummary, DataSummary, UsedBy } from './data.tsx';
import { IngressSummary, ServiceSummary } from './network.tsx';
import { Gang, Why } from './scheduling.tsx';
import { NodeSummary, PodSummary, WorkloadSummary } from './workload.tsx';

const conditionColumns: readonly Column<Condition>[] = [
  {
    title: 'Condition',
    cell: ({ type, message }) => (
      <>
        {type}
        <small>{message}</small>
      </>
    ),
  },
  { title: 'Status', cell: ({ status }) => status },
];

function answersOf(object: KubeObject): VNode | undefined {
  const { name, namespace } = object.metadata;
  const kind = qualifiedKindName(object);
  if (['ServiceAccount', resourceClaimKind, claimTemplateKind].includes(kind)) return <UsedBy object={object} />;
  if (kind === podGroupKind) return <Gang namespace={namespace} name={name} />;
  if (hasPods(object)) return <WorkloadSummary workload={object} />;
  if (isKind(object, 'Pod')) return <PodSummary pod={object} />;
  if (isKind(object, 'Service')) return <ServiceSummary service={object} />;
  if (isKind(object, 'Ingress')) return <IngressSummary ingress={object} />;
  if (isKind(object, 'PersistentVolumeClaim')) return <ClaimSummary claim={object} />;
  if (isKind(object, 'VerticalPodAutoscaler'))
    return <RecommendationsPage namespace={namespace} fields={{ 'metadata.name': name }} />;
  if (isKind(object, 'CustomResourceDefinition'))
    return (
      <KindPage kind={qualifiedKindName({ apiVersion: `${object.spec.group}/`, kind: object.spec.names?.kind })} />
    );
  if (isKind(object, 'Node')) return <NodeSummary node={object} />;
  if (isKind(object, 'ConfigMap', 'Secret')) return <DataSummary object={object} />;
  return isKind(object, 'Namespace') ? <WorkloadsPage namespace={name} /> : undefined;
}

export function Summary({ object }: { readonly object: KubeObject }): VNode {
  const events = <EventsPage namespace={object.metadata.namespace} object={object} />;
  // For a pod that is not running, show the Events first, because they usually explain why.
  const areEventsFirst = isKind(object, 'Pod') && !isPodRunning(object);
  return (
    <>
      {isKind(object, 'Pod') && !object.spec.nodeName && <Why pod={object} />}
      {areEventsFirst && events}
      {answersOf(object)}
      <Details object={object} />
      {!areEventsFirst && events}
    </>
  );
}

/** The Details card, which shows the API server's table columns for the object, its metadata and its conditions. */
function Details({ object }: { readonly object: KubeObject }): VNode {
  const { namespace, labels, annotations = {}, ownerReferences, creationTimestamp } = object.metadata;
  const table = useTable(referenceTo(object));
  const columns = table.value?.columnDefinitions?.map(
    ({ name }, index) => [name, cellText(table.value?.rows[0]?.cells[index])] as const,
  );
  const conditions = conditionsOf(object);
  const facts = {
    ...Object.fromEntries(columns ?? []),
    Name: undefined,
    Age: creationTimestamp && <Age since={creationTimestamp} />,
    Owners: ownerReferences?.map((owner) => (
      <div>
        {owner.kind} <Link to={{ kind: qualifiedKindName(owner), name: owner.name, namespace }} />
      </div>
    )),
    Labels: chips(labelTexts(labels)),
    Annotations: Object.entries(annotations).map(([key, value]) => (
      <details key={key}>
        <summary>{key}</summary>
        <pre>{value}</pre>
      </details>
    )),
  };
  return (
    <Card title="Details">
      <Problems readings={[table]} />
      <div class={conditions.length > 0 ? 'halves' : undefined}>
        <Facts of={facts} />
        {conditions.length > 0 && <Table columns={conditionColumns} rows={conditions} keyOf={({ type }) => type} />}
      </div>
    </Card>
  );
}
