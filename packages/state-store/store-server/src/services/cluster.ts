/** Implements the `etcdserverpb.Cluster` service, which lists, adds, removes, updates and promotes members. */
import type { Clock } from '@flotilla/base';
import { type StoreErrorCode, encodeMemberAdd, toRpcError } from '@flotilla/mvcc';
import { type Handlers, type clusterService, etcdserverpb, fromUnsignedId, toId } from '@flotilla/wire';
import { addedMemberId, byId } from '../cluster/membership.ts';
import { urlProblem } from '../cluster/urls.ts';
import type { Member } from '../member/member.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderMaker, requireAnswer } from './response-header.ts';

export function clusterHandlers(
  member: Member,
  { clock }: { readonly clock: Pick<Clock, 'wallMs'> },
): Handlers<typeof clusterService> {
  const header = createHeaderMaker(member);
  const { reconfiguration } = member;
  return {
    async MemberAdd(request, context) {
      requireLeader(member, context);
      const added = await addMember(member, request, clock);
      return { header: header(0), member: added, members: listMembers(member) };
    },
    async MemberRemove(request, context) {
      requireLeader(member, context);
      await removeMember(member, idOf(request));
      return { header: header(0), members: listMembers(member) };
    },
    async MemberUpdate(request, context) {
      requireLeader(member, context);
      const id = idOf(request);
      const peerURLs = [
        ...checkedUrls(request.peerURLs, isMember(member, id) ? 'invalidMemberUrls' : 'memberNotFound'),
      ];
      const body = etcdserverpb.MemberUpdateRequest.encode({ ID: request.ID, peerURLs }).finish();
      const change = { type: 'update', id } as const;
      requireAnswer(await reconfiguration.submit({ type: 'memberUpdate', body, member: change }));
      return { header: header(0), members: listMembers(member) };
    },
    async MemberPromote(request, context) {
      requireLeader(member, context);
      await promoteMember(member, idOf(request));
      return { header: header(0), members: listMembers(member) };
    },
    async MemberList(request, context) {
      requireLeader(member, context);
      if (request.linearizable) await member.reads.confirm();
      return { header: header(0), members: listMembers(member) };
    },
  };
}

/** Returns the new member. Like the next two functions, it throws an RpcError if the change is rejected or times out. */
export async function addMember(
  { reconfiguration, rules, settings }: Member,
  { peerURLs, isLearner }: { readonly peerURLs: readonly string[]; readonly isLearner: boolean },
  clock: Pick<Clock, 'wallMs'>,
): Promise<etcdserverpb.Member.$Properties> {
  const peerUrls = checkedUrls(peerURLs);
  const rejected = await rules.rejectedAdd({ isLearner });
  if (rejected) throw toRpcError(rejected);
  const id = addedMemberId(peerUrls, clock.wallMs());
  const body = encodeMemberAdd({ id, peerUrls, isLearner, maxLearners: settings.maxLearners });
  const change = { type: isLearner ? 'learner' : 'voter', id } as const;
  requireAnswer(await reconfiguration.submit({ type: 'memberAdd', body, member: change }));
  return { ID: fromUnsignedId(id), peerURLs: [...peerUrls], isLearner };
}

export async function removeMember({ reconfiguration, rules }: Member, id: bigint): Promise<void> {
  const rejected = await rules.rejectedRemoval(id);
  if (rejected) throw toRpcError(rejected);
  const body = etcdserverpb.MemberRemoveRequest.encode({ ID: fromUnsignedId(id) }).finish();
  requireAnswer(await reconfiguration.submit({ type: 'memberRemove', body, member: { type: 'remove', id } }));
}

export async function promoteMember({ reconfiguration }: Member, id: bigint): Promise<void> {
  const body = etcdserverpb.MemberPromoteRequest.encode({ ID: fromUnsignedId(id) }).finish();
  requireAnswer(await reconfiguration.submit({ type: 'memberPromote', body, member: { type: 'voter', id } }));
}

function idOf({ ID }: { readonly ID: Parameters<typeof toId>[0] }): bigint {
  return BigInt.asUintN(64, toId(ID));
}

function isMember({ machine }: Member, id: bigint): boolean {
  return machine.store.membership.members.has(id);
}

/**
 * Validates a member's peer URLs, and returns them sorted.
 * @throws RpcError with the error code given in the `rejected` parameter, if the list is empty or a URL is invalid
 */
function checkedUrls(urls: readonly string[], rejected: StoreErrorCode = 'invalidMemberUrls'): readonly string[] {
  const checked = urls.map((url) => url.trim());
  // A trailing slash is rejected because member ids are computed from the URLs, so each address must have only one
  // spelling.
  const isGood = checked.every((url) => urlProblem(url) === undefined && !url.endsWith('/'));
  if (checked.length === 0 || !isGood) throw toRpcError(rejected);
  return checked.sort();
}

/** Lists the members, sorted by id. A member that never started has neither name nor client URLs. */
function listMembers({ machine }: Member): etcdserverpb.Member.$Properties[] {
  return [...machine.store.membership.members]
    .sort(([a], [b]) => byId(a, b))
    .map(([id, { name, peerUrls, clientUrls, isLearner }]) => ({
      ID: fromUnsignedId(id),
      name,
      peerURLs: [...peerUrls],
      clientURLs: [...clientUrls],
      isLearner,
    }));
}
