/**
 * Resizes one pod and its containers in place, after a write to `pods/resize`. A resize that does not fit on the node
 * stays pending, which a pod condition reports. If a resize needs a container restart, the caller must restart the
 * container.
 *
 * The pod's cgroup grows before its containers do, and shrinks after them, because cgroup v1 refuses a CPU limit above
 * that of the parent.
 */
import { type Container, type Pod, type ResourceRequirements, deepEqual, quantityUnits } from '@flotilla/api';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { LinuxContainerResources, RuntimeService, StatsService } from '@flotilla/cri';
import type { PodFailure } from '../pod/pod-events.ts';
import { hasPodLevelResources, podSize, withPodLimits } from '../pod/pod-limits.ts';
import { isStatic } from '../pod/pod-source.ts';
import { findContainer } from '../pod/pod-spec.ts';
import { linuxResources, podCpuShares } from './config/linux-resources.ts';
import { reportedGrant, resizable, withGrantedResources } from './granted-resources.ts';
import { type ContainerView, type PodView, readySandbox } from '../pod/pod-view.ts';
import type { ResizeCondition } from '../status/pod-status.ts';

export interface ResizerOptions {
  readonly runtime: RuntimeService;
  readonly stats: StatsService;
  /** Returns the reason why the pod's new resources do not fit on the node, or undefined if they do. */
  rejectionOf(pod: Pod): PodFailure | undefined;
}

export interface Resizer {
  /**
   * Applies the pod's resource changes to its running containers.
   * @returns the containers that must be restarted to be resized
   */
  run(pod: Pod, view: PodView): Promise<readonly ContainerView[]>;
  /** Returns the pod without the resize that the node has not granted. The result is `pod` itself if there is none. */
  granted(pod: Pod): Pod;
  /** Returns a container's current resources. */
  resourcesOf(view: ContainerView): ResourceRequirements;
  /** The current requests and limits of the whole pod. */
  readonly size: ResourceRequirements;
  /**
   * Returns the pod condition that explains why a resize has not been applied yet, or undefined if no resize is
   * outstanding. `pod` may be newer than that of the last `run`.
   */
  conditionOf(pod: Pod, view: PodView): ResizeCondition | undefined;
}

type Resizable = (typeof resizable)[number];

interface Change {
  readonly view: ContainerView;
  readonly container: Container;
  readonly changed: readonly Resizable[];
}

export function createResizer(firstSeen: Pod, options: ResizerOptions): Resizer {
  const { runtime } = options;
  /** Maps the ID of a container to the resources that were last applied to it. */
  const resized = reportedResources(firstSeen);
  let size = (!isStatic(firstSeen) && firstSeen.status?.resources) || podSize(firstSeen);
  /** Identifies the last write to the pod's cgroup. A container's start may have changed the cgroup since. */
  let written = '';
  let condition: ResizeCondition | undefined;
  /** The last version of the pod whose resources fitted on the node. */
  let admitted = reportedGrant(firstSeen);

  const resourcesOf = ({ id, createdFrom }: ContainerView): ResourceRequirements =>
    resized.get(id) ?? createdFrom?.resources ?? {};

  const changesOf = (pod: Pod, { containers }: PodView): readonly Change[] =>
    containers.flatMap((view) => {
      const container = findContainer(pod, view.name);
      if (view.state !== 'CONTAINER_RUNNING' || !view.createdFrom || !container) return [];
      const changed = changedResources(resourcesOf(view), container.resources);
      return changed.length > 0 ? [{ view, container, changed }] : [];
    });

  const isOutstanding = (pod: Pod, view: PodView): boolean =>
    changesOf(pod, view).length > 0 || changedResources(size, podSize(pod)).length > 0;

  const resizeContainer = async ({ view, container: { resources = {} } }: Change): Promise<void> => {
    const lowering = { before: resourcesOf(view), after: resources, subject: `container "${view.name}"` };
    await checkMemoryUsage(options.stats, { id: view.id }, lowering);
    await runtime.updateContainerResources({ container_id: view.id, linux: linuxResources(resources) });
    resized.set(view.id, resources);
  };

  const limitPod = async (pod: Pod, view: PodView, resources: LinuxContainerResources): Promise<void> => {
    const sandbox = readySandbox(view);
    const write = JSON.stringify([resources, view.containers.map((one) => [one.id, one.state, resourcesOf(one)])]);
    if (!sandbox || !hasPodLevelResources(pod) || write === written) return;
    await runtime.updatePodSandboxResources({ pod_sandbox_id: sandbox.id, resources });
    written = write;
  };

  const resize = async (pod: Pod, view: PodView): Promise<readonly ContainerView[]> => {
    const changes = changesOf(pod, view);
    const wanted = podSize(pod);
    const sandbox = readySandbox(view);
    if (sandbox && hasPodLevelResources(pod))
      await checkMemoryUsage(
        options.stats,
        { pod_sandbox_id: sandbox.id },
        { before: size, after: wanted, subject: 'pod' },
      );
    if (changes.length > 0) await limitPod(pod, view, largerOf(linuxResources(size), linuxResources(wanted)));
    const toRestart = changes.filter(({ container, changed }) => mustRestart(container, changed));
    for (const change of changes.filter((one) => !toRestart.includes(one))) await resizeContainer(change).catch(fail);
    if (!condition && toRestart.length === 0) {
      await limitPod(pod, view, linuxResources(wanted));
      if (sandbox && !hasPodLevelResources(pod) && !deepEqual(podCpuShares(size), podCpuShares(wanted)))
        await runtime.updatePodSandboxResources({ pod_sandbox_id: sandbox.id, resources: podCpuShares(wanted) });
      size = wanted;
    }
    return toRestart.map((change) => change.view);
  };

  const fail = (error: unknown): readonly never[] => {
    condition = { type: 'PodResizeInProgress', reason: 'Error', message: errorMessageOf(error) };
    return [];
  };

  return {
    granted: (pod) => withGrantedResources(pod, admitted),
    resourcesOf,
    get size() {
      return size;
    },
    conditionOf: (pod, view) =>
      condition ?? (isOutstanding(withPodLimits(pod), view) ? { type: 'PodResizeInProgress' } : undefined),
    async run(pod, view) {
      condition = undefined;
      const rejection = isOutstanding(pod, view) ? options.rejectionOf(pod) : undefined;
      if (rejection) {
        condition = { type: 'PodResizePending', ...rejection };
        return [];
      }
      admitted = pod;
      return resize(pod, view).catch(fail);
    },
  };
}

