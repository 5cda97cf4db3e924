/**
 * Helpers for the liveness phase of the randomized Raft tests. They decide whether a healed cluster has settled, and
 * which members no longer belong to it.
 */
import { isJoint, allMemberIds } from '@flotilla/raft';
import { expect } from './checks.ts';
import type { Node } from './node.ts';

/**
 * Returns the IDs of the members that are not in the newest configuration and can be stopped. The result is empty until
 * every member of that configuration has applied it, because until then the removed members may still be needed.
 */
export function outsiders(nodes: readonly Node[], { lastConfChange }: { lastConfChange: number }): Set<bigint> {
  const informed = nodes.filter(({ state }) => state.meta.index >= lastConfChange);
  const insider = informed.find(({ id, state }) => allMemberIds(state.meta.config).includes(id));
  const current = insider === undefined ? [] : allMemberIds(insider.state.meta.config);
  const known = current.length > 0 && current.every((id) => informed.some((node) => node.id === id));
  return new Set(nodes.map(({ id }) => id).filter((id) => known && !current.includes(id)));
}

/**
 * Returns true if all members follow the same leader and have the same commit index, and no leadership transfer or
 * membership change is in progress.
 */
export function isSettled(nodes: readonly Node[], { jointAllowed }: { jointAllowed: boolean }): boolean {
  const leader = nodes.find(({ raft }) => raft.role === 'leader');
  if (leader === undefined) return false;
  const { transferee, confChangePending, config } = leader.raft.status();
  if (transferee !== 0n || confChangePending || (isJoint(config) && !jointAllowed)) return false;
  if (allMemberIds(config).length !== nodes.length) return false;
  const { term, commit } = leader.raft;
  return nodes.every(({ raft }) => raft.leader === leader.id && raft.term === term && raft.commit === commit);
}

export function onlyLeader(nodes: readonly Node[]): Node {
  const leaders = nodes.filter(({ raft }) => raft.role === 'leader');
  const [leader] = leaders;
  expect(leader !== undefined && leaders.length === 1, `${leaders.length} members lead a healed cluster`);
  return leader;
}
