/**
 * Implements the `RuntimeService` interface of `cri.ts`, including its error codes and container events, by calling
 * containerd's CRI RuntimeService.
 */
/* oxlint-disable mechanisms/no-error-text -- containerd gives these failures no codes of their own */
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, type Clock, type Logger, endAfter, unlessAborted } from '@flotilla/base';
import type { ContainerConfig, Image, ImageService, RuntimeService } from '@flotilla/cri';
import { StatusCode, isRpcError } from '@flotilla/wire';
import { fittedLimits, podLevelLimits, podLimits } from '../pod-cgroup.ts';
import { completeSpec, stopWithSignal } from './beyond-cri.ts';
import { ContainerWatch } from './container-watch.ts';
import { type CriClient, withRuntimeErrors, toRuntimeError, isNotFound, unlessGone } from './cri-client.ts';
import { fillVolumes } from './ctr.ts';
import { containerFromWire, containerStatusFromWire, sandboxFromWire, sandboxStatusFromWire } from './from-wire.ts';
import { type CgroupDriver, locatePodCgroup } from './pod-cgroups.ts';
import { withStartGate } from './start-gate.ts';
import { stopSandbox } from './stop-sandbox.ts';
import type { SubPathPins } from './sub-path-pins.ts';
import { containerConfigToWire, containerFilterToWire, sandboxConfigToWire, sandboxFilterToWire } from './to-wire.ts';

