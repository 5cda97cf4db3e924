/** Tracks the device plugins of a node and the health of their devices. Plugins register through `kubelet.sock`. */
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, type Logger, type TaskGroup, errorMessageOf } from '@flotilla/base';
import { listenPrivately } from '@flotilla/linux';
import type { RpcServer } from '@flotilla/wire';
import type { DevicePlugin } from './plugin-protocol.ts';

export interface PluginRegistry {
  /**
   * Starts listening on `kubelet.sock`. A failure is only logged, because the node can still run pods that need no
   * devices.
   */
  listen(): Promise<void>;
  /** Stops listening for registrations. The connections to plugins are closed when the task group is closed. */
  close(): Promise<void>;
  /** Returns the plugin that serves a resource, or undefined if none is currently registered. */
  pluginOf(resource: string): DevicePlugin | undefined;
  /** Returns the devices of a resource, as a map from device ID to whether the device is healthy. */
  devicesOf(resource: string): ReadonlyMap<string, boolean>;
}

export interface PluginRegistryOptions {
  readonly directory: string;
  readonly group: TaskGroup;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when a resource's plugin has registered, has sent its list of devices, or has disconnected. */
  changed(resource: string): void;
}

type Resource = { readonly devices: ReadonlyMap<string, boolean> } & (
  | { readonly plugin: DevicePlugin; readonly replaced: AbortController }
  | { readonly plugin: undefined; readonly lostAtMs: number }
);

/**
 * How long the devices of a disconnected plugin are reported as unhealthy before they are removed from the node's
 * capacity, as in Kubernetes.
 */
const lostGraceMs = 300_000;

export function createPluginRegistry({
  directory,
  group,
  clock,
  logger,
  changed,
}: PluginRegistryOptions): PluginRegistry {
  const resources = new Map<string, Resource>();
  let server: Promise<RpcServer> | undefined;
  let stopListening: (() => void) | undefined;

  const devicesOf: PluginRegistry['devicesOf'] = (name) => {
    const known = resources.get(name);
    const isCounted = known && (known.plugin !== undefined || clock.monotonicMs() - known.lostAtMs < lostGraceMs);
    return isCounted === true ? known.devices : new Map();
  };
  const update = (name: string, resource: Resource): void => {
    resources.set(name, resource);
    changed(name);
  };

  const follow = async (name: string, plugin: DevicePlugin, closed: AbortSignal): Promise<void> => {
    const earlier = resources.get(name);
    if (earlier?.plugin) earlier.replaced.abort();
    const replaced = new AbortController();
    const signal = AbortSignal.any([closed, replaced.signal]);
    update(name, { plugin, replaced, devices: devicesOf(name) });
    logger.info('registered a device plugin', { resource: name });
    let reason = 'the plugin ended its ListAndWatch stream';
    try {
      for await (const devices of plugin.watch(signal))
        if (!signal.aborted) update(name, { plugin, replaced, devices });
    } catch (error) {
      reason = errorMessageOf(error);
    }
    if (signal.aborted) return;
    logger.warn('lost a device plugin', { resource: name, reason });
    const devices = new Map([...devicesOf(name).keys()].map((id) => [id, false]));
    update(name, { plugin: undefined, lostAtMs: clock.monotonicMs(), devices });
  };

  const loadServer = async (): Promise<RpcServer> =>
    (await import('./plugin-protocol.ts')).createRegistrationServer({
      directory,
      logger,
      registered: (name, plugin) => group.run(`device plugin ${name}`, (signal) => follow(name, plugin, signal)),
    });

  return {
    async listen() {
      try {
        mkdirSync(directory, { recursive: true, mode: 0o750 });
        // Remove the plugins' old sockets, which is the signal for running plugins to register again.
        for (const entry of readdirSync(directory, { withFileTypes: true }))
          if (entry.isSocket()) rmSync(join(directory, entry.name), { force: true });
        stopListening = await listenPrivately(join(directory, 'kubelet.sock'), (socket) => {
          socket.on('error', () => socket.destroy());
          group.run('device plugin connection', async () => (await (server ??= loadServer())).accept(socket));
        });
      } catch (error) {
        logger.error('failed to listen for device plugins', { directory, reason: errorMessageOf(error) });
      }
    },
    async close() {
      stopListening?.();
      await (await server)?.close(0);
    },
    pluginOf: (name) => resources.get(name)?.plugin,
    devicesOf,
  };
}
