/**
 * Computes the Ready, Status and Restarts columns of `kubectl get pods`, as the printers of Kubernetes do. Status is
 * the pod's phase unless there is something more specific: `status.reason`, the progress of the init containers, the
 * reason why a container is waiting or has terminated, or that the pod is being deleted.
 */
import { findCondition, isReady } from '../conditions.ts';
import { isFinished } from './phase.ts';
import type { Container, ContainerStateTerminated, ContainerStatus, Pod } from '../object.ts';
import { age } from '../units/duration.ts';

export interface PodSummary {
  readonly status: string;
  readonly ready: number;
  readonly total: number;
  readonly restarts: number;
  /** The most recent termination time of any container that contributes to `restarts`. */
  readonly lastRestart: string | undefined;
}

interface Restarts {
  readonly count: number;
  readonly last: string | undefined;
}

function restartsOf(statuses: readonly ContainerStatus[]): Restarts {
  const finished = statuses.flatMap(({ lastState }) => lastState?.terminated?.finishedAt ?? []).sort();
  return { count: statuses.reduce((sum, { restartCount }) => sum + restartCount, 0), last: finished.at(-1) };
}

function isSidecar(container: Container | undefined): boolean {
  return container?.restartPolicy === 'Always';
}

function endText({ reason = '', signal = 0, exitCode }: ContainerStateTerminated): string {
  if (reason !== '') return reason;
  return signal === 0 ? `ExitCode:${exitCode}` : `Signal:${signal}`;
}

function hasCondition(pod: Pod, type: string): boolean {
  return findCondition(pod, type)?.status === 'True';
}

interface InitProgress {
  /** The `Init:…` status text while an init container has not completed. Undefined once initialization is complete. */
  readonly text: string | undefined;
  readonly readySidecars: number;
}

function initProgress(pod: Pod): InitProgress {
  const specs = new Map(pod.spec.initContainers?.map((container) => [container.name, container]));
  let readySidecars = 0;
  for (const [index, status] of (pod.status?.initContainerStatuses ?? []).entries()) {
    const { terminated, waiting } = status.state ?? {};
    if (terminated?.exitCode === 0) continue;
    if (isSidecar(specs.get(status.name)) && status.started === true) {
      if (status.ready) readySidecars++;
      continue;
    }
    if (terminated) return { text: `Init:${endText(terminated)}`, readySidecars };
    const reason = waiting?.reason ?? '';
    const known = reason !== '' && reason !== 'PodInitializing';
    return { text: known ? `Init:${reason}` : `Init:${index}/${specs.size}`, readySidecars };
  }
  return { text: undefined, readySidecars };
}

interface MainState {
  /** The reason of the first container that is waiting or has terminated. */
  readonly reason: string | undefined;
  readonly ready: number;
}

function mainState(statuses: readonly ContainerStatus[]): MainState {
  const troubles = statuses.flatMap(({ state }) => {
    if (state?.waiting?.reason) return [state.waiting.reason];
    return state?.terminated ? [endText(state.terminated)] : [];
  });
  const ready = statuses.filter(
    ({ ready, state }) => ready && state?.running !== undefined && !state.waiting?.reason && !state.terminated,
  );
  return { reason: troubles[0], ready: ready.length };
}

/** Returns the status to show instead of `Completed` when one container has completed but another is still running. */
function completedText(pod: Pod): string {
  return isReady(pod) ? 'Running' : 'NotReady';
}

/** Returns `SchedulingGated` for a gated pod, and otherwise `status.reason` or, if that is empty, the phase. */
function plainStatus({ status }: Pod): string {
  const gated =
    status?.conditions?.some(({ type, reason }) => type === 'PodScheduled' && reason === 'SchedulingGated') === true;
  if (gated) return 'SchedulingGated';
  return status?.reason || (status?.phase ?? '');
}

/**
 * Returns the status to show for a pod that is being deleted, which overrides any other status. Returns undefined if
 * the pod is not being deleted or has already finished.
 */
function deletionStatus({ metadata, status }: Pod): string | undefined {
  if (metadata.deletionTimestamp === undefined) return undefined;
  if (status?.reason === 'NodeLost') return 'Unknown';
  return isFinished({ status }) ? undefined : 'Terminating';
}

export function podSummary(pod: Pod): PodSummary {
  const { initContainers = [], containers } = pod.spec;
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  const total = containers.length + initContainers.filter(isSidecar).length;
  const init = initProgress(pod);
  if (init.text !== undefined && !hasCondition(pod, 'Initialized')) {
    const { count, last } = restartsOf(initContainerStatuses);
    return {
      status: deletionStatus(pod) ?? init.text,
      ready: init.readySidecars,
      total,
      restarts: count,
      lastRestart: last,
    };
  }
  const sidecars = new Set(initContainers.filter(isSidecar).map(({ name }) => name));
  const counted = [...initContainerStatuses.filter(({ name }) => sidecars.has(name)), ...containerStatuses];
  const { count, last } = restartsOf(counted);
  const main = mainState(containerStatuses);
  const reason = main.reason ?? init.text ?? plainStatus(pod);
  const status = reason === 'Completed' && main.ready > 0 ? completedText(pod) : reason;
  return {
    status: deletionStatus(pod) ?? status,
    ready: init.readySidecars + main.ready,
    total,
    restarts: count,
    lastRestart: last,
  };
}

/** Formats the Restarts column, for example `3 (5m ago)`. */
export function restartsText({ restarts, lastRestart }: PodSummary, nowMs: number): string {
  return restarts === 0 || lastRestart === undefined
    ? String(restarts)
    : `${restarts} (${age(lastRestart, nowMs)} ago)`;
}
