/** Ends everything that runs on the node, for a kubelet that must leave nothing behind. */
import type { Pod } from '@flotilla/api';
import { endAll, messageOf, sleep } from '@flotilla/base';
import { createContainerStops } from '../container/container-stops.ts';
import { endSandbox } from './end-sandbox.ts';
import { createPodEnd } from './pod-termination.ts';
import { identityOf } from '../pod/pod-identity.ts';
import type { PodSurroundings } from './surroundings.ts';

export interface NodeEnd {
  /** As the API server has them. */
  readonly pods: readonly Pod[];
  /** For hooks and containers together; what still runs then is killed. */
  readonly graceSeconds: number;
}

export async function endAllPods(surroundings: PodSurroundings, { pods, graceSeconds }: NodeEnd): Promise<void> {
  const { runtime, clock } = surroundings;
  const { items } = await runtime.listPodSandbox({});
  const known = new Set(pods.map((pod) => identityOf(pod).uid));
  const orphans = items.filter(({ metadata }) => !known.has(metadata.uid));
  const over = new AbortController();
  const stops = createContainerStops(surroundings, over.signal);
  const ends = Promise.allSettled([
    ...pods.map((pod) => createPodEnd(surroundings, { pod, graceSeconds, stops }).run()),
    ...orphans.map(({ id }) => endSandbox(runtime, { sandboxId: id, graceSeconds })),
  ]);
  await Promise.race([ends, sleep(clock, graceSeconds * 1000, over.signal)]);
  over.abort();
  const killAll = async (): Promise<void> => {
    await Promise.all(items.map(({ id }) => endSandbox(runtime, { sandboxId: id, graceSeconds: 0 })));
  };
  // The runtime fails if the pods' world ended with a killed `flotilla up`. The memory is freed in that case too.
  await endAll([killAll, () => freeMemory(surroundings)]);
}

async function freeMemory({ directories, logger }: PodSurroundings): Promise<void> {
  await directories.freeMemory().catch((error: unknown) => {
    logger.warn('volumes in memory could not be removed', { reason: messageOf(error) });
  });
}
