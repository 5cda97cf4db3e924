/** Tests the kubelet's device plugin support with a test plugin: registration, allocation, errors and restarts. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { RpcError, StatusCode } from '@flotilla/wire';
import { checkPluginCalls, createTestPlugin, untilCounted, widgets } from '../support/device-plugin.ts';
import { type KubeletBench, isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';
import { runPod } from '../support/pod-output.ts';

const using = (count: number, script: string) => {
  const amounts = { [widgets]: String(count) };
  return {
    containers: [main(sh(script), { resources: { limits: amounts, requests: amounts } })],
    terminationGracePeriodSeconds: 0,
  };
};

async function openWithPlugin(t: Test, answerTo = (ids: string) => ({ envs: { WIDGETS: ids } })) {
  const bench = await openKubelet(t);
  const plugin = createTestPlugin(t, join(bench.directory, 'device-plugins'), answerTo);
  await plugin.register();
  await bench.kubelet.registered;
  await untilCounted({ ...bench, nodeName: 'node-1' }, '5/5');
  return { bench, plugin };
}

const waitingOf = async (bench: KubeletBench, name: string) =>
  (await bench.pod(name))?.status?.containerStatuses?.[0]?.state?.waiting?.message;

t.test(
  "the kubelet calls a device plugin as Kubernetes' kubelet does, and restores device allocations after a restart",
  async (t) => {
    const bench = await openKubelet(t, { stopPodsOnClose: false });
    await bench.kubelet.registered;
    const restart = () => bench.kubelet.close().then(() => bench.start({ stopPodsOnClose: true }));
    const directory = join(bench.directory, 'device-plugins');
    const node = { client: bench.client, nodeName: 'node-1', directory, image: 'none' };
    await checkPluginCalls(t, node, { restart, failsPodsWithInitDevices: false });
  },
);

t.test(
  'the kubelet releases the devices of a finished pod, and rejects a pod that requests more devices than the node has',
  async (t) => {
    const { bench } = await openWithPlugin(t);
    for (const name of ['first', 'second']) t.equal(await runPod(bench, name, using(5, 'echo $WIDGETS')), 'abcde\n');
    t.match(await runPod(bench, 'greedy', using(6, 'true')), `OutOf${widgets}`);
    t.equal((await bench.pod('greedy'))?.status?.containerStatuses, undefined, 'kubectl shows that reason');
  },
);

t.test("a container whose device allocation fails waits with the device plugin's error as its message", async (t) => {
  const { bench } = await openWithPlugin(t, () => {
    throw new RpcError(StatusCode.INTERNAL, 'the widget is jammed');
  });
  t.match(await runPod(bench, 'jammed', using(1, 'true')), /^failed to prepare devices: .*the widget is jammed/);
});

t.test('the kubelet rejects a device plugin with an unsupported API version or a built-in resource name', async (t) => {
  const { plugin } = await openWithPlugin(t);
  await t.rejects(plugin.register({ version: 'v1alpha2' }), /requested API version "v1alpha2" is not supported/);
  await t.rejects(plugin.register({ resource_name: 'memory' }), /the ResourceName "memory" is invalid/);
});

t.test('after a reboot, a container with devices waits until its device plugin has listed them again', async (t) => {
  const { bench } = await openWithPlugin(t);
  await bench.createPod('kept', using(1, 'exec sleep 3600'));
  await bench.podUntil('kept', isReady);
  await bench.kubelet.close();
  const file = join(bench.directory, 'devices.json');
  writeFileSync(file, readFileSync(file, 'utf8').replace(/"bootId":"[^"]*"/, '"bootId":"earlier"'));
  await bench.start();
  await until(async () =>
    (await waitingOf(bench, 'kept'))?.includes('has not reported these devices as healthy since the boot: e'),
  );
  const plugin = createTestPlugin(t, join(bench.directory, 'device-plugins'), () => ({}));
  await plugin.register();
  await bench.podUntil('kept', isReady);
  t.strictSame(plugin.takeCalls(), ['GetDevicePluginOptions', 'ListAndWatch', 'PreStartContainer e']);
});
