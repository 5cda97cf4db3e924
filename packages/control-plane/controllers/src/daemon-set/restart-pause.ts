/**
 * Delays the replacement of DaemonSet pods that fail repeatedly. The backoff is tracked per node and doubles from 1 s
 * up to 15 min.
 */
import { type DaemonSet, type Pod, isFinished } from '@flotilla/api';
import type { Clock } from '@flotilla/base';

const firstMs = 1000;
const mostMs = 900_000;

export interface RestartPause {
  /**
   * Filters the pods to delete, omitting failed pods whose node is still in backoff. `waitMs` is the time in
   * milliseconds until the first of those backoffs ends.
   */
  restrain(set: DaemonSet, pods: readonly Pod[]): { readonly remove: readonly Pod[]; readonly waitMs: number };
}

export function createRestartPause(clock: Clock): RestartPause {
  const pauses = new Map<string, { readonly untilMs: number; readonly pauseMs: number }>();
  return {
    restrain(set, pods) {
      const nowMs = clock.monotonicMs();
      let waitMs = Infinity;
      const remove = pods.filter((pod) => {
        if (!isFinished(pod) || pod.status?.phase !== 'Failed') return true;
        const key = `${set.metadata.uid} ${set.status?.observedGeneration} ${pod.spec.nodeName}`;
        const last = pauses.get(key);
        if (last && last.untilMs > nowMs) {
          waitMs = Math.min(waitMs, last.untilMs - nowMs);
          return false;
        }
        // The backoff is reset if no pod has failed on the node for 30 minutes.
        const isForgotten = !last || nowMs - last.untilMs > 2 * mostMs;
        const pauseMs = isForgotten ? firstMs : Math.min(mostMs, 2 * last.pauseMs);
        pauses.set(key, { untilMs: nowMs + pauseMs, pauseMs });
        return true;
      });
      for (const [key, { untilMs }] of pauses) if (nowMs - untilMs > 2 * mostMs) pauses.delete(key);
      return { remove, waitMs };
    },
  };
}
