/**
 * The Overview page. It shows four health counts for the cluster, the objects that need attention, resource usage, the
 * store members, the leader elections and the nodes.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { listServiceEndpoints } from '../objects/endpoints.ts';
import { assessHealth } from '../objects/health.ts';
import { controllerUidOf, topLevel } from '../objects/holdings.ts';
import { linkTo } from '../objects/route.ts';
import { Elections } from '../parts/elections.tsx';
import { Findings } from '../parts/findings.tsx';
import { List, ageColumn, nameColumn, stateColumn } from '../parts/list.tsx';
import { Members } from '../parts/members.tsx';
import { Nodes } from '../parts/nodes.tsx';
import { Usage } from '../parts/usage.tsx';
import { lacksLeader, useElections } from '../server/use-leaders.ts';
import { type Scope, useObjects } from '../server/use-objects.ts';
import { useWorkloads } from '../server/use-workloads.ts';

const isWell = (object: KubeObject): boolean => ['good', 'done'].includes(assessHealth(object).tone);

export function OverviewPage({ namespace }: Scope): VNode {
  const { workloads, pods, readings } = useWorkloads(namespace);
  const nodes = useObjects('Node').value;
  const namespaces = useObjects('Namespace').value;
  const claims = useObjects('PersistentVolumeClaim', { namespace });
  const services = useObjects('Service', { namespace }).value;
  const slices = useObjects('EndpointSlice', { namespace }).value;
  const serving =
    slices &&
    services?.map(
      (one) => one.spec.type === 'ExternalName' || listServiceEndpoints(one, slices).some(({ isReady }) => isReady),
    );
  const leaderless = (useElections().value?.elections ?? []).filter(lacksLeader).map(({ name }) => name);
  const isRead = readings.every(({ value }) => value);
  // Skip ReplicaSets that have a controller, because their Deployment already reports the same problems.
  const own = workloads.filter((workload) => workload.kind !== 'ReplicaSet' || !controllerUidOf(workload));
  const all = [nodes, namespaces, own, services, claims.value, pods].flatMap(
    (objects): readonly KubeObject[] => objects ?? [],
  );
  return (
    <>
      <div class="tiles">
        <Tile title="Nodes ready" page="machines" checks={nodes?.map(isWell)} />
        <Tile
          title="Workloads healthy"
          page="workloads"
          checks={isRead ? topLevel(workloads).map(isWell) : undefined}
        />
        <Tile title="Pods healthy" page="pods" checks={isRead ? pods.map(isWell) : undefined} />
        <Tile title="Services ready" page="Service" checks={serving} />
      </div>
      <Findings />
      <List
        title="Needs attention"
        objects={all.filter((object) => assessHealth(object).why)}
        columns={[nameColumn, stateColumn, ageColumn]}
        readings={[...readings, claims]}
        rowsPerPage={5}
        empty={
          leaderless.length > 0
            ? `No working leader: ${leaderless.join(', ')}.`
            : 'Nothing is pending, failing or blocked.'
        }
      />
      <Usage pods={pods} namespace={namespace} />
      <Members />
      <Elections />
      <Nodes />
    </>
  );
}

function Tile({
  title,
  page,
  checks,
}: {
  readonly title: string;
  readonly page: string;
  readonly checks: readonly boolean[] | undefined;
}): VNode {
  const passed = checks?.filter(Boolean).length;
  const tone = passed === checks?.length ? 'good' : 'waiting';
  return (
    <a href={linkTo({ page })} class={checks?.length ? tone : 'done'}>
      <small>{title}</small>
      <b>{passed ?? '–'}</b> {checks && `of ${checks.length}`}
    </a>
  );
}
