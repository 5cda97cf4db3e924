/**
 * Keeps the list of the node's DRA drivers. During a rolling update a driver has several instances, and calls go to the
 * newest one that is connected. When a driver has had no connected instance for 30 s, its ResourceSlices on this node
 * are wiped, so that the scheduler allocates no more of its devices. That time also runs from the kubelet's start.
 */
import { resourceSlices } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, OperatingError, repeat } from '@flotilla/base';
import type { RegisterPlugin } from '../plugins/node-plugins.ts';
import type { Checkpoint, PreparedDevice } from './checkpoint.ts';
import type { DeviceHealth } from './device-health.ts';
import { type DriverInstance, createDriverInstance } from './driver-instance.ts';

export interface Drivers {
  readonly register: RegisterPlugin;
  /** Returns the instance that gets a driver's calls, or undefined if the driver is not registered. */
  find(name: string): DriverInstance | undefined;
  healthOf(device: PreparedDevice): DeviceHealth;
}

export interface DriversOptions {
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly checkpoint: Checkpoint;
  readonly group: TaskGroup;
  readonly clock: Clock;
  readonly logger: Logger;
  healthChanged(driver: string): void;
}

const wipeDelayMs = 30_000;

export function startDrivers(options: DriversOptions): Drivers {
  const { checkpoint, group, clock, logger } = options;
  /** Oldest first. */
  const instances = new Set<DriverInstance>();
  /** The drivers without a connected instance, each with the controller that cancels its wipe. */
  const absent = new Map<string, AbortController>();
  const instancesOf = (driver: string): readonly DriverInstance[] =>
    [...instances].filter(({ name }) => name === driver);

  const syncWipe = (driver: string): void => {
    if (instancesOf(driver).some(({ isConnected }) => isConnected)) {
      absent.get(driver)?.abort();
      absent.delete(driver);
    } else if (!absent.has(driver) && !group.signal.aborted) {
      const returned = new AbortController();
      absent.set(driver, returned);
      group.run(`wipe of ${driver}`, async (closed) => {
        const isRegistered = (): boolean => instancesOf(driver).length > 0;
        await wipeLater(options, { driver, isRegistered }, AbortSignal.any([closed, returned.signal]));
        if (absent.get(driver) === returned && !isRegistered()) absent.delete(driver);
      });
    }
  };
  checkpoint.state.drivers.forEach(syncWipe);

  return {
    async register(plugin) {
      const { name } = plugin;
      // The name becomes part of a field selector.
      if (!/^[a-z0-9][a-z0-9.-]*$/i.test(name))
        throw new OperatingError('PLUGIN_REJECTED', `"${name}" is not a valid name for a DRA driver`);
      const instance = createDriverInstance(plugin, {
        clock,
        logger,
        signal: group.signal,
        connectionChanged: () => syncWipe(name),
        healthChanged: () => options.healthChanged(name),
      });
      const { drivers } = checkpoint.state;
      if (!drivers.includes(name)) checkpoint.update({ drivers: [...drivers, name] });
      instances.add(instance);
      group.run(`DRA driver ${name}`, async () => {
        await instance.run();
        instances.delete(instance);
        syncWipe(name);
      });
    },
    find(name) {
      const all = instancesOf(name);
      return all.findLast(({ isConnected }) => isConnected) ?? all.at(-1);
    },
    healthOf: (device) =>
      instancesOf(device.driver)
        .map((instance) => instance.healthOf(device))
        .findLast((health) => health !== undefined) ?? { health: 'Unknown' },
  };
}

/** Waits, and then deletes a driver's ResourceSlices on this node. Retries until that succeeds or `signal` is aborted. */
async function wipeLater(
  { nodeName, client, checkpoint, clock, logger }: DriversOptions,
  { driver, isRegistered }: { readonly driver: string; isRegistered(): boolean },
  signal: AbortSignal,
): Promise<void> {
  const slices = client.resource(resourceSlices);
  const fieldSelector = `spec.nodeName=${nodeName},spec.driver=${driver}`;
  const wipe = async (): Promise<'stop'> => {
    const { items } = await slices.list({ fieldSelector, signal });
    for (const { metadata } of items) await unlessNotFound(slices.delete({ name: metadata.name }, {}, { signal }));
    if (!isRegistered()) checkpoint.update({ drivers: checkpoint.state.drivers.filter((one) => one !== driver) });
    logger.info('wiped the ResourceSlices of an absent DRA driver', { driver });
    return 'stop';
  };
  const backoff = { initialMs: 1_000, maxMs: 300_000 };
  const warning = { logger, message: 'failed to wipe ResourceSlices', fields: { driver } };
  await repeat(wipe, { clock, signal, initialDelayMs: wipeDelayMs, periodMs: wipeDelayMs, backoff, warning });
}
