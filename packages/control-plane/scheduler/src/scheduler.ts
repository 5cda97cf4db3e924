/**
 * The loop of one leader's term: take a pod, find its node in one synchronous cycle, count it there at once ("assume"),
 * and bind it while the next cycles run. Everything that decisions rest on is rebuilt at the start of a term and
 * dropped at its end.
 */
import { type Pod, pods } from '@flotilla/api';
import { type InformerFactory, isConflict, isLeaderFenced, isNotFound, keyOf } from '@flotilla/api-client';
import { AssertionFailure, type Clock, type Logger, type Randomness, assert, errorMessageOf } from '@flotilla/base';
import { BindingCycles } from './binding-cycle.ts';
import { type ClusterView, createClusterView } from './cluster-view.ts';
import { nearestMiss } from './explain/nearest-miss.ts';
import { Nominations } from './framework/nominations.ts';
import type { Placement, PostFilterResult, QueuedPod, UnschedulablePod } from './framework/plugin.ts';
import type { Profile } from './framework/profile.ts';
import type { Diagnosis } from './framework/rejection.ts';
import { SchedulingCycles } from './framework/scheduling-cycle.ts';
import { Stopwatch } from './framework/stopwatch.ts';
import type { AttemptResult, SchedulerMetrics } from './metrics.ts';
import { NodeTable } from './nodes/node-table.ts';
import type { PodReports } from './pod-reports.ts';
import { type SchedulingQueue, createSchedulingQueue } from './queue/scheduling-queue.ts';

export interface SchedulerOptions {
  readonly informers: InformerFactory;
  /** One profile for each `schedulerName`. */
  readonly profiles: readonly Profile[];
  readonly reports: PodReports;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly backoffInitialMs: number;
  readonly backoffMaxMs: number;
  readonly metrics?: SchedulerMetrics | undefined;
}

/** The most cycles that run before other work of the process gets a turn. */
const cyclesPerTurn = 32;
/** A turn ends earlier after this time: a search for victims is long, and the lease of the election must be renewed. */
const turnMaxMs = 10;
/**
 * No pod leaves the queue while this many bindings wait to be written. That is enough to keep the API server busy. With
 * more, an urgent pod that arrives would wait behind all of them.
 */
const writesMax = 400;

interface Scheduled {
  readonly profile: Profile;
  readonly cycles: SchedulingCycles;
  readonly binding: BindingCycles;
}

/** One try to give a pod a node. */
interface Attempt {
  readonly queued: QueuedPod;
  readonly scheduled: Scheduled;
  readonly startedMs: number;
  /** Only a sample of the attempts has one. */
  readonly stopwatch: Stopwatch | undefined;
}

