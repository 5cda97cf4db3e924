/**
 * Writes the conditions of PodGroups: whether a group was scheduled, the decision that is being carried out, and
 * which Jobs have lost succeeded pods.
 */
import { type PodGroup, podGroups, timestamp } from '@flotilla/api';
import { type ApiClient, keyOf, parseResourceVersion } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
import { WriteChains, isFatal, isRefusal, untilAnswered } from './framework/api-writes.ts';
import type { Placement } from './framework/plugin.ts';
import { decisionConditions, encodeDecision } from './gang-decision.ts';
import { jobsWithLostSuccesses, lostSuccessesType } from './nodes/group-table.ts';

interface Input {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

interface Condition {
  readonly type: string;
  readonly status: string;
  readonly reason: string;
  readonly message: string;
}

const scheduledType = 'PodGroupInitiallyScheduled';
/** A PodGroup may serve one Job after another, so only the latest are remembered. */
const jobsMax = 64;

export class GroupStatus {
  readonly #input: Input;
  readonly #client: ApiClient;
  readonly #writes = new WriteChains<void>();
  /** The response to the last write to each group, which is newer than the cache for a while. */
  readonly #written = new Map<string, PodGroup>();

  constructor(input: Input) {
    this.#input = input;
    this.#client = input.client.withBatchedWrites();
  }

  /** Returns the newest known version of a group. */
  newest(group: PodGroup): PodGroup {
    const written = this.#written.get(keyOf(group));
    const revisionOf = ({ metadata }: PodGroup): number => parseResourceVersion(metadata.resourceVersion);
    return written && revisionOf(written) > revisionOf(group) ? written : group;
  }

  forget(group: PodGroup): void {
    this.#written.delete(keyOf(group));
  }

  /**
   * Stores a decision, in place of any earlier one.
   * @throws ApiError if the API server refuses
   */
  async decided(group: PodGroup, placements: readonly Placement[]): Promise<void> {
    await this.#write(group, () =>
      encodeDecision(placements).map((part) => ({ ...part, status: 'True', reason: 'Binding' })),
    );
  }

  /** Removes the decision, and reports that enough pods are bound. */
  scheduled(group: PodGroup): Promise<void> {
    return this.#report(group, { type: scheduledType, status: 'True', reason: 'Scheduled', message: '' });
  }

  /** Removes the decision, and reports why the group is not scheduled unless it once was. */
  unschedulable(group: PodGroup, message: string): Promise<void> {
    return this.#report(group, {
      type: scheduledType,
      status: 'False',
      reason: 'Unschedulable',
      message: message.slice(0, 16_000),
    });
  }

  /** Records that a succeeded pod of a Job was deleted, as happens when its node is removed. */
  lostSuccess(group: PodGroup, jobUid: string): Promise<void> {
    const writing = this.#write(
      group,
      (newest) => {
        const jobs = jobsWithLostSuccesses(newest);
        const message = [...jobs, jobUid].slice(-jobsMax).join('\n');
        return jobs.includes(jobUid) ? [] : [{ type: lostSuccessesType, status: 'True', reason: 'Deleted', message }];
      },
      { keepsDecision: true },
    );
    return this.#unlessRefused(group, writing);
  }

  #report(group: PodGroup, condition: Condition): Promise<void> {
    const writing = this.#write(group, ({ status }) => {
      const old = status?.conditions?.find(({ type }) => type === scheduledType);
      const isKnown = old?.status === 'True' || (old?.status === condition.status && old.message === condition.message);
      return isKnown ? [] : [condition];
    });
    return this.#unlessRefused(group, writing);
  }

  async #unlessRefused(group: PodGroup, writing: Promise<void>): Promise<void> {
    try {
      await writing;
    } catch (error) {
      if (isFatal(error) || !isRefusal(error)) throw error;
      this.#input.logger.debug('failed to update the status of a PodGroup', { podGroup: keyOf(group), err: error });
    }
  }

  /** Sets the conditions that `wanted` returns, and by default removes the other conditions of a decision. */
  #write(
    group: PodGroup,
    wanted: (newest: PodGroup) => readonly Condition[],
    { keepsDecision = false } = {},
  ): Promise<void> {
    const { namespace, name, uid, generation: observedGeneration } = group.metadata;
    const { clock, signal } = this.#input;
    return this.#writes.add(keyOf(group), async () => {
      const newest = this.newest(group);
      const set = wanted(newest).map((one) => ({
        ...one,
        observedGeneration,
        lastTransitionTime: timestamp(clock.wallMs()),
      }));
      const stale = decisionConditions(newest).filter(
        ({ type }) => !keepsDecision && !set.some((one) => one.type === type),
      );
      const conditions = [...set, ...stale.map(({ type }) => ({ type, $patch: 'delete' }))];
      if (conditions.length === 0) return;
      const patch = {
        type: 'application/strategic-merge-patch+json',
        body: { metadata: { uid }, status: { conditions } },
      } as const;
      const write = () =>
        this.#client.resource(podGroups).patch({ namespace, name }, patch, { subresource: 'status', signal });
      this.#written.set(keyOf(group), await untilAnswered(write, this.#input));
    });
  }
}
