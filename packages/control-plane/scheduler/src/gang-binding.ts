/**
 * Binds the pods of a gang so that in the end enough of them are bound, or none is:
 *
 * 1. One fenced write stores the decision in the PodGroup.
 * 2. Every pod passes Permit and PreBind, which store its devices and volumes. If too few pass, none is bound.
 * 3. The pods are bound, each in its own transaction.
 * 4. One write removes the decision.
 *
 * If a binding fails, or a new leader finds a decision, the remaining pods are placed again and the steps repeat. If
 * that does not complete the gang, the pods that the decision has bound are deleted.
 */
import { type Pod, type PodGroup, isFinished, isTerminating, pods } from '@flotilla/api';
import { isConflict, keyOf, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf, repeat } from '@flotilla/base';
import { isFatal, untilAnswered } from './framework/api-writes.ts';
import { type Wish, quorum } from './framework/group-cycle.ts';
import type { Placement, QueuedPod } from './framework/plugin.ts';
import type { Place } from './nodes/node-table.ts';
import type { GroupSchedulerInput, ProfileParts } from './group-scheduler.ts';
import type { GroupStatus } from './group-status.ts';

/** The number of times that a partly bound gang is placed again before it is given up. */
const repairsMax = 3;
const repairDelayMs = 500;

export class GangBinding {
  readonly #input: GroupSchedulerInput;
  readonly #status: GroupStatus;
  readonly #group: PodGroup;
  readonly #parts: ProfileParts;
  /** The pods that this decision has bound. */
  readonly #bound: Placement[] = [];
  #wishes: ReadonlyMap<string, Wish> = new Map();
  /** The last reason why a pod was not bound. */
  #obstacle = 'its other pods are gone or no longer fit';

