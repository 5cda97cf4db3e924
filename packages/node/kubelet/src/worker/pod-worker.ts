/**
 * The worker of one pod: a loop that reconciles the pod's state in the runtime with its spec. Only the worker changes
 * the pod's containers; other code only wakes the worker. A pod moves through these states in order, and may skip one:
 *
 *     new → running → terminating → terminated
 *
 * After a kubelet restart, a new worker begins at `new` and derives the actual state from the Pod object and the
 * runtime. A terminated pod may stay in the API server for days, so its removal is tracked separately, as the
 * `DesiredState`.
 */
import { findCondition, isFinished, pods, type Container, type Pod, type PodStatus } from '@flotilla/api';
import { isConflict, isNotFound, type ApiClient } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  Wakeup,
  atIterationEnd,
  createBackoff,
  errorMessageOf,
  repeat,
  sleep,
  systemRandomness,
  timeoutSignal,
  unlessAborted,
} from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { PodAdmission } from '../admission/admission.ts';
import type { ContainerStops } from '../container/container-stops.ts';
import { type Pause, stopHooks } from '../docker/hooks.ts';
import type { KillRequest, PodFailure, RecordPodEvent } from '../pod/pod-events.ts';
import { podIdentityOf, type PodIdentity } from '../pod/pod-identity.ts';
import { withPodLimits } from '../pod/pod-limits.ts';
import { exceededLimit, truncatePod } from '../pod/pod-size.ts';
import { isStatic } from '../pod/pod-source.ts';
import { findContainer, graceSecondsOf } from '../pod/pod-spec.ts';
import { containerAttempts, readPodView, type PodView } from '../pod/pod-view.ts';
import type { ProbeCount, ProbeListener, Prober } from '../probe/prober.ts';
import type { KubeletMetrics } from '../stats/own-metrics.ts';
import type { PodProgress } from '../status/pod-status.ts';
import type { StatusManager } from '../status/status-manager.ts';
import type { PodVolumes } from '../volume/pod-volumes.ts';
import type { ContainerSync } from './container-sync.ts';
import type { PodCleanup } from './pod-cleanup.ts';
import { createPodTermination, type PodTermination } from './pod-termination.ts';

export interface PodWorkerOptions {
  readonly runtime: RuntimeService;
  readonly client: ApiClient;
  readonly admission: PodAdmission;
  readonly statuses: StatusManager;
  readonly cleanup: PodCleanup;
  readonly recordEvent: RecordPodEvent;
  /** True if a sync may have to pull images. */
  readonly pullsImages: boolean;
  readonly metrics: KubeletMetrics;
  readonly clock: Clock;
  readonly logger: Logger;
  createParts(pod: Pod, worker: WorkerHandle): PodParts;
}

/** The components that hold state for one pod. The pod's worker owns them. */
export interface PodParts {
  readonly prober: Prober;
  readonly stops: ContainerStops;
  readonly volumes: PodVolumes;
  readonly sync: ContainerSync;
  readonly pause: Pause;
  statusOf(progress: PodProgress): PodStatus;
}

/** The interface of a pod's worker that the pod's components (`PodParts`) use. */
export interface WorkerHandle {
  /** Aborted when the worker stops. */
  readonly stopped: AbortSignal;
  /** Aborted when the worker stops or the pod must terminate. No container may be started after that. */
  readonly unwanted: AbortSignal;
  readonly probeListener: ProbeListener;
  wake(): void;
  /** Reads the pod's state from the runtime and reports its status. */
  reportStatus(): Promise<void>;
}

type PodState =
  /** The kubelet has not yet admitted or rejected the pod. */
  | { readonly name: 'new' }
  /** Containers are started and restarted as the spec says. */
  | { readonly name: 'running' }
  /** Containers are being stopped. `failure` is set if the kubelet itself rejected or killed the pod. */
  | { readonly name: 'terminating'; readonly failure: PodFailure | undefined; readonly termination: PodTermination }
  /** No container is running, and the pod's final status has been reported. */
  | { readonly name: 'terminated' };

/**
 * What the worker should do with its pod. `run`: run it. `remove`: terminate it, then delete it from the API server.
 * `forget`: terminate it and clean up, because the API server has already deleted it.
 */
type DesiredState = 'run' | 'remove' | 'forget';

