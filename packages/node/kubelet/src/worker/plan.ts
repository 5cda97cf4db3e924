/**
 * Computes a pod's next actions as a pure function of its spec, its state in the runtime, and the probe results. The
 * pod's worker executes the plan and then computes a new one.
 *
 * Init containers run sequentially, each to completion. Sidecars (init containers with `restartPolicy: Always`) only
 * have to start, and then keep running alongside the regular containers. A pod is finished when no container other than
 * a sidecar is running or due to be restarted. Ephemeral containers are started once, and the pod does not wait for
 * them.
 */
import { type Container, type Pod, restartsAfter } from '@flotilla/api';
import type { ContainerStart } from '../container/config/runtime-configs.ts';
import { isSidecar } from '../pod/pod-spec.ts';
import type { ContainerHealth, FatalProbe } from '../probe/prober.ts';
import { containerAttempts, readySandbox, type ContainerView, type PodView } from '../pod/pod-view.ts';
import { currentRound } from '../pod/restart-rounds.ts';
import type { RestartBackoff } from './restart-backoff.ts';

/**
 * A running container that must be restarted: it failed a probe, lost a volume, its image or resources changed, or a
 * rule restarts all containers.
 */
export interface ContainerReplacement {
  readonly view: ContainerView;
  readonly why: FatalProbe | 'Image' | 'Resize' | 'Rule' | 'Volume';
}

export interface PlanInput {
  readonly pod: Pod;
  readonly view: PodView;
  readonly backoff: RestartBackoff;
  healthOf(containerId: string): ContainerHealth;
  /**
   * Returns true if the kubelet stopped this container in order to restart it. Such a container is restarted whatever
   * its exit code.
   */
  isReplaced?(containerId: string): boolean;
  readonly nowMs: number;
}

export interface PodPlan {
  /** If set, a sandbox with this attempt number must be created first. */
  readonly newSandbox: number | undefined;
  readonly starts: readonly ContainerStart[];
  readonly stops: readonly ContainerReplacement[];
  /** The containers in restart back-off: maps a container name to the milliseconds until its restart. */
  readonly waits: ReadonlyMap<string, number>;
  readonly finished: boolean;
}

const finished: PodPlan = { newSandbox: undefined, starts: [], stops: [], waits: new Map(), finished: true };

/** Decides which containers of a pod to start, restart or leave in back-off. */
export function planPod(input: PlanInput): PodPlan {
  const { pod, view, isReplaced } = input;
  const { round, superseded } = currentRound(pod, view);
  if (round === 0) return planRound(input);
  const stops = view.containers
    .filter(({ id, state }) => superseded.has(id) && state === 'CONTAINER_RUNNING')
    .map((running) => ({ view: running, why: 'Rule' as const }));
  if (stops.length > 0) return { ...finished, stops, finished: false };
  // The pod initializes again as it does in a new sandbox, so earlier rounds count as having run in another one.
  const containers = view.containers.map((one) => (superseded.has(one.id) ? { ...one, sandboxId: '' } : one));
  const plan = planRound({
    ...input,
    view: { ...view, containers },
    isReplaced: (id) => superseded.has(id) || isReplaced?.(id) === true,
  });
  return { ...plan, starts: plan.starts.map((start) => ({ ...start, round })) };
}

function planRound(input: PlanInput): PodPlan {
  const { pod, view } = input;
  if (isPodFinished(input)) return finished;
  const sandbox = readySandbox(view);
  const draft: Draft = { starts: [], stops: [], waits: new Map() };
  if (sandbox) draft.starts.push(...ephemeralStarts(input));
  const initialized = planInit(input, { sandboxId: sandbox?.id, draft });
  if (initialized) {
    for (const container of pod.spec.containers) {
      if (!isDone(container, input)) planContainer(container, input, { sandboxId: sandbox?.id, draft });
    }
  }
  const lastAttempt = view.sandboxes[0]?.attempt ?? -1;
  const newSandbox = sandbox || draft.starts.length === 0 ? undefined : lastAttempt + 1;
  return { newSandbox, ...draft, finished: false };
}

interface Draft {
  readonly starts: ContainerStart[];
  readonly stops: ContainerReplacement[];
  readonly waits: Map<string, number>;
}

interface PlanContext {
  readonly sandboxId: string | undefined;
  readonly draft: Draft;
}

function isPodFinished(input: PlanInput): boolean {
  const { pod } = input;
  const initFailed = (pod.spec.initContainers ?? []).some((container) => {
    const [latest] = containerAttempts(input.view, container.name);
    return !isSidecar(container) && latest?.exitCode !== 0 && isDone(container, input);
  });
  return initFailed || pod.spec.containers.every((container) => isDone(container, input));
}

