/** Builds the header of every response: cluster id, member id, Raft term and revision. */
import { type Answer, type Rejection, toRpcError } from '@flotilla/mvcc';
import { etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import type { Member } from '../member/member.ts';

export type ResponseHeader = etcdserverpb.ResponseHeader.$Properties;

/** Returns this member's response header for a revision. */
export type HeaderOf = (revision: number) => ResponseHeader;

export function createHeaderMaker(member: Member): HeaderOf {
  const { clusterId, self } = member.settings.membership;
  const cluster_id = fromUnsignedId(clusterId);
  const member_id = fromUnsignedId(self.id);
  return (revision) => ({ cluster_id, member_id, raft_term: member.raft.term, revision });
}

/**
 * Returns a function that builds this member's response header in encoded form. The cluster and member ids are encoded
 * only once.
 */
export function createHeaderEncoder(member: Member): (revision: number) => Uint8Array {
  const { clusterId, self } = member.settings.membership;
  const ids = { cluster_id: fromUnsignedId(clusterId), member_id: fromUnsignedId(self.id) };
  const start = Uint8Array.from(etcdserverpb.ResponseHeader.encode(ids).finish());
  let last = { revision: -1, term: -1, bytes: start };
  return (revision) => {
    const { term } = member.raft;
    if (last.revision === revision && last.term === term) return last.bytes;
    const rest = etcdserverpb.ResponseHeader.encode({ revision, raft_term: term }).finish();
    const bytes = new Uint8Array(start.length + rest.length);
    bytes.set(start);
    bytes.set(rest, start.length);
    last = { revision, term, bytes };
    return bytes;
  };
}

/**
 * Returns a successful outcome with its response.
 * @throws RpcError if the store rejected the request.
 */
export function requireAnswer<A extends Answer<unknown>>(outcome: A | Rejection): A {
  if (!outcome.ok) throw toRpcError(outcome.error.code);
  return outcome;
}
