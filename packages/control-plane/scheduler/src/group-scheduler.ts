/**
 * Schedules the pods of PodGroups during one term. When the queue yields one pod of a group that still lacks pods on
 * nodes, all of the group's queued pods are attempted together. A group that has its `minCount` schedules further pods
 * one by one, like any others.
 *
 * A group that waits holds nothing, unless all that it needs will be its own once pods of lower priority have ended. Its
 * pods are then nominated for those nodes. Two groups therefore never wait for each other.
 */
import { type Pod, type PodGroup, controllerOf, deepEqual, podGroups, pods } from '@flotilla/api';
import { type ApiClient, type EventRecorder, type InformerFactory, keyOf } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
import { isFatal } from './framework/api-writes.ts';
import type { BindingCycles } from './binding-cycle.ts';
import type { ClusterView } from './cluster-view.ts';
import { describeMiss } from './explain/explain-group.ts';
import type { GroupCycle, GroupDemand, GroupResult } from './framework/group-cycle.ts';
import { GroupSearch } from './framework/group-search.ts';
import { type Nominations, priorityOf } from './framework/nominations.ts';
import type { GroupPostFilterResult, QueuedPod, Setback } from './framework/plugin.ts';
import type { Profile } from './framework/profile.ts';
import type { Reservations } from './framework/reservations.ts';
import type { SchedulingCycles } from './framework/scheduling-cycle.ts';
import type { SchedulerMetrics } from './metrics.ts';
import { groupKeyOf, jobsWithLostSuccesses } from './nodes/group-table.ts';
import type { NodeTable } from './nodes/node-table.ts';
import type { PodReports } from './pod-reports.ts';
import type { SchedulingQueue } from './queue/scheduling-queue.ts';
import { decodeDecision } from './gang-decision.ts';
import { GangBinding } from './gang-binding.ts';
import { GroupStatus } from './group-status.ts';

/** A profile, and what runs its plugins. */
export interface ProfileParts {
  readonly profile: Profile;
  readonly cycles: SchedulingCycles;
  readonly groupCycle: GroupCycle;
  readonly reservations: Reservations;
  readonly binding: BindingCycles;
}

export interface GroupSchedulerInput {
  readonly informers: InformerFactory;
  readonly nodes: NodeTable;
  readonly queue: SchedulingQueue;
  readonly view: ClusterView;
  readonly nominations: Nominations;
  readonly profiles: ReadonlyMap<string, ProfileParts>;
  readonly reports: PodReports;
  readonly client: ApiClient;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics?: SchedulerMetrics | undefined;
  readonly signal: AbortSignal;
  /** Runs work that the term waits for at its end. A rejection ends the term. */
  inBackground(work: Promise<void>): void;
  /** Takes an assumed pod off its node, and requeues it. */
  giveUp(queued: QueuedPod, reason: string): void;
  /** Runs the profile's `release` hooks. */
  release(profile: Profile, setback: Setback): void;
}

/** A group's search for nodes, which may take several attempts. */
interface Round {
  readonly search: GroupSearch;
  /** The queue's `version` when the search began. */
  readonly version: number;
  /** The total duration of its attempts. */
  tookMs: number;
}

/** A pod that this plugin has rejected waits for no cluster event, but only for a change of its group. */
const forItsGroup: ReadonlySet<string> = new Set(['GangScheduling']);
/** After a failed search, a group rests this many times as long as the search took, and at least `restMinMs`. */
const restFactor = 10;
const restMinMs = 100;
/** A group that is short of its `minCount` only by succeeded pods waits this long for their successors. */
const successorsWaitMs = 2000;

export class GroupScheduler {
  readonly #input: GroupSchedulerInput;
  readonly #status: GroupStatus;
  /** The groups whose decision is being carried out. */
  readonly #binding = new Set<string>();
  /** The time on the monotonic clock before which each group that failed is not attempted again. */
  readonly #restUntilMs = new Map<string, number>();
  /** The searches that have been paused, by the group's key. */
  readonly #rounds = new Map<string, Round>();
  readonly close: () => void;

