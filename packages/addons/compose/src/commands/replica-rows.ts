/** Describes a project's replicas as Docker describes containers, for `flotilla compose ps` and the dashboard. */
import { type Pod, findCondition, imageHealthcheckCondition, isPaused } from '@flotilla/api';
import { findRecordedExitCode } from '../project/cluster/exit-codes.ts';
import type { ProjectState } from '../project/cluster/project-state.ts';
import { listReplicasOf } from '../project/cluster/replicas.ts';
import { listExposedPorts } from '../project/cluster/stored-project.ts';
import type { StackService } from '../stack-service/stack-service.ts';

/** The state of a replica, with the field names and values that Docker uses. */
interface Condition {
  readonly State: 'created' | 'running' | 'paused' | 'restarting' | 'removing' | 'exited';
  readonly Status: string;
  readonly ExitCode?: number;
}

/**
 * Returns the rows of `compose ps`: one per replica, or one for a service without replicas.
 * @param ports the published ports as text, by service name
 */
export function listReplicas(state: ProjectState, ports?: ReadonlyMap<string, string>) {
  return [...state].flatMap(([name, { object, pods }]) => {
    const published = ports?.get(name);
    const exposed = listExposedPorts(object).filter((one) => pods.length > 0 && !published?.includes(`->${one}`));
    const common = {
      Service: object.spec.oneOff?.service ?? name,
      Image: object.spec.task.image,
      Ports: exposed.concat(published ?? []).join(', '),
    };
    const { phase = 'Starting', message } = object.status ?? {};
    const absent: Condition = {
      State: phase === 'Stopped' ? 'exited' : 'created',
      Status: message ? `${phase}: ${message}` : phase,
    };
    const unstarted: Condition = phase === 'Stopped' ? { State: 'created', Status: 'Created' } : absent;
    const replicas = listReplicasOf({ object, pods });
    if (replicas.length === 0)
      return object.spec.replicas === 0 ? [] : [{ ...common, ID: '', Name: '', Pod: '', Node: '', ...absent }];
    return replicas.map(({ id, name: Name, node, pod }) => ({
      ...common,
      ID: id ?? pod?.metadata.name ?? '',
      Name,
      Pod: pod?.metadata.name ?? '',
      Image: pod?.spec.containers[0]?.image ?? common.Image,
      Node: node ?? '',
      ...(pod ? conditionOf(pod, object) : node ? describeExit(object, id) : unstarted),
    }));
  });
}

/** The exit code is -1 if the command that stopped the replica was interrupted before the exit. */
function describeExit(service: StackService, replicaId: string | undefined): Condition {
  const code = findRecordedExitCode(service, replicaId);
  return { State: 'exited', Status: code === undefined ? 'Stopped' : `Exited (${code})`, ExitCode: code ?? -1 };
}

function conditionOf(pod: Pod, service: StackService): Condition {
  const { metadata, spec, status } = pod;
  const { state = {}, lastState, ready } = status?.containerStatuses?.[0] ?? {};
  if (metadata.deletionTimestamp) return { State: 'removing', Status: 'Stopping' };
  const ended = state.terminated ?? (state.running ? undefined : lastState?.terminated);
  if (ended) {
    const isOver = status?.phase === 'Succeeded' || status?.phase === 'Failed';
    const Status = `${isOver ? 'Exited' : 'Restarting'} (${ended.exitCode})`;
    return { State: isOver ? 'exited' : 'restarting', Status, ExitCode: ended.exitCode };
  }
  const { reason, message } = state.waiting ?? {};
  if (reason === 'ContainerCreating' && message) return { State: 'created', Status: `${reason}: ${message}` };
  if (!state.running) return { State: 'created', Status: reason ?? service.status?.message ?? 'Pending' };
  if (isPaused(pod)) return { State: 'paused', Status: 'Up (Paused)' };
  const isChecked =
    spec.containers[0]?.readinessProbe ?? findCondition({ status }, imageHealthcheckCondition)?.status === 'True';
  if (ready) return { State: 'running', Status: isChecked ? 'Up (healthy)' : 'Up' };
  return {
    State: 'running',
    Status: service.status?.phase === 'Unhealthy' ? 'Up (unhealthy)' : 'Up (health: starting)',
  };
}