  constructor(input: GroupSchedulerInput, status: GroupStatus, group: PodGroup, parts: ProfileParts) {
    [this.#input, this.#status, this.#group, this.#parts] = [input, status, group, parts];
  }

  /**
   * Binds pods that were just placed. The other `members` return to the queue.
   * @param needed how many of the places must be bound
   */
  async start(members: readonly QueuedPod[], places: readonly Place[], needed: number): Promise<void> {
    await this.#end(await this.#bind(members, places, needed));
  }

  /** Finishes the decision of an earlier leader. It takes the recorded nodes and devices before it returns. */
  async resume(members: readonly Pod[], decision: ReadonlyMap<string, Wish>): Promise<void> {
    const wishes = new Map<string, Wish>();
    for (const pod of members) {
      const wish = decision.get(pod.metadata.uid ?? '');
      if (wish && pod.spec.nodeName) this.#bound.push({ pod, node: pod.spec.nodeName });
      else if (wish) wishes.set(keyOf(pod), wish);
    }
    this.#wishes = wishes;
    await this.#end(await this.#placeAgain({ isStrict: true }));
  }

  async #end(wasCompleted: boolean): Promise<void> {
    const { clock, signal, nodes, queue } = this.#input;
    let [isComplete, repairs] = [wasCompleted, 0];
    const next = () => (isComplete || this.#bound.length === 0 || repairs++ === repairsMax ? 'stop' : undefined);
    const repair = async (): Promise<'stop' | undefined> => {
      isComplete = await this.#placeAgain({ isStrict: false });
      return next();
    };
    if (next() !== 'stop') {
      await repeat(repair, { clock, signal, initialDelayMs: repairDelayMs, periodMs: repairDelayMs });
      signal.throwIfAborted();
    }
    if (isComplete) return this.#status.scheduled(this.#group);
    const message = `PodGroup ${keyOf(this.#group)} could not be bound as a whole: ${this.#obstacle}`;
    await Promise.all(this.#bound.map(({ pod }) => this.#delete(pod, message)));
    const pending = queue.popGroup(keyOf(this.#group));
    for (const queued of pending) queue.retry({ ...queued, attempts: queued.attempts - 1 });
    const setback = { pods: pending.map(({ pod }) => pod), nodes, diagnosis: undefined, isGang: true };
    this.#input.release(this.#parts.profile, setback);
    return this.#status.unschedulable(this.#group, message);
  }

  /** Places and binds the pods that the gang still lacks. Returns true if it is then complete. */
  async #placeAgain({ isStrict }: { readonly isStrict: boolean }): Promise<boolean> {
    const { queue, informers, nodes } = this.#input;
    const { groupCycle } = this.#parts;
    // A pod that has run and ended since it was bound has left the node table, but it was part of the gang. So was one
    // that is terminating, unless other pods would then start without it.
    const ready = queue.groupSize(keyOf(this.#group));
    const ended = this.#bound.filter(({ pod }) => {
      const current = informers.informer(pods).get(keyOf(pod));
      return (
        current &&
        current.metadata.uid === pod.metadata.uid &&
        (isFinished(current) || (isTerminating(current) && ready === 0))
      );
    });
    const member = this.#bound[0]?.pod ?? informers.informer(pods).get([...this.#wishes.keys()][0] ?? '');
    const counted = ended.map(({ pod }) => pod);
    const succeeded = member ? nodes.groups.succeededPeers(member, counted) : 0;
    const needed = quorum({ lacking: groupCycle.lacking(this.#group) - ended.length, ready, succeeded });
    if (needed <= 0) return true;
    const members = queue.popGroup(keyOf(this.#group));
    const demand = { group: this.#group, pods: members.map(({ pod }) => pod), needed, wishes: this.#wishes, isStrict };
    const { fits, places, miss } = groupCycle.place(demand);
    if (miss) this.#obstacle = miss.diagnosis.message;
    if (fits) return this.#bind(members, places, needed);
    for (const queued of members) queue.postpone(queued, 0);
    return false;
  }

  /** Returns true if `needed` of the places were bound. Pods that were not bound return to the queue. */
  async #bind(members: readonly QueuedPod[], places: readonly Place[], needed: number): Promise<boolean> {
    const { queue, view, reports, clock, metrics } = this.#input;
    const { groupCycle, binding, reservations, profile } = this.#parts;
    const startedMs = clock.monotonicMs();
    const placements = places.map((place) => groupCycle.placementOf(place));
    this.#wishes = new Map(placements.map(({ pod, node }) => [keyOf(pod), { node }]));
    const byKey = new Map(members.map((queued) => [keyOf(queued.pod), queued]));
    for (const [key, queued] of byKey) if (!this.#wishes.has(key)) queue.postpone(queued, 0);
    for (const { pod } of members) view.nominate(pod, undefined);
    const giveUp = (placement: Placement, reason: string): void => {
      reservations.unreserve(placement);
      metrics?.attempted('error', profile.schedulerName, (clock.monotonicMs() - startedMs) / 1000, undefined);
      this.#input.giveUp(byKey.get(keyOf(placement.pod)) as QueuedPod, reason);
    };
    /** Runs a step for each placement, and returns the placements for which it did not fail. */
    const each = async (all: readonly Placement[], step: (placement: Placement) => Promise<string | undefined>) => {
      const failures = await Promise.all(all.map((placement) => this.#failureOf(step(placement))));
      for (const [i, failure] of failures.entries())
        if (failure !== undefined) giveUp(all[i] as Placement, (this.#obstacle = failure));
      return all.filter((_placement, i) => failures[i] === undefined);
    };

    const isRecorded = needed > 1 || this.#bound.length > 0;
    const recording = isRecorded ? this.#status.decided(this.#group, [...this.#bound, ...placements]) : undefined;
    const prepared = await each(placements, async (placement) => {
      await recording;
      await reports.withdraw(placement.pod);
      return binding.prepare(placement, undefined);
    });
    if (prepared.length < needed) {
      for (const placement of prepared)
        giveUp(placement, `another pod of the group could not be bound: ${this.#obstacle}`);
      return false;
    }
    const bound = await each(prepared, async (placement) => {
      await this.#bindPod(placement);
      const { attempts, queuedMs } = byKey.get(keyOf(placement.pod)) as QueuedPod;
      reports.scheduled(placement.pod, placement.node);
      metrics?.attempted('scheduled', profile.schedulerName, (clock.monotonicMs() - startedMs) / 1000, undefined);
      metrics?.placed(attempts, (clock.monotonicMs() - queuedMs) / 1000);
      return undefined;
    });
    for (const placement of bound) this.#bound.push(placement);
    return bound.length >= needed;
  }

  /** Binds a pod. After an error it reads the pod, because the binding may have been stored all the same. */
  async #bindPod(placement: Placement): Promise<void> {
    const { client, signal } = this.#input;
    try {
      await this.#parts.binding.bind(placement, undefined);
    } catch (error) {
      if (isFatal(error) || signal.aborted) throw error;
      const { namespace, name, uid } = placement.pod.metadata;
      const live = await untilAnswered(
        () => unlessNotFound(client.resource(pods).get({ namespace, name }, { signal })),
        this.#input,
      );
      if (!live?.spec.nodeName || live.metadata.uid !== uid) throw error;
    }
  }

  async #failureOf(step: Promise<string | undefined>): Promise<string | undefined> {
    try {
      return await step;
    } catch (error) {
      if (isFatal(error) || this.#input.signal.aborted) throw error;
      return errorMessageOf(error);
    }
  }

  async #delete(pod: Pod, message: string): Promise<void> {
    const { client, recorder, signal, informers } = this.#input;
    const { namespace, name, uid } = pod.metadata;
    // A finished pod holds nothing, and its controller has counted it.
    if (isFinished(informers.informer(pods).get(keyOf(pod)) ?? pod)) return;
    const remove = async (): Promise<void> => {
      await unlessNotFound(
        client.resource(pods).delete({ namespace, name }, { preconditions: { uid } }, { signal }),
      ).catch((error: unknown) => {
        if (!isConflict(error)) throw error;
      });
    };
    const failure = await this.#failureOf(untilAnswered(remove, this.#input).then(() => undefined));
    const outcome = failure === undefined ? 'The pod was deleted.' : `The pod could not be deleted: ${failure}`;
    recorder.record(pod, {
      type: 'Warning',
      reason: 'GangIncomplete',
      message: `${message.replace(/\.$/u, '')}. ${outcome}`,
    });
  }
}
