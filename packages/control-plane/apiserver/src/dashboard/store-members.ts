/** Collects the status of each store member for the dashboard. */
import type { StoreMember, StoreMembers } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import type { EtcdClient, MemberStatus } from '@flotilla/store-client';

/** Timeout for a member's status request. A member that does not respond in time is shown as down. */
const timeoutMs = 2_000;

export async function storeMembers(client: EtcdClient, signal: AbortSignal): Promise<StoreMembers> {
  const limits = { timeoutMs, signal };
  const [list, ...answers] = await Promise.allSettled([
    client.cluster.memberList({ ...limits, linearizable: false }),
    ...client.endpoints.map((endpoint) => client.maintenance.status(endpoint, limits)),
  ]);
  const known = list.status === 'fulfilled' ? list.value : [];
  const statuses = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []));
  const committed = Math.max(...statuses.map(({ raftIndex }) => raftIndex));
  const members = answers.map((answer, index): StoreMember => {
    const endpoint = client.endpoints[index] ?? '';
    if (answer.status === 'rejected') {
      const name = known.find(({ clientUrls }) => clientUrls.some((url) => url.endsWith(endpoint)))?.name ?? '';
      return { name, endpoint, role: 'down', problem: errorMessageOf(answer.reason) };
    }
    const { header, raftTerm, raftAppliedIndex, errors } = answer.value;
    return {
      name: known.find(({ id }) => id === header.memberId)?.name ?? '',
      endpoint,
      role: roleOf(answer.value),
      term: raftTerm,
      lagEntries: Math.max(0, committed - raftAppliedIndex),
      ...(errors.length > 0 && { problem: errors.join('; ') }),
    };
  });
  return { revision: Math.max(0, ...statuses.map(({ header }) => header.revision)), members };
}

function roleOf({ header, leader, isLearner }: MemberStatus): StoreMember['role'] {
  if (leader === 0n) return 'no leader';
  if (leader === header.memberId) return 'leader';
  return isLearner ? 'learner' : 'follower';
}
