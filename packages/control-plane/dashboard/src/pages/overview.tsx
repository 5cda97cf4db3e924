/**
 * The Overview page. It shows four health counts for the cluster, the objects that need attention, resource usage, the
 * store members, the leader elections and the nodes.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { listServiceEndpoints } from '../objects/endpoints.ts';
import { assessHealth } from '../objects/health.ts';
import { controllerUidOf, topLevel } from '../objects/holdings.ts';
import { linkTo } from '../objects/route.ts';
import { Elections } from '../parts/elections.tsx';
import { Findings } from '../parts/findings.tsx';
import { List, ageColumn, createStateColumn, nameColumn } from '../parts/list.tsx';
import { Outage } from '../parts/marks.tsx';
import { Members } from '../parts/members.tsx';
import { Nodes } from '../parts/nodes.tsx';
import { Usage } from '../parts/usage.tsx';
import { useHealth } from '../server/use-answers.ts';
import { lacksLeader, useElections, useStore } from '../server/use-leaders.ts';
import { type Scope, useObjects } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';

const isWell = (object: KubeObject): boolean => ['good', 'done'].includes(assessHealth(object).tone);
const createdAt = ({ metadata }: KubeObject): string => metadata.creationTimestamp ?? '';

export function OverviewPage({ namespace }: Scope): VNode {
  const { workloads, pods, readings } = useWorkloads(namespace);
  const { value: nodes, isForbidden: areNodesHidden } = useObjects('Node');
  const [store, elections] = [useStore(), useElections()];
  const namespaces = useObjects('Namespace').value;
  const claims = useObjects('PersistentVolumeClaim', { namespace });
  const services = useObjects('Service', { namespace }).value;
  const slices = useObjects('EndpointSlice', { namespace }).value;
  const serving =
    slices &&
    services?.map(
      (one) => one.spec.type === 'ExternalName' || listServiceEndpoints(one, slices).some(({ isReady }) => isReady),
    );
  const leaderless = (elections.value?.elections ?? []).filter(lacksLeader).map(({ name }) => name);
  const isRead = readings.every(({ value }) => value);
  // Skip ReplicaSets that have a controller, because their Deployment already reports the same problems.
  const own = workloads.filter((workload) => workload.kind !== 'ReplicaSet' || !controllerUidOf(workload));
  // A CronJob has no health of its own, so its newest Job counts.
  const byAge = workloads.toSorted((one, other) => createdAt(one).localeCompare(createdAt(other)));
  const newestJobs = new Map(byAge.filter(({ kind }) => kind === 'Job').map((job) => [controllerUidOf(job), job]));
  const isWorkloadWell = (one: KubeObject): boolean => isWell(one) && isWell(newestJobs.get(one.metadata.uid) ?? one);
  const all = [nodes, namespaces, own, services, claims.value, pods].flatMap(
    (objects): readonly KubeObject[] => objects ?? [],
  );
  const assess = useHealth(namespace, all);
  return (
    <>
      <div class="tiles">
        {!areNodesHidden && <Tile title="Nodes ready" page="machines" checks={nodes?.map(isWell)} />}
        <Tile
          title="Workloads healthy"
          page="workloads"
          checks={isRead ? topLevel(workloads).map(isWorkloadWell) : undefined}
        />
        <Tile title="Pods healthy" page="pods" checks={isRead ? pods.map(isWell) : undefined} />
        <Tile title="Services ready" page="Service" checks={serving} />
      </div>
      <Findings />
      <List
        title="Needs attention"
        objects={all.filter((object) => assess(object).why)}
        columns={[nameColumn, createStateColumn(assess), ageColumn]}
        readings={[...readings, claims]}
        rowsPerPage={5}
        empty={
          leaderless.length > 0
            ? `No working leader: ${leaderless.join(', ')}.`
            : 'Nothing is pending, failing or blocked.'
        }
      />
      <Usage pods={pods} namespace={namespace} />
      {!store.isForbidden && <Members />}
      {!elections.isForbidden && <Elections />}
      {!areNodesHidden && <Nodes />}
    </>
  );
}

function Tile({
  title,
  page,
  checks: known,
}: {
  readonly title: string;
  readonly page: string;
  readonly checks: readonly boolean[] | undefined;
}): VNode {
  const checks = useContext(Outage) ? undefined : known;
  const passed = checks?.filter(Boolean).length;
  const tone = passed === checks?.length ? 'good' : 'waiting';
  return (
    <a href={linkTo({ page })} class={checks?.length ? tone : 'done'}>
      <small>{title}</small>
      <b>{passed ?? '–'}</b> {checks && `of ${checks.length}`}
    </a>
  );
}
