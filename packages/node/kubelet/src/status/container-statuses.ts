/** Converts the runtime's state of a pod's containers to API container statuses. */
import {
  isFinished,
  mayRestartAll,
  restartsAfter,
  timestamp,
  type Container,
  type ContainerState,
  type ContainerStatus,
  type Pod,
  type PodStatus,
  type ResourceRequirements,
  type ResourceStatus,
} from '@flotilla/api';
import { withoutPodLimits } from '../pod/pod-limits.ts';
import { findContainer, findContainerStatus, isSidecar } from '../pod/pod-spec.ts';
import { containerAttempts, type ContainerView, type PodView } from '../pod/pod-view.ts';
import { currentRound } from '../pod/restart-rounds.ts';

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
  /** True if the pod is being terminated, in which case no container will start. */
  readonly terminating: boolean;
  /** The runtime's name, which is the prefix of container IDs in the status. */
  readonly runtimeName: string;
  /** Returns the waiting state of the named container, or undefined if the container is not waiting. */
  waitingOf(name: string): Waiting | undefined;
  /** Returns true if the container was stopped in order to be restarted. */
  isReplaced(containerId: string): boolean;
  isReady(containerId: string): boolean;
  isReadinessPending(containerId: string): boolean;
  isStarted(containerId: string): boolean;
  /** Returns a container's current resources. */
  resourcesOf(view: ContainerView): ResourceRequirements;
  /** The pod with the resources that the node has granted. Default: those of its spec. */
  readonly granted?: Pod | undefined;
  /** Returns the health of the devices that a container has from ResourceClaims. Default: it has none. */
  readonly deviceHealthOf?: (container: Container) => readonly ResourceStatus[];
}

export function containerStatuses(
  containers: readonly Container[],
  sources: StatusSources,
  kind: ContainerKind,
): ContainerStatus[] {
  return containers.map((container) => {
    const status = containerStatus(container, sources, kind);
    const health = (kind === 'main' && sources.deviceHealthOf?.(container)) || [];
    return health.length === 0 ? status : { ...status, allocatedResourcesStatus: health };
  });
}

function containerStatus(container: Container, sources: StatusSources, kind: ContainerKind): ContainerStatus {
  const { pod, view, runtimeName } = sources;
  const attempts = containerAttempts(view, container.name).filter(({ state }) => state !== 'CONTAINER_CREATED');
  const [latest, previous] = attempts;
  const known = findContainerStatus(pod, container.name);
  const waiting = sources.waitingOf(container.name);
  const running = latest?.state === 'CONTAINER_RUNNING';
  const image = latest?.createdFrom?.image ?? container.image ?? '';
  const common = { name: container.name, image, imageID: latest?.imageRef ?? '', ...mountsOf(container, latest) };
  const granted = sources.granted && findContainer(sources.granted, container.name)?.resources;
  const held = running ? sources.resourcesOf(latest) : granted;
  // The next kubelet process learns from this what has been granted.
  const size = held && sizeOf(withoutPodLimits(held, container, pod));
  if (!latest) {
    // The runtime has no record of the container. If the pod's status says that it has terminated, the record was lost,
    // so keep that status.
    if (known?.state?.terminated && (!waiting || isFinal(pod, container, known))) return { ...known, ready: false };
    const state = { waiting: waiting ?? initialWaiting(pod, kind) };
    return {
      ...common,
      ...size,
      ready: false,
      started: false,
      restartCount: known?.restartCount ?? 0,
      state,
      lastState: {},
    };
  }
  const state = currentState(latest, sources);
  // An init container runs again in a new sandbox, whatever its restart policy.
  if (kind === 'init' && known && !state.terminated && isFinal(pod, container, known)) return known;
  const containerID = `${runtimeName}://${latest.id}`;
  const knownBefore = known?.lastState?.terminated?.containerID === containerID ? undefined : known?.lastState;
  const before = state.waiting ? latest : previous;
  return {
    ...common,
    containerID,
    restartCount: latest.attempt,
    started: running && sources.isStarted(latest.id),
    ready:
      kind === 'init' && !isSidecar(container)
        ? state.terminated?.exitCode === 0
        : kind !== 'ephemeral' && running && sources.isReady(latest.id),
    ...(size ?? sizeOf(container.resources ?? {})),
    ...userOf(latest),
    state,
    lastState: before ? stateOf(before, runtimeName) : (knownBefore ?? {}),
  };
}

