/**
 * Allocates the devices of device plugins to containers, and counts the devices for the node's status.
 *
 * A pod's devices are allocated before its first container starts, and stay allocated until the pod has terminated.
 * Each allocation is written to the checkpoint before any container uses it, so a restarted kubelet never allocates a
 * device twice. A container waits while its devices are unavailable.
 */
import { existsSync, mkdirSync } from 'node:fs';
import {
  type Container,
  type Pod,
  type ResourceList,
  canonicalQuantity,
  isBackedByClaim,
  quantityUnits,
} from '@flotilla/api';
import { OperatingError, createKeyedLock, errorMessageOf, unlessAborted } from '@flotilla/base';
import { readBootId } from '@flotilla/linux';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { allContainers } from '../pod/pod-spec.ts';
import type { NodeDirectories } from '../volume/node-directories.ts';
import { type Allocation, type Checkpoint, findCandidates, readCheckpoint, writeCheckpoint } from './allocations.ts';
import { resolveOnNode } from './cdi.ts';
import { type ContainerEdits, mergeEdits, noEdits } from './container-edits.ts';
import type { DevicePlugin } from './plugin-protocol.ts';
import { type PluginRegistry, type PluginRegistryOptions, createPluginRegistry } from './plugin-registry.ts';

export interface DeviceManager extends Pick<PluginRegistry, 'listen' | 'close'> {
  /**
   * Returns the number of all devices (`capacity`) and of healthy devices (`allocatable`) for each resource that a
   * plugin has ever registered.
   */
  counts(): { readonly capacity: ResourceList; readonly allocatable: ResourceList };
  /**
   * Allocates and prepares the devices for one start of a container, and returns the changes to its config. These
   * include the CDI devices of the container's ResourceClaims.
   * @throws OperatingError `CONTAINER_CONFIG` if the devices are unavailable or the plugin fails
   */
  prepare(pod: Pod, container: Container, signal: AbortSignal): Promise<ContainerEdits>;
  /**
   * Frees the devices of the pods for which `isChosen` returns true. The containers of those pods must have stopped.
   */
  release(isChosen: (podUid: string) => boolean): void;
}

export interface DeviceManagerOptions extends Omit<PluginRegistryOptions, 'changed'> {
  readonly checkpointFile: string;
  /** True if the runtime resolves CDI devices itself. */
  readonly injectsCdiDevices: boolean;
  readonly nodeDirectories: NodeDirectories;
  /** Returns the CDI devices that a container gets from its pod's ResourceClaims. */
  claimedDevices(pod: Pod, container: Container): readonly string[];
  /** Called when the number of devices or of healthy devices may have changed. */
  changed(): void;
}

/** One container's request for a number of devices of one resource. */
interface DeviceRequest {
  readonly pod: Pod;
  readonly container: string;
  readonly resource: string;
  readonly count: number;
  readonly signal: AbortSignal;
}

export function createDeviceManager(options: DeviceManagerOptions): DeviceManager {
  const { checkpointFile, logger } = options;
  const withLock = createKeyedLock();
  let state = readCheckpoint(checkpointFile);

  /**
   * Updates the state, and only logs a failure to write the checkpoint. Use it for changes that must succeed even on a
   * full disk, and that a restarted kubelet would make again anyway.
   */
  const change = (next: Checkpoint): void => {
    state = next;
    try {
      writeCheckpoint(checkpointFile, state);
    } catch (error) {
      logger.warn('failed to write the checkpoint of devices', { reason: errorMessageOf(error) });
    }
  };
  const plugins = createPluginRegistry({
    ...options,
    changed(resource) {
      if (!state.resources.includes(resource)) change({ ...state, resources: [...state.resources, resource] });
      options.changed();
    },
  });

  const ensureAllocation = (request: DeviceRequest): Promise<Allocation> =>
    withLock(request.resource, async () => {
      const { pod, container, resource, signal } = request;
      const held = state.allocations.filter((one) => one.resource === resource);
      const known = held.find((one) => one.podUid === podIdentityOf(pod).uid && one.container === container);
      if (known?.bootId === readBootId()) return known;
      const next = known ? confirmAfterBoot(plugins, known) : await allocate(plugins, request, held);
      // Do not save the allocation if the signal is aborted, because the pod's devices may have been released in the
      // meantime.
      signal.throwIfAborted();
      const saved = { ...state, allocations: [...state.allocations.filter((one) => one !== known), next] };
      writeCheckpoint(checkpointFile, saved);
      state = saved;
      return next;
    });

  const prepare: DeviceManager['prepare'] = async (pod, container, signal) => {
    const all: Allocation[] = [];
    for (const request of listRequests(pod, state.resources)) all.push(await ensureAllocation({ ...request, signal }));
    const own = all.filter((one) => one.container === container.name);
    const cdiDevices = options.claimedDevices(pod, container);
    if (own.length + cdiDevices.length === 0) return noEdits;
    for (const { resource, ids, needsPreStart } of own)
      if (needsPreStart) await requirePlugin(plugins, resource).preStart(ids, signal);
    const edits = mergeEdits([...own.map((one) => one.edits), { ...noEdits, cdiDevices }]);
    createMountSources(edits);
    return options.injectsCdiDevices ? edits : resolveOnNode(edits, options.nodeDirectories);
  };

  const countBy = (count: (resource: string) => number): ResourceList =>
    Object.fromEntries(state.resources.map((resource) => [resource, canonicalQuantity(String(count(resource)))]));

  return {
    listen: plugins.listen,
    close: plugins.close,
    counts: () => ({
      capacity: countBy((resource) => plugins.devicesOf(resource).size),
      allocatable: countBy((resource) => healthyDevices(plugins, resource).length),
    }),
    async prepare(pod, container, signal) {
      return unlessAborted(prepare(pod, container, signal), signal).catch((cause: unknown) => {
        signal.throwIfAborted();
        throw new OperatingError('CONTAINER_CONFIG', `failed to prepare devices: ${errorMessageOf(cause)}`, { cause });
      });
    },
    release(isChosen) {
      const allocations = state.allocations.filter(({ podUid }) => !isChosen(podUid));
      if (allocations.length < state.allocations.length) change({ ...state, allocations });
    },
  };
}