/** The grace period of a force-deleted pod, as in Kubernetes. */
const forceDeletedGraceSeconds = 1;
/** A worker syncs at least this often, in case it missed an event. */
const relistMs = 60_000;
/** A pod that terminates within this time reports only its final status. */
const quickTerminationMs = 1_000;
/** As in Kubernetes, the status skips the gap between a container and its successor with a new image, unless it is longer. */
const quickReplacementMs = 3_000;
const unmountPauseMs = 5_000;
/** How long the removal of a deleted pod waits for its final status to be written. */
const finalStatusTimeoutMs = 10_000;

export class PodWorker {
  readonly identity: PodIdentity;
  readonly #options: PodWorkerOptions;
  readonly #parts: PodParts;
  readonly #stopped = new AbortController();
  /** Aborted when the pod must terminate. After that, no container is started and no postStart hook is awaited. */
  readonly #unwanted = new AbortController();
  /** The pod as its spec declares it, and the same pod with the pod-level limits filled into its containers. */
  #declared: Pod;
  #pod: Pod;
  #desired: DesiredState = 'run';
  #state: PodState = { name: 'new' };
  #killRequest: KillRequest | undefined;
  #reported: PodStatus | undefined;
  #hasSynced = false;
  #wasDeletedUnseen = false;
  /**
   * The monotonic time at which the worker first saw the pending pod, for the pod start duration metric. Undefined once
   * the pod has reached phase Running.
   */
  #pendingSinceMs: number | undefined;
  #resolveTerminated: () => void = () => undefined;
  /** Resolves when none of the pod's containers runs any more, or the worker has stopped. */
  readonly terminated = new Promise<void>((resolve) => {
    this.#resolveTerminated = resolve;
  });
  readonly #wakeup = new Wakeup();

  constructor(pod: Pod, options: PodWorkerOptions) {
    this.#declared = pod;
    this.#pod = pod;
    this.identity = podIdentityOf(pod);
    this.#options = options;
    if ((pod.status?.phase ?? 'Pending') === 'Pending') this.#pendingSinceMs = options.clock.monotonicMs();
    this.#parts = options.createParts(pod, {
      stopped: this.#stopped.signal,
      unwanted: AbortSignal.any([this.#stopped.signal, this.#unwanted.signal]),
      probeListener: {
        changed: () => this.wake(),
        failed: (container, message) => this.#probeFailed(container, message),
        warned: (_container, kind, warning) => this.#warn('ProbeWarning', `${kind} probe warning: ${warning}`),
      },
      wake: () => this.wake(),
      reportStatus: async () => this.#report(await this.#view()),
    });
    this.update(pod);
  }

  /** Updates the worker with the latest version of the pod from the API server. */
  update(pod: Pod): void {
    this.#declared = truncatePod(pod);
    this.#pod = withPodLimits(this.#declared);
    this.#setDesired(pod.metadata.deletionTimestamp === undefined ? 'run' : 'remove');
  }

  /**
   * Makes the worker terminate the pod, clean up and exit. Called when the pod has been deleted from the API server.
   * @param finalStateUnknown true if the pod was deleted while the kubelet was out of touch
   */
  forget({ finalStateUnknown = false } = {}): void {
    this.#wasDeletedUnseen = finalStateUnknown;
    this.#setDesired('forget');
  }

  wake(): void {
    this.#wakeup.wake();
  }

  /** Wakes the worker if files of the pod's volumes have been removed. */
  checkVolumes(): void {
    if (this.#state.name === 'running' && this.#parts.volumes.areFilesMissing()) this.wake();
  }

  /**
   * Terminates the pod with phase Failed. Resolves when none of its containers is running, or the worker has stopped.
   */
  kill(request: KillRequest): Promise<void> {
    this.#killRequest ??= request;
    this.#interrupt();
    this.wake();
    return this.terminated;
  }

  get probeCounts(): readonly ProbeCount[] {
    return this.#parts.prober.counts();
  }

  /** Stops the worker. The pod keeps running. */
  stop(): void {
    this.#stopped.abort();
    this.wake();
  }

  /**
   * Runs the worker's loop. Resolves when the pod has been removed from the API server and the node, or the worker was
   * stopped.
   */
  async run(): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#stopped;
    const retry = createBackoff({ initialMs: 200, maxMs: 30_000 }, systemRandomness);
    try {
      while (!signal.aborted) {
        const woken = this.#wakeup.arm();
        let delayMs: number;
        try {
          const next = await this.#step();
          if (next === 'gone') return;
          delayMs = next;
          retry.reset();
        } catch (error) {
          if (signal.aborted) return;
          delayMs = retry.nextMs();
          logger.warn('pod sync failed', { ...this.identity, reason: errorMessageOf(error) });
        }
        // oxlint-disable-next-line mechanisms/no-sleep-loop -- the state machine of a pod, which takes all wakes of an iteration in one step
        await sleep(clock, delayMs, signal, woken);
        // Yield to the event loop, so that a busy pod does not block the workers of other pods.
        await new Promise<void>(atIterationEnd);
      }
    } finally {
      this.#resolveTerminated();
      this.#parts.volumes.close();
      await this.#parts.prober.close();
    }
  }

