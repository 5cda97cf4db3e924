/**
 * The scheduler's main loop for one leadership term. It pops a pod from the queue, chooses a node in a synchronous
 * cycle, and immediately accounts the pod to that node (the pod is "assumed"). The binding then runs in the background
 * while the next cycles run. All scheduling state is rebuilt at the start of a term and discarded at its end.
 */
import { type Pod, pods } from '@flotilla/api';
import {
  type ApiClient,
  type EventRecorder,
  type InformerFactory,
  isConflict,
  isNotFound,
  keyOf,
} from '@flotilla/api-client';
import { type Clock, type Logger, type Randomness, assert, errorMessageOf, yieldToEventLoop } from '@flotilla/base';
import { isFatal } from './framework/api-writes.ts';
import { BindingCycles } from './binding-cycle.ts';
import { type ClusterView, createClusterView } from './cluster-view.ts';
import { nearestMiss } from './framework/nearest-miss.ts';
import { GroupCycle } from './framework/group-cycle.ts';
import { Nominations } from './framework/nominations.ts';
import type { Placement, PostFilterResult, QueuedPod, Setback, UnschedulablePod } from './framework/plugin.ts';
import type { Profile } from './framework/profile.ts';
import type { Diagnosis } from './framework/rejection.ts';
import { SchedulingCycles } from './framework/scheduling-cycle.ts';
import { Stopwatch } from './framework/stopwatch.ts';
import { GroupScheduler, type ProfileParts } from './group-scheduler.ts';
import type { AttemptResult, SchedulerMetrics } from './metrics.ts';
import { NodeTable } from './nodes/node-table.ts';
import type { PodReports } from './pod-reports.ts';
import { type SchedulingQueue, createSchedulingQueue } from './queue/scheduling-queue.ts';

export interface SchedulerOptions {
  readonly informers: InformerFactory;
  /** One profile for each `schedulerName`. */
  readonly profiles: readonly Profile[];
  readonly reports: PodReports;
  readonly client: ApiClient;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly backoffInitialMs: number;
  readonly backoffMaxMs: number;
  readonly metrics?: SchedulerMetrics | undefined;
}

/** The maximum number of scheduling cycles that run before the loop yields to the event loop. */
const cyclesPerSlice = 32;
/**
 * The time after which the loop yields to the event loop even if it ran fewer than `cyclesPerSlice` cycles. Preemption
 * can be slow, and the leader election lease must still be renewed.
 */
const sliceMaxMs = 10;
/**
 * The number of pending binding writes at which scheduling pauses. That many writes are enough to keep the API server
 * busy, and more would only delay the binding of a high-priority pod that arrives later.
 */
const writesMax = 400;

/** One attempt to schedule a pod. */
interface Attempt {
  readonly queued: QueuedPod;
  readonly scheduled: ProfileParts;
  readonly startedMs: number;
  /** Times the extension points. It is undefined unless this attempt was sampled for metrics. */
  readonly stopwatch: Stopwatch | undefined;
}

/**
 * Schedules pods until the signal is aborted. The promise rejects if a write is fenced because leadership was lost, or
 * if an unexpected error (a bug) occurs.
 */
export async function runScheduler(options: SchedulerOptions, signal: AbortSignal): Promise<void> {
  const term = new Term(options, signal);
  try {
    await term.run();
  } finally {
    term.close();
  }
}