/** Returns true if the container has exited and will not be restarted. */
function isDone(container: Container, { pod, view, isReplaced }: PlanInput): boolean {
  const [latest] = containerAttempts(view, container.name);
  if (latest?.state !== 'CONTAINER_EXITED' || isReplaced?.(latest.id) === true) return false;
  return !restartsAfter(pod, container, latest.exitCode, latest.attempt);
}

/**
 * Returns the ephemeral containers to start. An ephemeral container starts only once, even after a restart of the
 * kubelet or in a new sandbox.
 */
function ephemeralStarts({ pod, view }: PlanInput): readonly ContainerStart[] {
  const known = new Set(
    pod.status?.ephemeralContainerStatuses?.filter((one) => one.containerID).map(({ name }) => name),
  );
  return (pod.spec.ephemeralContainers ?? []).flatMap((container) => {
    const { name, targetContainerName = '' } = container;
    const [latest] = containerAttempts(view, name);
    if (known.has(name) || (latest && latest.state !== 'CONTAINER_CREATED')) return [];
    if (targetContainerName === '') return [{ container, attempt: 0 }];
    const [target] = containerAttempts(view, targetContainerName);
    return target?.state === 'CONTAINER_RUNNING' ? [{ container, attempt: 0, targetId: target.id }] : [];
  });
}

/**
 * Adds the next steps for init containers and sidecars to the draft plan. Returns true if initialization is complete,
 * so that the regular containers may run.
 */
function planInit(input: PlanInput, context: PlanContext): boolean {
  const { pod, view } = input;
  const { sandboxId } = context;
  // If a regular container exists in this sandbox, the init containers must have completed, even if the runtime has
  // lost their records.
  const done = pod.spec.containers.some(({ name }) => containerAttempts(view, name)[0]?.sandboxId === sandboxId);
  for (const container of pod.spec.initContainers ?? []) {
    if (isSidecar(container)) {
      planContainer(container, input, context);
      if (!hasStarted(container, input) && !(done && sandboxId !== undefined)) return false;
      continue;
    }
    if (done && sandboxId !== undefined) continue;
    const [latest] = containerAttempts(view, container.name);
    const succeeded = latest?.state === 'CONTAINER_EXITED' && latest.exitCode === 0 && latest.sandboxId === sandboxId;
    if (succeeded) continue;
    // A running init container is left to finish, even if its image has changed.
    if (latest?.state !== 'CONTAINER_RUNNING' || latest.sandboxId !== sandboxId)
      planContainer(container, input, context);
    return false;
  }
  return true;
}

function hasStarted({ name }: Container, input: PlanInput): boolean {
  const [latest] = containerAttempts(input.view, name);
  return latest?.state === 'CONTAINER_RUNNING' && input.healthOf(latest.id).started;
}

function planContainer(container: Container, input: PlanInput, { sandboxId, draft }: PlanContext): void {
  const { view, backoff, nowMs } = input;
  const [latest] = containerAttempts(view, container.name);
  const here = latest?.sandboxId === sandboxId && sandboxId !== undefined;
  if (latest?.state === 'CONTAINER_RUNNING' && here) {
    const { failure } = input.healthOf(latest.id);
    const isOutdated = latest.createdFrom !== undefined && latest.createdFrom.image !== (container.image ?? '');
    if (failure !== undefined) draft.stops.push({ view: latest, why: failure });
    else if (isOutdated) draft.stops.push({ view: latest, why: 'Image' });
    return;
  }
  const waitMs =
    latest?.state === 'CONTAINER_EXITED' ? backoff.waitMs(container, { finishedAtMs: latest.finishedAtMs, nowMs }) : 0;
  if (waitMs > 0) draft.waits.set(container.name, waitMs);
  else draft.starts.push({ container, attempt: nextAttempt(input, container.name) });
}

/**
 * Returns the attempt number for the next start of a container. If the runtime has lost its records, counting continues
 * from the restart count in the pod's status.
 */
function nextAttempt({ pod, view }: PlanInput, name: string): number {
  const [latest] = containerAttempts(view, name);
  // Reuse the attempt number of a container that was created but never started, which happens if the kubelet died
  // between the two steps.
  if (latest?.state === 'CONTAINER_CREATED') return latest.attempt;
  const statuses = [...(pod.status?.containerStatuses ?? []), ...(pod.status?.initContainerStatuses ?? [])];
  const known = statuses.find((status) => status.name === name && status.containerID !== undefined)?.restartCount ?? -1;
  return Math.max(latest?.attempt ?? -1, known) + 1;
}
