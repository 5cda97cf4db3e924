/**
 * Implements the `etcdserverpb.Lease` service. Grants and revocations go through the Raft log. Renewals and
 * time-to-live requests are answered by the leader.
 */
import type { Clock, Randomness } from '@flotilla/base';
import {
  checkLeaseGrant,
  completeLeaseGrant,
  minLeaseTtlSeconds,
  rejectedLeaseKeys,
  toRpcError,
  withHeader,
} from '@flotilla/mvcc';
import {
  type CallContext,
  Encoded,
  type Handlers,
  etcdserverpb,
  fromId,
  type leaseService,
  pushStreamHandler,
  toId,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { createAnswerer } from './answers.ts';
import { endWithoutLeader, requireLeader } from './require-leader.ts';
import { createHeaderEncoder, createHeaderMaker, requireAnswer } from './response-header.ts';

export function leaseHandlers(
  member: Member,
  { clock, randomness }: { readonly clock: Clock; readonly randomness: Randomness },
): Handlers<typeof leaseService> {
  const header = createHeaderMaker(member);
  const encodedHeader = createHeaderEncoder(member);
  const answer = createAnswerer(member);
  const { electionTicks, heartbeatMs } = member.settings;
  const minTtlSeconds = minLeaseTtlSeconds({ electionTicks, heartbeatMs });

  /** A renewal needs write access to all keys of the lease, like a revocation. */
  async function checkRenewal(id: bigint, context: CallContext): Promise<void> {
    const caller = await member.authentication.callerOf(context);
    const { auth, leases } = member.machine.store;
    if (!auth.enabled) return;
    const rejected = caller ? rejectedLeaseKeys({ auth, leases, caller }, id, 'write') : 'userNameEmpty';
    if (rejected) throw toRpcError(rejected);
  }

  async function keepAlive(id: bigint, context: CallContext): Promise<Encoded> {
    // Build the response header before renewing the lease, so that its revision is never later than the renewal.
    const before = encodedHeader(member.machine.store.revision);
    if (member.authentication.state.enabled) await checkRenewal(id, context);
    const { ttlSeconds } = await member.leases.renew(id, context);
    const rest = etcdserverpb.LeaseKeepAliveResponse.encode({ ID: fromId(id), TTL: ttlSeconds }).finish();
    return new Encoded(withHeader(before, rest));
  }

  return {
    async LeaseGrant(request, context) {
      requireLeader(member, context);
      const error = checkLeaseGrant(request);
      if (error) throw toRpcError(error.code);
      const isTaken = (id: bigint): boolean => member.machine.store.leases.get(id) !== undefined;
      const complete = completeLeaseGrant(request, { minTtlSeconds, randomness, isTaken });
      const body = etcdserverpb.LeaseGrantRequest.encode(complete).finish();
      const { response, revision } = requireAnswer(await member.proposals.submit('leaseGrant', body));
      return { ...response, header: header(revision) };
    },
    async LeaseRevoke(_request, context) {
      requireLeader(member, context);
      const caller = await member.authentication.callerOf(context);
      const outcome = await member.proposals.submit('leaseRevoke', context.requestBytes, caller);
      return { header: header(requireAnswer(outcome).revision) };
    },
    LeaseKeepAlive: pushStreamHandler(async (requests, sink, context) => {
      requireLeader(member, context);
      const stopWaiting = endWithoutLeader({ member, clock }, context, () => sink.end(toRpcError('noLeader')));
      try {
        for await (const request of requests) {
          const answer = await keepAlive(toId(request.ID), context);
          // Apply backpressure: process no more renewals while the client is not reading the responses.
          if (!sink.write(answer)) await sink.drained();
        }
        sink.end();
      } finally {
        stopWaiting();
      }
    }),
    async LeaseTimeToLive(request, context) {
      requireLeader(member, context);
      const id = toId(request.ID);
      const { ttlSeconds, grantedTtlSeconds } = await member.leases.timeToLive(id, context);
      const fields = { ID: request.ID, TTL: ttlSeconds, grantedTTL: grantedTtlSeconds };
      if (!request.keys || ttlSeconds < 0) return { header: header(member.machine.store.revision), ...fields };
      await member.reads.confirm();
      const caller = await member.authentication.callerOf(context);
      return await answer(member.machine.store.readLeaseKeys(id, fields, caller), { context, purpose: 'read' });
    },
    async LeaseLeases(_request, context) {
      requireLeader(member, context);
      const caller = await member.authentication.callerOf(context);
      const { store, lessor } = member.machine;
      return await answer(store.readLeaseList(lessor.expiryMs, caller), { context, purpose: 'read' });
    },
  };
}
