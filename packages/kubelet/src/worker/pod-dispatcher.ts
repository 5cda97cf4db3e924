/**
 * Gives each pod of the node its worker, wakes workers for what happens in the runtime, and ends what the runtime has of pods that the
 * API server does not know: a restarted kubelet must not leave processes of pods that moved away.
 */
import { pods, timestamp, type Pod } from '@flotilla/api';
import { createInformer, type Informer } from '@flotilla/api-client';
import { messageOf, sleep, type TaskGroup } from '@flotilla/base';
import type { PodProbeCount } from '../stats/own-metrics.ts';
import { endSandbox } from './end-sandbox.ts';
import { commanded, staticUidOf } from '../pod/pod-source.ts';
import { identityOf, podUidLabel } from '../pod/pod-identity.ts';
import { removeOrphanedFiles } from './pod-cleanup.ts';
import { PodWorker, type PodNotice } from './pod-worker.ts';
import type { PodSurroundings } from './surroundings.ts';

export interface PodDispatcher {
  start(group: TaskGroup): void;
  /** The pods of the node, as the API server or their files describe them. */
  readonly pods: readonly Pod[];
  /** The static pods; undefined before the first `keepStatic`. */
  readonly statics: readonly Pod[] | undefined;
  /** The mirrors of static pods at the API server. */
  readonly mirrors: readonly Pod[];
  /** Sets the list of static pods. A pod that is no longer listed ends before another pod of its name starts. */
  keepStatic(pods: readonly Pod[]): void;
  /** Ends a pod as a failed one. Resolves when nothing of it runs any more. */
  giveUp(pod: Pod, notice: PodNotice): Promise<void>;
  /** How often the probes of all pods were tried. */
  probeCounts(): readonly PodProbeCount[];
  /** Stops all workers, not their pods. */
  close(): Promise<void>;
}

/** Like Kubernetes' housekeeping, but less often, because events handle the usual cases. */
const housekeepingMs = 10_000;
const orphanGraceSeconds = 1;

export interface PodDispatcherOptions {
  readonly nodeName: string;
  /** The mirror of a static pod came, went or changed. */
  mirrorChanged(): void;
}

export function createPodDispatcher(surroundings: PodSurroundings, options: PodDispatcherOptions): PodDispatcher {
  const { nodeName, mirrorChanged } = options;
  const { client, clock, logger, runtime, statuses } = surroundings;
  const informer: Informer<Pod> = createInformer(client, pods, {
    fieldSelector: `spec.nodeName=${nodeName}`,
    clock,
    logger,
  });
  const workers = new Map<string, { readonly worker: PodWorker; readonly done: Promise<void> }>();
  let closed = false;

  const dispatch = (pod: Pod): void => {
    const { uid } = identityOf(pod);
    const known = workers.get(uid);
    if (known) return known.worker.update(pod);
    if (closed) return;
    const worker = new PodWorker(pod, surroundings);
    const done = worker.run().finally(() => {
      workers.delete(uid);
      statuses.forget(uid);
    });
    workers.set(uid, { worker, done });
  };

  let statics: readonly Pod[] | undefined;
  /** The end of each static pod that is being replaced, by namespace and name. */
  const leaving = new Map<string, Promise<void>>();
  const endStatic = (pod: Pod): void => {
    const { worker } = workers.get(identityOf(pod).uid) ?? {};
    if (!worker) return;
    worker.update({ ...pod, metadata: { ...pod.metadata, deletionTimestamp: timestamp(clock.wallMs()) } });
    const end = worker.over.then(() => worker.vanish());
    leaving.set(`${pod.metadata.namespace}/${pod.metadata.name}`, end);
  };

  /** A mirror pod starts no worker. It only receives the status of its static pod. */
  const obey = (pod: Pod): void => {
    const uid = staticUidOf(pod);
    if (uid === undefined) return dispatch(commanded(pod));
    workers.get(uid)?.worker.wake();
    mirrorChanged();
  };
  const forget = (pod: Pod): void => {
    const uid = staticUidOf(pod);
    if (uid === undefined) return workers.get(identityOf(pod).uid)?.worker.vanish();
    // The next mirror gets the whole status.
    statuses.forget(uid);
    mirrorChanged();
  };

  /** Ends orphaned pods all at once, with a short grace period: nobody waits for their graceful end. */
  const endOrphans = async (): Promise<void> => {
    const { items } = await runtime.listPodSandbox({});
    const known = new Set([...informer.list(), ...(statics ?? [])].map((pod) => identityOf(pod).uid));
    const orphans = items.filter(({ metadata }) => !known.has(metadata.uid) && !workers.has(metadata.uid));
    await Promise.all(
      orphans.map(async ({ id, metadata }) => {
        logger.info('ending a pod that the API server does not have', {
          pod: metadata.name,
          namespace: metadata.namespace,
        });
        await endSandbox(runtime, { sandboxId: id, graceSeconds: orphanGraceSeconds });
        await runtime.removePodSandbox({ pod_sandbox_id: id });
      }),
    );
    // Before the files of static pods are read, nobody knows which of those pods are still wanted.
    if (statics) await removeOrphanedFiles(surroundings, (uid) => !known.has(uid) && !workers.has(uid));
  };

  const housekeep = async (signal: AbortSignal): Promise<void> => {
    await informer.waitForSync(signal);
    while (!signal.aborted) {
      await endOrphans().catch((error: unknown) => logger.warn('housekeeping failed', { reason: messageOf(error) }));
      await sleep(clock, housekeepingMs, signal);
    }
  };

  const followRuntime = async (signal: AbortSignal): Promise<void> => {
    for await (const { pod_sandbox_status: sandbox } of runtime.getContainerEvents({ signal })) {
      workers.get(sandbox.labels[podUidLabel] ?? sandbox.metadata.uid)?.worker.wake();
    }
  };

  return {
    start(group) {
      informer.onChange({
        added: obey,
        updated: (_old, pod) => obey(pod),
        deleted: forget,
      });
      informer.start(group);
      group.run('container events', followRuntime);
      group.run('housekeeping', housekeep);
    },
    get pods() {
      return [
        ...informer
          .list()
          .filter((pod) => staticUidOf(pod) === undefined)
          .map(commanded),
        ...(statics ?? []),
      ];
    },
    get statics() {
      return statics;
    },
    get mirrors() {
      return informer.list().filter((pod) => staticUidOf(pod) !== undefined);
    },
    keepStatic(next) {
      const uids = new Set(next.map((pod) => identityOf(pod).uid));
      const gone = (statics ?? []).filter((pod) => !uids.has(identityOf(pod).uid));
      statics = next;
      gone.forEach(endStatic);
      for (const pod of next) {
        const before = leaving.get(`${pod.metadata.namespace}/${pod.metadata.name}`);
        void Promise.resolve(before).then(() => statics?.includes(pod) && dispatch(pod));
      }
      mirrorChanged();
    },
    giveUp: async (pod, notice) => workers.get(identityOf(pod).uid)?.worker.giveUp(notice),
    probeCounts: () =>
      [...workers.values()].flatMap(({ worker }) =>
        worker.probeCounts.map((one) => ({ ...one, pod: worker.identity })),
      ),
    async close() {
      closed = true;
      for (const { worker } of workers.values()) worker.stop();
      await Promise.all([...workers.values()].map(({ done }) => done));
    },
  };
}
