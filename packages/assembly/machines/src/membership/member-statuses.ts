/**
 * Queries each store member for its status, at the member's own client URL. A connection is reused for as long as its
 * member is still queried and responds.
 */
import type { StoreTlsFiles } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import type { EtcdClient, Member, MemberStatus } from '@flotilla/store-client';

export interface MemberStatuses {
  /** Returns the status of each member, or undefined for a member that does not respond. Calls must not overlap. */
  ask(members: readonly Member[], signal: AbortSignal): Promise<readonly (MemberStatus | undefined)[]>;
  close(): void;
}

const timeoutMs = 3_000;

export function openMemberStatuses(tls: StoreTlsFiles | undefined): MemberStatuses {
  const clients = new Map<string, EtcdClient>();
  const keyOf = ({ clientUrls }: Member): string => clientUrls.join();
  const keepOnly = (members: readonly Member[]): void => {
    for (const [key, client] of clients) {
      if (members.some((member) => keyOf(member) === key)) continue;
      client.close();
      clients.delete(key);
    }
  };
  const statusOf = async (member: Member, signal: AbortSignal): Promise<MemberStatus> => {
    const client = clients.get(keyOf(member)) ?? openStoreClient({ endpoints: member.clientUrls, tls });
    clients.set(keyOf(member), client);
    return await client.maintenance.status(undefined, { signal, timeoutMs });
  };
  return {
    async ask(members, signal) {
      const answers = await Promise.allSettled(members.map((member) => statusOf(member, signal)));
      keepOnly(members.filter((_, i) => answers[i]?.status === 'fulfilled'));
      return answers.map((answer) => (answer.status === 'fulfilled' ? answer.value : undefined));
    },
    close: () => keepOnly([]),
  };
}