export interface CriContainersOptions {
  readonly client: CriClient;
  /** The address of containerd's socket. */
  readonly endpoint: string;
  readonly images: ImageService;
  readonly cgroups: CgroupDriver;
  readonly pins: SubPathPins;
  readonly seccompDirectory: string;
  readonly podMaxPids: number;
  /** The node's IP address, which is reported as the IP of `hostNetwork` pods. */
  readonly nodeAddress: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface CriContainers {
  readonly service: RuntimeService;
  readonly watch: ContainerWatch;
}

type Queries = Pick<RuntimeService, 'version' | 'status' | 'podSandboxStatus' | 'listPodSandbox' | 'listContainers'>;

interface Context extends CriContainersOptions {
  readonly queries: Queries;
  readonly watch: ContainerWatch;
}

export function createCriContainers(options: CriContainersOptions): CriContainers {
  const queries = createQueries(options);
  const watch = new ContainerWatch({ ...options, containers: queries });
  const context = { ...options, queries, watch };
  const service: RuntimeService = {
    ...queries,
    ...createPodLifecycle(context),
    ...createContainerLifecycle(context),
    ...createContainerAccess(context),
    getContainerEvents: ({ signal }) => watch.events(signal),
  };
  return { service, watch };
}

function createQueries({ client: { runtime }, nodeAddress }: CriContainersOptions): Queries {
  return {
    version: () => withRuntimeErrors(runtime.Version({}), 'RUNTIME_FAILED'),
    async status() {
      const { status } = await withRuntimeErrors(runtime.Status({}), 'RUNTIME_FAILED');
      const conditions = (status?.conditions ?? []).map(({ type, status: holds, reason, message }) => ({
        type: type as 'RuntimeReady' | 'NetworkReady',
        status: holds ?? false,
        reason: reason ?? '',
        message: message ?? '',
      }));
      return { status: { conditions } };
    },
    async podSandboxStatus({ pod_sandbox_id: id }) {
      const { status } = await withRuntimeErrors(
        runtime.PodSandboxStatus({ pod_sandbox_id: id }),
        'RUNTIME_FAILED',
        'SANDBOX_NOT_FOUND',
      );
      if (!status) throw new OperatingError('SANDBOX_NOT_FOUND', `containerd returned no status for the sandbox ${id}`);
      return { status: sandboxStatusFromWire(status, nodeAddress) };
    },
    async listPodSandbox({ filter }) {
      const answer = await withRuntimeErrors(
        runtime.ListPodSandbox({ filter: sandboxFilterToWire(filter) }),
        'RUNTIME_FAILED',
      );
      return { items: answer.items.map((item) => sandboxFromWire(item)) };
    },
    async listContainers({ filter }) {
      const answer = await withRuntimeErrors(
        runtime.ListContainers({ filter: containerFilterToWire(filter) }),
        'RUNTIME_FAILED',
      );
      return { containers: answer.containers.map((item) => containerFromWire(item)) };
    },
  };
}

type PodLifecycle = Pick<
  RuntimeService,
  'runPodSandbox' | 'updatePodSandboxResources' | 'stopPodSandbox' | 'removePodSandbox'
>;

function createPodLifecycle({ client, cgroups, podMaxPids, queries, watch }: Context): PodLifecycle {
  const { runtime } = client;
  /**
   * Maps each sandbox ID to its stop or removal in progress. These calls are serialized because containerd fails if two
   * of them tear down the same network concurrently.
   */
  const endings = new Map<string, Promise<void>>();
  const end = (id: string, work: () => Promise<void>): Promise<void> => {
    const ending = work().finally(() => endings.delete(id));
    endings.set(id, ending);
    return ending;
  };
  const tearDown = async (id: string): Promise<void> => {
    await stopSandbox(client, id);
    watch.announce();
    for (const { metadata } of (await queries.listPodSandbox({ filter: { id } })).items) await cgroups.remove(metadata);
  };

  const lifecycle: PodLifecycle = {
    async runPodSandbox({ config, runtime_handler = '' }) {
      mkdirSync(config.log_directory, { recursive: true });
      const { metadata } = config;
      const running = withRuntimeErrors(
        runtime.RunPodSandbox({ config: sandboxConfigToWire(config, cgroups), runtime_handler }),
        'SANDBOX_FAILED',
      );
      const sandbox = await running.catch((error: unknown) => endAfter(error, [() => cgroups.remove(metadata)]));
      try {
        await cgroups.limit(metadata, podLimits(config, podMaxPids));
      } catch (error) {
        await endAfter(error, [() => lifecycle.removePodSandbox(sandbox)]);
      }
      return sandbox;
    },
    async updatePodSandboxResources({ pod_sandbox_id, resources }) {
      const { status } = await queries.podSandboxStatus({ pod_sandbox_id });
      await cgroups.limit(status.metadata, podLevelLimits(resources));
    },
    stopPodSandbox: ({ pod_sandbox_id: id }) => endings.get(id) ?? end(id, () => tearDown(id)),
    async removePodSandbox({ pod_sandbox_id: id }) {
      // Wait for any teardown in progress. Its error is ignored here, because the caller that started it receives that
      // error.
      while (endings.has(id)) await endings.get(id)?.catch(() => undefined);
      await end(id, async () => {
        await tearDown(id);
        await withRuntimeErrors(unlessGone(runtime.RemovePodSandbox({ pod_sandbox_id: id })), 'SANDBOX_STOP_FAILED');
      });
    },
  };
  return lifecycle;
}

type ContainerLifecycle = Pick<
  RuntimeService,
  'createContainer' | 'startContainer' | 'stopContainer' | 'updateContainerResources' | 'removeContainer'
>;

function createContainerLifecycle(context: Context): ContainerLifecycle {
  const { client, endpoint, images, cgroups, pins, seccompDirectory, queries, watch } = context;
  const { runtime } = client;

  const imageForUser = async ({ image, linux }: ContainerConfig): Promise<Image | undefined> => {
    const { run_as_user: user, run_as_username: name, run_as_group: group } = linux?.security_context ?? {};
    return group && !user && name === undefined ? (await images.imageStatus({ image })).image : undefined;
  };

  const fitPodOf = async (containerId: string): Promise<void> => {
    const pod = watch.podOf(containerId);
    if (pod) await cgroups.limit(pod.metadata, fittedLimits(locatePodCgroup(cgroups, pod.metadata), pod));
  };

  const lifecycle: ContainerLifecycle = {
    async createContainer({ pod_sandbox_id, config, sandbox_config }) {
      const { status } = await queries.podSandboxStatus({ pod_sandbox_id });
      if (status.state !== 'SANDBOX_READY') {
        throw new OperatingError('SANDBOX_NOT_READY', `the sandbox ${pod_sandbox_id} is not ready`);
      }
      mkdirSync(dirname(join(sandbox_config.log_directory, config.log_path)), { recursive: true });
      const place = { sandbox: sandbox_config, seccompDirectory, userFrom: await imageForUser(config) };
      const gated = await withStartGate(config, context);
      const id = await pins.createWith(config.mounts, async (mounts, labels) => {
        await fillVolumes(endpoint, { ...config, mounts });
        const request = {
          pod_sandbox_id,
          config: containerConfigToWire({ ...gated, mounts, labels: { ...gated.labels, ...labels } }, place),
          sandbox_config: sandboxConfigToWire(sandbox_config, cgroups),
        };
        return (await withRuntimeErrors(runtime.CreateContainer(request), 'INVALID_CONTAINER')).container_id;
      });
      watch.created(id, status);
      await completeSpec(client, id, config).catch((error: unknown) =>
        endAfter(error, [() => lifecycle.removeContainer({ container_id: id })]),
      );
      return { container_id: id };
    },
    async startContainer({ container_id: id }) {
      try {
        await runtime.StartContainer({ container_id: id });
        watch.reached(id, 'STARTED');
      } catch (error) {
        watch.announce();
        throw toRuntimeError(error, isNotFound(error) ? 'CONTAINER_NOT_FOUND' : 'CONTAINER_START_FAILED');
      } finally {
        await pins.release(id);
      }
      await fitPodOf(id);
    },
    async stopContainer(request, { signal } = {}) {
      await unlessAborted(withRuntimeErrors(stopWithSignal(context, request), 'CONTAINER_STOP_FAILED'), signal);
      watch.announce();
    },
    async updateContainerResources({ container_id, linux }) {
      const answer = runtime.UpdateContainerResources({ container_id, linux });
      await withRuntimeErrors(answer, 'RUNTIME_FAILED', 'CONTAINER_NOT_FOUND');
      await fitPodOf(container_id);
    },
    async removeContainer({ container_id }) {
      await withRuntimeErrors(unlessGone(runtime.RemoveContainer({ container_id })), 'CONTAINER_STOP_FAILED');
      watch.reached(container_id, 'DELETED');
      await pins.release(container_id);
    },
  };
  return lifecycle;
}

function createContainerAccess({
  client: { runtime },
  queries,
  watch,
}: Context): Pick<RuntimeService, 'containerStatus' | 'execSync'> {
  return {
    async containerStatus({ container_id: id }) {
      const { status } = await withRuntimeErrors(
        runtime.ContainerStatus({ container_id: id }),
        'RUNTIME_FAILED',
        'CONTAINER_NOT_FOUND',
      );
      const sandboxId =
        watch.podOf(id)?.id ?? (await queries.listContainers({ filter: { id } })).containers[0]?.pod_sandbox_id;
      if (!status || sandboxId === undefined) {
        throw new OperatingError('CONTAINER_NOT_FOUND', `the container ${id} is being removed`);
      }
      return { status: containerStatusFromWire(status, sandboxId) };
    },
    async execSync({ container_id, cmd, timeout }, { signal } = {}) {
      const request = { container_id, cmd: [...cmd], timeout: Math.ceil(timeout) };
      const answer = runtime.ExecSync(request).catch((error: unknown) => {
        throw toRuntimeError(error, execFailure(error));
      });
      return unlessAborted(answer, signal);
    },
  };
}

function execFailure(error: unknown): string {
  if (isRpcError(error, StatusCode.DEADLINE_EXCEEDED)) return 'EXEC_TIMEOUT';
  const { message } = error as Error;
  if (/timeout .* exceeded/.test(message)) return 'EXEC_TIMEOUT';
  return isNotFound(error) || message.includes('is in CONTAINER_') ? 'CONTAINER_NOT_RUNNING' : 'EXEC_FAILED';
}
