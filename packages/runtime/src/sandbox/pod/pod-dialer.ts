/** Connects to pods from within their own network, where their programs may listen on the loopback address alone. */
import { existsSync } from 'node:fs';
import type { RuntimeService, StreamingService } from '@flotilla/cri';
import { createSocketFactory } from '@flotilla/linux';
import { type ClusterNamespaces, enterNamespaces, podNetwork } from '../../namespaces/cluster-namespaces.ts';

export function podDialer(namespaces: ClusterNamespaces, containers: RuntimeService): StreamingService['dialPod'] {
  return async ({ pod_sandbox_id: id, port }, options) => {
    const { status } = await containers.podSandboxStatus({ pod_sandbox_id: id });
    const { ip } = status.network;
    // A program that listens at the pod's own address can be reached without a process in the pod's network.
    // If that fails, the second attempt reports its own error.
    const [direct] = await Promise.allSettled([namespaces.access.dial({ host: ip, port }, options)]);
    if (direct.status === 'fulfilled') return direct.value;
    const own = podNetwork(namespaces, id);
    const inside = createSocketFactory(
      enterNamespaces({ ...namespaces, network: existsSync(own) ? own : namespaces.network }),
    );
    try {
      return await inside.dial({ host: 'localhost', port }, options);
    } finally {
      inside.close();
    }
  };
}
