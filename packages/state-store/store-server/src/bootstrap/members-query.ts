/**
 * Queries another member's peer port for the members of its cluster. A member uses this when it is about to join and
 * has no id yet.
 */
import { connectService } from '@flotilla/wire';
import type { KnownCluster } from './joining.ts';
import { urlToAddress } from '../cluster/urls.ts';
import type { CallerTls } from '../tls/caller-tls.ts';
import { decodeValue } from '../transport/frame.ts';
import { PeerDialer } from '../transport/peer-dialer.ts';
import { peerService } from '../transport/peer-service.ts';

/** Timeout of the query in milliseconds. A member that does not respond in time is treated as unreachable. */
const timeoutMs = 5000;

/**
 * Returns the cluster id and the members, as reported by the member at `peerUrl`.
 * @param tls required for an https URL
 * @throws Error if the peer is unreachable or its response is malformed.
 */
export async function askMembers(peerUrl: string, tls: CallerTls | undefined): Promise<KnownCluster> {
  const channel = new PeerDialer(urlToAddress(peerUrl), tls).openChannel();
  try {
    const answer = await connectService(channel, peerService).Members(new Uint8Array(0), { timeoutMs });
    const { from, clusterId, members, isChanging } = decodeValue(answer);
    if (!Array.isArray(members)) throw new Error('the response lists no members');
    return {
      from: idOf(from),
      clusterId: idOf(clusterId),
      members: members.map(memberOf),
      isChanging: isChanging === true,
    };
  } finally {
    channel.close();
  }
}

function memberOf(value: unknown): KnownCluster['members'][number] {
  const { id, name, peerUrls, isLearner } = value as Readonly<Record<string, unknown>>;
  if (typeof name !== 'string' || !Array.isArray(peerUrls))
    throw new Error('the response lists a member without a name or peer URLs');
  return { id: idOf(id), name, peerUrls: peerUrls.map(String), isLearner: isLearner === true };
}

function idOf(value: unknown): bigint {
  if (typeof value !== 'string' || !/^[0-9a-f]{1,16}$/.test(value))
    throw new Error('the response contains a malformed id');
  return BigInt(`0x${value}`);
}
