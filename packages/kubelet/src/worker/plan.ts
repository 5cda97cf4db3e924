/**
 * The next steps of a pod: a pure function of the pod, what the runtime has of it, and the probes. The worker carries
 * out the plan and asks again.
 *
 * Init containers run one after the other, each to its end; those with `restartPolicy: Always` (sidecars) are only
 * started, and kept running beside the others. A pod is over when no container runs or is to be restarted; sidecars do
 * not count. Ephemeral containers are started once, and the pod does not wait for them.
 */
import { type Container, type Pod, restartsAfter } from '@flotilla/api';
import { attemptsOf, readySandbox, type ContainerView, type PodView } from '../pod/pod-view.ts';
import type { RestartBackoff } from './restart-backoff.ts';

export interface ContainerHealth {
  /** The startup probe, if any, has succeeded. */
  readonly started: boolean;
  /** The probe that failed for good. */
  readonly failure: FatalProbe | undefined;
}

export type FatalProbe = 'Liveness' | 'Startup';

/** A container that runs and must be started anew: a probe failed for good, or the pod wants another image or size. */
export interface ContainerReplacement {
  readonly view: ContainerView;
  readonly why: FatalProbe | 'Image' | 'Resize';
}

export interface PlanInput {
  readonly pod: Pod;
  readonly view: PodView;
  readonly backoff: RestartBackoff;
  healthOf(containerId: string): ContainerHealth;
  /** Whether a container was stopped for a restart. Its exit code does not matter then. */
  isReplaced?(containerId: string): boolean;
  readonly nowMs: number;
}

export interface ContainerStart {
  readonly container: Container;
  readonly attempt: number;
  /** Id of the container whose processes this one is to see. */
  readonly targetId?: string;
}

export interface PodPlan {
  /** Attempt of the sandbox to run before anything is started. */
  readonly newSandbox: number | undefined;
  readonly starts: readonly ContainerStart[];
  readonly stops: readonly ContainerReplacement[];
  /** Container name → milliseconds until its restart. */
  readonly waits: ReadonlyMap<string, number>;
  readonly over: boolean;
}

const over: PodPlan = { newSandbox: undefined, starts: [], stops: [], waits: new Map(), over: true };

export function planPod(input: PlanInput): PodPlan {
  const { pod, view } = input;
  if (isOver(input)) return over;
  const sandbox = readySandbox(view);
  const draft: Draft = { starts: [], stops: [], waits: new Map() };
  if (sandbox) draft.starts.push(...ephemeralStarts(input));
  const initialised = planInit(input, { sandboxId: sandbox?.id, draft });
  if (initialised) {
    for (const container of pod.spec.containers) {
      if (!hasEnded(container, input)) planContainer(container, input, { sandboxId: sandbox?.id, draft });
    }
  }
  const lastAttempt = view.sandboxes[0]?.attempt ?? -1;
  const newSandbox = sandbox || draft.starts.length === 0 ? undefined : lastAttempt + 1;
  return { newSandbox, ...draft, over: false };
}

export function isSidecar(container: Container): boolean {
  return container.restartPolicy === 'Always';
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

function isOver(input: PlanInput): boolean {
  const { pod } = input;
  const initFailed = (pod.spec.initContainers ?? []).some((container) => {
    const [latest] = attemptsOf(input.view, container.name);
    return !isSidecar(container) && latest?.exitCode !== 0 && hasEnded(container, input);
  });
  return initFailed || pod.spec.containers.every((container) => hasEnded(container, input));
}

/** The container ran and is not to be started again. */
function hasEnded(container: Container, { pod, view, isReplaced }: PlanInput): boolean {
  const [latest] = attemptsOf(view, container.name);
  if (latest?.state !== 'CONTAINER_EXITED' || isReplaced?.(latest.id) === true) return false;
  return !restartsAfter(pod, container, latest.exitCode);
}

/** Ephemeral containers start only once, even after a restart of the kubelet or in a new sandbox. */
function ephemeralStarts({ pod, view }: PlanInput): readonly ContainerStart[] {
  const known = new Set(
    pod.status?.ephemeralContainerStatuses?.filter((one) => one.containerID).map(({ name }) => name),
  );
  return (pod.spec.ephemeralContainers ?? []).flatMap((container) => {
    const { name, targetContainerName = '' } = container;
    const [latest] = attemptsOf(view, name);
    if (known.has(name) || (latest && latest.state !== 'CONTAINER_CREATED')) return [];
    if (targetContainerName === '') return [{ container, attempt: 0 }];
    const [target] = attemptsOf(view, targetContainerName);
    return target?.state === 'CONTAINER_RUNNING' ? [{ container, attempt: 0, targetId: target.id }] : [];
  });
}

/** Returns true when the regular containers may run. */
function planInit(input: PlanInput, context: PlanContext): boolean {
  const { pod, view } = input;
  const { sandboxId } = context;
  // A regular container in this sandbox proves that the init containers are done, even if their records were lost.
  const done = pod.spec.containers.some(({ name }) => attemptsOf(view, name)[0]?.sandboxId === sandboxId);
  for (const container of pod.spec.initContainers ?? []) {
    if (isSidecar(container)) {
      planContainer(container, input, context);
      const [latest] = attemptsOf(view, container.name);
      const started = latest?.state === 'CONTAINER_RUNNING' && input.healthOf(latest.id).started;
      if (!started && !(done && sandboxId !== undefined)) return false;
      continue;
    }
    if (done && sandboxId !== undefined) continue;
    const [latest] = attemptsOf(view, container.name);
    const finished = latest?.state === 'CONTAINER_EXITED' && latest.exitCode === 0 && latest.sandboxId === sandboxId;
    if (finished) continue;
    planContainer(container, input, context);
    return false;
  }
  return true;
}

function planContainer(container: Container, input: PlanInput, { sandboxId, draft }: PlanContext): void {
  const { view, backoff, nowMs } = input;
  const [latest] = attemptsOf(view, container.name);
  const here = latest?.sandboxId === sandboxId && sandboxId !== undefined;
  if (latest?.state === 'CONTAINER_RUNNING' && here) {
    const { failure } = input.healthOf(latest.id);
    const isOutdated = latest.madeFrom !== undefined && latest.madeFrom.image !== (container.image ?? '');
    if (failure !== undefined) draft.stops.push({ view: latest, why: failure });
    else if (isOutdated) draft.stops.push({ view: latest, why: 'Image' });
    return;
  }
  const waitMs =
    latest?.state === 'CONTAINER_EXITED'
      ? backoff.waitMs(container.name, { finishedAtMs: latest.finishedAtMs, nowMs })
      : 0;
  if (waitMs > 0) draft.waits.set(container.name, waitMs);
  else draft.starts.push({ container, attempt: nextAttempt(input, container.name) });
}

/** If the runtime has lost its records, continues from the restart count in the API. */
function nextAttempt({ pod, view }: PlanInput, name: string): number {
  const [latest] = attemptsOf(view, name);
  // Made but never started: a kubelet died in between.
  if (latest?.state === 'CONTAINER_CREATED') return latest.attempt;
  const statuses = [...(pod.status?.containerStatuses ?? []), ...(pod.status?.initContainerStatuses ?? [])];
  const known = statuses.find((status) => status.name === name && status.containerID !== undefined)?.restartCount ?? -1;
  return Math.max(latest?.attempt ?? -1, known) + 1;
}
