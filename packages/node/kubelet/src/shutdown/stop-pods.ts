/**
 * Stops all pods of a node when its cluster or its machine shuts down. Each pod gets its preStop hooks and its own
 * grace period. The Pod objects are not changed, so the next kubelet starts the same pods again.
 */
import type { Pod } from '@flotilla/api';
import { type Clock, OperatingError, within } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { ContainerStops } from '../container/container-stops.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { systemCriticalPriority } from '../pod/pod-source.ts';
import { defaultGraceSeconds, graceSecondsOf } from '../pod/pod-spec.ts';
import { createPodTermination, stopSandbox } from '../worker/pod-termination.ts';

export interface RunningPod {
  /** The pod's name, in the form `namespace/name`. */
  readonly name: string;
  readonly graceSeconds: number;
}

export interface StopPodsRequest {
  /** When this signal is aborted, the pods that are still running are killed immediately. */
  readonly kill: AbortSignal;
  /** If true, the node reports NotReady, so that the rest of the cluster stops sending it traffic and new pods. */
  readonly marksNotReady: boolean;
}

export interface PodStopper {
  /** Lists the pods that have a running container. */
  runningPods(): Promise<readonly RunningPod[]>;
  /**
   * Stops all pods, and prevents new ones from starting. Resolves when no container is running anymore.
   * @returns the `namespace/name` of each pod that had to be killed
   */
  stopPods(request: StopPodsRequest): Promise<readonly string[]>;
}

/** A pod that has running containers in the runtime. `pod` is undefined if the kubelet does not have the pod's spec. */
export interface PodInRuntime extends RunningPod {
  readonly pod: Pod | undefined;
  readonly sandboxId: string;
  readonly containerIds: readonly string[];
}

export interface StopAllPodsOptions {
  readonly runtime: RuntimeService;
  readonly clock: Clock;
  /** When this signal is aborted, the pods that are still running are killed immediately. */
  readonly kill: AbortSignal;
  createStops(signal: AbortSignal): ContainerStops;
}

/**
 * The extra time to wait beyond the longest grace period. The runtime enforces the grace periods itself, so this
 * matters only if the runtime hangs.
 */
const runtimeMarginSeconds = 10;
/**
 * The maximum time to wait for the runtime to stop all sandboxes, so that a hung runtime cannot block the machine's
 * shutdown forever.
 */
const teardownTimeoutSeconds = 60;
const killedExitCode = 137;

/** Lists the pods that have a running container. Each result includes the pod's spec if `specs` contains it. */
export async function listRunningPods(runtime: RuntimeService, specs: readonly Pod[]): Promise<PodInRuntime[]> {
  const { items } = await runtime.listPodSandbox({});
  const { containers } = await runtime.listContainers({ filter: { state: 'CONTAINER_RUNNING' } });
  const byUid = new Map(specs.map((pod) => [podIdentityOf(pod).uid, pod]));
  return items.flatMap(({ id: sandboxId, metadata: { uid, namespace, name } }) => {
    const containerIds = containers.filter((one) => one.pod_sandbox_id === sandboxId).map(({ id }) => id);
    if (containerIds.length === 0) return [];
    const pod = byUid.get(uid);
    const graceSeconds = pod ? (pod.metadata.deletionGracePeriodSeconds ?? graceSecondsOf(pod)) : defaultGraceSeconds;
    return { name: `${namespace}/${name}`, graceSeconds, pod, sandboxId, containerIds };
  });
}

/**
 * Stops every sandbox of the runtime. Critical pods, such as CSI drivers, stop last because other pods may need them.
 * Errors of the runtime are passed on.
 * @throws OperatingError `RUNTIME_FAILED` if the runtime hangs
 */
export async function stopAllPods(specs: readonly Pod[], options: StopAllPodsOptions): Promise<void> {
  const { runtime } = options;
  const running = await listRunningPods(runtime, specs);
  const critical = running.filter(({ pod }) => (pod?.spec.priority ?? 0) >= systemCriticalPriority);
  const ordinary = running.filter((one) => !critical.includes(one));
  for (const group of [ordinary, critical]) if (!options.kill.aborted) await terminateTogether(group, options);
  await stopSandboxes(options);
}

async function stopSandboxes({ runtime, clock }: StopAllPodsOptions): Promise<void> {
  const { items } = await runtime.listPodSandbox({});
  const stopped = Promise.all(items.map(({ id }) => stopSandbox(runtime, id, 0)));
  if (await within(stopped, { clock, timeoutMs: teardownTimeoutSeconds * 1000 })) return;
  throw new OperatingError(
    'RUNTIME_FAILED',
    `the runtime has not stopped the pods' sandboxes after ${teardownTimeoutSeconds} s`,
  );
}

async function terminateTogether(group: readonly PodInRuntime[], options: StopAllPodsOptions): Promise<void> {
  const { runtime, clock, kill } = options;
  const done = new AbortController();
  const stops = options.createStops(done.signal);
  // Failures can be ignored here, because a pod that fails to terminate is killed afterwards, when its sandbox is
  // stopped.
  const terminated = Promise.allSettled(
    group.map(({ pod, sandboxId, graceSeconds }) =>
      pod
        ? createPodTermination(pod, { runtime, stops, clock, graceSeconds }).run()
        : stopSandbox(runtime, sandboxId, graceSeconds),
    ),
  );
  const longestSeconds = Math.max(0, ...group.map(({ graceSeconds }) => graceSeconds)) + runtimeMarginSeconds;
  await within(terminated, { clock, timeoutMs: longestSeconds * 1000, signal: kill });
  done.abort();
}

/** Returns the names of the given pods in which at least one container was terminated by SIGKILL. */
export async function findKilledPods(runtime: RuntimeService, pods: readonly PodInRuntime[]): Promise<string[]> {
  const killed: string[] = [];
  for (const { name, containerIds } of pods) {
    // Ignore failed status calls, because the containers of a pod that was deleted in the meantime no longer exist.
    const statuses = await Promise.allSettled(containerIds.map((id) => runtime.containerStatus({ container_id: id })));
    const exitCodes = statuses.flatMap((one) => (one.status === 'fulfilled' ? one.value.status.exit_code : []));
    if (exitCodes.includes(killedExitCode)) killed.push(name);
  }
  return killed;
}
