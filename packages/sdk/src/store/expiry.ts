/**
 * Provides the leases of keys that have a time to live. Keys with the same long TTL share a lease for a while. Otherwise,
 * a key that is written often would leave thousands of empty leases, each of which lasts for the whole TTL.
 */
import type { Cancelable } from './api.ts';
import { type Connection, perConnection } from './connection.ts';

interface SharedLease {
  readonly id: bigint;
  readonly untilMs: number;
  uses: number;
}

/** A lease is shared for this fraction of the TTL, and lasts that much longer than the TTL. */
const sharedFraction = 0.05;
const maxSharedSeconds = 60;
/** All keys of a lease are deleted in one step, which must stay short. */
const maxUses = 100;
const maxSharedLeases = 64;

const sharedLeases = perConnection(() => new Map<number, SharedLease>());

export async function expiringLease(connection: Connection, ttlSeconds: number, options?: Cancelable): Promise<bigint> {
  const leases = sharedLeases(connection);
  const nowMs = connection.clock.monotonicMs();
  const shared = leases.get(ttlSeconds);
  if (shared && nowMs < shared.untilMs && shared.uses++ < maxUses) return shared.id;
  const sharedSeconds = Math.min(maxSharedSeconds, Math.floor(ttlSeconds * sharedFraction));
  const request = { ttlSeconds: ttlSeconds + sharedSeconds };
  const { id } = await connection.etcd.lease.grant(request, { ...options, isRepeatable: true });
  if (leases.size >= maxSharedLeases) leases.clear();
  leases.set(ttlSeconds, { id, untilMs: nowMs + sharedSeconds * 1000, uses: 1 });
  return id;
}

/** Stops sharing leases, after the store has reported that one is gone. */
export function forgetExpiringLeases(connection: Connection): void {
  sharedLeases(connection).clear();
}
