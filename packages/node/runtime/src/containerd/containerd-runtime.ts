/**
 * Implements the containerd runtime on top of CRI v1. containerd runs the pods with runc and the host's CNI
 * configuration, and manages images and networking. This folder therefore contains only a client, plus log rotation,
 * which Kubernetes makes the kubelet's job.
 */
import { type Clock, type Logger, OperatingError, createTaskGroup, dialTcp, errorMessageOf } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { defaultLogLimits, type NodeRuntime, groupsPolicyField, recursiveReadOnlyField } from '@flotilla/cri';
import { childCgroup, hasSystemd, processesInCgroup } from '@flotilla/linux';
import { type RegistrySettings, readRegistrySettings } from '@flotilla/oci';
import { fileOwners } from '../file-owners.ts';
import { findAppArmorFields, findIgnoredFields, findRejectedFields, findSeLinuxFields } from '../missing-fields.ts';
import { createNoticeQueue } from '../notice-queue.ts';
import { cgroupTimer, defaultPodMaxPids, limitableResources } from '../pod-cgroup.ts';
import { toSafeInteger } from '@flotilla/wire';
import { withCheckedPulls } from './checked-pull.ts';
import { readSettings } from './containerd-settings.ts';
import { createCriContainers } from './cri-containers.ts';
import { withRuntimeErrors, openCriClient } from './cri-client.ts';
import { createImageService } from './cri-images.ts';
import { criStreaming } from './cri-streaming.ts';
import { statsFromWire } from './from-wire.ts';
import { withImageImport } from './image-import.ts';
import { rotateLogs } from './log-rotation.ts';
import { cgroupfsDriver, locatePodCgroup, podControllers, systemdDriver, timedDriver } from './pod-cgroups.ts';
import { runcHasRecursiveReadOnly } from './runc-version.ts';
import { openSubPathPins } from './sub-path-pins.ts';
import { containerFilterToWire } from './to-wire.ts';

export interface ContainerdRuntimeOptions {
  /** The address of containerd's socket, e.g. `unix:///run/containerd/containerd.sock`. */
  readonly endpoint: string;
  /** The node's IP address, which is reported as the IP of `hostNetwork` pods. */
  readonly nodeAddress: string;
  /**
   * The node's pod CIDR, or one CIDR per IP family separated by a comma. containerd uses it if its CNI configuration is
   * a template.
   */
  readonly podCidr: string | undefined;
  /** The directory against which a pod's `seccompProfile.localhostProfile` is resolved. */
  readonly seccompDirectory: string;
  /** The directory in which `subPath`s are bind-mounted. These mounts must be visible to containerd. */
  readonly subPathDirectory: string;
  /**
   * The directory in which the kubelet stores an image that it downloads itself, until containerd has imported the
   * image.
   */
  readonly importDirectory: string;
  /** Maximum number of processes and threads in a pod, or `Infinity` for no limit. Default: 4096. */
  readonly podMaxPids?: number | undefined;
  /**
   * The registry settings. They determine which registries on loopback or link-local addresses ("local" registries) are
   * allowed. They also apply when the kubelet downloads an image itself, whereas containerd pulls with its own
   * settings. Default: only `localhost` is allowed as a local registry.
   */
  readonly registries?: RegistrySettings | undefined;
  /** The kubelet's metrics registry, in which the runtime registers its metrics. Default: no metrics are recorded. */
  readonly metrics?: Metrics;
  readonly clock: Clock;
  readonly logger: Logger;
}

const noUserNamespaces =
  'this containerd does not support user namespaces: install containerd 2.0 and runc 1.2 or later, and restart Flotilla, or use the sandbox';

/**
 * Connects to containerd, and starts watching its containers and rotating their logs.
 * @throws OperatingError `RUNTIME_UNAVAILABLE` if containerd does not respond, or `INVALID_OPTIONS` if it uses the
 *   systemd cgroup driver but systemd is not running
 */