class Term {
  readonly #options: SchedulerOptions;
  readonly #nodes = new NodeTable();
  readonly #nominations = new Nominations();
  readonly #profiles: ReadonlyMap<string, ProfileParts>;
  readonly #queue: SchedulingQueue;
  readonly #view: ClusterView;
  readonly #groups: GroupScheduler;
  readonly #signal: AbortSignal;
  readonly #background = new Set<Promise<void>>();
  /** The number of binding writes that are queued or in flight. */
  #writes = 0;
  #wake: () => void = () => undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(options: SchedulerOptions, signal: AbortSignal) {
    const { informers, profiles, randomness, clock, backoffInitialMs, backoffMaxMs, metrics } = options;
    const [nodes, nominations] = [this.#nodes, this.#nominations];
    this.#options = options;
    this.#signal = signal;
    const onWrite = (change: number): void => {
      this.#writes += change;
      if (change < 0) this.#wake();
    };
    this.#profiles = new Map(
      profiles.map((profile) => {
        const cycles = new SchedulingCycles({ nodes, profile, nominations, randomness });
        const groupCycle = new GroupCycle({ nodes, profile, nominations, cycles });
        const binding = new BindingCycles({ profile, clock, signal, onWrite });
        return [profile.schedulerName, { profile, cycles, groupCycle, binding, reservations: groupCycle.reservations }];
      }),
    );
    const queue = createSchedulingQueue({
      profiles,
      nodes,
      nominations,
      clock,
      backoffInitialMs,
      backoffMaxMs,
      onIncoming: metrics?.queued,
    });
    this.#queue = queue;
    metrics?.watchQueue(() => queue.sizes);
    const schedulerNames = new Set(this.#profiles.keys());
    this.#view = createClusterView({ informers, nodes, queue, nominations, schedulerNames });
    this.#groups = new GroupScheduler({
      ...options,
      nodes,
      queue,
      nominations,
      signal,
      view: this.#view,
      profiles: this.#profiles,
      inBackground: (work) => this.#inBackground(work),
      giveUp: (queued, reason) => this.#giveUp(queued, reason),
      release: (profile, setback) => this.#release(profile, setback),
    });
  }

  close(): void {
    this.#groups.close();
    this.#view.close();
    this.#queue.close();
  }

  async run(): Promise<void> {
    const wake = (): void => this.#wake();
    for (const { plugin } of this.#options.profiles.flatMap(({ plugins }) => plugins)) {
      this.#unattended(plugin.name, plugin.resume?.(this.#nodes, this.#signal));
    }
    this.#queue.onReady(wake);
    this.#signal.addEventListener('abort', wake, { once: true });
    while (!this.#signal.aborted && !this.#failure) {
      if (this.#scheduleSome()) await yieldToEventLoop();
      else await this.#somethingToDo();
    }
    this.#signal.removeEventListener('abort', wake);
    await Promise.all(this.#background);
    if (this.#failure && !this.#signal.aborted) throw this.#failure.error;
  }

  #somethingToDo(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      const canSchedule = this.#queue.sizes.active > 0 && this.#writes < writesMax;
      if (this.#signal.aborted || this.#failure || canSchedule) resolve();
    });
  }

  /**
   * Runs one batch of scheduling cycles.
   * @returns whether more pods may be ready to schedule
   */
  #scheduleSome(): boolean {
    const { clock } = this.#options;
    if (this.#writes >= writesMax) return false;
    const endMs = clock.monotonicMs() + sliceMaxMs;
    for (let cycles = 0; cycles < cyclesPerSlice && clock.monotonicMs() < endMs; cycles++) {
      const queued = this.#queue.pop();
      if (!queued) return false;
      this.#scheduleOne(queued);
    }
    return true;
  }

  #scheduleOne(queued: QueuedPod): void {
    const { pod } = queued;
    const scheduled = this.#profiles.get(pod.spec.schedulerName ?? '');
    assert(scheduled !== undefined, 'the queue holds only pods of its own profiles');
    if (pod.spec.schedulingGroup && this.#groups.schedule(queued, scheduled)) return;
    const { clock, metrics } = this.#options;
    const startedMs = clock.monotonicMs();
    const stopwatch = metrics?.takesSample(startedMs) ? new Stopwatch(clock) : undefined;
    const attempt: Attempt = { queued, scheduled, startedMs, stopwatch };
    const result = scheduled.cycles.run(pod, stopwatch);
    metrics?.decided((clock.monotonicMs() - startedMs) / 1000);
    if (result.outcome === 'unschedulable') {
      this.#tryPostFilter(attempt, result.diagnosis);
      this.#attempted('unschedulable', attempt);
      return;
    }
    const place = scheduled.cycles.placeOn(pod, this.#nodes.rowOf(result.node) ?? -1);
    const placement: Placement = { pod, node: result.node, devices: place.devices };
    this.#view.assume(place);
    const rejected = scheduled.reservations.reserve(placement, stopwatch);
    if (rejected === undefined) return this.#inBackground(this.#bind(attempt, placement));
    this.#attempted('unschedulable', attempt);
    this.#giveUp(queued, rejected);
  }

  /**
   * Runs the postFilter plugins (such as preemption) for a pod that fits on no node, requeues the pod, and reports it
   * as unschedulable.
   */
  #tryPostFilter(attempt: Attempt, diagnosis: Diagnosis): void {
    const { queued, scheduled } = attempt;
    const { pod } = queued;
    const key = keyOf(pod);
    const input = scheduled.cycles.unschedulable(pod, diagnosis);
    const { promisedNode } = input;
    const result = runPostFilters(attempt, input);
    if (result?.outcome === 'nominate') {
      this.#view.nominate(pod, result.node);
      this.#options.metrics?.preempted(result.victims.length);
      this.#inBackground(this.#makeRoom(key, result));
    } else if (promisedNode !== undefined && result?.keepNomination !== true) {
      this.#view.nominate(pod, undefined);
    }
    // Requeue the pod only after its nomination has been updated. Otherwise clearing its own nomination would emit an
    // event that retries the pod.
    this.#queue.rejected(queued, diagnosis.rejectedBy);
    this.#release(scheduled.profile, { pods: [pod], nodes: this.#nodes, diagnosis, isGang: false });
    const nowNominated = this.#nominations.nodeOf(key);
    this.#inBackground(
      this.#options.reports.unschedulable(pod, {
        message: result?.outcome === 'helpless' ? `${diagnosis.message} ${result.message}` : diagnosis.message,
        hint: nearestMiss(pod, this.#nodes, diagnosis),
        isError: diagnosis.isError,
        promisedNode: nowNominated === promisedNode ? undefined : (nowNominated ?? null),
      }),
    );
  }

  #release({ plugins }: Profile, setback: Setback): void {
    for (const { plugin } of plugins) this.#unattended(plugin.name, plugin.release?.(setback, this.#signal));
  }

  /** Runs a plugin's work in the background, and only logs an ordinary failure. */
  #unattended(plugin: string, work: Promise<void> | undefined): void {
    const logged = work?.catch((error: unknown) => {
      if (isFatal(error)) throw error;
      if (!this.#signal.aborted) this.#options.logger.warn('a plugin failed to clean up', { plugin, err: error });
    });
    this.#inBackground(logged);
  }

  async #makeRoom(
    key: string,
    { freeCapacity, node }: Extract<PostFilterResult, { readonly outcome: 'nominate' }>,
  ): Promise<void> {
    try {
      await freeCapacity(this.#signal);
    } catch (error) {
      if (isFatal(error)) throw error;
      if (this.#signal.aborted) return;
      this.#options.logger.warn('preemption failed', { node, err: error });
      this.#queue.reconsider(key);
    }
  }

  async #bind(attempt: Attempt, placement: Placement): Promise<void> {
    const { queued, stopwatch } = attempt;
    const { binding, reservations } = attempt.scheduled;
    const { clock, reports, logger, metrics } = this.#options;
    const { pod, node } = placement;
    try {
      const reporting = reports.withdraw(pod);
      if (reporting) await reporting;
      const denial = await binding.prepare(placement, stopwatch);
      if (denial !== undefined) {
        reservations.unreserve(placement, stopwatch);
        this.#attempted('unschedulable', attempt);
        return this.#giveUp(queued, denial);
      }
      await binding.bind(placement, stopwatch);
      reports.scheduled(pod, node);
      this.#attempted('scheduled', attempt);
      metrics?.placed(queued.attempts, (clock.monotonicMs() - queued.queuedMs) / 1000);
    } catch (error) {
      reservations.unreserve(placement, stopwatch);
      this.#attempted('error', attempt);
      if (isFatal(error)) throw error;
      if (!this.#signal.aborted && !isNotFound(error) && !isConflict(error)) {
        logger.warn('binding failed', { pod: keyOf(pod), node, err: error });
      }
      this.#giveUp(queued, errorMessageOf(error));
    }
  }

  #attempted(result: AttemptResult, { scheduled, startedMs, stopwatch }: Attempt): void {
    const { metrics, clock } = this.#options;
    metrics?.attempted(result, scheduled.profile.schedulerName, (clock.monotonicMs() - startedMs) / 1000, stopwatch);
  }

  /**
   * Releases the node of a pod whose reservation or binding failed, and requeues the pod with backoff. The pod is not
   * requeued if it was deleted or has been bound in the meantime.
   */
  #giveUp(queued: QueuedPod, reason: string): void {
    const { pod } = queued;
    const { informers, reports } = this.#options;
    this.#view.forget(pod);
    const current: Pod | undefined = informers.informer(pods).get(keyOf(pod));
    if (!current || current.metadata.uid !== pod.metadata.uid) return;
    if ((current.spec.nodeName ?? '') !== '' || current.metadata.deletionTimestamp !== undefined) return;
    this.#queue.retry({ ...queued, pod: current });
    reports.failed(pod, reason);
  }

  #inBackground(work: Promise<void> | undefined): void {
    if (!work) return;
    const watched = work.catch((error: unknown) => {
      this.#failure ??= { error };
      this.#wake();
    });
    this.#background.add(watched);
    void watched.finally(() => this.#background.delete(watched));
  }
}

/**
 * Runs the postFilter plugins in order until one nominates a node.
 * @returns the result of the last plugin that ran
 */
function runPostFilters({ scheduled, stopwatch }: Attempt, input: UnschedulablePod): PostFilterResult | undefined {
  let result: PostFilterResult | undefined;
  for (const { plugin } of scheduled.profile.plugins) {
    if (!plugin.postFilter) continue;
    stopwatch?.turnTo('PostFilter');
    result = plugin.postFilter(input);
    if (result.outcome === 'nominate') break;
  }
  stopwatch?.turnTo(undefined);
  if (stopwatch) stopwatch.hasNominated = result?.outcome === 'nominate';
  return result;
}
