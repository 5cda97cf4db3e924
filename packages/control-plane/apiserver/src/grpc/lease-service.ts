/**
 * `flotilla.v1.Lease`: etcd's lease API, implemented on the store's leases. A lease belongs to the identity that
 * granted it. The owner is recorded in the store, so that any API server can check it.
 */
import { type EtcdClient, type ResponseHeader, prefixRange } from '@flotilla/store-client';
import {
  type CallContext,
  type Handlers,
  RpcError,
  StatusCode,
  clampInteger,
  type etcdserverpb,
  type flotillaLeaseService,
  fromId,
  fromUnsignedId,
  toId,
} from '@flotilla/wire';
import { OperatingError } from '@flotilla/base';
import { electionsPath } from '../request/attributes.ts';
import { electionIdentity } from '../request/user.ts';
import type { FilteredCalls } from './filtered-calls.ts';
import type { ElectionMonitor } from '../elections/election-monitor.ts';
import { leaseHex, leaseOwnerKey, grantsPrefix } from '../elections/keys.ts';
import { maxPerUser, maxTtlSeconds, sharedPrefix, tooMany } from '../elections/limits.ts';

export function leaseHandlers(
  client: EtcdClient,
  calls: FilteredCalls,
  monitor: ElectionMonitor,
): Handlers<typeof flotillaLeaseService> {
  const permission = { verb: 'lease', path: electionsPath };
  return {
    LeaseGrant: (request, context) =>
      calls.unary(context, permission, (requester) =>
        storeCall(() => grant(client, request, electionIdentity(requester))),
      ),

    LeaseRevoke: (request, context) =>
      calls.unary(context, permission, async (requester) => {
        const id = toId(request.ID);
        const header = await checkOwner(client, id, electionIdentity(requester), context);
        await storeCall(() => client.lease.revoke(id, storeCallLimits(context)));
        return { header: toWireHeader(header) };
      }),

    LeaseKeepAlive: (requests, context) =>
      calls.stream(context, permission, async function* (requester) {
        // The leases whose ownership this stream has verified. One check is enough, because a lease's owner never
        // changes and its id is not reused while the stream is open.
        const own = new Map<bigint, ReturnType<ElectionMonitor['noteStream']>>();
        try {
          for await (const request of requests) {
            const id = toId(request.ID);
            if (!own.has(id) && (await ownsLease(client, id, electionIdentity(requester), context)))
              own.set(id, monitor.noteStream(id));
            // No user can have more than `maxPerUser` live leases, so if `own` has more entries than that, some of
            // those leases have expired. Forget the oldest entry. If that lease is still alive, its next renewal adds
            // it again.
            for (const [oldest, noteEnd] of own) {
              if (own.size <= maxPerUser) break;
              own.delete(oldest);
              noteEnd({ isBroken: false });
            }
            yield own.has(id) ? await renew(client, id, context) : { ID: request.ID, TTL: 0 };
          }
        } finally {
          for (const noteEnd of own.values()) noteEnd({ isBroken: context.signal.aborted });
        }
      }),

    LeaseTimeToLive: (request, context) =>
      calls.unary(context, permission, async (requester) => {
        const id = toId(request.ID);
        await checkOwner(client, id, electionIdentity(requester), context);
        const lease = await storeCall(() =>
          client.lease.timeToLive(id, { ...storeCallLimits(context), keys: request.keys }),
        );
        return {
          header: toWireHeader(lease.header),
          ID: request.ID,
          TTL: lease.ttlSeconds,
          grantedTTL: lease.grantedTtlSeconds,
          keys: [...lease.keys],
        };
      }),
  };
}

/**
 * Grants a lease and records its owner. It ignores the caller's cancellation, because stopping halfway could leave a
 * lease that is not counted against the per-user limit on leases.
 * @throws RpcError RESOURCE_EXHAUSTED if the identity has too many leases.
 */