interface Lowering {
  readonly subject: string;
  readonly before: ResourceRequirements;
  readonly after: ResourceRequirements;
}

/** @throws OperatingError `MEMORY_IN_USE` if a new or lower memory limit is below what the selected containers use */
async function checkMemoryUsage(
  stats: StatsService,
  filter: { readonly id: string } | { readonly pod_sandbox_id: string },
  { subject, before, after }: Lowering,
): Promise<void> {
  const [old = 0, bytes = 0] = [before, after].map(({ limits }) => quantityUnits(limits?.['memory'] ?? '0'));
  if (bytes === 0 || (old > 0 && bytes >= old)) return;
  const { stats: containers } = await stats.listContainerStats({ filter });
  const used = containers.reduce((sum, { memory }) => sum + memory.working_set_bytes.value, 0);
  if (used <= bytes) return;
  const message = `cannot decrease memory limits: attempting to set ${subject} memory limit (${bytes}) below current usage (${used})`;
  throw new OperatingError('MEMORY_IN_USE', message);
}

/** Returns the higher of each pair of limits. A limit that the pod did not have before is left out. */
function largerOf(before: LinuxContainerResources, after: LinuxContainerResources): LinuxContainerResources {
  return Object.fromEntries(
    (['memory_limit_in_bytes', 'cpu_quota'] as const).flatMap((name) =>
      before[name] && after[name] ? [[name, Math.max(before[name], after[name])]] : [],
    ),
  );
}

/** Returns the resources that an earlier kubelet process has reported, by container ID. They include its resizes. */
function reportedResources(pod: Pod): Map<string, ResourceRequirements> {
  // A static pod is never resized, and its manifest may spell a quantity differently from its status.
  if (isStatic(pod)) return new Map();
  const { initContainerStatuses = [], containerStatuses = [], resources: size } = pod.status ?? {};
  // A container's status leaves out the limits that it has from its pod.
  const inherited = Object.entries(pod.spec.resources?.limits ?? {}).map(
    ([name, limit]) => [name, size?.limits?.[name] ?? limit] as const,
  );
  const complete = (own: ResourceRequirements): ResourceRequirements =>
    inherited.length === 0 ? own : { ...own, limits: { ...Object.fromEntries(inherited), ...own.limits } };
  return new Map(
    [...initContainerStatuses, ...containerStatuses].flatMap(({ containerID, state, resources }) =>
      containerID && state?.running && resources
        ? [[containerID.replace(/^.*:\/\//, ''), complete(resources)] as const]
        : [],
    ),
  );
}

function changedResources(now: ResourceRequirements, wanted: ResourceRequirements = {}): readonly Resizable[] {
  const of = ({ requests, limits }: ResourceRequirements, name: Resizable) => [requests?.[name], limits?.[name]];
  return resizable.filter((name) => !deepEqual(of(now, name), of(wanted, name)));
}

function mustRestart({ resizePolicy = [] }: Container, changed: readonly Resizable[]): boolean {
  return resizePolicy.some(
    ({ resourceName, restartPolicy }) =>
      restartPolicy === 'RestartContainer' && changed.some((name) => name === resourceName),
  );
}
