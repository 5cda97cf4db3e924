/**
 * Registers the CSI drivers whose sockets appear in the plugin registry directory. For each socket it calls `GetInfo`
 * and `NodeGetInfo`, updates the CSINode, and calls `NotifyRegistrationStatus`. A driver stays registered until its
 * socket is removed or replaced.
 */
import { type FSWatcher, existsSync, readdirSync, statSync, watch } from 'node:fs';
import { join } from 'node:path';
import { type Node, csiDrivers, deepEqual } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  OperatingError,
  createBackoff,
  errorMessageOf,
  sleep,
  systemRandomness,
} from '@flotilla/base';
import { clampInteger } from '@flotilla/wire';
import { registrationService } from '@flotilla/wire/csi';
import { type DriverClient, createDriverClient, withService } from './driver-client.ts';
import { type DriverInfo, writeDrivers } from './node-objects.ts';

export interface PluginRegistry {
  /**
   * Returns the client of a registered driver, after waiting for the first scan of the registry directory.
   * @throws OperatingError `CSI_DRIVER_MISSING` if no such driver is registered
   */
  driver(name: string): Promise<DriverClient>;
  run(signal: AbortSignal): Promise<void>;
}

export interface PluginRegistryOptions {
  readonly directory: string;
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the kubelet's Node, or undefined until the Node is registered. */
  currentNode(): Node | undefined;
}

interface Socket {
  readonly path: string;
  /** Identifies the socket file. It changes when a new socket is created at the same path. */
  readonly id: string;
}

interface Plugin {
  readonly socket: Socket;
  readonly client: DriverClient;
  readonly info: DriverInfo;
  /** The monotonic time at which `NodeGetInfo` should be called again. */
  readonly askAtMs: number;
}

const scanMs = 10_000;
const registrationTimeoutMs = 10_000;

export function createPluginRegistry(options: PluginRegistryOptions): PluginRegistry {
  const { directory, client, clock, logger, currentNode } = options;
  /** The registered plugins, oldest first. During an upgrade, one driver may have two sockets. */
  let plugins: readonly Plugin[] = [];
  /**
   * The Node's UID and the list of drivers that were last written to the API, to skip writes that would change nothing.
   */
  let written: unknown;
  let markScanned: () => void = () => undefined;
  const scanned = new Promise<void>((resolve) => {
    markScanned = resolve;
  });

  const { notify, greet, update } = pluginProtocol(options);

  const publish = async (node: Node, next: readonly Plugin[], signal: AbortSignal): Promise<void> => {
    const drivers = [...new Map(next.map(({ info }) => [info.name, info])).values()];
    const wanted = [node.metadata.uid, drivers];
    if (!deepEqual(wanted, written)) await writeDrivers(client, { node, drivers }, signal);
    written = wanted;
  };

  /**
   * Registers new sockets in the directory and drops the plugins whose sockets were removed. Returns true if every
   * socket is registered.
   */
  const scan = async (node: Node, signal: AbortSignal): Promise<boolean> => {
    const sockets = socketsIn(directory);
    plugins = plugins.filter(({ socket }) => sockets.some(({ id }) => id === socket.id));
    const fresh = sockets.filter(({ id }) => !plugins.some(({ socket }) => socket.id === id));
    const greeted = (await Promise.all(fresh.map((one) => greet(one, node, signal)))).filter(
      (one) => one !== undefined,
    );
    plugins = await Promise.all(plugins.map((plugin) => update(plugin, signal)));
    try {
      await publish(node, [...plugins, ...greeted], signal);
    } catch (error) {
      written = undefined;
      await Promise.allSettled(greeted.map(({ socket }) => notify(socket, error, signal)));
      throw error;
    }
    for (const plugin of greeted) {
      await notify(plugin.socket, undefined, signal);
      plugins = [...plugins, plugin];
      logger.info('registered a CSI driver', { driver: plugin.info.name });
    }
    return greeted.length === fresh.length;
  };

  return {
    async driver(name) {
      await scanned;
      const plugin = plugins.findLast(({ info }) => info.name === name);
      if (plugin) return plugin.client;
      throw new OperatingError(
        'CSI_DRIVER_MISSING',
        `driver name ${name} not found in the list of registered CSI drivers`,
      );
    },
    async run(signal) {
      const retry = createBackoff({ initialMs: 100, maxMs: 60_000 }, systemRandomness);
      let nudge = new AbortController();
      const changed = (): void => {
        retry.reset();
        nudge.abort();
      };
      let watcher: FSWatcher | undefined;
      while (!signal.aborted) {
        nudge = new AbortController();
        watcher?.close();
        watcher = tryWatch(options, changed);
        const node = currentNode();
        const isSettled =
          node !== undefined &&
          (await scan(node, signal).catch((error: unknown) => {
            if (!signal.aborted) logger.warn('failed to register CSI drivers', { reason: errorMessageOf(error) });
            return false;
          }));
        if (node) markScanned();
        if (isSettled) retry.reset();
        await sleep(clock, isSettled ? scanMs : retry.nextMs(), signal, nudge.signal);
      }
      watcher?.close();
      markScanned();
    },
  };
}

