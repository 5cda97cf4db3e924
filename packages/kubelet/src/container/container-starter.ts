/** Makes and starts the containers of one pod: volumes, variables, the runtime's calls, the postStart hook, the events. */
import type { Pod } from '@flotilla/api';
import { codeOf, messageOf } from '@flotilla/base';
import type { Image, PodSandboxConfig } from '@flotilla/cri';
import type { ContainerStops } from './container-stops.ts';
import { containerConfig, podLogDirectory, sandboxConfig } from './config/container-config.ts';
import { readConfigObject } from '../pod/config-objects.ts';
import type { Waiting } from '../status/container-statuses.ts';
import { containerEnvironment } from './config/environment.ts';
import { type ImagePuller, ensureVolumeImages } from './image-pull.ts';
import { runHook } from '../probe/lifecycle-hook.ts';
import { checkNonRoot } from './config/non-root.ts';
import { hostsMount, podNames, type PodNames } from './config/host-names.ts';
import { graceSecondsOf } from '../worker/pod-termination.ts';
import type { SandboxView } from '../pod/pod-view.ts';
import type { ContainerStart } from '../worker/plan.ts';
import { recordAbout, type PodSurroundings } from '../worker/surroundings.ts';
import { terminationMount } from '../pod/termination-message.ts';
import { prepareMountPoints } from '../volume/mounts.ts';
import type { VolumePaths } from '../volume/pod-volumes.ts';

/** `retry`: the pod cannot continue for now; the value says what its containers wait for. */
export type StartOutcome = 'started' | { readonly retry: Waiting };

export interface StartRequest {
  readonly pod: Pod;
  readonly sandbox: SandboxView;
  readonly start: ContainerStart;
  readonly volumes: VolumePaths;
  readonly stops: ContainerStops;
  readonly puller: ImagePuller;
  readonly signal: AbortSignal;
}

/** A hook that never returns must not hold a pod for ever. */
const postStartTimeoutMs = 300_000;

export async function startContainer(surroundings: PodSurroundings, request: StartRequest): Promise<StartOutcome> {
  const { pod, start } = request;
  const { container } = start;
  const sandboxConfig = sandboxConfigOf(surroundings, pod, request.sandbox.attempt);
  const wanted = { pod, container, sandboxConfig, signal: request.signal };
  const ofVolumes = await ensureVolumeImages(request.puller, wanted);
  if ('retry' in ofVolumes) return ofVolumes;
  const image = await request.puller.ensure(wanted);
  if ('retry' in image) return image;
  const made = await makeContainer(surroundings, { ...request, ...image, ...ofVolumes, sandboxConfig });
  if (typeof made !== 'string') return made;
  recordAbout(surroundings, pod, {
    type: 'Normal',
    reason: 'Created',
    message: `Created container: ${container.name}`,
  });
  for (const message of surroundings.portClashes(pod, container)) {
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'PortHeldByService', message });
  }
  try {
    await surroundings.runtime.startContainer({ container_id: made });
  } catch (error) {
    // The runtime reports the container as exited, so the restart policy decides what happens next.
    if (codeOf(error) !== 'CONTAINER_START_FAILED') throw error;
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'Failed', message: `Error: ${messageOf(error)}` });
    return 'started';
  }
  recordAbout(surroundings, pod, { type: 'Normal', reason: 'Started', message: `Started container ${container.name}` });
  await runPostStart(surroundings, { ...request, containerId: made });
  return 'started';
}

export function sandboxConfigOf(surroundings: PodSurroundings, pod: Pod, attempt: number): PodSandboxConfig {
  const logDirectory = podLogDirectory(surroundings.logsDirectory, pod);
  const { hostname } = namesOf(surroundings, pod);
  return sandboxConfig({ pod, attempt, hostname, logDirectory, dns: surroundings.dns });
}

function namesOf({ dns, node }: PodSurroundings, pod: Pod): PodNames {
  return podNames(pod, { nodeHostname: node.hostname, clusterDomain: dns?.clusterDomain ?? 'cluster.local' });
}

interface MakeRequest extends StartRequest {
  readonly volumeImages: ReadonlyMap<string, string>;
  readonly imageRef: string;
  readonly image?: Image | undefined;
  readonly sandboxConfig: PodSandboxConfig;
}

/** The id of the container, or why it cannot be made now. */
async function makeContainer(
  surroundings: PodSurroundings,
  request: MakeRequest,
): Promise<string | { retry: Waiting }> {
  const { pod, sandbox, start, volumes, volumeImages, imageRef, sandboxConfig, signal } = request;
  const { container, attempt, targetId } = start;
  const place = { ...surroundings.node, podAddresses: sandbox.addresses };
  try {
    checkNonRoot(pod, container, { image: request.image, defaultUser: surroundings.plainProcesses?.user ?? 0 });
    const variables = await containerEnvironment(container, {
      pod,
      place,
      volumes,
      services: await surroundings.services(),
      read: (name) => readConfigObject(surroundings.client, name, signal),
    });
    const { podsDirectory } = surroundings;
    const { aliases } = namesOf(surroundings, pod);
    const hosts = { podsDirectory, pod, addresses: sandbox.addresses, aliases };
    const ownMounts = [terminationMount(podsDirectory, container, { pod, attempt }), ...hostsMount(container, hosts)];
    const ofPod = sandboxConfig.linux?.security_context?.namespace_options;
    const namespaces = targetId === undefined ? undefined : { ...ofPod, pid: 'TARGET' as const, target_id: targetId };
    const made = { pod, container, attempt, imageRef, variables, volumes, volumeImages, ownMounts, namespaces };
    const config = containerConfig({ ...made, machineMemoryBytes: surroundings.node.memoryBytes });
    if (!surroundings.plainProcesses) prepareMountPoints(config.mounts, made);
    const { container_id: id } = await surroundings.runtime.createContainer({
      pod_sandbox_id: sandbox.id,
      config,
      sandbox_config: sandboxConfig,
    });
    return id;
  } catch (error) {
    const message = messageOf(error);
    switch (codeOf(error)) {
      case 'CONTAINER_CONFIG':
        recordAbout(surroundings, pod, { type: 'Warning', reason: 'Failed', message: `Error: ${message}` });
        return { retry: { reason: 'CreateContainerConfigError', message } };
      case 'INVALID_CONTAINER':
        recordAbout(surroundings, pod, { type: 'Warning', reason: 'Failed', message: `Error: ${message}` });
        return { retry: { reason: 'CreateContainerError', message } };
      default:
        throw error;
    }
  }
}

interface StartedContainer extends StartRequest {
  readonly containerId: string;
}

/** A container whose postStart hook fails is stopped; the restart policy decides what happens next. */
async function runPostStart(surroundings: PodSurroundings, started: StartedContainer): Promise<void> {
  const { pod, sandbox, start, containerId, signal, stops } = started;
  const { container } = start;
  const hook = container.lifecycle?.postStart;
  if (!hook) return;
  const target = { container, containerId, podAddress: sandbox.address };
  const result = await runHook(surroundings, { ...target, hook, timeoutMs: postStartTimeoutMs, signal });
  if (result.success || signal.aborted) return;
  const message = `PostStartHook failed: ${result.message}`;
  recordAbout(surroundings, pod, { type: 'Warning', reason: 'FailedPostStartHook', message });
  await stops.stop({ ...target, pod, graceSeconds: graceSecondsOf(pod), message: 'FailedPostStartHook' });
}
