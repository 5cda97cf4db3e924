/** Converts the runtime's state of a pod's containers to API container statuses. */
import {
  timestamp,
  type Container,
  type ContainerState,
  type ContainerStatus,
  type Pod,
  type ResourceRequirements,
} from '@flotilla/api';
import { containerAttempts, type ContainerView, type PodView } from '../pod/pod-view.ts';

export interface Waiting {
  readonly reason: string;
  readonly message?: string;
}

/**
 * Identifies which of the container lists in a pod's spec holds a container. An `ephemeral` container is one that a
 * user has added to a running pod.
 */
type ContainerKind = 'init' | 'main' | 'ephemeral';

export interface StatusSources {
  readonly pod: Pod;
  readonly view: PodView;
  /** The runtime's name, which is the prefix of container IDs in the status. */
  readonly runtimeName: string;
  /** Returns the waiting state of the named container, or undefined if the container is not waiting. */
  waitingOf(name: string): Waiting | undefined;
  isReady(containerId: string): boolean;
  isStarted(containerId: string): boolean;
  /** Returns a container's current resources. */
  resourcesOf(view: ContainerView): ResourceRequirements;
}

export function containerStatuses(
  containers: readonly Container[],
  sources: StatusSources,
  kind: ContainerKind,
): ContainerStatus[] {
  return containers.map((container) => containerStatus(container, sources, kind));
}

function containerStatus(container: Container, sources: StatusSources, kind: ContainerKind): ContainerStatus {
  const { pod, view, runtimeName } = sources;
  const attempts = containerAttempts(view, container.name).filter(({ state }) => state !== 'CONTAINER_CREATED');
  const [latest, previous] = attempts;
  const known = knownStatus(pod, container.name);
  const waiting = sources.waitingOf(container.name);
  const running = latest?.state === 'CONTAINER_RUNNING';
  const image = latest?.createdFrom?.image ?? container.image ?? '';
  const common = { name: container.name, image, imageID: latest?.imageRef ?? '' };
  if (!latest) {
    // The runtime has no record of the container. If the pod's status says that it has terminated, the record was lost,
    // so keep that status.
    if (known?.state?.terminated && !waiting) return { ...known, ready: false };
    const state = { waiting: waiting ?? initialWaiting(pod, kind) };
    return { ...common, ready: false, started: false, restartCount: known?.restartCount ?? 0, state, lastState: {} };
  }
  const state: ContainerState = waiting && !running ? { waiting } : stateOf(latest, runtimeName);
  const before = state.waiting ? latest : previous;
  return {
    ...common,
    containerID: `${runtimeName}://${latest.id}`,
    restartCount: latest.attempt,
    started: running && sources.isStarted(latest.id),
    ready: isReady(latest, { kind, sources }),
    ...(running && sizeOf(sources.resourcesOf(latest))),
    state,
    lastState: before ? stateOf(before, runtimeName) : (known?.lastState ?? {}),
  };
}

function sizeOf(resources: ResourceRequirements): Pick<ContainerStatus, 'resources' | 'allocatedResources'> {
  const { requests } = resources;
  return { resources, ...(requests && { allocatedResources: requests }) };
}

/**
 * Returns a container's `ready` status. A regular container or sidecar is ready while it runs and passes its probes. An
 * init container is ready once it has exited successfully.
 */
function isReady(
  latest: ContainerView,
  { kind, sources }: { readonly kind: string; readonly sources: StatusSources },
): boolean {
  if (kind === 'ephemeral') return false;
  if (latest.state === 'CONTAINER_RUNNING') return sources.isReady(latest.id);
  return kind === 'init' && latest.exitCode === 0;
}

function stateOf(view: ContainerView, runtimeName: string): ContainerState {
  const startedAt = timestamp(view.startedAtMs);
  if (view.state === 'CONTAINER_RUNNING') return { running: { startedAt } };
  const { exitCode, reason, message } = view;
  return {
    terminated: {
      containerID: `${runtimeName}://${view.id}`,
      exitCode,
      reason,
      ...(message !== '' && { message }),
      startedAt,
      finishedAt: timestamp(view.finishedAtMs),
    },
  };
}

function knownStatus(pod: Pod, name: string): ContainerStatus | undefined {
  const { containerStatuses = [], initContainerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const all = [...containerStatuses, ...initContainerStatuses, ...ephemeralContainerStatuses];
  return all.find((status) => status.name === name);
}

function initialWaiting(pod: Pod, kind: ContainerKind): Waiting {
  if (kind === 'ephemeral') return { reason: 'ContainerCreating' };
  const initializing = kind === 'init' || (pod.spec.initContainers ?? []).length > 0;
  return { reason: initializing ? 'PodInitializing' : 'ContainerCreating' };
}
