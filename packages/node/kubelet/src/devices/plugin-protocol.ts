/**
 * Implements the kubelet's side of the device plugin API: it serves `Register`, and calls the plugins. This module is
 * loaded only when the first plugin connects.
 */
import { join } from 'node:path';
import { isExtended } from '@flotilla/api';
import { type Logger, errorMessageOf } from '@flotilla/base';
import { isBelow, shortenSocketPath } from '@flotilla/linux';
import {
  RpcError,
  type RpcServer,
  type ServiceClient,
  StatusCode,
  connectService,
  createRpcServer,
  openChannel,
} from '@flotilla/wire';
import { devicePluginService, deviceRegistrationService } from '@flotilla/wire/device-plugin';
import type { ContainerEdits } from './container-edits.ts';

/** The client of a registered device plugin. Its methods reject with an RpcError on failure. */
export interface DevicePlugin {
  readonly needsPreStart: boolean;
  /**
   * Yields a map from device ID to health, once initially and again after each change. The connection to the plugin is
   * closed when the iteration ends.
   */
  watch(signal: AbortSignal): AsyncIterable<ReadonlyMap<string, boolean>>;
  /** Returns the IDs of the devices that the plugin prefers to allocate, or an empty list if it has no preference. */
  prefer(choice: DeviceChoice, signal: AbortSignal): Promise<readonly string[]>;
  allocate(ids: readonly string[], signal: AbortSignal): Promise<ContainerEdits>;
  preStart(ids: readonly string[], signal: AbortSignal): Promise<void>;
}

interface DeviceChoice {
  readonly available: readonly string[];
  readonly required: readonly string[];
  readonly count: number;
}

export interface RegistrationOptions {
  /** The directory of the plugins' sockets. */
  readonly directory: string;
  readonly logger: Logger;
  /**
   * Called when a plugin has registered. The callback must call the plugin's `watch`, because the connection is closed
   * only when that watch ends.
   */
  registered(resource: string, plugin: DevicePlugin): void;
}

const apiVersion = 'v1beta1';
/**
 * The timeouts for connecting to a plugin and for `PreStartContainer`, the same as in Kubernetes. Kubernetes has no
 * timeout for the other calls.
 */
const [connectTimeoutMs, preStartTimeoutMs] = [10_000, 30_000];
const callTimeoutMs = 120_000;
/**
 * The interval of keepalive pings. It is long because Go's gRPC servers disconnect a client that pings more often than
 * every 5 minutes.
 */
const keepaliveMs = 600_000;

export function createRegistrationServer({ directory, logger, registered }: RegistrationOptions): RpcServer {
  const server = createRpcServer('flotilla');
  server.add(deviceRegistrationService, {
    async Register({ version, endpoint, resource_name: resource }, { signal }) {
      try {
        const socket = join(directory, endpoint);
        if (version !== apiVersion)
          throw new Error(
            `requested API version "${version}" is not supported by kubelet. Supported version is "${apiVersion}"`,
          );
        if (!isExtended(resource)) throw new Error(`the ResourceName "${resource}" is invalid`);
        if (!isBelow(socket, directory)) throw new Error(`the endpoint "${endpoint}" lies outside ${directory}`);
        registered(resource, await connectPlugin(socket, signal));
        return {};
      } catch (error) {
        logger.warn('failed to register a device plugin', { resource, reason: errorMessageOf(error) });
        throw new RpcError(StatusCode.UNKNOWN, errorMessageOf(error));
      }
    },
  });
  return server;
}

async function connectPlugin(socket: string, registration: AbortSignal): Promise<DevicePlugin> {
  const short = shortenSocketPath(socket);
  const channel = openChannel({ target: `unix:${short.path}`, keepaliveMs });
  const close = (): void => {
    channel.close();
    short.release();
  };
  const plugin = connectService(channel, devicePluginService);
  const limits = { signal: registration, timeoutMs: connectTimeoutMs, waitForReady: true };
  const options = await plugin.GetDevicePluginOptions({}, limits).catch((error: unknown) => {
    close();
    throw error;
  });
  return {
    needsPreStart: options.pre_start_required,
    async *watch(signal) {
      try {
        for await (const { devices } of plugin.ListAndWatch({}, { signal }))
          yield new Map(devices.map(({ ID: id, health }) => [id ?? '', health === 'Healthy']));
      } finally {
        close();
      }
    },
    async prefer({ available, required, count }, signal) {
      if (!options.get_preferred_allocation_available) return [];
      const request = {
        available_deviceIDs: [...available],
        must_include_deviceIDs: [...required],
        allocation_size: count,
      };
      const answer = await plugin.GetPreferredAllocation(
        { container_requests: [request] },
        { signal, timeoutMs: callTimeoutMs },
      );
      return answer.container_responses[0]?.deviceIDs ?? [];
    },
    allocate: (ids, signal) => allocate(plugin, ids, signal),
    async preStart(ids, signal) {
      await plugin.PreStartContainer({ devices_ids: [...ids] }, { signal, timeoutMs: preStartTimeoutMs });
    },
  };
}

async function allocate(
  plugin: ServiceClient<typeof devicePluginService>,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<ContainerEdits> {
  const request = { container_requests: [{ devices_ids: [...ids] }] };
  const [answer] = (await plugin.Allocate(request, { signal, timeoutMs: callTimeoutMs })).container_responses;
  if (!answer)
    throw new RpcError(StatusCode.UNKNOWN, "the plugin's response to Allocate has no entry for the container");
  const pathsOf = (one: { container_path?: string | null; host_path?: string | null }) => ({
    container_path: one.container_path ?? '',
    host_path: one.host_path ?? '',
  });
  return {
    variables: { ...answer.envs },
    mounts: (answer.mounts ?? []).map((mount) => ({ ...pathsOf(mount), readonly: mount.read_only === true })),
    devices: (answer.devices ?? []).map((device) => ({ ...pathsOf(device), permissions: device.permissions ?? '' })),
    annotations: { ...answer.annotations },
    cdiDevices: (answer.cdi_devices ?? []).map(({ name }) => name ?? ''),
  };
}
