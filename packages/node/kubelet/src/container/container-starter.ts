/**
 * Starts the sandbox and the containers of a pod. It pulls images, makes the CRI calls, runs the postStart hook, and
 * records an Event for each step.
 */
import { missingImageVolumes, runtimeClasses, type Container, type Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import { cniConfigFile } from '@flotilla/network';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import type { PodLogs } from '../pod/pod-logs.ts';
import { graceSecondsOf } from '../pod/pod-spec.ts';
import type { SandboxView } from '../pod/pod-view.ts';
import { findForbiddenSysctl } from './config/sysctls.ts';
import type { RunHook } from '../probe/check.ts';
import type { Waiting } from '../status/container-statuses.ts';
import type { VolumePaths } from '../volume/pod-volumes.ts';
import type { ContainerStart, RuntimeConfigs } from './config/runtime-configs.ts';
import { withoutSecrets } from '../pod/secret-references.ts';
import type { ContainerStops } from './container-stops.ts';
import { type ImagePuller, ensureVolumeImages } from './image-pull.ts';
import { runWithUnclaimedAddress } from './unclaimed-address.ts';
import { imageHooks } from '../docker/hooks.ts';

/** Starts a pod's sandbox. On failure, it records an Event and resolves to undefined. */
export type StartSandbox = (
  pod: Pod,
  attempt: number,
  signal: AbortSignal,
) => Promise<SandboxView | { readonly retry: Waiting } | undefined>;

export interface SandboxStarterOptions {
  readonly runtime: RuntimeService;
  readonly client: ApiClient;
  readonly configs: RuntimeConfigs;
  readonly recordEvent: RecordPodEvent;
  readonly allowedUnsafeSysctls: readonly string[];
  /** Resolves once the NetworkPolicies that may apply to the pod are being enforced. */
  readonly awaitPolicies: (pod: Pod, signal: AbortSignal) => Promise<void>;
  readonly guardedCniDirectory?: string | undefined;
  readonly listPods: () => readonly Pod[];
}

/** The waiting reasons of a pod whose sandbox does not start because a restriction would not hold, by error code. */
const sandboxWaitingReasons: Readonly<Record<string, string>> = {
  POLICY_NOT_ENFORCED: 'NetworkPolicyNotEnforced',
  FOREIGN_CNI: 'ForeignCniPlugins',
};

/** containerd uses the first CNI file by name, and the node's firewall rules don't cover other plugins' interfaces. */
function refuseForeignCni({ spec }: Pod, directory: string | undefined): void {
  const file = directory === undefined || spec.hostNetwork === true ? undefined : cniConfigFile(directory);
  if (file === undefined) return;
  throw new OperatingError(
    'FOREIGN_CNI',
    `the plugins of ${file} would replace Flotilla's pod network and its firewall rules: move that file away, or repeat the machine's init or join with --cni-plugins`,
  );
}

export function sandboxStarter(options: SandboxStarterOptions): StartSandbox {
  const { client, configs, recordEvent, awaitPolicies } = options;
  const handlerOf = async ({ spec: { runtimeClassName: name } }: Pod, signal: AbortSignal): Promise<string> =>
    name === undefined ? '' : (await client.resource(runtimeClasses).get({ name }, { signal })).handler;

  return async (pod, attempt, signal) => {
    try {
      // Check the sysctls again, because the kubelet may have been restarted with a different allow list since the pod
      // was admitted.
      const forbidden = findForbiddenSysctl(pod, options.allowedUnsafeSysctls);
      if (forbidden !== undefined) throw new OperatingError('SANDBOX_CONFIG', forbidden);
      await awaitPolicies(pod, signal);
      refuseForeignCni(pod, options.guardedCniDirectory);
      const config = configs.forSandbox(pod, attempt);
      const handler = await handlerOf(pod, signal);
      return await runWithUnclaimedAddress(pod, { config, runtime_handler: handler }, options);
    } catch (error) {
      const message = `Failed to create pod sandbox: ${errorMessageOf(error)}`;
      recordEvent(pod, { type: 'Warning', reason: 'FailedCreatePodSandBox', message });
      const reason = sandboxWaitingReasons[errorCodeOf(error) ?? ''];
      return reason === undefined ? undefined : { retry: { reason, message: errorMessageOf(error) } };
    }
  };
}

/**
 * Creates and starts a container. If the container cannot start now, the result's `retry` holds the waiting state to
 * report.
 */
export type StartContainer = (request: StartRequest) => Promise<'started' | { readonly retry: Waiting }>;

interface StartRequest extends ContainerStart {
  readonly pod: Pod;
  readonly sandbox: SandboxView;
  readonly volumes: VolumePaths;
  readonly signal: AbortSignal;
}

export interface ContainerStarterOptions {
  readonly runtime: RuntimeService;
  readonly configs: RuntimeConfigs;
  /**
   * Pulls the images of containers. Unlike `volumePuller`, it may let a container run host programs instead of an
   * image.
   */
  readonly puller: ImagePuller;
  readonly volumePuller: ImagePuller;
  readonly logs: Pick<PodLogs, 'link'>;
  readonly stops: ContainerStops;
  readonly runHook: RunHook;
  readonly onHookFailure: (containerId: string, output: string) => void;
  readonly recordEvent: RecordPodEvent;
  /** Returns a warning for each of the container's ports on which a Service already listens on the host. */
  portClashes(pod: Pod, container: Container): readonly string[];
  /** Called when a container's program could not be started. */
  onStartFailure?(pod: Pod): void;
}

/** Maps the error code of a failed container creation to the container's waiting reason. */
const createFailures: Readonly<Record<string, string>> = {
  CONTAINER_CONFIG: 'CreateContainerConfigError',
  INVALID_CONTAINER: 'CreateContainerError',
  REPLICA_IN_USE: 'ContainerCreating',
  NETWORK_OWNER_ABSENT: 'ContainerCreating',
};

export function containerStarter(options: ContainerStarterOptions): StartContainer {
  const { runtime, configs, puller, volumePuller, stops, runHook, recordEvent, portClashes } = options;

  /**
   * Pulls the images and creates the container. Resolves to the container's ID, or to the reason why it cannot be
   * created now.
   */
  const create = async (request: StartRequest): Promise<string | { readonly retry: Waiting }> => {
    const { pod, container, sandbox, signal } = request;
    const sandboxConfig = configs.forSandbox(pod, sandbox.attempt);
    const pull = { pod, container, sandboxConfig, signal };
    const volumeImages = await ensureVolumeImages(volumePuller, pull);
    if ('retry' in volumeImages) return volumeImages;
    const image = await puller.ensure(pull);
    if ('retry' in image) return image;
    const unmounted = imageHooks.unmountedImageVolumes(pod, container, image.image);
    if (unmounted.length > 0) return { retry: missingImageVolumes.describe(unmounted) };
    try {
      const config = await configs.forContainer({ ...request, ...image, ...volumeImages, sandboxConfig }, signal);
      const created = await runtime
        .createContainer({ pod_sandbox_id: sandbox.id, config, sandbox_config: sandboxConfig })
        .catch((error: unknown) => {
          throw withoutSecrets(error, container);
        });
      return created.container_id;
    } catch (error) {
      const reason = createFailures[errorCodeOf(error) ?? ''];
      if (reason === undefined) throw error;
      recordEvent(pod, { type: 'Warning', reason: 'Failed', message: `Error: ${errorMessageOf(error)}` });
      return { retry: { reason, message: errorMessageOf(error) } };
    }
  };

  /**
   * Runs a container's postStart hook, which has no timeout in Kubernetes. If the hook fails, the container is stopped,
   * and the restart policy decides what happens next.
   */
  const runPostStart = async (
    { pod, container, sandbox, signal }: StartRequest,
    containerId: string,
  ): Promise<void> => {
    const hook = container.lifecycle?.postStart;
    if (!hook) return;
    const target = { pod, container, containerId, podAddress: sandbox.address };
    const result = await runHook(hook, { ...target, timeoutMs: Infinity, signal });
    if (result.success || signal.aborted) return;
    options.onHookFailure(containerId, result.message);
    const message = `PostStartHook failed: ${result.message}`;
    recordEvent(pod, { type: 'Warning', reason: 'FailedPostStartHook', message });
    await stops.stop({ ...target, graceSeconds: graceSecondsOf(pod), message: 'FailedPostStartHook' });
  };

  return async (request) => {
    const { pod, container } = request;
    const created = await create(request);
    if (typeof created !== 'string') return created;
    recordEvent(pod, { type: 'Normal', reason: 'Created', message: `Created container: ${container.name}` });
    for (const message of portClashes(pod, container)) {
      recordEvent(pod, { type: 'Warning', reason: 'PortHeldByService', message });
    }
    try {
      await runtime.startContainer({ container_id: created });
    } catch (thrown) {
      const error = withoutSecrets(thrown, container);
      // A failed start counts as started, because the runtime reports the container as exited and the restart policy
      // then applies.
      if (errorCodeOf(error) !== 'CONTAINER_START_FAILED') throw error;
      options.onStartFailure?.(pod);
      recordEvent(pod, { type: 'Warning', reason: 'Failed', message: `Error: ${errorMessageOf(error)}` });
      return 'started';
    }
    options.logs.link(podIdentityOf(pod), { id: created, name: container.name, attempt: request.attempt });
    recordEvent(pod, { type: 'Normal', reason: 'Started', message: `Started container ${container.name}` });
    await runPostStart(request, created);
    return 'started';
  };
}
