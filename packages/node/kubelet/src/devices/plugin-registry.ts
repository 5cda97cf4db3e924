/** The device plugins of a node, and the health of their devices. Plugins register on `kubelet.sock`. */
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, type Logger, type TaskGroup, errorMessageOf } from '@flotilla/base';
import { listenPrivately } from '@flotilla/linux';
import type { RpcServer } from '@flotilla/wire';
import type { DevicePlugin } from './plugin-protocol.ts';

export interface PluginRegistry {
  /** A failure is logged: the node runs its other pods without device plugins. */
  listen(): Promise<void>;
  /** Stops listening. The connections to the plugins end with the task group. */
  close(): Promise<void>;
  /** Undefined while the resource has no plugin. */
  pluginOf(resource: string): DevicePlugin | undefined;
  /** The health of the resource's devices, by their IDs. */
  devicesOf(resource: string): ReadonlyMap<string, boolean>;
}

export interface PluginRegistryOptions {
  readonly directory: string;
  readonly group: TaskGroup;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when a plugin has registered, has listed its devices, or is gone. */
  changed(resource: string): void;
}

type Resource = { readonly devices: ReadonlyMap<string, boolean> } & (
  | { readonly plugin: DevicePlugin; readonly replaced: AbortController }
  | { readonly plugin: undefined; readonly lostAtMs: number }
);

/** As in Kubernetes, the devices of a plugin that is gone count as unhealthy for so long, and then no longer at all. */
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
    let reason = 'it ended ListAndWatch';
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
        // A plugin registers again when its socket is removed.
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
