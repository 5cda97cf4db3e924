/**
 * Runs the device plugin test of Flotilla's kubelet against the upstream kubelet. This proves that the plugin calls
 * that the test expects are the ones that Kubernetes makes.
 */
import { checkPluginCalls } from '@flotilla/kubelet/test/support/device-plugin';
import type { Test } from 'tap';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { allOurs, withoutAddOns } from './cells.ts';
import { startMixedCluster, workerName } from './cluster.ts';

export async function compareDevicePlugins(t: Test): Promise<void> {
  const { plane, worker } = await startMixedCluster(t, { ...allOurs, ...withoutAddOns, kubelet: 'real' });
  const node = {
    client: plane.api,
    nodeName: workerName,
    directory: worker.host.path('/var/lib/kubelet/device-plugins'),
    image: busyboxImage,
  };
  const restart = () => worker.restart(() => Promise.resolve());
  await checkPluginCalls(t, node, { restart, failsPodsWithInitDevices: true });
}
