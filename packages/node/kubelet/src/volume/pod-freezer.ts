/** Freezes the pods of a volume while its copy catches up, and keeps their probes from noticing. */
import type { Pod } from '@flotilla/api';
import { OperatingError, createLock } from '@flotilla/base';
import type { RuntimeService, StreamingService } from '@flotilla/cri';
import { type TreeWriters, thawRecorded, whileFrozen } from '@flotilla/linux';
import { podIdentityOf, podUidLabel } from '../pod/pod-identity.ts';

export interface PodFreezer {
  /** Pauses or resumes a container between two freezes, because the end of a freeze would undo a pause. */
  readonly setPaused: StreamingService['setPaused'];
  /** Returns undefined if none of the pods has a running container. */
  findWriters(listPods: () => Promise<readonly Pod[]>): Promise<TreeWriters | undefined>;
  /** Runs a probe once its container is not frozen, and repeats it if it has failed during a freeze. */
  shield<T extends { readonly success: boolean }>(containerId: string, probe: () => Promise<T>): Promise<T>;
}

/** @param recordFile lists what is frozen, so that the next kubelet can thaw it after a crash */
export function createPodFreezer(
  runtime: Pick<RuntimeService, 'listContainers'>,
  streaming: Pick<StreamingService, 'findProcesses' | 'setPaused'>,
  recordFile: string,
): PodFreezer {
  thawRecorded(recordFile);
  const probes = new Set<{ readonly containerId: string; wasFrozen: boolean }>();
  let frozenIds: readonly string[] = [];
  /** Only one freeze runs at a time, because the end of one would thaw the pods of another. */
  const withLock = createLock();

  const listContainers = async (pods: readonly Pod[]): Promise<readonly string[]> => {
    const uids = new Set<string | undefined>(pods.map((pod) => podIdentityOf(pod).uid));
    const { containers } = await runtime.listContainers({ filter: { state: 'CONTAINER_RUNNING' } });
    return containers.filter(({ labels }) => uids.has(labels[podUidLabel])).map(({ id }) => id);
  };
  const findRoots = (ids: readonly string[]): readonly number[] =>
    ids.flatMap((id) => streaming.findProcesses?.({ container_id: id }) ?? []);

  const freeze = async <T>(ids: readonly string[], work: () => Promise<T>): Promise<T> => {
    const containers = ids.map((id) => ({ id, roots: findRoots([id]) }));
    if (ids.length > 0 && containers.every(({ roots }) => roots.length === 0))
      throw new OperatingError('VOLUME_TRANSFER_FAILED', "the runtime can't freeze its pods");
    frozenIds = ids;
    for (const probe of probes) probe.wasFrozen ||= ids.includes(probe.containerId);
    return await whileFrozen(containers, recordFile, work).finally(() => (frozenIds = []));
  };

  return {
    setPaused: (request) => withLock(() => streaming.setPaused(request)),
    async findWriters(listPods) {
      const listIds = async (): Promise<readonly string[]> => listContainers(await listPods());
      if ((await listIds()).length === 0) return undefined;
      return {
        findRoots: async () => findRoots(await listIds()),
        whileFrozen: (work) => withLock(async () => freeze(await listIds(), work)),
      };
    },
    async shield(containerId, probe) {
      for (;;) {
        while (frozenIds.includes(containerId)) await withLock(() => undefined);
        const running = { containerId, wasFrozen: false };
        probes.add(running);
        const result = await probe().finally(() => probes.delete(running));
        if (result.success || !running.wasFrozen) return result;
      }
    },
  };
}
