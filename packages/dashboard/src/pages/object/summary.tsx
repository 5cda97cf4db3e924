/** An object's summary, conditions, pods and events. */
import type { KubeObject } from '@flotilla/api';
import type { ComponentChildren, VNode } from 'preact';
import { type Condition, conditionsOf } from '../../objects/health.ts';
import { podsByWorkload } from '../../objects/holdings.ts';
import { isKind, isKindName } from '../../objects/kinds.ts';
import { EventsPage } from '../events.tsx';
import { PodList, PodsPage } from '../pods.tsx';
import { type Column, Table } from '../../parts/list.tsx';
import { Age, Link } from '../../parts/marks.tsx';
import { isWorkload, useWorkloads } from '../../server/use-workloads.ts';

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
  { title: 'Holds', cell: ({ status }) => status },
];

export function Summary({ object }: { readonly object: KubeObject }): VNode {
  const { name, namespace } = object.metadata;
  const conditions = conditionsOf(object);
  return (
    <>
      <section aria-label="Facts" class="halves">
        <dl>
          {Object.entries(factsOf(object)).map(
            ([title, fact]) =>
              fact && (
                <>
                  <dt>{title}</dt>
                  <dd>{fact}</dd>
                </>
              ),
          )}
        </dl>
        {conditions.length > 0 && <Table columns={conditionColumns} rows={conditions} keyOf={({ type }) => type} />}
      </section>
      {isKind(object, 'Node') && <PodsPage fieldSelector={`spec.nodeName=${name}`} />}
      {isWorkload(object) && <PodsOf workload={object} />}
      <EventsPage
        namespace={namespace}
        fieldSelector={`involvedObject.kind=${object.kind},involvedObject.name=${name}`}
      />
    </>
  );
}

function factsOf(object: KubeObject): Readonly<Record<string, ComponentChildren>> {
  const { namespace, labels, ownerReferences, creationTimestamp } = object.metadata;
  return {
    Age: <Age since={creationTimestamp} />,
    Owners: ownerReferences?.map(({ kind, name }) => (
      <div>
        {kind}{' '}
        {isKindName(kind) ? <Link to={{ kind, name, namespace: kind === 'Node' ? undefined : namespace }} /> : name}
      </div>
    )),
    Labels:
      labels &&
      Object.entries(labels).map(([key, value]) => (
        <div>
          {key}={value}
        </div>
      )),
    ...(isKind(object, 'Pod') && {
      Node: object.spec.nodeName && <Link to={{ kind: 'Node', name: object.spec.nodeName }} />,
      Address: object.status?.podIP,
      Images: object.spec.containers.map(({ name, image }) => (
        <div>
          {name}: {image}
        </div>
      )),
    }),
    ...(isKind(object, 'Node') && {
      Runtime: object.status?.nodeInfo?.containerRuntimeVersion,
      Taints: object.spec?.taints?.map(({ key, effect }) => (
        <div>
          {key}:{effect}
        </div>
      )),
    }),
  };
}

function PodsOf({ workload: { metadata } }: { readonly workload: KubeObject }): VNode {
  const { workloads, pods, readings } = useWorkloads(metadata.namespace);
  return <PodList pods={podsByWorkload(pods, workloads).get(metadata.uid) ?? []} readings={readings} />;
}
