/**
 * Provides store leases for kinds whose objects expire, such as Events. As in kube-apiserver, objects that are written
 * at about the same time share one lease. A lease is reused for a limited time or number of objects, and its TTL is
 * extended by that reuse time.
 */
import type { Clock } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';

/** Maximum number of objects that are attached to one lease. */
const objectsPerLease = 1_000;

export interface SharedLeases {
  /** Returns the id of a lease that expires no sooner than `ttlSeconds` from now. */
  take(ttlSeconds: number): Promise<bigint>;
}

interface Shared {
  readonly id: Promise<bigint>;
  readonly untilMs: number;
  objects: number;
}

export function sharedLeases(client: EtcdClient, clock: Clock): SharedLeases {
  const byTtl = new Map<number, Shared>();

  const grant = (ttlSeconds: number): Shared => {
    const reuseSeconds = Math.max(1, Math.min(60, Math.floor(ttlSeconds * 0.05)));
    const id = client.lease.grant({ ttlSeconds: ttlSeconds + reuseSeconds }).then((granted) => granted.id);
    const shared: Shared = { id, untilMs: clock.monotonicMs() + reuseSeconds * 1_000, objects: 0 };
    byTtl.set(ttlSeconds, shared);
    // Forget a failed grant so that the next writer requests a new lease. The writers that are already waiting receive
    // the error.
    id.catch(() => byTtl.delete(ttlSeconds));
    return shared;
  };

  return {
    take(ttlSeconds) {
      const present = byTtl.get(ttlSeconds);
      const usable = present && clock.monotonicMs() < present.untilMs && present.objects < objectsPerLease;
      const shared = usable ? present : grant(ttlSeconds);
      shared.objects++;
      return shared.id;
    },
  };
}
