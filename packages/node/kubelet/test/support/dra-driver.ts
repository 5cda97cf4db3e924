/** A DRA driver that runs in the test process. It gives each claim one device for each of the requests `a` and `b`. */
import { EventEmitter, once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { listenPrivately } from '@flotilla/linux';
import { createRpcServer } from '@flotilla/wire';
import { registrationService } from '@flotilla/wire/csi';
import { type HealthStatus, draHealthService, draPluginService } from '@flotilla/wire/device-plugin';
import type { Test } from 'tap';

export const driverName = 'gpu.example.com';
const requests = ['a', 'b'];

export interface TestDriver {
  /** The kubelet's calls, such as `prepare one,two`, and the result of each registration. */
  readonly calls: string[];
  /** If set, the driver reports this error for every claim. */
  error: string | undefined;
  /** Reports the health of the device `a`. */
  report(health: (typeof HealthStatus)[keyof typeof HealthStatus], message?: string): void;
  /** Stops serving the DRA service, and leaves the registration socket in place. */
  crash(): Promise<void>;
  stop(): Promise<void>;
}

interface DriverChoice {
  readonly instance?: string;
  readonly version?: 'v1' | 'v1beta1';
}

/** Writes the spec of the CDI devices `example.com/gpu=a` and `=b`, which set the variables `GPU_a` and `GPU_b`. */
function writeCdiSpec(directory: string): void {
  const devices = requests.map((name) => ({ name, containerEdits: { env: [`GPU_${name}=${name}`] } }));
  writeFileSync(join(directory, 'cdi/gpu.json'), JSON.stringify({ kind: 'example.com/gpu', devices }));
}

/** Starts the driver in a kubelet's directory. Like a driver in a pod, it names its socket by the usual path. */
export async function startDriver(
  t: Pick<Test, 'teardown'>,
  directory: string,
  { instance = 'first', version = 'v1' }: DriverChoice = {},
): Promise<TestDriver> {
  for (const name of ['plugins', 'plugins_registry', 'cdi']) mkdirSync(join(directory, name), { recursive: true });
  writeCdiSpec(directory);
  const reports = new EventEmitter();
  let latest = { health: 0, message: '' };
  const answer = (verb: string, claims: readonly { name?: string | null; uid?: string | null }[]) => {
    driver.calls.push(`${verb} ${claims.map(({ name }) => name).join()}`);
    const devices = requests.map((name) => ({
      request_names: [name],
      pool_name: 'pool',
      device_name: name,
      cdi_device_ids: [`example.com/gpu=${name}`],
    }));
    return { claims: Object.fromEntries(claims.map(({ uid }) => [uid ?? '', { devices, error: driver.error ?? '' }])) };
  };
  const [service, registrar] = [createRpcServer('flotilla'), createRpcServer('flotilla')];
  service.add(draPluginService(version), {
    NodePrepareResources: ({ claims }) => answer('prepare', claims),
    NodeUnprepareResources: ({ claims }) => answer('unprepare', claims),
  });
  service.add(draHealthService('v1'), {
    async *NodeWatchResources(_request, { signal }) {
      while (!signal.aborted) {
        const changed = Promise.allSettled([once(reports, 'report', { signal })]);
        yield { devices: [{ device: { pool_name: 'pool', device_name: 'a' }, ...latest }] };
        await changed;
      }
    },
  });
  const endpoint = `/var/lib/kubelet/plugins/${instance}.sock`;
  const services = [`${version}.DRAPlugin`, 'v1.DRAResourceHealth'];
  registrar.add(registrationService, {
    GetInfo: () => ({ type: 'DRAPlugin', name: driverName, endpoint, supported_versions: services }),
    NotifyRegistrationStatus({ error }) {
      driver.calls.push(error || 'registered');
      return {};
    },
  });
  const serve = async (folder: string, server: typeof service): Promise<() => Promise<void>> => {
    const stopListening = await listenPrivately(join(directory, folder, `${instance}.sock`), (one) =>
      server.accept(one),
    );
    let closing: Promise<void> | undefined;
    return () => (closing ??= Promise.resolve(stopListening()).then(() => server.close(0)));
  };
  const crash = await serve('plugins', service);
  const driver: TestDriver = {
    calls: [],
    error: undefined,
    report(health, message = '') {
      latest = { health, message };
      reports.emit('report');
    },
    crash,
    stop: () => stopRegistrar().then(crash),
  };
  const stopRegistrar = await serve('plugins_registry', registrar);
  t.teardown(driver.stop);
  return driver;
}
