/** Connects to pods from within their own network, where their programs may listen on the loopback address alone. */
import { existsSync } from 'node:fs';
import type { RuntimeService, StreamingService } from '@flotilla/cri';
import { createSocketMaker } from '@flotilla/linux';
import { enterWorld, podNetwork, type World } from '../../namespaces/cluster-namespaces.ts';

export function podDialer(world: World, containers: RuntimeService): StreamingService['dialPod'] {
  return async ({ pod_sandbox_id: id, port }, options) => {
    const { status } = await containers.podSandboxStatus({ pod_sandbox_id: id });
    const { ip } = status.network;
    // A program that listens at the pod's own address can be reached without a process in the pod's network.
    // If that fails, the second attempt reports its own error.
    const [direct] = await Promise.allSettled([world.access.dial({ host: ip, port }, options)]);
    if (direct.status === 'fulfilled') return direct.value;
    const own = podNetwork(world, id);
    const inside = createSocketMaker(enterWorld({ ...world, network: existsSync(own) ? own : world.network }));
    try {
      return await inside.dial({ host: 'localhost', port }, options);
    } finally {
      inside.close();
    }
  };
}
