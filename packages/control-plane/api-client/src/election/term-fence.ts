/**
 * Tracks the fence (fencing token) of a leadership term. The token changes when the leader wins the election again
 * after its lease has expired. The states are:
 *
 *   valid --suspend--> suspended --resume--> valid
 *     +-----end----> ended <--end--+
 */
import type { Clock } from '@flotilla/base';
import type { RenewableFence } from '../transport/renewable-fence.ts';
import type { Fence } from '../transport/transport.ts';

export interface TermFence {
  /** The fencing token that the term's client sends with its writes. */
  readonly fence: RenewableFence;
  /** Resolves when the server rejects a write that carries the current fencing token. */
  untilRejected(): Promise<void>;
  /** Pauses the term's writes until `resume` or `end` is called. */
  suspend(): void;
  resume(fence: Fence): void;
  /** Ends the term. Any writes that `suspend` had paused now fail. */
  end(): void;
}

export function createTermFence(election: string, first: Fence, clock: Clock): TermFence {
  let state: 'valid' | 'suspended' | 'ended' = 'valid';
  let newest = first;
  let resumedMs = -Infinity;
  let onRejected = (): void => undefined;
  const waiting: ((fence: Fence | undefined) => void)[] = [];
  const wake = (fence: Fence | undefined): void => waiting.splice(0).forEach((resolve) => resolve(fence));

  const fence: RenewableFence = {
    election,
    get key() {
      return newest.key;
    },
    get createRevision() {
      return newest.createRevision;
    },
    current: () => (state === 'suspended' ? undefined : newest),
    next(rejected) {
      if (state === 'ended') return Promise.resolve(undefined);
      if (state === 'valid' && rejected !== newest) return Promise.resolve(newest);
      onRejected();
      return new Promise((resolve) => waiting.push(resolve));
    },
    uninterruptedMs: () => (state === 'valid' ? clock.monotonicMs() - resumedMs : 0),
  };

  return {
    fence,
    untilRejected: () => new Promise((resolve) => (onRejected = resolve)),
    suspend: () => void (state = 'suspended'),
    resume(renewed) {
      [state, newest, resumedMs] = ['valid', renewed, clock.monotonicMs()];
      wake(renewed);
    },
    end() {
      state = 'ended';
      wake(undefined);
    },
  };
}
