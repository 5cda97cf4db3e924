/**
 * The Summary tabs of pods, workloads and nodes, which show containers, resource usage, rollout progress and the
 * revision history.
 */
import type { Container, CronJob, KubeObject, Node, Pod, PodSpec } from '@flotilla/api';
import type { VNode } from 'preact';
import { labelTexts } from '../../objects/endpoints.ts';
import { containerHealth, isPodRunning } from '../../objects/health.ts';
import { controllerUidOf } from '../../objects/holdings.ts';
import { isKind } from '../../objects/kinds.ts';
import { allContainers, findDependencies, podSpecOf } from '../../objects/pod-spec.ts';
import {
  type Revision,
  type RollingWorkload,
  changeCause,
  isPaused,
  listRevisions,
  rollingKinds,
  assessRollout,
} from '../../objects/rollout.ts';
import { Action } from '../../parts/action.tsx';
import { Card, Facts, chips } from '../../parts/card.tsx';
import { lazyComponent } from '../../parts/lazy.tsx';
import { type Column, List, Table, ageColumn, linkColumn, stateColumn } from '../../parts/list.tsx';
import { Age, Link, Problems, State } from '../../parts/marks.tsx';
import { Usage } from '../../parts/usage.tsx';
import { useObjects } from '../../server/use-objects.ts';
import { type Workloads, usePodsOf } from '../../server/use-workloads.ts';
import { rollBack } from '../../server/writes.ts';
import { Replicas } from '../addons.tsx';
import { PodList } from '../pods.tsx';
import { Gang } from './scheduling.tsx';

const Diff = lazyComponent(async () => (await import('../../parts/code.tsx')).Diff);

const imagesOf = (spec: PodSpec | undefined): VNode[] => chips(allContainers(spec).map(({ image }) => image));

export function WorkloadSummary({ workload }: { readonly workload: KubeObject }): VNode {
  const { namespace } = workload.metadata;
  const { workloads, pods, readings } = usePodsOf(workload);
  return (
    <>
      {isKind(workload, 'StackService') && <Replicas service={workload} />}
      {podSpecOf(workload) && <Containers object={workload} />}
      {isKind(workload, ...rollingKinds) && <Rollout workload={workload} />}
      {isKind(workload, 'CronJob') && <Jobs cronJob={workload} workloads={workloads} readings={readings} />}
      <Usage pods={pods} namespace={namespace} />
      <PodList pods={pods} readings={readings} namespace={namespace} />
    </>
  );
}

/** Lists the Jobs of a CronJob, newest first. */
function Jobs({ cronJob, workloads, readings }: Omit<Workloads, 'pods'> & { readonly cronJob: CronJob }): VNode {
  const jobs = workloads
    .filter((job) => controllerUidOf(job) === cronJob.metadata.uid)
    .sort((one, other) => (other.metadata.creationTimestamp ?? '').localeCompare(one.metadata.creationTimestamp ?? ''));
  const columns = [linkColumn, stateColumn, { ...ageColumn, isDetail: false }];
  return <List title="Jobs" objects={jobs} columns={columns} readings={readings} empty="No recent Jobs." />;
}

export function PodSummary({ pod }: { readonly pod: Pod }): VNode {
  const group = pod.spec.schedulingGroup?.podGroupName;
  return (
    <>
      <Containers object={pod} />
      {group !== undefined && <Gang namespace={pod.metadata.namespace} name={group} />}
      {isPodRunning(pod) && <Usage pods={[pod]} namespace={pod.metadata.namespace} />}
    </>
  );
}

export function NodeSummary({ node: { metadata, spec, status } }: { readonly node: Node }): VNode {
  const reading = useObjects('Pod', { fields: { 'spec.nodeName': metadata.name } });
  const taints = spec?.taints?.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ''}:${effect}`) ?? [];
  return (
    <>
      {taints.length > 0 && (
        <Card title="Taints">
          <p>{chips(taints)}</p>
        </Card>
      )}
      <Usage pods={reading.value ?? []} namespace={undefined} allocatable={status?.allocatable} />
      <PodList pods={reading.value ?? []} readings={[reading]} />
    </>
  );
}

function Containers({ object }: { readonly object: KubeObject }): VNode {
  const spec = podSpecOf(object);
  const status = isKind(object, 'Pod') ? object.status : undefined;
  const statuses = [...(status?.containerStatuses ?? []), ...(status?.initContainerStatuses ?? [])];
  const state: Column<Container> = {
    title: 'State',
    cell: ({ name }) => <State {...containerHealth(statuses.find((one) => one.name === name))} />,
  };
  const columns: readonly Column<Container>[] = [
    {
      title: 'Name',
      cell: (container) => `${container.name}${spec?.initContainers?.includes(container) ? ' (init)' : ''}`,
    },
    ...(status ? [state] : []),
    { title: 'Image', cell: ({ image }) => chips([image]) },
    {
      title: 'Ports',
      isDetail: true,
      cell: ({ ports }) => chips(ports?.map(({ containerPort, protocol }) => `${containerPort}/${protocol}`)),
    },
    { title: 'Requests', isDetail: true, cell: ({ resources }) => chips(labelTexts(resources?.requests)) },
    { title: 'Limits', isDetail: true, cell: ({ resources }) => chips(labelTexts(resources?.limits)) },
  ];
  const uses = findDependencies(object).map((one) => (
    <div>
      {one.kind.split('.')[0]} <Link to={one} /> <span class="quiet">{one.how}</span>
    </div>
  ));
  return (
    <Card title="Containers">
      <Table columns={columns} rows={allContainers(spec)} keyOf={({ name }) => name} />
      <Facts of={{ Node: spec?.nodeName && <Link to={{ kind: 'Node', name: spec.nodeName }} />, Uses: uses }} />
    </Card>
  );
}

function Rollout({ workload }: { readonly workload: RollingWorkload }): VNode {
  const { name, namespace } = workload.metadata;
  const sources = useObjects(workload.kind === 'Deployment' ? 'ReplicaSet' : 'ControllerRevision', { namespace });
  const revisions = listRevisions(workload, sources.value ?? []);
  const rollback = (revision: Revision): VNode => (
    <Action
      verb="Roll back"
      needs={{ verb: 'patch', object: workload }}
      subject={`${name} to revision ${revision.number}`}
      whyDisabled={isPaused(workload) ? 'Resume the Deployment first' : undefined}
      run={() => rollBack(workload, revision)}
    >
      <p>Its pods are replaced, with this change to their template:</p>
      <Diff before={workload.spec.template} after={revision.template} />
    </Action>
  );
  const columns: readonly Column<Revision>[] = [
    {
      title: 'History',
      cell: ({ number, source }) => (
        <>
          Revision {number}
          <small>{source.metadata.annotations?.[changeCause]}</small>
        </>
      ),
    },
    { title: 'Images', cell: ({ template }) => imagesOf(template.spec) },
    { title: 'Age', isDetail: true, cell: ({ source }) => <Age since={source.metadata.creationTimestamp} /> },
    {
      title: '',
      cell: (revision) => (
        <div class="buttons">{revision === revisions[0] ? <span class="quiet">Current</span> : rollback(revision)}</div>
      ),
    },
  ];
  return (
    <section aria-label="Rollout">
      <div class="bar">
        <h2>Rollout</h2>
        <State {...assessRollout(workload)} />
      </div>
      <Problems readings={[sources]} />
      <Table columns={columns} rows={revisions} keyOf={({ source }) => source.metadata.uid} />
    </section>
  );
}
