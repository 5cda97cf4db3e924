/** This file serves Swarm's `/tasks` endpoints. A Swarm task is a pod of a Swarm service. */
import { type Pod, isFinished, isTerminating, pods, serviceLabel } from '@flotilla/api';
import { describeReplica } from '../plan/replicas.ts';
import { isGlobal, isJob } from '../plan/subject.ts';
import { revisionLabel } from '../stack-service/names.ts';
import {
  type Call,
  type Collection,
  type Filters,
  applyQueryFilters,
  hasLabel,
  toSwarmId,
  lookUp,
  namespace,
} from './engine-api.ts';
import { type SwarmService, listServices } from './services.ts';

export interface SwarmTask {
  readonly id: string;
  readonly pod: Pod;
  /** The service that the task belongs to. Undefined if the service has been removed. */
  readonly service: SwarmService | undefined;
  /**
   * The task's Swarm slot number. Pods have no slots, so this is the pod's rank by age among the pods of the same
   * revision.
   */
  readonly slot: number | undefined;
}

export async function listTasks(call: Call): Promise<readonly SwarmTask[]> {
  const [services, { items }] = await Promise.all([
    listServices(call),
    call.client.resource(pods).list({ namespace, labelSelector: serviceLabel, signal: call.signal }),
  ]);
  const byName = new Map(services.map((service) => [service.object.metadata.name, service]));
  const rankOf = (pod: Pod): string =>
    `${Number(isTerminating(pod) || pod.status?.phase === 'Failed')} ${pod.metadata.creationTimestamp} ${pod.metadata.name}`;
  const counts = new Map<string, number>();
  return items
    .toSorted((a, b) => (rankOf(a) < rankOf(b) ? -1 : 1))
    .map((pod) => {
      const { [serviceLabel]: name = '', [revisionLabel]: revision } = pod.metadata.labels ?? {};
      const service = byName.get(name);
      const before = counts.get(`${name} ${revision}`) ?? 0;
      counts.set(`${name} ${revision}`, before + 1);
      const slot = service && !isGlobal(service.running) ? before + (isJob(service.running) ? 0 : 1) : undefined;
      return { id: toSwarmId(pod), pod, service, slot };
    });
}

export function findTask(all: readonly SwarmTask[], ref: string): SwarmTask {
  return lookUp(all, { what: 'task', ref }, ({ id, pod }) => ({ id, name: pod.metadata.name }));
}

export function swarmServiceIdOf({ pod, service }: SwarmTask): string {
  return service?.id ?? pod.metadata.labels?.[serviceLabel] ?? '';
}

function desiredStateOf({ pod, service }: SwarmTask): string {
  if (isTerminating(pod) || !service) return 'shutdown';
  if (isJob(service.running)) return 'complete';
  return isFinished(pod) ? 'shutdown' : 'running';
}

function statusOf({ pod, service }: SwarmTask): object {
  const { state, problem, failure } = describeReplica(pod, service?.running.task ?? { image: '' }, Date.now());
  const waiting = failure === undefined ? (pod.spec.nodeName ? 'preparing' : 'pending') : 'rejected';
  const hasCrashed = pod.status?.containerStatuses?.[0]?.lastState?.terminated !== undefined;
  const states = {
    starting: hasCrashed ? 'failed' : waiting,
    running: 'starting',
    unhealthy: 'starting',
    ready: 'running',
    completed: 'complete',
    exited: 'failed',
  };
  const isStopping = isTerminating(pod) && !isFinished(pod);
  const times = (pod.status?.conditions ?? []).flatMap(({ lastTransitionTime }) => lastTransitionTime ?? []);
  return {
    Timestamp: times.sort().at(-1) ?? pod.metadata.creationTimestamp,
    State: isStopping ? 'running' : isTerminating(pod) ? 'shutdown' : states[state],
    Message: state,
    Err: isTerminating(pod) ? undefined : (problem ?? (state === 'ready' ? undefined : failure)),
  };
}

function describe(task: SwarmTask): object {
  const { id, pod, service, slot } = task;
  const { creationTimestamp: created, resourceVersion } = pod.metadata;
  const template = service?.TaskTemplate;
  return {
    ID: id,
    Version: { Index: Number(resourceVersion) },
    CreatedAt: created,
    UpdatedAt: created,
    Labels: {},
    ServiceID: swarmServiceIdOf(task),
    Slot: slot,
    NodeID: pod.spec.nodeName,
    Spec: {
      ...(isUpToDate(task) && template),
      ContainerSpec: { ...(isUpToDate(task) && template?.ContainerSpec), Image: pod.spec.containers[0]?.image },
    },
    Status: statusOf(task),
    DesiredState: desiredStateOf(task),
    JobIteration: service && isJob(service.running) ? { Index: 0 } : undefined,
  };
}

function isUpToDate({ pod, service }: SwarmTask): boolean {
  return service !== undefined && pod.metadata.labels?.[revisionLabel] === service.object.status?.revision;
}

const filters: Filters<SwarmTask> = {
  id: ({ id }, value) => id.startsWith(value),
  name: ({ service, slot, pod }, value) => `${service?.Name}.${slot ?? pod.spec.nodeName}`.startsWith(value),
  service: ({ service }, value) => service?.id === value || service?.Name === value,
  node: ({ pod }, value) => pod.spec.nodeName === value,
  // `docker stack rm` waits for the tasks of removed services, which it finds by the stack's label. Once a task's
  // service is gone, the filter uses the container's labels (the pod's annotations), which include that label.
  label: ({ service, pod }, value) => hasLabel(service ? service.Labels : pod.metadata.annotations, value),
  'desired-state': (task, value) => desiredStateOf(task) === value,
  '_up-to-date': isUpToDate,
};

export const tasks: Collection = {
  list: async (call) => applyQueryFilters(await listTasks(call), call, filters).map(describe),
  inspect: async (call, ref) => describe(findTask(await listTasks(call), ref)),
};
