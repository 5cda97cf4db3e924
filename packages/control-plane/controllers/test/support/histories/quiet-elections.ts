/**
 * Leader elections for tests that need no periodic keep-alives. Leases have a practically infinite TTL, so advancing
 * the clock through idle minutes is cheap. Two effects of a short lease are still simulated with realistic timing: a
 * dead manager's lease expires, and a deposed manager finds out that it has lost the lease.
 */
import type { MemoryServer, Transport } from '@flotilla/api-client';
import { type AsyncQueue, type Clock, type Randomness, createAsyncQueue } from '@flotilla/base';

export const endlessTtlSeconds = 1_000_000_000;
/** The TTL of the simulated lease, in milliseconds. A real holder would renew it after every third of this time. */
export const leaseTtlMs = 30_000;

export interface QuietElections {
  /**
   * Returns the election service for one controller manager. If the manager is dead, its lease is not revoked
   * immediately but expires later.
   */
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
