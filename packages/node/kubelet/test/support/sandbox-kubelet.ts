/** A kubelet on the sandbox runtime. */
import { join } from 'node:path';
import { endAll, systemClock } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { openClusterNamespaces, openSandboxRuntime } from '@flotilla/runtime';
import type { Test } from 'tap';
import { openKubelet, type KubeletBench } from './kubelet-bench.ts';

/** @param overrides replace what the runtime says of itself */
export function openSandboxKubelet(test: Test, overrides: Partial<NodeRuntime> = {}): Promise<KubeletBench> {
  return openKubelet(test, {
    async openRuntime({ clusterId, nodeName, dataDirectory, logger }) {
      const namespaces = await openClusterNamespaces();
      const directory = join(dataDirectory, 'runtime');
      const options = { namespaces, directory, owner: { clusterId, nodeName }, podCidr: '10.244.0.0/24' };
      const imageDirectory = join(dataDirectory, 'images');
      const runtime = await openSandboxRuntime({ ...options, imageDirectory, clock: systemClock, logger });
      // These containers run the machine's programs, and need no images.
      return {
        ...runtime,
        ...overrides,
        images: undefined,
        close: () => endAll([() => runtime.close(), () => namespaces.close()]),
      };
    },
  });
}