function userOf({ user }: ContainerView): Pick<ContainerStatus, 'user'> {
  if (!user) return {};
  const { uid, gid, supplemental_groups: groups } = user.linux;
  return { user: { linux: { uid, gid, ...(groups.length > 0 && { supplementalGroups: groups }) } } };
}

function sizeOf(resources: ResourceRequirements): Pick<ContainerStatus, 'resources' | 'allocatedResources'> {
  const { requests } = resources;
  return { resources, ...(requests && { allocatedResources: requests }) };
}

function mountsOf(
  { volumeMounts = [] }: Container,
  latest: ContainerView | undefined,
): Pick<ContainerStatus, 'volumeMounts'> {
  if (volumeMounts.length === 0) return {};
  return {
    volumeMounts: volumeMounts.map(({ name, mountPath, readOnly }) => ({
      name,
      mountPath,
      ...(readOnly === true && {
        readOnly,
        recursiveReadOnly: latest?.createdFrom?.recursiveMounts?.includes(mountPath) ? 'Enabled' : 'Disabled',
      }),
    })),
  };
}

/** Returns true if the API server rejects every later status in which the container is not terminated. */
function isFinal(pod: Pod, container: Container, { state, restartCount }: ContainerStatus): boolean {
  if (state?.terminated === undefined || mayRestartAll(pod)) return false;
  return !restartsAfter(pod, container, state.terminated.exitCode, restartCount);
}

/** Returns true if `status` takes back the final phase of `pod`, or the final state of one of its containers. */
export function revives(pod: Pod, status: PodStatus): boolean {
  if (isFinished(pod) && status.phase !== pod.status?.phase) return true;
  return [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])].some(({ name, state }) => {
    const [container, known] = [findContainer(pod, name), findContainerStatus(pod, name)];
    return !state?.terminated && container !== undefined && known !== undefined && isFinal(pod, container, known);
  });
}

/** A container that is being replaced is reported as waiting, because `terminated` could be final. */
function currentState(latest: ContainerView, sources: StatusSources): ContainerState {
  const state = stateOf(latest, sources.runtimeName);
  if (state.running || sources.pod.metadata.deletionTimestamp !== undefined) return state;
  const waiting = sources.waitingOf(latest.name) ?? (!sources.terminating && awaitedRestart(latest, sources));
  return waiting ? { waiting } : state;
}

function awaitedRestart({ id }: ContainerView, sources: StatusSources): Waiting | undefined {
  if (currentRound(sources.pod, sources.view).superseded.has(id)) return { reason: 'RestartingAllContainers' };
  return sources.isReplaced(id) ? { reason: 'ContainerCreating' } : undefined;
}

/** Returns the status that Kubernetes gives a container that was still due to start when its pod ended. */
export function withoutWaiting(status: ContainerStatus): ContainerStatus {
  if (!status.state?.waiting) return status;
  const message = 'The container could not be located when the pod was terminated';
  return { ...status, state: { terminated: { exitCode: 137, reason: 'ContainerStatusUnknown', message } } };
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

function initialWaiting(pod: Pod, kind: ContainerKind): Waiting {
  if (kind === 'ephemeral') return { reason: 'ContainerCreating' };
  const initializing = kind === 'init' || (pod.spec.initContainers ?? []).length > 0;
  return { reason: initializing ? 'PodInitializing' : 'ContainerCreating' };
}
