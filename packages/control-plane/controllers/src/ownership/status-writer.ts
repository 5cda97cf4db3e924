/**
 * Writes the status of owners that count replicas, and skips intermediate states when the server is busy.
 *
 * A status is _interim_ when it reports no new generation and no lost pod, and pods are still missing. An interim
 * status waits ten times as long as the last write took, and includes the pods that become ready meanwhile. Every other
 * status is written at once. An example: 15 pods become ready within a second. If a write takes 3 ms, each pod is
 * reported 30 ms late. If a write takes 200 ms, the only status says 15, and is written when the last pod is ready.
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
  /** The owner as the cache shows it. */
  readonly stored: T;
  readonly reported: T;
}

export interface StatusWriter<T extends Counting> {
  /** Whether the cache shows the last status of the key. A status that is written over an old version would be refused. */
  isSeen(key: string): boolean;
  /**
   * A status that has to wait puts its key on the queue again. After a conflict the caller must retry, because it has read an old owner.
   * @returns the owner as it is stored now
   */
  write(report: Report<T>, signal: AbortSignal): Promise<T>;
}

export function createStatusWriter<T extends Counting>(
  { caches, client, clock, queue }: ControllerContext,
  type: Kind<T>,
): StatusWriter<T> {
  const written = createOwnWrites();
  /** A version of an owner → the moment when an interim status may replace it. */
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

/** Whether the owner is new, or its spec has changed since its controller last reported. */
export function isUnobserved({ metadata, status }: Counting): boolean {
  return metadata.generation !== status?.observedGeneration;
}

function changeOf({ stored, reported }: Report<Counting>, name: keyof Counts): number {
  return (reported.status?.[name] ?? 0) - (stored.status?.[name] ?? 0);
}

function isInterim(report: Report<Counting>): boolean {
  const { spec, status } = report.reported;
  const hasLost = changeOf(report, 'readyReplicas') < 0 || changeOf(report, 'availableReplicas') < 0;
  const arePodsMissing = (status?.availableReplicas ?? 0) < (spec.replicas ?? 1);
  return changeOf(report, 'observedGeneration') === 0 && !hasLost && arePodsMissing;
}
