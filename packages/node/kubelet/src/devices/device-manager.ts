/**
 * Gives containers the devices of device plugins, and counts them for the node's status.
 *
 * A pod gets its devices before its first container starts, and keeps them until it has terminated. The checkpoint has an allocation
 * before any container uses it, so no kubelet gives a device away twice. While devices are missing, the container waits.
 */
import { type Container, type Pod, type ResourceList, canonicalQuantity, quantityUnits } from '@flotilla/api';
import { OperatingError, errorMessageOf, unlessAborted } from '@flotilla/base';
import { readBootId } from '@flotilla/linux';
import { createKeyedLock } from '../pod/keyed-lock.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { allContainers } from '../pod/pod-spec.ts';
import { type Allocation, type Checkpoint, findCandidates, readCheckpoint, writeCheckpoint } from './allocations.ts';
import { resolveCdiDevices } from './cdi.ts';
import { type ContainerEdits, mergeEdits, noEdits } from './container-edits.ts';
import type { DevicePlugin } from './plugin-protocol.ts';
import { type PluginRegistry, type PluginRegistryOptions, createPluginRegistry } from './plugin-registry.ts';

export interface DeviceManager extends Pick<PluginRegistry, 'listen' | 'close'> {
  /** All devices, and the healthy ones, of each resource that a plugin has ever registered. */
  counts(): { readonly capacity: ResourceList; readonly allocatable: ResourceList };
  /** Prepares the devices for one start of a container. @throws OperatingError `CONTAINER_CONFIG` */
  prepare(pod: Pod, container: Container, signal: AbortSignal): Promise<ContainerEdits>;
  /** Frees the devices of pods whose containers no longer run. */
  release(isChosen: (podUid: string) => boolean): void;
}

export interface DeviceManagerOptions extends Omit<PluginRegistryOptions, 'changed'> {
  readonly checkpointFile: string;
  /** True if the runtime resolves CDI devices itself. */
  readonly injectsCdiDevices: boolean;
  /** Called when the counts may have changed. */
  changed(): void;
}

/** One container's need of one resource. */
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

  /** For changes that the next kubelet would make again, and that a full disk must not hold up. */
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
      // The pod may have released its devices meanwhile.
      signal.throwIfAborted();
      const saved = { ...state, allocations: [...state.allocations.filter((one) => one !== known), next] };
      writeCheckpoint(checkpointFile, saved);
      state = saved;
      return next;
    });

  const prepare: DeviceManager['prepare'] = async (pod, { name }, signal) => {
    const all: Allocation[] = [];
    for (const request of listRequests(pod, state.resources)) all.push(await ensureAllocation({ ...request, signal }));
    const own = all.filter(({ container }) => container === name);
    if (own.length === 0) return noEdits;
    for (const { resource, ids, needsPreStart } of own)
      if (needsPreStart) await requirePlugin(plugins, resource).preStart(ids, signal);
    const edits = mergeEdits(own.map((one) => one.edits));
    return options.injectsCdiDevices ? edits : resolveCdiDevices(edits);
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
      if (state.resources.length === 0) return noEdits;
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

/** In the order in which the containers start, so that later ones can reuse the devices of init containers. */
function listRequests(pod: Pod, resources: readonly string[]): readonly Omit<DeviceRequest, 'signal'>[] {
  return allContainers(pod).flatMap(({ name: container, resources: own }) =>
    resources
      .map((resource) => ({ pod, container, resource, count: quantityUnits(own?.limits?.[resource] ?? '0') }))
      .filter(({ count }) => count > 0),
  );
}

/** @param held all allocations of the resource */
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

/** After a boot, a device may have no driver yet. Its plugin lists it as healthy once it works. */
function confirmAfterBoot(plugins: PluginRegistry, allocation: Allocation): Allocation {
  const { resource, ids } = allocation;
  const missing = ids.filter((id) => plugins.devicesOf(resource).get(id) !== true);
  if (missing.length === 0) return { ...allocation, bootId: readBootId() };
  const message = `the plugin of ${resource} has not reported these devices as healthy since the boot: ${missing.join(', ')}`;
  throw new OperatingError('DEVICES_UNAVAILABLE', message);
}

function requirePlugin(plugins: PluginRegistry, resource: string): DevicePlugin {
  const plugin = plugins.pluginOf(resource);
  if (plugin) return plugin;
  throw new OperatingError('DEVICES_UNAVAILABLE', `the device plugin of ${resource} is not registered`);
}

function healthyDevices(plugins: PluginRegistry, resource: string): readonly string[] {
  return [...plugins.devicesOf(resource)].flatMap(([id, isHealthy]) => (isHealthy ? [id] : []));
}
