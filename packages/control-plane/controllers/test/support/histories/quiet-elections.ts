/**
 * Elections without idle heartbeats. Leases are granted for ever, so that minutes of rest cost nothing. The two things that a short lease
 * does happen all the same, at the times at which they would: the lease of a dead manager runs out, and a deposed manager is told so.
 */
import type { MemoryServer, Transport } from '@flotilla/api-client';
import { type AsyncQueue, type Clock, type Randomness, createAsyncQueue } from '@flotilla/base';

export const endlessTtlSeconds = 1_000_000_000;
/** The life of the lease that is imitated. Its holder would renew it after each third. */
export const leaseTtlMs = 30_000;

export interface QuietElections {
  /** The elections as one manager sees them. A manager that is dead gives no lease back. */
  serviceFor(manager: { isDead(): boolean }): NonNullable<Transport['elections']>;
  deposeLeader(name: string): void;
}

export function createQuietElections(
  elections: MemoryServer['elections'],
  { clock, randomness }: { readonly clock: Clock; readonly randomness: Randomness },
): QuietElections {
  const keepAlives: AsyncQueue<null>[] = [];
  const partOfPeriodMs = (): number => (randomness.next() * leaseTtlMs) / 3;
  return {
    serviceFor: (manager) => ({
      ...elections,
      keepAlive(lease, _ticks, options) {
        const ticks = createAsyncQueue<null>(Infinity);
        keepAlives.push(ticks);
        options.signal?.addEventListener('abort', () => ticks.end());
        return elections.keepAlive(lease, ticks as AsyncIterable<never>, options);
      },
      async revoke(lease, options) {
        if (!manager.isDead()) return await elections.revoke(lease, options);
        clock.after(leaseTtlMs - partOfPeriodMs(), () => void elections.revoke(lease, options));
      },
    }),
    deposeLeader(name) {
      elections.deposeLeader(name);
      clock.after(partOfPeriodMs(), () => keepAlives.forEach((ticks) => ticks.push(null)));
    },
  };
}
