/**
 * Runs one worker per pod, wakes workers on container events, and stops orphaned sandboxes: a restarted kubelet must not
 * leave the processes of deleted pods running.
 */
import { pods, timestamp, type Pod } from '@flotilla/api';
import { createInformer, type ApiClient, type Informer } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf, repeat, within } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { KillRequest } from '../pod/pod-events.ts';
import { podIdentityOf, podUidLabel } from '../pod/pod-identity.ts';
import { fromApiServer, staticUidOf } from '../pod/pod-source.ts';
import { defaultGraceSeconds, graceSecondsAnnotation } from '../pod/pod-spec.ts';
import type { KubeletMetrics, PodProbeCount } from '../stats/own-metrics.ts';
import type { StatusManager } from '../status/status-manager.ts';
import type { PodCleanup } from './pod-cleanup.ts';
import { stopSandbox } from './pod-termination.ts';
import type { PodWorker } from './pod-worker.ts';

export interface PodDispatcher {
  start(group: TaskGroup): void;
  /** Returns the node's pods, including static pods but not their mirror pods. */
  list(): readonly Pod[];
  /** Returns the node's static pods, or undefined before the first call of `setStaticPods`. */
  staticPods(): readonly Pod[] | undefined;
  mirrorPods(): readonly Pod[];
  /**
   * Replaces the list of static pods. A static pod that is no longer listed is terminated before another pod of the
   * same name starts.
   */
  setStaticPods(pods: readonly Pod[]): void;
  /** Terminates a pod with phase Failed. Resolves when none of its containers runs any more. */
  kill(pod: Pod, request: KillRequest): Promise<void>;
  /** Makes a pod's worker sync the pod and report its status. */
  wake(uid: string): void;
  /** Returns the counts of probe results of all pods, for metrics. */
  probeCounts(): readonly PodProbeCount[];
  /** Stops all workers. Their pods keep running. */
  close(): Promise<void>;
  /** Resolves when the pod informer has synced, so that `list` includes all pods that are bound to the node. */
  waitForPods(signal: AbortSignal): Promise<void>;
}

export interface PodDispatcherOptions {
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly runtime: RuntimeService;
  readonly statuses: StatusManager;
  readonly cleanup: PodCleanup;
  readonly metrics: KubeletMetrics;
  readonly clock: Clock;
  readonly logger: Logger;
  createWorker(pod: Pod): PodWorker;
  /** Called when a static pod or a mirror pod was added, changed or deleted. */
  mirrorChanged(): void;
}

/**
 * The interval of the periodic cleanup of orphaned pods. It is longer than Kubernetes' housekeeping period, because
 * events handle the usual cases.
 */
const housekeepingMs = 10_000;

