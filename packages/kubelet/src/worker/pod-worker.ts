/**
 * The worker of one pod: a loop that looks at the pod and at what the runtime has of it, and does what is missing. It
 * is the only one to touch the pod's containers; everything else only wakes it. Its states are those of `pod-state.ts`;
 * after a restart of the kubelet, a new worker starts in the first state and derives the rest from the pod and the
 * runtime.
 */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { isFinished, pods, type Container, type Pod } from '@flotilla/api';
import { isConflict, isNotFound } from '@flotilla/api-client';
import { createBackoff, messageOf, sleep, systemRandomness, timeoutSignal } from '@flotilla/base';
import { createProber, type ProbeCount, type Prober } from '../probe/prober.ts';
import { createPodVolumes, type PodVolumes } from '../volume/pod-volumes.ts';
import { containerOf } from '../pod/pod-spec.ts';
import { createContainerStops, type ContainerStops } from '../container/container-stops.ts';
import { createContainerSync, type ContainerSync } from './container-sync.ts';
import { createPodEnd, graceSecondsOf } from './pod-termination.ts';
import { isStatic } from '../pod/pod-source.ts';
import { identityOf, type PodIdentity } from '../pod/pod-identity.ts';
import { removeOldContainers, removePodFromNode } from './pod-cleanup.ts';
import { withPodLimits } from '../pod/pod-limits.ts';
import { wishOf, type PodState, type PodWish } from './pod-state.ts';
import { podStatusOf } from '../status/pod-status.ts';
import { readPodView, type PodView } from '../pod/pod-view.ts';
import { createResizer, type Resizer } from '../container/resizer.ts';
import { recordAbout, type PodFailure, type PodSurroundings } from './surroundings.ts';
import { withLastWords } from '../pod/termination-message.ts';

/** A pod that vanished from the API server gets this long, as in Kubernetes' forced deletion. */
const vanishedGraceSeconds = 1;
/** Without any event, a worker checks again after this time, in case an event was missed. */
const relistMs = 60_000;
/** How long a deleted pod waits for its final status to get through. */
const finalStatusMs = 10_000;

/** The node's decision that a pod must end. */
export interface PodNotice {
  readonly failure: PodFailure;
  /** The pod gets no more time than this, and no more than it asks for. */
  readonly graceSeconds: number;
}

