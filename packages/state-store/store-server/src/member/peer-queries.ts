/**
 * Dispatches the queries that members send each other outside of Raft. The `kind` field of a query selects its handler.
 */
import type { NodeId } from '@flotilla/raft';
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeValue } from '../transport/frame.ts';
import type { CorruptionChecks } from '../corruption/corruption-checks.ts';
import type { Departure } from '../driver/departure.ts';
import type { Leases } from '../driver/leases.ts';
import type { Reconfiguration } from '../driver/reconfiguration.ts';
import type { PeerList } from '../driver/peer-list.ts';

export interface Answering {
  readonly leases: Leases;
  readonly reconfiguration: Reconfiguration;
  readonly departure: Departure;
  readonly corruption: CorruptionChecks;
  readonly peerList: PeerList;
}

export async function answerQuery(
  { leases, reconfiguration, departure, corruption, peerList }: Answering,
  { from, question }: { readonly from: NodeId; readonly question: Uint8Array },
): Promise<Uint8Array> {
  const kind = kindOf(question);
  if (kind === 'isRemoved') return departure.answer(from);
  // Any query other than `isRemoved` is rejected if the sender is not a known member. Valid queries to the leader are
  // unaffected, because a leader knows all members.
  if (peerList.isStranger(from)) {
    throw new RpcError(StatusCode.FAILED_PRECONDITION, `unknown member ${from.toString(16)}`);
  }
  if (kind === 'confChange') return reconfiguration.answer(question);
  return await (corruption.answer(question) ?? leases.answer(question));
}

/**
 * Returns the `kind` field of an encoded peer query.
 * @throws RpcError if the query is malformed.
 */
function kindOf(question: Uint8Array): unknown {
  try {
    return decodeValue(question)['kind'];
  } catch (error) {
    throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed peer query', { cause: error });
  }
}