  #setDesired(desired: DesiredState): void {
    this.#desired = desired;
    if (desired !== 'run') this.#interrupt();
    this.wake();
  }

  /** Cancels pending starts, and applies the current grace period to a termination in progress. */
  #interrupt(): void {
    this.#unwanted.abort();
    if (this.#state.name === 'terminating') this.#state.termination.shorten(this.#graceSeconds());
  }

  /**
   * Runs one iteration of the worker's loop. Returns the milliseconds to sleep before the next iteration, or `gone` if
   * the pod has been removed.
   */
  async #step(): Promise<number | 'gone'> {
    const state = this.#state;
    switch (state.name) {
      case 'new':
        await this.#admit();
        return 0;
      case 'running':
        return this.#timedSync();
      case 'terminating':
        await this.#terminate(state);
        return 0;
      case 'terminated':
        if (!(await this.#unmountVolumes())) return unmountPauseMs;
        return this.#desired === 'run' ? relistMs : this.#remove();
    }
  }

  async #admit(): Promise<void> {
    if (this.#desired !== 'run' || isFinished(this.#pod)) return this.#beginTermination(undefined);
    const rejection = await this.#options.admission.admit(this.#pod, this.#stopped.signal);
    if (rejection) this.#fail(rejection);
    else this.#state = { name: 'running' };
  }

  async #timedSync(): Promise<number> {
    const { metrics, clock } = this.#options;
    const [operation, startedMs] = [this.#hasSynced ? 'sync' : 'create', clock.monotonicMs()];
    this.#hasSynced = true;
    try {
      return await this.#sync();
    } finally {
      metrics.podSyncs.with(operation).observe((clock.monotonicMs() - startedMs) / 1000);
    }
  }

  async #sync(): Promise<number> {
    if (this.#killRequest) {
      this.#fail(this.#killRequest.failure);
      return 0;
    }
    const untilDeadlineMs = this.#untilActiveDeadlineMs();
    if (this.#desired !== 'run' || isFinished(this.#pod)) {
      this.#beginTermination(undefined);
      return 0;
    }
    if (untilDeadlineMs === 0) {
      const message = 'Pod was active on the node longer than the specified deadline';
      this.#fail({ reason: 'DeadlineExceeded', message });
      return 0;
    }
    const view = await this.#view();
    await this.#parts.pause.sync(this.#pod, view);
    // Report the status before the sync, because an image pull may take minutes and the user should see the pod's state
    // meanwhile.
    const replacing = this.#awaitingNewImage(view);
    const late =
      replacing.length > 0 ? this.#options.clock.after(quickReplacementMs, () => this.#report(view)) : undefined;
    if (this.#options.pullsImages && !late) this.#report(view);
    const run = async () => this.#parts.sync.run(this.#pod, view);
    const outcome = await run().finally(() => late?.cancel());
    if (outcome === 'finished') {
      this.#beginTermination(undefined);
      return 0;
    }
    const after = await this.#view();
    // The exit of a container that is being replaced wakes the worker, and the next sync reports it.
    if (this.#awaitingNewImage(after).every((id) => replacing.includes(id))) this.#report(after);
    await this.#options.cleanup.removeDeadContainers(this.#pod);
    return Math.min(relistMs, untilDeadlineMs, outcome.resyncMs, await this.#refreshVolumes());
  }

  /** Returns the IDs of the containers that were stopped because their image has changed, and have no successor yet. */
  #awaitingNewImage(view: PodView): readonly string[] {
    return this.#pod.spec.containers.flatMap(({ name, image }) => {
      const [latest] = containerAttempts(view, name);
      const isOutdated = latest?.state === 'CONTAINER_EXITED' && latest.createdFrom?.image !== image;
      return isOutdated && this.#parts.sync.isReplaced(latest.id) ? [latest.id] : [];
    });
  }

  /**
   * Refreshes the content of the pod's volumes, and returns the milliseconds until the next refresh. A volume that
   * fails to refresh keeps its current files.
   */
  async #refreshVolumes(): Promise<number> {
    if (exceededLimit(this.#pod) !== undefined) return relistMs;
    try {
      return await this.#parts.volumes.refresh(this.#parts.sync.granted(this.#pod), this.#stopped.signal);
    } catch (error) {
      this.#warn('FailedMount', errorMessageOf(error));
      return relistMs;
    }
  }

  #fail(failure: PodFailure): void {
    this.#warn(failure.reason, failure.message);
    this.#beginTermination(failure);
  }

  #beginTermination(failure: PodFailure | undefined): void {
    const { runtime, clock } = this.#options;
    const options = { runtime, clock, stops: this.#parts.stops, graceSeconds: this.#graceSeconds() };
    this.#parts.prober.endFatalProbes();
    this.#state = { name: 'terminating', failure, termination: createPodTermination(this.#pod, options) };
  }

  async #terminate({ termination, failure }: Extract<PodState, { name: 'terminating' }>): Promise<void> {
    const { runtime, cleanup } = this.#options;
    const view = await this.#view();
    const ended = new AbortController();
    await Promise.all([termination.run().finally(() => ended.abort()), this.#reportReadiness(view, ended.signal)]);
    if (this.#stopped.signal.aborted) return;
    const { sandboxes } = await readPodView(runtime, this.identity.uid);
    for (const { id } of sandboxes) await runtime.stopPodSandbox({ pod_sandbox_id: id });
    // Release the devices before reporting the final status, because the scheduler may assign them to another pod as
    // soon as it sees that status.
    await this.#releaseDevices();
    this.#report(await this.#view());
    // Remove the files of an evicted pod immediately, because they may be the cause of the disk pressure.
    if (failure?.reason === 'Evicted' && (await this.#unmountVolumes())) await cleanup.removePod(this.#pod);
    this.#state = { name: 'terminated' };
    this.#options.metrics.volumes.forget(this.identity.uid);
    this.#resolveTerminated();
  }

  async #releaseDevices(): Promise<void> {
    const { signal } = this.#stopped;
    try {
      await unlessAborted(this.#options.cleanup.releaseDevices(this.#pod), signal);
    } catch (error) {
      // An eviction or a shutdown waits only for the containers, and not for a DRA driver that may never return.
      this.#resolveTerminated();
      const message = `Failed to unprepare dynamic resources: ${errorMessageOf(error)}`;
      if (!signal.aborted) this.#warn('FailedUnprepareDynamicResources', message);
      throw error;
    }
  }

  /**
   * Keeps the readiness of a terminating pod up to date, because Services may still send it traffic. As in Kubernetes,
   * the containers keep the states of `view` until all have exited.
   */
  async #reportReadiness(view: PodView, ended: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const signal = AbortSignal.any([ended, this.#stopped.signal]);
    await sleep(clock, quickTerminationMs, signal);
    await repeat(() => this.#report(view), { clock, signal, periodMs: relistMs, wakeup: this.#wakeup });
  }

  /**
   * Unmounts the pod's volumes. Returns false if a volume is still mounted, in which case the pod's files must not be
   * removed yet.
   */
  async #unmountVolumes(): Promise<boolean> {
    const { signal } = this.#stopped;
    try {
      await unlessAborted(this.#parts.volumes.tearDown(this.#pod), signal);
      return true;
    } catch (error) {
      if (!signal.aborted) this.#warn('FailedUnmount', errorMessageOf(error));
      return false;
    }
  }

  async #remove(): Promise<number | 'gone'> {
    const { statuses, cleanup } = this.#options;
    const { signal } = this.#stopped;
    // Wait only a limited time for the final status to be written. Otherwise a status that the API server rejects would
    // block the deletion forever.
    const timeout = AbortSignal.any([signal, timeoutSignal(finalStatusTimeoutMs)]);
    if (this.#desired === 'remove') await statuses.delivered(this.#pod, timeout);
    if (signal.aborted) return relistMs;
    await cleanup.removePod(this.#pod);
    if (this.#desired === 'remove' && !isStatic(this.#pod)) await this.#deleteFromApi(signal);
    return this.#desired === 'remove' ? relistMs : 'gone';
  }

  /**
   * Deletes the Pod object from the API server, as the worker's last step. The UID precondition protects a newer pod of
   * the same name.
   */
  async #deleteFromApi(signal: AbortSignal): Promise<void> {
    const { namespace, name, uid } = this.identity;
    try {
      await this.#options.client
        .resource(pods)
        .delete({ namespace, name }, { gracePeriodSeconds: 0, preconditions: { uid } }, { signal });
    } catch (error) {
      // NotFound and Conflict are expected: the pod is already deleted, or a newer pod has the same name.
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }

  /** Reads the runtime's view of the pod, and updates the probes to match it. */
  async #view(): Promise<PodView> {
    const { prober, pause } = this.#parts;
    const view = await readPodView(this.#options.runtime, this.identity.uid);
    const running = view.containers.filter(({ id, state }) => state === 'CONTAINER_RUNNING' && !pause.affects(id));
    prober.keep(new Set(running.map(({ id }) => id)));
    for (const { id, name, sandboxId, createdFrom } of running) {
      const own = findContainer(this.#pod, name);
      const container = own && { ...own, ...createdFrom?.probes };
      const podAddress = view.sandboxes.find((sandbox) => sandbox.id === sandboxId)?.address ?? '';
      if (container) prober.watch({ pod: this.#pod, container, containerId: id, podAddress });
    }
    return view;
  }

  #report(view: PodView): void {
    if (this.#desired === 'forget') return;
    const { statuses, metrics, clock } = this.#options;
    const terminating = this.#state.name === 'terminating';
    const failure = this.#state.name === 'terminating' ? this.#state.failure : undefined;
    const status = this.#parts.statusOf({ pod: statuses.newest(this.#declared), view, terminating, failure });
    statuses.set(this.#pod, status);
    metrics.countTerminations(this.#reported ?? this.#pod.status ?? {}, status);
    this.#reported = status;
    if (status.phase !== 'Running' || this.#pendingSinceMs === undefined) return;
    metrics.podStarts.with().observe((clock.monotonicMs() - this.#pendingSinceMs) / 1000);
    this.#pendingSinceMs = undefined;
  }

  #untilActiveDeadlineMs(): number {
    const { statuses, clock } = this.#options;
    const { activeDeadlineSeconds } = this.#pod.spec;
    const startTime = statuses.newest(this.#pod).status?.startTime;
    if (activeDeadlineSeconds === undefined || startTime === undefined) return Infinity;
    return Math.max(0, Date.parse(startTime) + Number(activeDeadlineSeconds) * 1000 - clock.wallMs());
  }

  #graceSeconds(): number {
    // The control plane force-deletes the pods of a silent node in order to replace them, not to hurry them.
    const isForced = this.#desired === 'forget' || this.#pod.metadata.deletionGracePeriodSeconds === 0;
    const wasEvicted = findCondition(this.#pod, 'DisruptionTarget')?.reason === 'DeletionByTaintManager';
    if (isForced && (wasEvicted || this.#wasDeletedUnseen))
      return Math.min(graceSecondsOf(this.#pod), this.#killRequest?.graceSeconds ?? Infinity);
    if (this.#desired === 'forget') return forceDeletedGraceSeconds;
    if (stopHooks.skipsGracePeriod(this.#pod)) return 0;
    const own = this.#pod.metadata.deletionGracePeriodSeconds ?? graceSecondsOf(this.#pod);
    return Math.min(own, this.#killRequest?.graceSeconds ?? own);
  }

  #probeFailed(container: Container, message: string): void {
    this.#warn('Unhealthy', message);
    this.#options.logger.debug('probe failed', { ...this.identity, container: container.name, reason: message });
  }

  #warn(reason: string, message: string): void {
    this.#options.recordEvent(this.#pod, { type: 'Warning', reason, message });
  }
}