export class PodWorker {
  readonly identity: PodIdentity;
  readonly #surroundings: PodSurroundings;
  readonly #prober: Prober;
  readonly #stops: ContainerStops;
  readonly #volumes: PodVolumes;
  readonly #resizer: Resizer;
  readonly #sync: ContainerSync;
  readonly #stopped = new AbortController();
  /** Aborted when the pod must end. After that nothing is started, and no postStart hook is awaited. */
  readonly #unwanted = new AbortController();
  #pod: Pod;
  #wish: PodWish = 'run';
  #state: PodState = { name: 'new' };
  /** The node itself wants the pod to end. */
  #notice: PodNotice | undefined;
  #tellOver: () => void = () => undefined;
  readonly #over = new Promise<void>((resolve) => {
    this.#tellOver = resolve;
  });
  /** Aborted to wake the worker. */
  #nudge = new AbortController();

  constructor(pod: Pod, surroundings: PodSurroundings) {
    this.#pod = pod;
    this.identity = identityOf(pod);
    this.#surroundings = surroundings;
    this.#prober = createProber({
      runtime: surroundings.runtime,
      dial: surroundings.dial,
      clock: surroundings.clock,
      changed: () => this.wake(),
      failed: (container, kind, message) => this.#probeFailed(container, `${kind} probe failed: ${message}`),
      warned: (_container, kind, warning) => {
        const message = `${kind} probe warning: ${warning}`;
        recordAbout(surroundings, this.#pod, { type: 'Warning', reason: 'ProbeWarning', message });
      },
    });
    this.#stops = createContainerStops(surroundings, this.#stopped.signal);
    this.#volumes = createPodVolumes(surroundings, () => this.wake());
    this.#resizer = createResizer(surroundings);
    this.#sync = createContainerSync(surroundings, {
      prober: this.#prober,
      stops: this.#stops,
      volumes: this.#volumes,
      resizer: this.#resizer,
      signal: AbortSignal.any([this.#stopped.signal, this.#unwanted.signal]),
      wake: () => this.wake(),
      // Network policies keep an address closed until it is in a status, and a postStart hook may need the network.
      sandboxMade: async () => this.#report(await this.#view()),
    });
    this.update(pod);
  }

  /** The pod as the API server has it now. */
  update(pod: Pod): void {
    this.#pod = withPodLimits(pod);
    this.#want(wishOf(pod));
  }

  /** Called when the API server no longer has the pod. */
  vanish(): void {
    this.#want('forget');
  }

  wake(): void {
    this.#nudge.abort();
  }

  /** Ends the pod with the phase Failed. Resolves when none of its containers runs any more. */
  giveUp(notice: PodNotice): Promise<void> {
    this.#notice ??= notice;
    this.#unwanted.abort();
    if (this.#state.name === 'ending') this.#state.end.hurry(this.#graceSeconds());
    this.wake();
    return this.#over;
  }

  /** Resolves when nothing of the pod runs any more. */
  get over(): Promise<void> {
    return this.#over;
  }

  get probeCounts(): readonly ProbeCount[] {
    return this.#prober.counts();
  }

  /** Stops the worker, not the pod. */
  stop(): void {
    this.#stopped.abort();
    this.wake();
  }

  /** Resolves when the pod is gone from API server and node, or the worker was stopped. */
  async run(): Promise<void> {
    const { clock, logger } = this.#surroundings;
    const { signal } = this.#stopped;
    const retry = createBackoff({ initialMs: 200, maxMs: 30_000 }, systemRandomness);
    try {
      while (!signal.aborted) {
        this.#nudge = new AbortController();
        let delayMs: number;
        try {
          const next = await this.#step();
          if (next === 'gone') return;
          delayMs = next;
          retry.reset();
        } catch (error) {
          if (signal.aborted) return;
          delayMs = retry.nextMs();
          logger.warn('pod sync failed', { ...this.identity, reason: messageOf(error) });
        }
        await sleep(clock, delayMs, AbortSignal.any([signal, this.#nudge.signal]));
        // Yield, so that a busy pod does not block the others.
        await yieldTurn();
      }
    } finally {
      this.#tellOver();
      this.#volumes.close();
      await this.#prober.close();
    }
  }

  #want(wish: PodWish): void {
    this.#wish = wish;
    if (wish !== 'run') {
      this.#unwanted.abort();
      if (this.#state.name === 'ending') this.#state.end.hurry(this.#graceSeconds());
    }
    this.wake();
  }

  /** One pass; how long until the next if nothing happens, milliseconds. */
  async #step(): Promise<number | 'gone'> {
    const state = this.#state;
    switch (state.name) {
      case 'new':
        await this.#admit();
        return 0;
      case 'running':
        return this.#keepRunning();
      case 'ending':
        await this.#end(state);
        return 0;
      case 'ended':
        return this.#wish === 'run' ? relistMs : this.#remove();
    }
  }

  async #admit(): Promise<void> {
    const isOver = this.#wish !== 'run' || isFinished(this.#pod);
    const refusal = isOver ? undefined : await this.#surroundings.refusalOf(this.#pod, this.#stopped.signal);
    if (refusal) this.#giveUp(refusal);
    else if (isOver) this.#beginEnd(undefined);
    else this.#state = { name: 'running' };
  }

  async #keepRunning(): Promise<number> {
    if (this.#notice) {
      this.#giveUp(this.#notice.failure);
      return 0;
    }
    const untilOverdueMs = this.#untilOverdueMs();
    if (this.#wish !== 'run' || isFinished(this.#pod)) {
      this.#beginEnd(undefined);
      return 0;
    }
    if (untilOverdueMs === 0) {
      const message = 'Pod was active on the node longer than the specified deadline';
      this.#giveUp({ reason: 'DeadlineExceeded', message });
      return 0;
    }
    const view = await this.#view();
    // A pull may take minutes, so report the status first: the pod's owner is watching it.
    if (this.#surroundings.images) this.#report(view);
    const outcome = await this.#sync.run(this.#pod, view);
    if (outcome === 'over') {
      this.#beginEnd(undefined);
      return 0;
    }
    this.#report(await this.#view());
    await removeOldContainers(this.#surroundings, this.#pod);
    return Math.min(relistMs, untilOverdueMs, outcome.againMs, await this.#refreshVolumes());
  }

  /** Refreshes the volumes. One that fails keeps its files. Returns the milliseconds until the next try. */
  async #refreshVolumes(): Promise<number> {
    try {
      return await this.#volumes.refresh(this.#pod, this.#stopped.signal);
    } catch (error) {
      const message = messageOf(error);
      recordAbout(this.#surroundings, this.#pod, { type: 'Warning', reason: 'FailedMount', message });
      return relistMs;
    }
  }

  #giveUp(failure: PodFailure): void {
    const { reason, message } = failure;
    recordAbout(this.#surroundings, this.#pod, { type: 'Warning', reason, message });
    this.#beginEnd(failure);
  }

  #beginEnd(failure: PodFailure | undefined): void {
    const request = { pod: this.#pod, graceSeconds: this.#graceSeconds(), stops: this.#stops };
    this.#state = { name: 'ending', failure, end: createPodEnd(this.#surroundings, request) };
  }

  async #end({ end, failure }: Extract<PodState, { name: 'ending' }>): Promise<void> {
    const { runtime } = this.#surroundings;
    await end.run();
    if (this.#stopped.signal.aborted) return;
    const { sandboxes } = await readPodView(runtime, this.identity.uid);
    for (const { id } of sandboxes) await runtime.stopPodSandbox({ pod_sandbox_id: id });
    this.#report(await this.#view());
    // The files that caused the shortage must not stay on the node's disk.
    if (failure?.reason === 'Evicted') await removePodFromNode(this.#surroundings, this.#pod);
    this.#state = { name: 'ended' };
    this.#tellOver();
  }

  async #remove(): Promise<number | 'gone'> {
    const { signal } = this.#stopped;
    // A status that the API server does not take must not keep the pod for ever.
    const patience = AbortSignal.any([signal, timeoutSignal(finalStatusMs)]);
    if (this.#wish === 'remove') await this.#surroundings.statuses.delivered(this.#pod, patience);
    if (signal.aborted) return relistMs;
    await removePodFromNode(this.#surroundings, this.#pod);
    if (this.#wish === 'remove' && !isStatic(this.#pod)) await this.#deleteFromApi(signal);
    return this.#wish === 'remove' ? relistMs : 'gone';
  }

  /** The worker's last step. The uid precondition protects a newer pod of the same name. */
  async #deleteFromApi(signal: AbortSignal): Promise<void> {
    const { namespace, name, uid } = this.identity;
    try {
      await this.#surroundings.client
        .resource(pods)
        .delete({ namespace, name }, { gracePeriodSeconds: 0, preconditions: { uid } }, { signal });
    } catch (error) {
      // Gone, or another pod has the name now.
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }

  /** Reads the runtime's view of the pod, and updates the probes to match it. */
  async #view(): Promise<PodView> {
    const view = await readPodView(this.#surroundings.runtime, this.identity.uid);
    const running = view.containers.filter(({ state }) => state === 'CONTAINER_RUNNING');
    this.#prober.keep(new Set(running.map(({ id }) => id)));
    for (const { id, name, sandboxId } of running) {
      const container = containerOf(this.#pod, name);
      const podAddress = view.sandboxes.find((sandbox) => sandbox.id === sandboxId)?.address ?? '';
      if (container && this.#state.name === 'running') this.#prober.watch({ container, containerId: id, podAddress });
    }
    return view;
  }

  #report(view: PodView): void {
    if (this.#wish === 'forget') return;
    const { statuses, runtimeName, node, clock, podsDirectory } = this.#surroundings;
    const status = podStatusOf({
      pod: statuses.newest(this.#pod),
      view: { ...view, containers: view.containers.map((one) => withLastWords(podsDirectory, this.#pod, one)) },
      runtimeName,
      hostAddresses: node.hostAddresses,
      nowMs: clock.wallMs(),
      ending: this.#state.name === 'ending',
      failure: this.#state.name === 'ending' ? this.#state.failure : undefined,
      waitingOf: (name) => this.#sync.waitingOf(name),
      isReplaced: (id) => this.#sync.isReplaced(id),
      isReady: (id) => this.#prober.isReady(id),
      isStarted: (id) => this.#prober.healthOf(id).started,
      resourcesOf: (one) => this.#resizer.resourcesOf(one),
      resize: this.#resizer.condition,
    });
    statuses.set(this.#pod, status);
  }

  #untilOverdueMs(): number {
    const { activeDeadlineSeconds } = this.#pod.spec;
    const startTime = this.#surroundings.statuses.newest(this.#pod).status?.startTime;
    if (activeDeadlineSeconds === undefined || startTime === undefined) return Infinity;
    return Math.max(0, Date.parse(startTime) + activeDeadlineSeconds * 1000 - this.#surroundings.clock.wallMs());
  }

  #graceSeconds(): number {
    if (this.#wish === 'forget') return vanishedGraceSeconds;
    const own = this.#pod.metadata.deletionGracePeriodSeconds ?? graceSecondsOf(this.#pod);
    return Math.min(own, this.#notice?.graceSeconds ?? own);
  }

  #probeFailed(container: Container, message: string): void {
    if (this.#state.name !== 'running') return;
    recordAbout(this.#surroundings, this.#pod, { type: 'Warning', reason: 'Unhealthy', message });
    this.#surroundings.logger.debug('a probe failed', { ...this.identity, container: container.name, reason: message });
  }
}
