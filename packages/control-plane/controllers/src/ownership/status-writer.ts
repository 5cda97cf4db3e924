/**
 * Writes the status of workloads that count replicas, and skips intermediate states when the API server is slow.
 *
 * A status is _interim_ if its observedGeneration is unchanged, its ready and available counts have not dropped, and
 * some replicas are still unavailable. An interim status is delayed by ten times the duration of the last write, so
 * that it also covers the pods that become ready in the meantime. Any other status is written immediately. For example,
 * suppose that 15 pods become ready within a second. If a write takes 3 ms, each pod is reported 30 ms late. If a write
 * takes 200 ms, only one status is written, with all 15 pods, when the last pod is ready.
 */
import { type Kind, type KubeObject, sameWhenStored } from '@flotilla/api';
import { isNotFound, keyOf } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import { createOwnWrites } from './own-writes.ts';

const waitPerWrite = 10;
const waitMaxMs = 3000;

const countNames = ['observedGeneration', 'replicas', 'readyReplicas', 'availableReplicas'] as const;

type Counts = { readonly [Name in (typeof countNames)[number]]?: number | undefined };

interface Counting extends KubeObject {
  readonly spec: { readonly replicas?: number | undefined };
  readonly status?: Counts | undefined;
}

export interface Report<T extends Counting> {
  /** The cached version of the workload, before the status update. */
  readonly stored: T;
  readonly reported: T;
}

export interface StatusWriter<T extends Counting> {
  /**
   * Returns true if the cache already shows the last status written for the key. Until then, another status write would
   * fail with a conflict.
   */
  isSeen(key: string): boolean;
  /**
   * Writes the status if it has changed. A status that only reports progress toward full availability may be postponed,
   * in which case the workload is queued again. After a conflict error the caller must retry, because its copy of the
   * workload is stale.
   * @returns the workload as it is now stored
   */
  write(report: Report<T>, signal: AbortSignal): Promise<T>;
}

export function createStatusWriter<T extends Counting>(
  { caches, client, clock, queue }: ControllerContext,
  type: Kind<T>,
): StatusWriter<T> {
  const written = createOwnWrites();
  /**
   * For each cached version of a workload, the earliest time at which an interim status may be written. An interim
   * status only reports progress toward full availability.
   */
  const dueMs = new WeakMap<T, number>();
  let lastWriteMs = 0;

  const waitMsOf = (stored: T): number => {
    const nowMs = clock.monotonicMs();
    const atMs = dueMs.get(stored) ?? nowMs + Math.min(waitPerWrite * lastWriteMs, waitMaxMs);
    dueMs.set(stored, atMs);
    return atMs - nowMs;
  };
  const send = async (reported: T, signal: AbortSignal): Promise<T> => {
    const startMs = clock.monotonicMs();
    const answer = await client.resource(type).updateStatus(reported, { signal, metadataOnly: true });
    lastWriteMs = clock.monotonicMs() - startMs;
    written.wrote(keyOf(answer), answer);
    return answer;
  };

  return {
    isSeen: (key) => written.areSeen(key, caches.of(type).revision),
    async write({ stored, reported }, signal) {
      const isRecounted = countNames.some((name) => changeOf({ stored, reported }, name) !== 0);
      if (!isRecounted && sameWhenStored(type, reported, stored)) return stored;
      const waitMs = isInterim({ stored, reported }) ? waitMsOf(stored) : 0;
      if (waitMs > 0) {
        queue.addAfter(keyOf(stored), waitMs);
        return stored;
      }
      try {
        return await send(reported, signal);
      } catch (error) {
        if (!isNotFound(error)) throw error;
        return stored;
      }
    },
  };
}

/**
 * Returns true if the workload's `status.observedGeneration` differs from its generation, which means that it is new or
 * its spec has changed.
 */
export function isUnobserved({ metadata, status }: Counting): boolean {
  return metadata.generation !== status?.observedGeneration;
}

function changeOf({ stored, reported }: Report<Counting>, name: keyof Counts): number {
  // A stored `observedGeneration` may be a bigint.
  return (reported.status?.[name] ?? 0) - Number(stored.status?.[name] ?? 0);
}

function isInterim(report: Report<Counting>): boolean {
  const { spec, status } = report.reported;
  const hasLost = changeOf(report, 'readyReplicas') < 0 || changeOf(report, 'availableReplicas') < 0;
  const arePodsMissing = (status?.availableReplicas ?? 0) < (spec.replicas ?? 1);
  return changeOf(report, 'observedGeneration') === 0 && !hasLost && arePodsMissing;
}