/**
 * Watches the plugin registry directory. Returns undefined if that fails, in which case the periodic scan still finds
 * new sockets.
 */
function tryWatch({ directory, logger }: PluginRegistryOptions, changed: () => void): FSWatcher | undefined {
  try {
    return watch(directory, changed).on('error', changed);
  } catch (error) {
    logger.debug('failed to watch the plugin registry', { reason: errorMessageOf(error) });
    return undefined;
  }
}

function socketsIn(directory: string): readonly Socket[] {
  const names = existsSync(directory) ? readdirSync(directory).filter((name) => !name.startsWith('.')) : [];
  return names.flatMap((name) => {
    const path = join(directory, name);
    const found = statSync(path, { throwIfNoEntry: false });
    return found?.isSocket() === true ? [{ path, id: `${path} ${found.ino} ${found.mtimeMs}` }] : [];
  });
}

function checkPlugin({
  type,
  supported_versions: versions,
}: {
  readonly type: string;
  readonly supported_versions: readonly string[];
}): void {
  if (type !== 'CSIPlugin') throw new OperatingError('PLUGIN_REJECTED', `plugins of type "${type}" are not supported`);
  if (versions.some((version) => /^v?1(\.|$)/.test(version))) return;
  throw new OperatingError(
    'PLUGIN_REJECTED',
    `the driver supports the CSI versions [${versions.join(', ')}], and the kubelet only 1.x`,
  );
}

function checkTopology({ topology }: DriverInfo, { metadata }: Node): void {
  for (const [key, value] of Object.entries(topology)) {
    const label = metadata.labels?.[key] ?? value;
    if (label === value) continue;
    const message = `detected topology value collision: driver reported "${key}":"${value}" but existing label is "${key}":"${label}"`;
    throw new OperatingError('PLUGIN_REJECTED', message);
  }
}

interface NodeInfoCall {
  readonly name: string;
  readonly driver: DriverClient;
  readonly signal: AbortSignal;
}

async function describe(
  { client, clock }: PluginRegistryOptions,
  { name, driver, signal }: NodeInfoCall,
): Promise<Pick<Plugin, 'info' | 'askAtMs'>> {
  const answer = await driver.call('NodeGetInfo', {});
  if (answer.node_id === '') throw new OperatingError('PLUGIN_REJECTED', 'NodeGetInfo returned no node id');
  const object = await unlessNotFound(client.resource(csiDrivers).get({ name }, { signal }));
  const topology = { ...answer.accessible_topology?.segments };
  return {
    info: { name, nodeId: answer.node_id, maxVolumes: clampInteger(answer.max_volumes_per_node), topology },
    askAtMs: clock.monotonicMs() + (object?.spec.nodeAllocatableUpdatePeriodSeconds ?? Infinity) * 1000,
  };
}

/**
 * Returns the functions that call a plugin: `greet` registers it, `notify` sends it the result of the registration, and
 * `update` refreshes its `NodeGetInfo`.
 */
function pluginProtocol(options: PluginRegistryOptions) {
  const { clock, logger } = options;
  const warn = (socket: Socket, error: unknown): void =>
    logger.warn('failed to register a plugin', { socket: socket.path, reason: errorMessageOf(error) });
  const notify = (socket: Socket, error: unknown, signal: AbortSignal): Promise<unknown> =>
    withService(socket.path, registrationService, (plugin) => {
      const status = error === undefined ? { plugin_registered: true } : { error: errorMessageOf(error) };
      return plugin.NotifyRegistrationStatus(status, { signal, timeoutMs: registrationTimeoutMs });
    });

  /** Queries and validates the plugin at a new socket. Returns undefined if the plugin cannot be registered now. */
  const greet = async (socket: Socket, node: Node, signal: AbortSignal): Promise<Plugin | undefined> => {
    try {
      const limits = { signal, timeoutMs: registrationTimeoutMs };
      const hello = await withService(socket.path, registrationService, (plugin) => plugin.GetInfo({}, limits));
      try {
        checkPlugin(hello);
        const driver = createDriverClient((hello.endpoint || socket.path).replace(/^unix:(\/\/)?/, ''), signal);
        const described = await describe(options, { name: hello.name, driver, signal });
        checkTopology(described.info, node);
        return { socket, client: driver, ...described };
      } catch (error) {
        await notify(socket, error, signal);
        throw error;
      }
    } catch (error) {
      if (!signal.aborted) warn(socket, error);
      return undefined;
    }
  };

  const update = async (plugin: Plugin, signal: AbortSignal): Promise<Plugin> => {
    const { socket, info, client: driver, askAtMs } = plugin;
    if (clock.monotonicMs() < askAtMs) return plugin;
    const described = await describe(options, { name: info.name, driver, signal }).catch((error: unknown) =>
      warn(socket, error),
    );
    return described ? { ...plugin, ...described } : plugin;
  };

  return { notify, greet, update };
}
