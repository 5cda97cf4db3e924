/** Starts a kubelet on the sandbox runtime, for tests. */
import { join } from 'node:path';
import { endAll, systemClock } from '@flotilla/base';
import { openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import type { Test } from 'tap';
import { openKubelet, type KubeletBench } from './kubelet-bench.ts';

export function openSandboxKubelet(test: Test): Promise<KubeletBench> {
  return openKubelet(test, {
    async openRuntime({ clusterId, nodeName, dataDirectory, logger }) {
      const namespaces = await openClusterNamespaces();
      const directory = join(dataDirectory, 'runtime');
      const options = { namespaces, directory, owner: { clusterId, nodeName }, podCidr: '10.244.0.0/24' };
      const imageDirectory = join(dataDirectory, 'images');
      const runtime = await openSandboxRuntime({ ...options, imageDirectory, clock: systemClock, logger });
      // The image service is left out because these containers run the host's programs.
      return { ...runtime, images: undefined, close: () => endAll([() => runtime.close(), () => namespaces.close()]) };
    },
  });
}
