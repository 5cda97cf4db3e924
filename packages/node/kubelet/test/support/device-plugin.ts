/**
 * A device plugin that runs in the test process, and a scenario that checks the kubelet's calls to it. Kubernetes' own
 * kubelet passes the same scenario (see `test/differential/swap`).
 */
import { EventEmitter, once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Container, type PodSpec, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { connectIfListening, listenPrivately } from '@flotilla/linux';
import { type Handlers, connectService, createRpcServer, openChannel } from '@flotilla/wire';
import { devicePluginService, deviceRegistrationService } from '@flotilla/wire/device-plugin';
import type { Test } from 'tap';

export const widgets = 'example.com/widget';

type Answer = NonNullable<
  Parameters<typeof devicePluginService.Allocate.response.encode>[0]['container_responses']
>[number];

export interface TestPlugin {
  /** Returns and clears the list of the kubelet's calls to the plugin. Device IDs within a call are sorted. */
  takeCalls(): readonly string[];
  setHealth(id: string, isHealthy: boolean): void;
  /** Restarts the plugin's gRPC server, and registers the plugin with the kubelet. */
  register(request?: { readonly version?: string; readonly resource_name?: string }): Promise<void>;
  stop(): Promise<void>;
}

/**
 * Creates a device plugin with the devices `a` to `e`. As its preferred allocation, it picks the last available
 * devices.
 * @param answerTo returns the Allocate response for the given device IDs, and may throw
 */
export function createTestPlugin(t: Test, directory: string, answerTo: (ids: string) => Answer): TestPlugin {
  const health = new Map(['a', 'b', 'c', 'd', 'e'].map((id) => [id, true]));
  const changes = new EventEmitter();
  const calls: string[] = [];
  const sorted = (ids: readonly string[] | null | undefined): string => (ids ?? []).toSorted().join('');
  const handlers: Handlers<typeof devicePluginService> = {
    GetDevicePluginOptions() {
      calls.push('GetDevicePluginOptions');
      return { pre_start_required: true, get_preferred_allocation_available: true };
    },
    async *ListAndWatch(_request, { signal }) {
      calls.push('ListAndWatch');
      while (!signal.aborted) {
        const changed = Promise.allSettled([once(changes, 'change', { signal })]);
        yield { devices: [...health].map(([ID, isHealthy]) => ({ ID, health: isHealthy ? 'Healthy' : 'Unhealthy' })) };
        await changed;
      }
    },
    GetPreferredAllocation({ container_requests: [request] }) {
      const [available, required] = [sorted(request?.available_deviceIDs), sorted(request?.must_include_deviceIDs)];
      calls.push(`GetPreferredAllocation ${request?.allocation_size} of ${available} with ${required || 'none'}`);
      const choice = new Set([...required.split(''), ...available.split('').reverse()]);
      return { container_responses: [{ deviceIDs: [...choice].slice(0, request?.allocation_size ?? 0) }] };
    },
    Allocate({ container_requests: requests }) {
      const ids = requests.map((request) => sorted(request.devices_ids));
      calls.push(`Allocate ${ids.join()}`);
      return { container_responses: ids.map(answerTo) };
    },
    PreStartContainer({ devices_ids: ids }) {
      calls.push(`PreStartContainer ${sorted(ids)}`);
      return {};
    },
  };
  let stop = (): Promise<void> => Promise.resolve();
  t.teardown(() => stop());
  return {
    takeCalls: () => calls.splice(0),
    setHealth(id, isHealthy) {
      health.set(id, isHealthy);
      changes.emit('change');
    },
    async register(request) {
      await stop();
      const server = createRpcServer('grpc-js');
      server.add(devicePluginService, handlers);
      const stopListening = await listenPrivately(join(directory, 'widget.sock'), (socket) => server.accept(socket));
      stop = () => {
        stop = () => Promise.resolve();
        stopListening();
        return server.close(0);
      };
      const channel = openChannel({ target: `unix:${directory}/kubelet.sock` });
      await connectService(channel, deviceRegistrationService)
        .Register({ version: 'v1beta1', endpoint: 'widget.sock', resource_name: widgets, ...request })
        .finally(() => channel.close());
    },
    stop: () => stop(),
  };
}

export interface PluginNode {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The device plugin directory, which contains `kubelet.sock`. */
  readonly directory: string;
  /** An image with `sh` and `sleep`. */
  readonly image: string;
}

/**
 * Waits until the Node reports the given device counts, written as `CAPACITY/ALLOCATABLE`, for example `5/4` if one of
 * five devices is unhealthy.
 */
export async function untilCounted(
  { client, nodeName: name }: Pick<PluginNode, 'client' | 'nodeName'>,
  counts: string,
): Promise<void> {
  await until(async () => {
    const { status } = await client.resource(nodes).get({ name });
    return `${status?.capacity?.[widgets]}/${status?.allocatable?.[widgets]}` === counts;
  });
}

interface KubeletUnderTest {
  /** Restarts the kubelet, and leaves the pods running. */
  restart(): Promise<unknown>;
  /**
   * True if the kubelet, after a restart, fails a pod whose init container had devices. Kubernetes' kubelet does
   * (Kubernetes issue 138446): it admits each pod again before any plugin has registered, and exempts only running
   * containers from needing healthy devices.
   */
  readonly failsPodsWithInitDevices: boolean;
}

export async function checkPluginCalls(t: Test, node: PluginNode, kubelet: KubeletUnderTest): Promise<void> {
  const { client, nodeName, directory, image } = node;
  const plugin = createTestPlugin(t, directory, (ids) => ({ envs: { WIDGETS: ids } }));
  const using = (name: string, count: number, script = 'exec sleep 3600'): Container => {
    const amounts = { [widgets]: String(count) };
    return {
      name,
      image,
      command: ['sh', '-c', script],
      resources: { limits: amounts, requests: amounts },
    } as Container;
  };
  const run = async (name: string, spec: Partial<PodSpec>): Promise<void> => {
    const metadata = { name, namespace: 'default' };
    const whole = {
      nodeName,
      terminationGracePeriodSeconds: 1,
      automountServiceAccountToken: false,
      ...spec,
    } as PodSpec;
    await client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: whole });
    await until(async () => (await client.resource(pods).get(metadata)).status?.phase, { equals: 'Running' });
  };
  const greeting = ['GetDevicePluginOptions', 'ListAndWatch'];

  await plugin.register();
  await untilCounted(node, '5/5');
  t.strictSame(plugin.takeCalls(), greeting);
  plugin.setHealth('e', false);
  await untilCounted(node, '5/4');
  await run('first', { initContainers: [using('init', 1, '[ $WIDGETS = d ]')], containers: [using('main', 2)] });
  t.strictSame(
    plugin.takeCalls(),
    [
      'GetPreferredAllocation 1 of abcd with none',
      'Allocate d',
      'GetPreferredAllocation 2 of abcd with d',
      'Allocate cd',
      'PreStartContainer d',
      'PreStartContainer cd',
    ],
    'a pod gets healthy devices that the plugin prefers, and reuses those of its init container',
  );

  await run('plain', { containers: [using('main', 1)] });
  t.strictSame(plugin.takeCalls(), ['GetPreferredAllocation 1 of ab with none', 'Allocate b', 'PreStartContainer b']);

  await kubelet.restart();
  await until(() => !existsSync(join(directory, 'widget.sock')));
  (await until(() => connectIfListening(join(directory, 'kubelet.sock')))).destroy();
  await untilCounted(node, '0/0');
  const stateOf = async (name: string): Promise<string | undefined> => {
    const { status } = await client.resource(pods).get({ name, namespace: 'default' });
    return status?.reason ?? status?.phase;
  };
  const [firstState, free] = kubelet.failsPodsWithInitDevices ? ['UnexpectedAdmissionError', 'acd'] : ['Running', 'a'];
  await until(async () => (await stateOf('first')) === firstState);
  await plugin.register();
  await untilCounted(node, '5/4');
  await run('second', { containers: [using('main', 1)] });
  const chosen = free.at(-1);
  t.strictSame(
    plugin.takeCalls(),
    [...greeting, `GetPreferredAllocation 1 of ${free} with none`, `Allocate ${chosen}`, `PreStartContainer ${chosen}`],
    'the next kubelet knows which devices are in use',
  );
  t.strictSame([await stateOf('first'), await stateOf('plain')], [firstState, 'Running']);

  await plugin.stop();
  await untilCounted(node, '5/0');
}