/**
 * Returns a pod's device requests in the order in which its containers start, so that later containers can reuse the
 * devices of init containers.
 */
function listRequests(pod: Pod, resources: readonly string[]): readonly Omit<DeviceRequest, 'signal'>[] {
  return allContainers(pod).flatMap(({ name: container, resources: own }) =>
    resources
      .filter((resource) => !isBackedByClaim(pod, resource))
      .map((resource) => ({ pod, container, resource, count: quantityUnits(own?.limits?.[resource] ?? '0') }))
      .filter(({ count }) => count > 0),
  );
}

/**
 * Chooses the devices for a request and calls the plugin's `Allocate`.
 * @param held all existing allocations of the resource
 */
async function allocate(
  plugins: PluginRegistry,
  request: DeviceRequest,
  held: readonly Allocation[],
): Promise<Allocation> {
  const { pod, container, resource, count, signal } = request;
  const plugin = requirePlugin(plugins, resource);
  const { reusable, free } = findCandidates(pod, healthyDevices(plugins, resource), held);
  const available = [...reusable, ...free];
  if (available.length < count) {
    const message = `requested number of devices unavailable for ${resource}. Requested: ${count}, Available: ${available.length}`;
    throw new OperatingError('DEVICES_UNAVAILABLE', message);
  }
  const preferred =
    reusable.length < count ? await plugin.prefer({ available, required: reusable, count }, signal) : [];
  const isFree = new Set(free);
  const ids = [...new Set([...reusable, ...preferred.filter((id) => isFree.has(id)), ...free])].slice(0, count);
  const edits = await plugin.allocate(ids, signal);
  const { needsPreStart } = plugin;
  return { podUid: podIdentityOf(pod).uid, container, resource, ids, edits, needsPreStart, bootId: readBootId() };
}

/**
 * Revalidates an allocation from before a reboot, and throws unless the plugin reports all its devices as healthy.
 * Right after a boot, a device's driver may not be loaded yet.
 */
function confirmAfterBoot(plugins: PluginRegistry, allocation: Allocation): Allocation {
  const { resource, ids } = allocation;
  const missing = ids.filter((id) => plugins.devicesOf(resource).get(id) !== true);
  if (missing.length === 0) return { ...allocation, bootId: readBootId() };
  const message = `the plugin of ${resource} has not reported these devices as healthy since the boot: ${missing.join(', ')}`;
  throw new OperatingError('DEVICES_UNAVAILABLE', message);
}

/** Creates the missing source of each mount as a directory. containerd does so, and plugins rely on it. */
function createMountSources({ mounts }: ContainerEdits): void {
  for (const { host_path: path } of mounts) if (!existsSync(path)) mkdirSync(path, { recursive: true, mode: 0o755 });
}

function requirePlugin(plugins: PluginRegistry, resource: string): DevicePlugin {
  const plugin = plugins.pluginOf(resource);
  if (plugin) return plugin;
  throw new OperatingError('DEVICES_UNAVAILABLE', `the device plugin of ${resource} is not registered`);
}

function healthyDevices(plugins: PluginRegistry, resource: string): readonly string[] {
  return [...plugins.devicesOf(resource)].flatMap(([id, isHealthy]) => (isHealthy ? [id] : []));
}
