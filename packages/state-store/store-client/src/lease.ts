/**
 * Implements the client's Lease calls. Each renewal opens its own short keep-alive stream, with one request and one
 * response, on the endpoint currently in use.
 */
import { type Clock, OperatingError } from '@flotilla/base';
import { type CallOptions, fromId, toId, toSafeInteger } from '@flotilla/wire';
import type { Caller } from './caller.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { toResponseHeader } from './header.ts';
import { requireSafeInteger } from './kv-requests.ts';
import { startLeaseKeeper } from './lease-keeper.ts';
import type { Lease, LeaseRenewal } from './lease-shapes.ts';

export function createLease(parts: { caller: Caller; endpoints: Endpoints; clock: Clock }): Lease {
  const { caller, endpoints, clock } = parts;
  const lease: Lease = {
    async grant(request, limits) {
      const wire = { TTL: requireSafeInteger(request.ttlSeconds), ID: fromId(request.id ?? 0n) };
      const response = await caller.call({
        repeatable: false,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.lease.LeaseGrant(wire, options),
      });
      return {
        header: toResponseHeader(response.header),
        id: toId(response.ID),
        ttlSeconds: toSafeInteger(response.TTL),
      };
    },
    async revoke(id, limits) {
      await caller.call({
        repeatable: false,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.lease.LeaseRevoke({ ID: fromId(id) }, options),
      });
    },
    async timeToLive(id, options) {
      const response = await caller.call({
        repeatable: true,
        needsLeader: true,
        limits: options,
        attempt: (endpoint, callOptions) =>
          endpoint.lease.LeaseTimeToLive({ ID: fromId(id), keys: options?.keys ?? null }, callOptions),
      });
      return {
        header: toResponseHeader(response.header),
        id: toId(response.ID),
        ttlSeconds: toSafeInteger(response.TTL),
        grantedTtlSeconds: toSafeInteger(response.grantedTTL),
        keys: response.keys ?? [],
      };
    },
    async list(limits) {
      const response = await caller.call({
        repeatable: true,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => endpoint.lease.LeaseLeases({}, options),
      });
      return (response.leases ?? []).map(({ ID }) => toId(ID));
    },
    keepAliveOnce: (id, limits) =>
      // A renewal is idempotent, so it is safe to repeat.
      caller.call({
        repeatable: true,
        needsLeader: true,
        limits,
        attempt: (endpoint, options) => renew(endpoint, id, options),
      }),
    keepAlive: (id, options = {}) =>
      startLeaseKeeper({ id, clock, options, closed: endpoints.closed, renew: lease.keepAliveOnce }),
  };
  return lease;
}

/**
 * Sends one renewal on a new keep-alive stream. It reads the stream to its end, because canceling a call costs both
 * sides more than receiving its last frame.
 */
async function renew(endpoint: Endpoint, id: bigint, options: CallOptions): Promise<LeaseRenewal> {
  let renewal: LeaseRenewal | undefined;
  for await (const response of endpoint.lease.LeaseKeepAlive(single({ ID: fromId(id) }), options)) {
    renewal ??= { header: toResponseHeader(response.header), ttlSeconds: toSafeInteger(response.TTL) };
  }
  if (renewal) return renewal;
  throw new OperatingError('ETCD_PROTOCOL', 'the server closed a keep-alive stream without a response');
}

async function* single<T>(item: T): AsyncGenerator<T, void> {
  yield item;
}
