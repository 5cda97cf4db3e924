/** Queries between members, outside of raft's messages. Each names its kind, which selects the handler here. */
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
  // A leader knows all members, so a caller that it does not know may not ask anything.
  if (peerList.isStranger(from)) {
    throw new RpcError(StatusCode.FAILED_PRECONDITION, `unknown member ${from.toString(16)}`);
  }
  if (kind === 'confChange') return reconfiguration.answer(question);
  return await (corruption.answer(question) ?? leases.answer(question));
}

/** @throws RpcError for a malformed query. */
function kindOf(question: Uint8Array): unknown {
  try {
    return decodeValue(question)['kind'];
  } catch (error) {
    throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed peer query', { cause: error });
  }
}
