/**
 * This component publishes the status of the store's members. Only the server whose member is the leader publishes it.
 */
import { createTaskGroup, repeat } from '@flotilla/base';
import { type Component, type StoreTlsFiles, requireProvided } from '@flotilla/cluster';
import type { Member, MemberStatus } from '@flotilla/store-client';
import { type MemberStatuses, openMemberStatuses } from '../membership/member-statuses.ts';
import type { StoreAdmin } from '../membership/members.ts';
import { publishStatusReport } from '../trust/objects.ts';
import type { MemberReport } from './reports.ts';

export interface StoreReportOptions {
  readonly tls: StoreTlsFiles | undefined;
}

const periodMs = 10_000;
/**
 * A lag below this number of log entries is reported as 0. The members are not queried at exactly the same time, so
 * under load their applied indexes always differ slightly.
 */
const keepsUpEntries = 100;

export const storeReport: Component<StoreReportOptions> = {
  start({ tls }, context) {
    const { api, etcd } = requireProvided(context.shared.admin, "the administrator's client");
    const [logger, clock] = [context.logger(), context.clock];
    const asking = openMemberStatuses(tls);
    const group = createTaskGroup();
    const { signal } = group;
    const publish = async (): Promise<void> => {
      const { header, leader } = await etcd.maintenance.status(etcd.endpoints[0], { signal });
      if (leader !== header.memberId) return asking.close();
      await publishStatusReport(api, 'members', JSON.stringify(await reportsOf({ etcd, signal }, asking)), signal);
    };
    const warning = { logger, message: "failed to publish the store's status" };
    group.run('store report', () => repeat(publish, { clock, signal, periodMs, initialDelayMs: 1_000, warning }));
    return Promise.resolve({ stopped: group.stopped, close: () => group.close().finally(() => asking.close()) });
  },
};

/** Queries every store member for its status, and returns a report for each. Works without a quorum. */
export function observeMembers(store: StoreAdmin): Promise<readonly MemberReport[]> {
  const asking = openMemberStatuses(store.tls);
  return reportsOf(store, asking).finally(() => asking.close());
}

async function reportsOf(
  { etcd, signal }: Pick<StoreAdmin, 'etcd' | 'signal'>,
  asking: MemberStatuses,
): Promise<readonly MemberReport[]> {
  const members = await etcd.cluster.memberList({ signal, timeoutMs: 3_000 });
  const statuses = await asking.ask(members, signal);
  const furthest = Math.max(...statuses.map((status) => status?.raftAppliedIndex ?? 0));
  return members
    .map((member, i) => reportOf(member, statuses[i], furthest))
    .sort((a, b) => a.name.localeCompare(b.name));
}

function reportOf(
  { name, peerUrls, isLearner }: Member,
  status: MemberStatus | undefined,
  furthest: number,
): MemberReport {
  const address = new URL(peerUrls[0] ?? '').hostname;
  const member = { name: name || address, address, isLearner };
  if (!status) return { ...member, state: 'down', lag: 0, errors: [] };
  const lag = furthest - status.raftAppliedIndex;
  if (status.leader === 0n) return { ...member, state: 'no leader', lag, errors: [] };
  const state = status.leader === status.header.memberId ? 'leader' : 'follower';
  return { ...member, state, lag: lag < keepsUpEntries ? 0 : lag, errors: status.errors };
}
