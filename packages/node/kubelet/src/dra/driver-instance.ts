/**
 * The client of one running instance of a DRA driver. It keeps a connection to the instance open, because a driver that
 * has crashed leaves its sockets behind, and follows the instance's reports of device health.
 */
import { type Clock, type Logger, type NextRound, OperatingError, errorMessageOf, repeat, sleep } from '@flotilla/base';
import { type Channel, StatusCode, connectService, isRpcError } from '@flotilla/wire';
import { draHealthService, draPluginService } from '@flotilla/wire/device-plugin';
import type { Plugin } from '../plugins/node-plugins.ts';
import { openPluginChannel } from '../plugins/plugin-channel.ts';
import type { ClaimId, PreparedDevice } from './checkpoint.ts';
import { type HealthReports, createHealthReports } from './device-health.ts';
import { claimFailure } from './pod-claims.ts';

export interface DriverInstance {
  readonly name: string;
  readonly isConnected: boolean;
  readonly healthOf: HealthReports['healthOf'];
  /**
   * Prepares claims, and returns their devices by the claim's UID.
   * @throws OperatingError `DRA_FAILED` unless the driver has prepared them all
   */
  prepare(claims: readonly ClaimId[]): Promise<ReadonlyMap<string, readonly PreparedDevice[]>>;
  /** @throws OperatingError `DRA_FAILED` unless the driver has released all claims */
  unprepare(claims: readonly ClaimId[]): Promise<void>;
  /** Keeps the instance connected, and resolves when its registration has ended. */
  run(): Promise<void>;
}

export interface InstanceOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * The kubelet's shutdown signal. A pod's signal must not cancel a call, because the driver might still complete that
   * call after the later call that undoes it.
   */
  readonly signal: AbortSignal;
  /** Called when `isConnected` may have changed. */
  connectionChanged(): void;
  healthChanged(): void;
}

/** Kubernetes' timeout for each call, and its pause before it asks for device health again. */
const [callTimeoutMs, healthPauseMs] = [45_000, 5_000];
const reconnectMs = 1_000;

/** @throws OperatingError `PLUGIN_REJECTED` if the plugin serves no version of the API that the kubelet knows */
export function createDriverInstance(plugin: Plugin, options: InstanceOptions): DriverInstance {
  const { name: driver, endpoint, versions, gone } = plugin;
  const { clock, signal, connectionChanged } = options;
  const version = (['v1', 'v1beta1'] as const).find((one) => versions.includes(`${one}.DRAPlugin`));
  if (version === undefined) {
    const message = `the driver serves [${versions.join(', ')}], and the kubelet needs v1.DRAPlugin or v1beta1.DRAPlugin`;
    throw new OperatingError('PLUGIN_REJECTED', message);
  }
  let lost = new AbortController();
  const channel = openPluginChannel(endpoint, () => lost.abort());
  const service = connectService(channel, draPluginService(version));
  const reports = createHealthReports(clock);
  const limits = { signal, timeoutMs: callTimeoutMs };

  const keepConnected = async (): Promise<void> => {
    const round = async (): Promise<void> => {
      lost = new AbortController();
      channel.calls.attempt(connectionChanged);
      await sleep(clock, callTimeoutMs, gone, lost.signal);
      connectionChanged();
    };
    await repeat(round, { clock, signal: gone, periodMs: reconnectMs });
    channel.close();
  };

  return {
    name: driver,
    get isConnected() {
      return channel.calls.isReady;
    },
    healthOf: reports.healthOf,
    async prepare(claims) {
      const call = service.NodePrepareResources({ claims: [...claims] }, limits);
      const results = await checkResults('NodePrepareResources', claims, call);
      const devicesOf = ({ uid }: ClaimId): readonly PreparedDevice[] =>
        (results[uid]?.devices ?? []).map((device) => ({
          driver,
          pool: device.pool_name ?? '',
          name: device.device_name ?? '',
          requests: device.request_names ?? [],
          cdiDevices: device.cdi_device_ids ?? [],
        }));
      return new Map(claims.map((claim) => [claim.uid, devicesOf(claim)]));
    },
    async unprepare(claims) {
      const call = service.NodeUnprepareResources({ claims: [...claims] }, limits);
      await checkResults('NodeUnprepareResources', claims, call);
    },
    async run() {
      await Promise.all([keepConnected(), followHealth({ plugin, channel, reports }, options)]);
    },
  };
}

/** Returns the results of a call by the claim's UID, and throws unless the call has succeeded for every claim. */
async function checkResults<Result extends { readonly error?: string | null }>(
  method: string,
  claims: readonly ClaimId[],
  call: Promise<{ readonly claims: Readonly<Record<string, Result>> }>,
): Promise<Readonly<Record<string, Result>>> {
  const { claims: results } = await call.catch((error: unknown) => {
    throw claimFailure(`${method}: ${errorMessageOf(error)}`);
  });
  for (const { name, uid } of claims) {
    const result = results[uid];
    if (!result) throw claimFailure(`${method} skipped ResourceClaim ${name}`);
    if (result.error) throw claimFailure(`${method} failed for ResourceClaim ${name}: ${result.error}`);
  }
  return results;
}

async function followHealth(
  { plugin, channel, reports }: { readonly plugin: Plugin; readonly channel: Channel; readonly reports: HealthReports },
  { clock, logger, healthChanged }: InstanceOptions,
): Promise<void> {
  const { name: driver, versions, gone: signal } = plugin;
  const version = (['v1', 'v1alpha1'] as const).find((one) => versions.includes(`${one}.DRAResourceHealth`));
  if (version === undefined) return;
  const service = connectService(channel, draHealthService(version));
  const round = async (): Promise<NextRound> => {
    try {
      for await (const { devices } of service.NodeWatchResources({}, { signal, waitForReady: true }))
        if (reports.update(devices)) healthChanged();
    } catch (error) {
      if (isRpcError(error, StatusCode.UNIMPLEMENTED)) return 'stop';
      logger.debug('lost the health stream of a DRA driver', { driver, reason: errorMessageOf(error) });
    }
    if (reports.clear()) healthChanged();
    return undefined;
  };
  await repeat(round, { clock, signal, periodMs: healthPauseMs });
}
