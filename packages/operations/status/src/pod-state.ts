/** Decides whether a pod that is not ready is doing what its spec announces, or is stuck. */
import { type Container, type ContainerStatus, type Pod, findCondition, podSummary } from '@flotilla/api';
import { type FindWarning, podWarnings, probeFailure, startingStatus } from '@flotilla/api/explanations';
import { hasSettled } from './inventory.ts';

export interface Circumstances {
  readonly nowMs: number;
  readonly findWarning: FindWarning;
}

/**
 * - `expected`: the pod is new, held back on purpose, within the time that its probes allow, or between two good runs.
 * - `late`: the pod should be ready, which matters only if its workload has no other ready pod.
 * - `stuck`: the pod is unlikely to recover by itself.
 */
type PodState = 'expected' | 'late' | 'stuck';

/** How long a pod may be late, without and with a Warning Event. */
const lateMs = { unexplained: 120_000, warned: 60_000 };
/** A container is in a crash loop if it has been restarted this often, and its last run was shorter than this. */
const crashLoop = { restarts: 2, runMs: 300_000 };
/** As in Docker, a container has started successfully once it has run this long. */
const goodRunMs = 10_000;
/** The time that a kubelet may need to stop a container whose startup probe has failed. */
const stopMs = 60_000;
/** The exit codes for SIGKILL, SIGTERM and a lost container, which a restart of the node also causes. */
const stoppedCodes = new Set([137, 143, 255]);

export function judgePod(pod: Pod, circumstances: Circumstances): PodState {
  const { nowMs, findWarning } = circumstances;
  const { deletionTimestamp, creationTimestamp = '' } = pod.metadata;
  if (deletionTimestamp !== undefined) return Date.parse(deletionTimestamp) < nowMs ? 'stuck' : 'late';
  if (isBetweenCrashes(pod, circumstances)) return 'stuck';
  const { status } = podSummary(pod);
  if (status === 'SchedulingGated' || areContainersOnCourse(pod, circumstances)) return 'expected';
  if (!startingStatus.test(status) || findCondition(pod, 'PodScheduled')?.status === 'False') return 'stuck';
  const isWarned = findWarning(pod, podWarnings) !== undefined;
  if (!isWarned && pod.spec.nodeName !== undefined && !hasSettled(pod, nowMs)) return 'expected';
  const since = findCondition(pod, 'Ready')?.lastTransitionTime ?? creationTimestamp;
  return nowMs - Date.parse(since) > (isWarned ? lateMs.warned : lateMs.unexplained) ? 'stuck' : 'late';
}

/** Returns NaN if the container has not ended in that state. */
function measureRunMs(state: ContainerStatus['state']): number {
  return Date.parse(state?.terminated?.finishedAt ?? '') - Date.parse(state?.terminated?.startedAt ?? '');
}

function hasFailedLiveness(pod: Pod, findWarning: FindWarning): boolean {
  return (
    findWarning(pod, /^Unhealthy$/, ({ message = '' }) => probeFailure.readKind(message) === 'Liveness') !== undefined
  );
}

/** True if a container keeps crashing, and has not yet clearly outlived its last run. Its pod may be ready meanwhile. */
export function isBetweenCrashes(pod: Pod, { nowMs, findWarning }: Circumstances): boolean {
  return (pod.status?.containerStatuses ?? []).some(({ restartCount, state, lastState }) => {
    const lastRunMs = measureRunMs(lastState);
    const isYoung = nowMs - Date.parse(state?.running?.startedAt ?? '') < lastRunMs + 5_000;
    if (!isYoung || restartCount < crashLoop.restarts || lastRunMs >= crashLoop.runMs) return false;
    const { exitCode = 0, reason } = lastState?.terminated ?? {};
    return (
      reason === 'OOMKilled' || (exitCode > 0 && !stoppedCodes.has(exitCode)) || hasFailedLiveness(pod, findWarning)
    );
  });
}

function areContainersOnCourse(pod: Pod, { nowMs, findWarning }: Circumstances): boolean {
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  const { initContainers = [], containers, restartPolicy = 'Always' } = pod.spec;
  const unready = [...initContainerStatuses, ...containerStatuses].filter(
    ({ ready, state }) => !ready && state?.waiting?.reason !== 'PodInitializing',
  );
  const isOnCourse = (status: ContainerStatus): boolean => {
    const container = [...initContainers, ...containers].find(({ name }) => name === status.name);
    if (!container) return false;
    if (status.state?.running) return isWarmingUp(container, status, nowMs);
    const ended = status.state?.waiting?.reason === 'CrashLoopBackOff' ? status.lastState : status.state;
    if (ended?.terminated?.exitCode !== 0 || hasFailedLiveness(pod, findWarning)) return false;
    // A worker may exit after each batch, but a server that exits leaves its clients without an answer.
    const isServer = (container.ports?.[0] ?? container.readinessProbe ?? container.startupProbe) !== undefined;
    return restartPolicy !== 'Always' || (!isServer && measureRunMs(ended) >= goodRunMs);
  };
  return unready.length > 0 && unready.every(isOnCourse);
}

/** True if a running container is within the time that its probes allow for its start, and has not failed to start before. */
function isWarmingUp(
  { startupProbe, readinessProbe }: Container,
  { started, state, lastState }: ContainerStatus,
  nowMs: number,
): boolean {
  const allowedMs = (probe: Container['startupProbe'], attempts: number): number =>
    probe ? 1000 * ((probe.initialDelaySeconds ?? 0) + attempts * (probe.periodSeconds ?? 10)) : 0;
  const budgetMs = Math.max(
    started === true ? 0 : allowedMs(startupProbe, startupProbe?.failureThreshold ?? 3),
    allowedMs(readinessProbe, readinessProbe?.successThreshold ?? 1),
  );
  const hasFailedBefore = measureRunMs(lastState) < budgetMs + stopMs;
  return !hasFailedBefore && nowMs - Date.parse(state?.running?.startedAt ?? '') < budgetMs;
}
