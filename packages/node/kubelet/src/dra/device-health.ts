/** Remembers what a DRA driver has reported about the health of its devices. Each report expires. */
import type { Clock } from '@flotilla/base';
import { clampInteger } from '@flotilla/wire';
import { HealthStatus, type draHealthService } from '@flotilla/wire/device-plugin';
import type { PreparedDevice } from './checkpoint.ts';

type Report = ReturnType<ReturnType<typeof draHealthService>['NodeWatchResources']['response']['decode']>['devices'];

export interface DeviceHealth {
  readonly health: 'Healthy' | 'Unhealthy' | 'Unknown';
  readonly message?: string;
}

export interface HealthReports {
  /** Returns undefined if the device has no report that is still valid. */
  healthOf(device: Pick<PreparedDevice, 'pool' | 'name'>): DeviceHealth | undefined;
  /** Adds a report, which need not list every device. Returns true if the health of any device has changed. */
  update(report: Report): boolean;
  /** Forgets all reports. Returns true if there were any. */
  clear(): boolean;
}

/** Kubernetes' limits. Devices beyond `maxDevices` are ignored. */
const [defaultValidSeconds, maxDevices, maxMessageBytes] = [30, 16_384, 1_024];

const healthNames: Readonly<Record<number, DeviceHealth['health']>> = {
  [HealthStatus.HEALTHY]: 'Healthy',
  [HealthStatus.UNHEALTHY]: 'Unhealthy',
};

export function createHealthReports(clock: Clock): HealthReports {
  const known = new Map<string, { readonly value: DeviceHealth; readonly expiresAtMs: number }>();
  return {
    healthOf({ pool, name }) {
      const entry = known.get(`${pool}/${name}`);
      return entry && clock.monotonicMs() <= entry.expiresAtMs ? entry.value : undefined;
    },
    update(report) {
      const nowMs = clock.monotonicMs();
      let isChanged = false;
      for (const [key, { expiresAtMs }] of known) if (nowMs > expiresAtMs) isChanged = known.delete(key);
      for (const { device, health, message, health_check_timeout_seconds: timeout } of report) {
        const key = `${device?.pool_name}/${device?.device_name}`;
        const before = known.get(key)?.value;
        if (!before && known.size >= maxDevices) continue;
        const value = { health: healthNames[health ?? 0] ?? 'Unknown', ...(message && { message: shorten(message) }) };
        const seconds = timeout ? clampInteger(timeout) : 0;
        known.set(key, { value, expiresAtMs: nowMs + (seconds > 0 ? seconds : defaultValidSeconds) * 1000 });
        isChanged ||= before?.health !== value.health || before.message !== value.message;
      }
      return isChanged;
    },
    clear() {
      const hadAny = known.size > 0;
      known.clear();
      return hadAny;
    },
  };
}

/** Cuts a message to the length that the API server accepts, between two characters. */
function shorten(message: string): string {
  if (Buffer.byteLength(message) <= maxMessageBytes) return message;
  const { read } = new TextEncoder().encodeInto(message, new Uint8Array(maxMessageBytes - '...'.length));
  return `${message.slice(0, read)}...`;
}