/** Schedules until the signal is aborted. Rejects when a write is fenced (the term is over) and with bugs. */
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
  readonly #profiles: ReadonlyMap<string, Scheduled>;
  readonly #queue: SchedulingQueue;
  readonly #view: ClusterView;
  readonly #signal: AbortSignal;
  readonly #background = new Set<Promise<void>>();
  /** The number of bindings that wait to be written. */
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
      profiles.map((profile) => [
        profile.schedulerName,
        {
          profile,
          cycles: new SchedulingCycles({ nodes, profile, nominations, randomness }),
          binding: new BindingCycles({ profile, clock, signal, onWrite }),
        },
      ]),
    );
    const queue = createSchedulingQueue({
      profiles,
      nodes,
      clock,
      backoffInitialMs,
      backoffMaxMs,
      onIncoming: metrics?.queued,
    });
    this.#queue = queue;
    metrics?.watchQueue(() => queue.sizes);
    const schedulerNames = new Set(this.#profiles.keys());
    this.#view = createClusterView({ informers, nodes, queue, nominations, schedulerNames });
  }

  close(): void {
    this.#view.close();
    this.#queue.close();
  }

  async run(): Promise<void> {
    const wake = (): void => this.#wake();
    this.#queue.onReady(wake);
    this.#signal.addEventListener('abort', wake, { once: true });
    while (!this.#signal.aborted && !this.#failure) {
      if (this.#scheduleSome()) await new Promise((resolve) => setImmediate(resolve));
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

  /** @returns whether more pods may be ready to schedule. */
  #scheduleSome(): boolean {
    const { clock } = this.#options;
    if (this.#writes >= writesMax) return false;
    const endMs = clock.monotonicMs() + turnMaxMs;
    for (let cycles = 0; cycles < cyclesPerTurn && clock.monotonicMs() < endMs; cycles++) {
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
    const placement: Placement = { pod, node: result.node };
    this.#view.assume(pod, result.node);
    const rejected = scheduled.binding.reserve(placement, stopwatch);
    if (rejected === undefined) return this.#inBackground(this.#bind(attempt, placement));
    this.#attempted('unschedulable', attempt);
    this.#giveUp(queued, placement, rejected);
  }

  /** Lets the plugins make room for a pod that fits nowhere, and sends it back to the queue. */
  #tryPostFilter(attempt: Attempt, diagnosis: Diagnosis): void {
    const { queued, scheduled } = attempt;
    const { pod } = queued;
    const key = keyOf(pod);
    const promisedNode = this.#nominations.nodeOf(key);
    const check = scheduled.cycles.checkFor(pod);
    const result = runPostFilters(attempt, { pod, nodes: this.#nodes, diagnosis, promisedNode, check });
    if (result?.outcome === 'nominate') {
      this.#view.nominate(pod, result.node);
      this.#options.metrics?.preempted(result.victims.length);
      this.#inBackground(this.#makeRoom(key, result));
    } else if (promisedNode !== undefined && result?.keepNomination !== true) {
      this.#view.nominate(pod, undefined);
    }
    // The pod returns to the queue only now. Otherwise the end of its own nomination would wake it.
    this.#queue.rejected(queued, diagnosis.rejectedBy);
    const nowNominated = this.#nominations.nodeOf(key);
    this.#inBackground(
      this.#options.reports.unschedulable(pod, {
        message: result?.outcome === 'helpless' ? `${diagnosis.message} ${result.message}` : diagnosis.message,
        hint: nearestMiss(pod, this.#nodes, diagnosis),
        promisedNode: nowNominated === promisedNode ? undefined : (nowNominated ?? null),
      }),
    );
  }

  async #makeRoom(
    key: string,
    { freeCapacity, node }: Extract<PostFilterResult, { readonly outcome: 'nominate' }>,
  ): Promise<void> {
    try {
      await freeCapacity(this.#signal);
    } catch (error) {
      if (isLeaderFenced(error) || error instanceof AssertionFailure) throw error;
      if (this.#signal.aborted) return;
      this.#options.logger.warn('preemption failed', { node, err: error });
      this.#queue.reconsider(key);
    }
  }

  async #bind(attempt: Attempt, placement: Placement): Promise<void> {
    const { queued, stopwatch } = attempt;
    const { binding } = attempt.scheduled;
    const { clock, reports, logger, metrics } = this.#options;
    const { pod, node } = placement;
    try {
      const reporting = reports.withdraw(pod);
      if (reporting) await reporting;
      const result = await binding.run(placement, stopwatch);
      if (result.outcome === 'denied') {
        binding.unreserve(placement, stopwatch);
        this.#attempted('unschedulable', attempt);
        return this.#giveUp(queued, placement, result.reason);
      }
      reports.scheduled(pod, node);
      this.#attempted('scheduled', attempt);
      metrics?.placed(queued.attempts, (clock.monotonicMs() - queued.queuedMs) / 1000);
    } catch (error) {
      binding.unreserve(placement, stopwatch);
      this.#attempted('error', attempt);
      if (isLeaderFenced(error) || error instanceof AssertionFailure) throw error;
      if (!this.#signal.aborted && !isNotFound(error) && !isConflict(error)) {
        logger.warn('binding failed', { pod: keyOf(pod), node, err: error });
      }
      this.#giveUp(queued, placement, errorMessageOf(error));
    }
  }

  #attempted(result: AttemptResult, { scheduled, startedMs, stopwatch }: Attempt): void {
    const { metrics, clock } = this.#options;
    metrics?.attempted(result, scheduled.profile.schedulerName, (clock.monotonicMs() - startedMs) / 1000, stopwatch);
  }

  /** A pod that did not get its node waits out a back-off, unless it is gone or was placed by somebody else. */
  #giveUp(queued: QueuedPod, { pod }: Placement, reason: string): void {
    const { informers, reports } = this.#options;
    this.#view.forget(pod);
    const current: Pod | undefined = informers.informer(pods).get(keyOf(pod));
    if (!current || current.metadata.uid !== pod.metadata.uid) return;
    if ((current.spec.nodeName ?? '') !== '' || current.metadata.deletionTimestamp !== undefined) return;
    this.#queue.retry({ ...queued, pod: current });
    reports.failed(pod, reason);
  }

  #inBackground(work: Promise<void>): void {
    const watched = work.catch((error: unknown) => {
      this.#failure ??= { error };
      this.#wake();
    });
    this.#background.add(watched);
    void watched.finally(() => this.#background.delete(watched));
  }
}

/** Asks the plugins in turn, until one nominates a node. @returns the last answer */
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
