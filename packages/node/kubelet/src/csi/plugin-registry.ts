/** Keeps the list of the node's CSI drivers. It calls each driver's `NodeGetInfo`, and writes the CSINode. */
import { type Node, csiDrivers, deepEqual } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type TaskGroup,
  OperatingError,
  Wakeup,
  createLock,
  errorMessageOf,
  repeat,
} from '@flotilla/base';
import { clampInteger } from '@flotilla/wire';
import type { NodePlugins, RegisterPlugin } from '../plugins/node-plugins.ts';
import { type DriverClient, createDriverClient } from './driver-client.ts';
import { type DriverInfo, writeDrivers } from './node-objects.ts';

export interface PluginRegistry {
  /**
   * Returns the client of a registered driver, after waiting for the first scan of the registry directory.
   * @throws OperatingError `CSI_DRIVER_MISSING` if no such driver is registered
   */
  driver(name: string): Promise<DriverClient>;
  readonly register: RegisterPlugin;
  /** Keeps the CSINode up to date. */
  run(signal: AbortSignal): Promise<void>;
}

export interface PluginRegistryOptions {
  readonly nodePlugins: Pick<NodePlugins, 'watch'>;
  readonly client: ApiClient;
  readonly group: Pick<TaskGroup, 'signal'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the kubelet's Node, or undefined until the Node is registered. */
  currentNode(): Node | undefined;
}

interface Driver {
  readonly client: DriverClient;
  info: DriverInfo;
  /** The monotonic time at which `NodeGetInfo` should be called again. */
  askAtMs: number;
}

const refreshMs = 10_000;

export function createPluginRegistry(options: PluginRegistryOptions): PluginRegistry {
  const { nodePlugins, client, group, clock, logger, currentNode } = options;
  /** The registered drivers, oldest first. During an upgrade, one driver may have two sockets. */
  const drivers = new Set<Driver>();
  /**
   * The Node's UID and the list of drivers that were last written to the API, to skip writes that would change nothing.
   */
  let written: unknown;
  const removed = new Wakeup();
  const withLock = createLock();

  const publish = (): Promise<void> =>
    withLock(async () => {
      const node = currentNode();
      const infos = [...new Map([...drivers].map(({ info }) => [info.name, info])).values()];
      const wanted = [node?.metadata.uid, infos];
      if (!node || deepEqual(wanted, written)) return;
      written = undefined;
      await writeDrivers(client, { node, drivers: infos }, group.signal);
      written = wanted;
    });
  const warn = (error: unknown): void => {
    if (!group.signal.aborted) logger.warn('failed to update the CSINode', { reason: errorMessageOf(error) });
  };
  const update = async (driver: Driver): Promise<void> => {
    if (clock.monotonicMs() >= driver.askAtMs)
      Object.assign(driver, await describe(options, driver.info.name, driver.client));
  };

  return {
    async driver(name) {
      await nodePlugins.watch();
      const found = [...drivers].findLast(({ info }) => info.name === name);
      if (found) return found.client;
      throw new OperatingError(
        'CSI_DRIVER_MISSING',
        `driver name ${name} not found in the list of registered CSI drivers`,
      );
    },
    async register({ name, endpoint, versions, gone }) {
      checkVersions(versions);
      const driverClient = createDriverClient(endpoint, group.signal);
      const driver = { client: driverClient, ...(await describe(options, name, driverClient)) };
      checkTopology(driver.info, currentNode());
      gone.throwIfAborted();
      drivers.add(driver);
      gone.addEventListener('abort', () => {
        drivers.delete(driver);
        removed.wake();
      });
      await publish();
    },
    async run(signal) {
      await nodePlugins.watch();
      const round = async (): Promise<void> => {
        await Promise.all([...drivers].map((driver) => update(driver).catch(warn)));
        await publish().catch(warn);
      };
      await repeat(round, { clock, signal, periodMs: refreshMs, wakeup: removed });
    },
  };
}

function checkVersions(versions: readonly string[]): void {
  if (versions.some((version) => /^v?1(\.|$)/.test(version))) return;
  throw new OperatingError(
    'PLUGIN_REJECTED',
    `the driver supports the CSI versions [${versions.join(', ')}], and the kubelet only 1.x`,
  );
}

function checkTopology({ topology }: DriverInfo, node: Node | undefined): void {
  for (const [key, value] of Object.entries(topology)) {
    const label = node?.metadata.labels?.[key] ?? value;
    if (label === value) continue;
    const message = `detected topology value collision: driver reported "${key}":"${value}" but existing label is "${key}":"${label}"`;
    throw new OperatingError('PLUGIN_REJECTED', message);
  }
}

async function describe(
  { client, clock, group: { signal } }: PluginRegistryOptions,
  name: string,
  driver: DriverClient,
): Promise<Omit<Driver, 'client'>> {
  const answer = await driver.call('NodeGetInfo', {});
  if (answer.node_id === '') throw new OperatingError('PLUGIN_REJECTED', 'NodeGetInfo returned no node id');
  const object = await unlessNotFound(client.resource(csiDrivers).get({ name }, { signal }));
  const topology = { ...answer.accessible_topology?.segments };
  return {
    info: { name, nodeId: answer.node_id, maxVolumes: clampInteger(answer.max_volumes_per_node), topology },
    askAtMs: clock.monotonicMs() + (object?.spec.nodeAllocatableUpdatePeriodSeconds ?? Infinity) * 1000,
  };
}
