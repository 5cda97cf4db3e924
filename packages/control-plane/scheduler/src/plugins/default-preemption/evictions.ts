/**
 * Evicts the victims of preemption, and remembers them until the cache shows that they are ending.
 *
 * An eviction marks the pod with a condition, and then deletes it. The pods of a group that is disrupted as a whole are
 * all marked before the first is deleted, so a new leader that finds one marked pod can evict the rest.
 */
import { type Pod, podGroups, pods, timestamp } from '@flotilla/api';
import { type ResourceClient, isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import { untilAnswered } from '../../framework/api-writes.ts';
import type { PluginContext } from '../../framework/plugin.ts';
import { groupKeyOf } from '../../nodes/group-table.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { isPreempted, preemptedCondition, saysPreempted } from '../../nodes/preempted.ts';

export interface Victim {
  readonly pod: Pod;
  /** The message of its Event. */
  readonly message: string;
}

/** Resolves with false if the pod was already deleted, or was replaced by another pod with the same name. */
const unlessGone = (write: Promise<unknown>): Promise<boolean> =>
  write.then(
    () => true,
    (error: unknown) => {
      if (isNotFound(error) || isConflict(error)) return false;
      throw error;
    },
  );

export class Evictions {
  readonly #context: PluginContext;
  /**
   * The victims, by UID, that the cache does not show as terminating or gone yet. The cache can lag behind the answer to
   * a deletion, and a preemptor that is retried meanwhile would give up its node and evict other pods.
   */
  readonly #evicting = new Map<string | undefined, Pod>();
  #resource: ResourceClient<Pod> | undefined;

  constructor(context: PluginContext) {
    this.#context = context;
  }

  /** Created on first use, because a simulation has no usable API client. */
  get #pods(): ResourceClient<Pod> {
    return (this.#resource ??= this.#context.client.withBatchedWrites().resource(pods));
  }

  /** Returns true for a victim that has not ended yet. */
  isEnding(pod: Pod): boolean {
    return isPreempted(pod) || this.#evicting.has(pod.metadata.uid);
  }

  async evict(victims: readonly Victim[], schedulerName: string | undefined, signal: AbortSignal): Promise<void> {
    const units = new Map<unknown, Victim[]>();
    for (const victim of victims) {
      const group = this.#context.cache(podGroups).get(groupKeyOf(victim.pod) ?? '');
      const key = group?.spec.disruptionMode?.all ? group : victim;
      if (!units.get(key)?.push(victim)) units.set(key, [victim]);
    }
    await Promise.all([...units.values()].map((unit) => this.#evictUnit(unit, schedulerName, signal)));
  }

  /** Finishes the evictions of whole groups that an earlier leader began. */
  resume({ groups }: NodeTable, signal: AbortSignal): Promise<void> {
    const isMarked = ({ status }: Pod): boolean =>
      status?.conditions?.some((one) => saysPreempted(one) && one.status === 'True') === true;
    const units = [...groups.byKey].flatMap(([key, { spec }]) => {
      const members = spec.disruptionMode?.all ? [...groups.placed(key)].map(({ pod }) => pod) : [];
      return members.some(isMarked) ? [members] : [];
    });
    const message = 'Preempted together with its PodGroup';
    return this.evict(
      units.flat().map((pod) => ({ pod, message })),
      units[0]?.[0]?.spec.schedulerName,
      signal,
    );
  }

  async #evictUnit(unit: readonly Victim[], schedulerName: string | undefined, signal: AbortSignal): Promise<void> {
    const { recorder, clock } = this.#context;
    const condition = {
      ...preemptedCondition,
      message: `${schedulerName}: preempting to accommodate a higher priority pod`,
      lastTransitionTime: timestamp(clock.wallMs()),
    };
    // A single victim that survives costs only another attempt, but a group would be left in part.
    const write = (call: () => Promise<unknown>): Promise<boolean> =>
      unlessGone(unit.length === 1 ? call() : untilAnswered(call, { ...this.#context, signal }));
    const mark = ({ pod: { metadata } }: Victim): Promise<boolean> => {
      const body = { metadata: { uid: metadata.uid }, status: { conditions: [condition] } };
      return write(() =>
        this.#pods.patch(
          metadata,
          { type: 'application/strategic-merge-patch+json', body },
          { subresource: 'status', signal },
        ),
      );
    };
    const remove = async ({ pod, message }: Victim): Promise<void> => {
      const isDeleted = await write(() =>
        this.#pods.delete(pod.metadata, { preconditions: { uid: pod.metadata.uid } }, { signal }),
      );
      if (isDeleted) recorder.record(pod, { type: 'Normal', reason: 'Preempted', message });
    };
    for (const { pod } of unit) this.#evicting.set(pod.metadata.uid, pod);
    try {
      const marked = await Promise.all(unit.map(mark));
      await Promise.all(unit.filter((_victim, i) => marked[i]).map(remove));
    } catch (error) {
      for (const { pod } of unit) this.#evicting.delete(pod.metadata.uid);
      throw error;
    }
    this.#forgetSeen();
  }

  #forgetSeen(): void {
    // The cache shows the evictions in about the order in which they began, so the oldest are enough to look at.
    for (const [uid, victim] of this.#evicting) {
      const cached = this.#context.cache(pods).get(keyOf(victim));
      if (cached && cached.metadata.uid === uid && !isPreempted(cached)) return;
      this.#evicting.delete(uid);
    }
  }
}