  /** Resumes the decisions of earlier leaders before it returns, so that no other pod can take their nodes. */
  constructor(input: GroupSchedulerInput) {
    const { informers, nodes, queue } = input;
    this.#input = input;
    this.#status = new GroupStatus(input);
    informers.informer(pods).addIndexers({ podGroup: (pod) => [groupKeyOf(pod) ?? []].flat() });
    const put = (group: PodGroup, old?: PodGroup): void => {
      nodes.groups.byKey.set(keyOf(group), group);
      const isAlike =
        old &&
        old.metadata.generation === group.metadata.generation &&
        deepEqual(jobsWithLostSuccesses(old), jobsWithLostSuccesses(group));
      if (!isAlike) queue.reconsiderGroup(keyOf(group));
      this.#resume(group);
    };
    const stopPods = informers.informer(pods).onChange({ deleted: (pod) => this.#podDeleted(pod) });
    const stopGroups = informers.informer(podGroups).onChange({
      added: put,
      updated: (old, group) => put(group, old),
      deleted: (group) => {
        nodes.groups.byKey.delete(keyOf(group));
        this.#restUntilMs.delete(keyOf(group));
        this.#rounds.delete(keyOf(group));
        this.#status.forget(group);
        queue.reconsiderGroup(keyOf(group));
      },
    });
    this.close = () => [stopPods, stopGroups].forEach((stop) => stop());
  }

  /** A Job remembers that a deleted pod had succeeded, and creates no successor. Its gang must remember that too. */
  #podDeleted(pod: Pod): void {
    const group = pod.status?.phase === 'Succeeded' ? this.#input.nodes.groups.of(pod) : undefined;
    const owner = controllerOf(pod);
    if (group?.spec.schedulingPolicy.gang && owner?.kind === 'Job') {
      this.#input.inBackground(this.#status.lostSuccess(group, owner.uid));
    }
  }

  /** Schedules the group of a pod that has left the queue. Returns false if the pod is to be scheduled alone. */
  schedule(queued: QueuedPod, parts: ProfileParts): boolean {
    const { nodes, queue, clock } = this.#input;
    const key = groupKeyOf(queued.pod);
    if (key === undefined || !parts.groupCycle.isEnabled) return false;
    const group = nodes.groups.byKey.get(key);
    const ready = queue.groupSize(key) + 1;
    const needed = group ? parts.groupCycle.needed(group, queued.pod, ready) : Infinity;
    const mayGrow = group && ready < parts.groupCycle.lacking(group);
    const dueMs = Math.max(this.#restUntilMs.get(key) ?? 0, mayGrow ? queued.queuedMs + successorsWaitMs : 0);
    if (!group || this.#binding.has(key) || ready < needed) this.#wait(queued);
    else if (needed <= 0) return false;
    else if (dueMs > clock.monotonicMs()) queue.postpone({ ...queued, attempts: queued.attempts - 1 }, dueMs);
    else this.#attempt({ group, needed }, [queued, ...queue.popGroup(key)], parts);
    return true;
  }

  /** Sets a pod aside until its PodGroup exists, has enough pods, or has been bound. */
  #wait(queued: QueuedPod): void {
    const { queue, nominations, view, reports } = this.#input;
    const { pod } = queued;
    this.#rounds.delete(groupKeyOf(pod) ?? '');
    if (nominations.nodeOf(keyOf(pod)) !== undefined) {
      view.nominate(pod, undefined);
      const message = `PodGroup ${groupKeyOf(pod)} is waiting for more pods.`;
      this.#input.inBackground(reports.unschedulable(pod, { message, hint: undefined, promisedNode: null }));
    }
    queue.rejected({ ...queued, attempts: queued.attempts - 1 }, forItsGroup);
  }

  #attempt({ group, needed }: Omit<GroupDemand, 'pods'>, members: readonly QueuedPod[], parts: ProfileParts): void {
    const { clock, queue, metrics } = this.#input;
    const key = keyOf(group);
    const startedMs = clock.monotonicMs();
    const round = this.#rounds.get(key) ?? { search: new GroupSearch(clock), version: queue.version, tookMs: 0 };
    const { search } = round;
    const isOutdated = round.version !== queue.version;
    this.#rounds.delete(key);
    search.beginAttempt();
    const demand = { group, pods: members.map(({ pod }) => pod), needed, search };
    const result = parts.groupCycle.place(demand);
    if (result.fits) {
      metrics?.decided((clock.monotonicMs() - startedMs) / 1000);
      this.#restUntilMs.delete(key);
      return this.#carryOut(group, parts, (binding) => binding.start(members, result.places, demand.needed));
    }
    const preemption = search.isPaused ? undefined : parts.groupCycle.postFilter(demand, result);
    if (!search.isPaused) this.#reject({ members, demand, result, preemption, parts });
    const tookMs = clock.monotonicMs() - startedMs;
    round.tookMs += tookMs;
    const dueMs = clock.monotonicMs() + (search.isPaused ? tookMs : Math.max(restMinMs, restFactor * round.tookMs));
    this.#restUntilMs.set(key, dueMs);
    if (search.isPaused) {
      this.#rounds.set(key, round);
      for (const queued of members) queue.postpone({ ...queued, attempts: queued.attempts - 1 }, dueMs);
      return;
    }
    // A change between the attempts may have made room on a node that was already tried, and no event will repeat it.
    if (isOutdated) queue.reconsiderGroup(key);
    const seconds = round.tookMs / 1000;
    for (const _ of members) metrics?.attempted('unschedulable', parts.profile.schedulerName, seconds, undefined);
  }

  /** Carries out the preemption for a group that does not fit, requeues its pods, and reports why they wait. */
  #reject({
    members,
    demand,
    result,
    preemption,
    parts,
  }: {
    readonly members: readonly QueuedPod[];
    readonly demand: GroupDemand;
    readonly result: GroupResult;
    readonly preemption: GroupPostFilterResult | undefined;
    readonly parts: ProfileParts;
  }): void {
    const { nodes, queue, nominations, reports } = this.#input;
    const { group } = demand;
    const before = demand.pods.map((pod) => nominations.nodeOf(keyOf(pod)));
    if (preemption?.outcome !== 'helpless' || !preemption.keepNomination) this.#nominate(demand, preemption);
    const { message: cause, hint } = describeMiss(demand, result);
    const message = preemption ? `${cause} ${preemption.message}` : cause;
    // The pods may have failed for different reasons, so whatever could help one of them retries the group.
    const rejectedBy = new Set(
      parts.profile.plugins.filter(({ plugin }) => plugin.preFilter ?? plugin.filter).map(({ plugin }) => plugin.name),
    );
    for (const [i, queued] of members.entries()) {
      queue.rejected(queued, rejectedBy);
      const now = nominations.nodeOf(keyOf(queued.pod));
      const promisedNode = now === before[i] ? undefined : (now ?? null);
      this.#input.inBackground(
        reports.unschedulable(queued.pod, { message, hint, promisedNode, isError: result.miss?.diagnosis.isError }),
      );
    }
    this.#input.release(parts.profile, { pods: demand.pods, nodes, diagnosis: result.miss?.diagnosis, isGang: true });
    this.#input.inBackground(this.#status.unschedulable(group, hint === undefined ? message : `${message} ${hint}`));
  }

  /** Nominates the pods as the preemption says, or for no node, and starts the evictions. */
  #nominate({ group, pods: members }: GroupDemand, preemption: GroupPostFilterResult | undefined): void {
    const { nodes, view, queue, nominations, metrics, logger, signal } = this.#input;
    const chosen = preemption?.outcome === 'nominate' ? preemption : undefined;
    const places = new Map(chosen?.places.map((place) => [place.key, place]));
    for (const pod of members) {
      const place = places.get(keyOf(pod));
      const node = place && nodes.nameOf(place.row);
      const isNew = node !== undefined && node !== nominations.nodeOf(keyOf(pod));
      view.nominate(pod, node, place?.devices);
      // Pods of lower priority that were nominated for the node may have lost it.
      const displaced = isNew ? nominations.podsOn(node).filter((other) => priorityOf(other) < priorityOf(pod)) : [];
      for (const other of displaced) queue.reconsider(keyOf(other));
    }
    if (!chosen || chosen.victims.length === 0) return;
    metrics?.preempted(chosen.victims.length);
    const evicting = chosen.freeCapacity(signal).catch((error: unknown) => {
      if (isFatal(error) || signal.aborted) throw error;
      logger.warn('preemption failed', { podGroup: keyOf(group), err: error });
      for (const pod of members) queue.reconsider(keyOf(pod));
    });
    this.#input.inBackground(evicting);
  }

  /** Finishes a decision that is stored in the group, unless it is being carried out or is another scheduler's. */
  #resume(cached: PodGroup): void {
    const { informers, profiles } = this.#input;
    if (this.#binding.has(keyOf(cached))) return;
    const group = this.#status.newest(cached);
    const decision = decodeDecision(group);
    if (decision.size === 0) return;
    const members = informers.informer(pods).byIndex('podGroup', keyOf(group));
    const decided = members.find(({ metadata }: Pod) => decision.has(metadata.uid ?? '')) ?? members[0];
    const parts = profiles.get(decided?.spec.schedulerName ?? '');
    if (parts) this.#carryOut(group, parts, (binding) => binding.resume(members, decision));
  }

  #carryOut(group: PodGroup, parts: ProfileParts, run: (binding: GangBinding) => Promise<void>): void {
    const key = keyOf(group);
    this.#binding.add(key);
    const work = run(new GangBinding(this.#input, this.#status, group, parts)).finally(() => {
      this.#binding.delete(key);
      this.#input.queue.reconsiderGroup(key);
    });
    this.#input.inBackground(work);
  }
}