export async function startContainerdRuntime(options: ContainerdRuntimeOptions): Promise<NodeRuntime> {
  const { endpoint, podCidr, podMaxPids = defaultPodMaxPids, clock, logger } = options;
  const pins = await openSubPathPins(options.subPathDirectory, options);
  const client = openCriClient(endpoint);
  const notices = createNoticeQueue();
  const { registries = readRegistrySettings() } = options;
  const importing = withImageImport(createImageService(client, endpoint, registries), options);
  const images = withCheckedPulls(importing, { ...options, client, registries });
  const unavailable = (error: unknown): never => {
    client.close();
    const message = `${errorMessageOf(error)}; start containerd, or set --container-runtime-endpoint`;
    throw new OperatingError('RUNTIME_UNAVAILABLE', message, { cause: error });
  };
  if (podCidr !== undefined) {
    const network_config = { pod_cidr: podCidr };
    await client.runtime.UpdateRuntimeConfig({ runtime_config: { network_config } }).catch(unavailable);
  }
  const { usesSystemdDriver, injectsCdiDevices, hasUserNamespaces, hasGroupsPolicy, hasRecursiveReadOnly } =
    await readSettings(client).catch(unavailable);
  const driver = usesSystemdDriver ? systemdDriver : cgroupfsDriver;
  if (driver === systemdDriver && !hasSystemd()) {
    client.close();
    throw new OperatingError(
      'INVALID_OPTIONS',
      'containerd uses the systemd cgroup driver, but systemd is not running: set SystemdCgroup = false in its config.toml, and restart it',
    );
  }
  const cgroups = timedDriver(driver, cgroupTimer(options.metrics, clock));
  const { service, watch } = createCriContainers({ ...options, podMaxPids, client, images, cgroups, pins });
  await watch.look().catch(unavailable);
  const group = createTaskGroup();
  group.run('container events', (signal) => watch.listen(signal));
  group.run('container lists', (signal) => watch.follow(signal));
  const logPathOf = async (id: string): Promise<string> =>
    (await service.containerStatus({ container_id: id })).status.log_path;
  const reopen = (id: string) => client.runtime.ReopenContainerLog({ container_id: id });
  const rotation = { limits: defaultLogLimits, running: () => watch.running(), logPathOf, reopen, clock, logger };
  group.run('logs', (signal) => rotateLogs(rotation, signal));
  return {
    containers: service,
    images,
    stats: {
      async listContainerStats({ filter }) {
        const answer = client.runtime.ListContainerStats({ filter: containerFilterToWire(filter) });
        const { stats } = await withRuntimeErrors(answer, 'RUNTIME_FAILED');
        return { stats: stats.flatMap((one) => statsFromWire(one) ?? []) };
      },
      async writableLayer({ container_id: id }) {
        const answer = client.runtime.ListContainerStats({ filter: containerFilterToWire({ id }) });
        const [stats] = (await withRuntimeErrors(answer, 'RUNTIME_FAILED')).stats;
        const { used_bytes: bytes, inodes_used: inodes } = stats?.writable_layer ?? {};
        return { bytes: toSafeInteger(bytes?.value), inodes: toSafeInteger(inodes?.value) };
      },
      processesOf({ container_id: id }) {
        const pod = watch.podOf(id);
        return pod ? processesInCgroup(childCgroup(locatePodCgroup(cgroups, pod.metadata), cgroups.nameOf(id))) : [];
      },
    },
    streaming: criStreaming(client, service, options),
    // No user namespace is needed to change file owners: only root can connect to containerd, so this process already
    // runs as root.
    fileOwners: fileOwners(),
    isMachine: true,
    mountsImages: true,
    podLimits: limitableResources(podControllers()),
    injectsCdiDevices,
    userNamespaceProblem: () => (hasUserNamespaces ? undefined : noUserNamespaces),
    podsHaveOwnPorts: true,
    ignores: findIgnoredFields.containerd,
    rejects: [
      ...findRejectedFields.containerd,
      ...findSeLinuxFields(),
      ...findAppArmorFields(),
      ...(hasGroupsPolicy ? [] : [groupsPolicyField]),
      ...(hasRecursiveReadOnly || (await runcHasRecursiveReadOnly()) ? [] : [recursiveReadOnlyField]),
    ],
    dial: dialTcp,
    notices: ({ signal }) => notices.read(signal),
    async close() {
      await group.close();
      client.close();
    },
  };
}
