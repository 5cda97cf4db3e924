/**
 * The node's plugin registry, the directory in which CSI and DRA drivers announce themselves with a socket. Nothing is
 * loaded or watched before the first call of `watch`.
 */
import type { Clock, Logger, TaskGroup } from '@flotilla/base';

export const registryName = 'plugins_registry';

/** A plugin's response to `GetInfo`. */
export interface Plugin {
  readonly name: string;
  /** The socket on which the plugin serves its own API, as the plugin names it. */
  readonly endpoint: string;
  readonly versions: readonly string[];
  /** Aborted when the registration ends: its socket was removed or replaced, it failed, or the kubelet closes. */
  readonly gone: AbortSignal;
}

/** Registers a plugin. If it rejects, the plugin is told why, and the registration is retried. */
export type RegisterPlugin = (plugin: Plugin) => Promise<void>;

export interface NodePlugins {
  /** Sets the function that registers the plugins of a type, such as `CSIPlugin`. */
  accept(type: string, register: RegisterPlugin): void;
  /** Starts watching the registry, unless it is watched already. Resolves once its first sockets have been tried. */
  watch(): Promise<void>;
}

export interface NodePluginsOptions {
  /** The registry directory, which need not exist yet. */
  readonly directory: string;
  readonly group: Pick<TaskGroup, 'run'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Resolves when the Node is registered. A driver's objects in the API belong to it. */
  nodeRegistered(): Promise<void>;
}

export function createNodePlugins(options: NodePluginsOptions): NodePlugins {
  const types = new Map<string, RegisterPlugin>();
  let scanned: Promise<void> | undefined;
  const start = (markScanned: () => void): void =>
    options.group.run('plugin registry', async (signal) => {
      try {
        const [{ watchPlugins }] = await Promise.all([import('./plugin-watcher.ts'), options.nodeRegistered()]);
        await watchPlugins({ ...options, types, markScanned }, signal);
      } finally {
        markScanned();
      }
    });
  return {
    accept: (type, register) => void types.set(type, register),
    watch: () => (scanned ??= new Promise(start)),
  };
}