// oxlint-disable-next-line max-lines-per-function -- one table of workers, and the events that change it
export function createPodDispatcher(options: PodDispatcherOptions): PodDispatcher {
  const { nodeName, client, runtime, statuses, clock, logger, createWorker, mirrorChanged } = options;
  const informer: Informer<Pod> = createInformer(client, pods, {
    fieldSelector: `spec.nodeName=${nodeName}`,
    clock,
    logger,
  });
  const workers = new Map<string, { readonly worker: PodWorker; readonly done: Promise<void> }>();
  let closed = false;

  const dispatch = (pod: Pod): void => {
    const { uid } = podIdentityOf(pod);
    const known = workers.get(uid);
    if (known) return known.worker.update(pod);
    if (closed) return;
    const worker = createWorker(pod);
    const done = worker.run().finally(() => {
      workers.delete(uid);
      statuses.forget(uid);
    });
    workers.set(uid, { worker, done });
  };

  let statics: readonly Pod[] | undefined;
  /**
   * For each static pod that was removed or replaced, a promise that resolves when the pod has terminated. The key is
   * `namespace/name`.
   */
  const terminating = new Map<string, Promise<void>>();
  const terminateStatic = (pod: Pod): void => {
    const { worker } = workers.get(podIdentityOf(pod).uid) ?? {};
    if (!worker) return;
    worker.update({ ...pod, metadata: { ...pod.metadata, deletionTimestamp: timestamp(clock.wallMs()) } });
    const terminated = worker.terminated.then(() => worker.forget());
    terminating.set(`${pod.metadata.namespace}/${pod.metadata.name}`, terminated);
  };

  /**
   * Passes an added or updated pod to its worker. A mirror pod gets no worker: it only receives the status of its
   * static pod.
   */
  const onChanged = (pod: Pod): void => {
    const uid = staticUidOf(pod);
    if (uid === undefined) return dispatch(fromApiServer(pod));
    workers.get(uid)?.worker.wake();
    mirrorChanged();
  };
  const onDeleted = (pod: Pod, how: { readonly finalStateUnknown: boolean }): void => {
    const uid = staticUidOf(pod);
    if (uid === undefined) return workers.get(podIdentityOf(pod).uid)?.worker.forget(how);
    // A mirror pod was deleted. Forget the status that was sent to it, so that the next mirror pod receives the full
    // status.
    statuses.forget(uid);
    mirrorChanged();
  };

  const wanted = { informer, statics: () => statics, workers, stopping: new Set<string>() };
  const housekeep = async (signal: AbortSignal): Promise<void> => {
    await informer.waitForSync(signal);
    const round = async (): Promise<void> => {
      await stopOrphans(options, wanted, signal).catch((error: unknown) =>
        logger.warn('housekeeping failed', { reason: errorMessageOf(error) }),
      );
      for (const { worker } of workers.values()) worker.checkVolumes();
    };
    await repeat(round, { clock, signal, periodMs: housekeepingMs });
  };

  const followRuntime = async (signal: AbortSignal): Promise<void> => {
    for await (const { pod_sandbox_status: sandbox } of runtime.getContainerEvents({ signal })) {
      workers.get(sandbox.labels[podUidLabel] ?? sandbox.metadata.uid)?.worker.wake();
    }
  };

  return {
    start(group) {
      informer.onChange({
        added: onChanged,
        updated: (_old, pod) => onChanged(pod),
        deleted: onDeleted,
      });
      informer.start(group);
      group.run('container events', followRuntime);
      group.run('housekeeping', housekeep);
    },
    list() {
      return [
        ...informer
          .list()
          .filter((pod) => staticUidOf(pod) === undefined)
          .map(fromApiServer),
        ...(statics ?? []),
      ];
    },
    staticPods: () => statics,
    mirrorPods: () => informer.list().filter((pod) => staticUidOf(pod) !== undefined),
    setStaticPods(next) {
      const uids = new Set(next.map((pod) => podIdentityOf(pod).uid));
      const gone = (statics ?? []).filter((pod) => !uids.has(podIdentityOf(pod).uid));
      statics = next;
      gone.forEach(terminateStatic);
      for (const pod of next) {
        const before = terminating.get(`${pod.metadata.namespace}/${pod.metadata.name}`);
        void Promise.resolve(before).then(() => statics?.includes(pod) && dispatch(pod));
      }
      mirrorChanged();
    },
    waitForPods: (signal) => informer.waitForSync(signal),
    kill: async (pod, request) => workers.get(podIdentityOf(pod).uid)?.worker.kill(request),
    wake: (uid) => workers.get(uid)?.worker.wake(),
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

/** The pods that belong on this node. */
interface WantedPods {
  readonly informer: Informer<Pod>;
  /** Returns the static pods, or undefined until their manifests have been read. */
  readonly statics: () => readonly Pod[] | undefined;
  /** The running pod workers, by pod UID. */
  readonly workers: ReadonlyMap<string, unknown>;
  /** The IDs of the orphaned sandboxes that are using up their grace period. */
  readonly stopping: Set<string>;
}

/**
 * Stops and removes the sandboxes and files of pods that no longer belong on this node. Each gets its grace period,
 * because it may have been evicted only because the kubelet was down.
 */
async function stopOrphans(
  options: PodDispatcherOptions,
  { informer, statics, workers, stopping }: WantedPods,
  signal: AbortSignal,
): Promise<void> {
  const { runtime, cleanup, clock, logger } = options;
  const { items } = await options.metrics.timeRelist(() => runtime.listPodSandbox({}));
  const known = new Set([...informer.list(), ...(statics() ?? [])].map((pod) => podIdentityOf(pod).uid));
  const orphans = items.filter(({ metadata }) => !known.has(metadata.uid) && !workers.has(metadata.uid));
  const remaining = new Map(orphans.map(({ id, metadata }) => [id, metadata.uid]));
  const stops = orphans
    .filter(({ id }) => !stopping.has(id))
    .map(async ({ id, metadata, annotations }) => {
      const fields = { pod: metadata.name, namespace: metadata.namespace };
      logger.info('stopping an orphaned pod', fields);
      stopping.add(id);
      try {
        await stopSandbox(runtime, id, Number(annotations[graceSecondsAnnotation] ?? defaultGraceSeconds), signal);
        await runtime.removePodSandbox({ pod_sandbox_id: id });
        remaining.delete(id);
      } catch (error) {
        if (!signal.aborted)
          logger.warn('failed to stop an orphaned pod', { ...fields, reason: errorMessageOf(error) });
      } finally {
        stopping.delete(id);
      }
    });
  // A long grace period must not hold up the housekeeping. Such a pod keeps its files until a later round.
  await within(Promise.all(stops), { clock, signal, timeoutMs: housekeepingMs });
  for (const uid of remaining.values()) known.add(uid);
  // Skip the removal of files until the manifests have been read, because before then the files of a static pod would
  // look orphaned.
  if (statics()) await cleanup.removeOrphanedFiles((uid) => !known.has(uid) && !workers.has(uid));
}