async function grant(
  client: EtcdClient,
  request: etcdserverpb.ILeaseGrantRequest,
  identity: string,
): Promise<etcdserverpb.ILeaseGrantResponse> {
  const counted = { ...prefixRange(sharedPrefix(identity, grantsPrefix)), countOnly: true };
  if ((await client.kv.range(counted)).count >= maxPerUser) throw tooMany('leases', identity);
  const wanted = { ttlSeconds: Math.min(clampInteger(request.TTL), maxTtlSeconds), id: toId(request.ID) };
  const { header, id: lease, ttlSeconds } = await client.lease.grant(wanted);
  // Count the user's leases again inside the transaction, because concurrent calls may all have passed the limit check
  // above.
  const { responses } = await client.kv.txn({
    success: [
      { type: 'range', ...counted },
      { type: 'put', key: leaseOwnerKey(leaseHex(lease)), value: identity, lease },
      { type: 'put', key: grantsPrefix(identity) + leaseHex(lease), lease },
    ],
  });
  if (responses[0]?.type === 'range' && responses[0].count >= maxPerUser) {
    await client.lease.revoke(lease);
    throw tooMany('leases', identity);
  }
  return { header: toWireHeader(header), ID: fromId(lease), TTL: ttlSeconds };
}

async function renew(
  client: EtcdClient,
  id: bigint,
  context: CallContext,
): Promise<etcdserverpb.ILeaseKeepAliveResponse> {
  const { header, ttlSeconds } = await storeCall(() => client.lease.keepAliveOnce(id, storeCallLimits(context)));
  return { header: toWireHeader(header), ID: fromId(id), TTL: ttlSeconds };
}

/**
 * Returns true if the identity owns the lease, and false if the lease does not exist.
 * @throws RpcError PERMISSION_DENIED if another identity owns the lease.
 */
async function ownsLease(client: EtcdClient, id: bigint, identity: string, context: CallContext): Promise<boolean> {
  try {
    await checkOwner(client, id, identity, context);
    return true;
  } catch (error) {
    if (error instanceof RpcError && error.status === StatusCode.NOT_FOUND) return false;
    throw error;
  }
}

/**
 * Checks that the identity owns the lease, and returns the store's response header.
 * @throws RpcError NOT_FOUND if the lease does not exist or was not granted through this API, or PERMISSION_DENIED if
 *   another identity owns it.
 */
export async function checkOwner(
  client: EtcdClient,
  id: bigint,
  identity: string,
  context: CallContext,
): Promise<ResponseHeader> {
  const key = leaseOwnerKey(leaseHex(id));
  const { header, kvs } = await storeCall(() => client.kv.range({ key }, storeCallLimits(context)));
  const owner = kvs[0];
  if (!owner) throw new RpcError(StatusCode.NOT_FOUND, 'etcdserver: requested lease not found');
  if (Buffer.from(owner.value).toString() === identity) return header;
  throw new RpcError(StatusCode.PERMISSION_DENIED, 'flotilla: the lease belongs to another identity');
}

export function storeCallLimits(context: CallContext): { readonly signal: AbortSignal } {
  return { signal: context.signal };
}

export function toWireHeader(header: ResponseHeader): etcdserverpb.IResponseHeader {
  return {
    cluster_id: fromUnsignedId(header.clusterId),
    member_id: fromUnsignedId(header.memberId),
    revision: header.revision,
    raft_term: header.raftTerm,
  };
}

/** Runs a call on the store. Its errors become RpcErrors with the store's own code and message. */
export async function storeCall<T>(call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    throw rpcErrorOf(error);
  }
}

function rpcErrorOf(error: unknown): unknown {
  if (!(error instanceof OperatingError)) return error;
  const status = error.cause instanceof RpcError ? error.cause.status : StatusCode.UNAVAILABLE;
  const message = error.cause instanceof RpcError ? error.cause.message : error.message;
  return new RpcError(status, message, { cause: error });
}
