/**
 * Pure functions on Raft configurations: they compute the configuration after a change, and check whether a
 * configuration is valid. They follow chapter 4 of the Raft thesis and etcd's `confchange` package. A change returns a
 * new configuration with sorted lists, so equal configurations have equal lists.
 *
 * Worked example of entering and then leaving a joint configuration:
 *
 *     voters 1 2 3                        + voter 4, learner 3 →
 *     voters 1 2 4  outgoing 1 2 3  next 3                      leave →
 *     voters 1 2 4  learners 3
 *
 * Member 3 keeps its vote in the outgoing half, so it cannot be a learner yet. `learnersNext` records that it becomes
 * one when the joint configuration is left.
 */
import type { ConfChange, MemberChange } from './conf-change.ts';
import type { Config, NodeId } from './entry.ts';
import { noNode } from './entry.ts';

/** Maximum number of members in a configuration after a change. It also bounds each of the configuration's lists. */
export const maxMembers = 1024;

/** The configuration after a change, or the reason why the change was rejected. */
type NextConfig = { readonly config: Config } | { readonly rejected: string };

/** A mutable copy of the configuration, used while a change is applied. */
interface Draft {
  readonly voters: Set<NodeId>;
  readonly votersOutgoing: ReadonlySet<NodeId>;
  readonly learners: Set<NodeId>;
  readonly learnersNext: Set<NodeId>;
}

/**
 * Returns the configuration after `change`, or the reason for rejecting it. The result depends only on the two
 * arguments. A change without effect is allowed, because changes may be repeated.
 */
export function nextConfig(config: Config, change: ConfChange): NextConfig {
  if (change.kind === 'leave') return leave(config);
  if (isJoint(config)) return { rejected: 'a joint configuration must be left first' };
  const joint = change.transition !== 'auto' || change.members.length > 1;
  return joint ? enter(config, change) : simple(config, change.members);
}

/** Whether the configuration is joint: both the old and the new voters must agree. */
export function isJoint(config: Config): boolean {
  return config.votersOutgoing.length > 0;
}

/**
 * Returns why `config` is invalid; `undefined` when it is valid. An empty configuration is valid: a joining member
 * starts with it.
 */
export function configProblem(config: Config): string | undefined {
  const { voters, votersOutgoing, learners, learnersNext = [] } = config;
  for (const list of [voters, votersOutgoing, learners, learnersNext]) {
    if (new Set(list).size < list.length) return 'a member is listed twice';
    if (list.includes(noNode)) return 'a member needs an id other than 0';
  }
  if (learners.some((id) => voters.includes(id) || votersOutgoing.includes(id))) return 'a learner is also a voter';
  if (!learnersNext.every((id) => votersOutgoing.includes(id))) return 'a pending learner is not an outgoing voter';
  if (learnersNext.some((id) => voters.includes(id))) return 'a pending learner is still an incoming voter';
  if (!isJoint(config) && config.autoLeave === true) return 'there is no joint configuration to leave';
  if (voters.length === 0 && votersOutgoing.length + learners.length > 0) return 'there are no voters';
  return undefined;
}

function simple(config: Config, members: readonly MemberChange[]): NextConfig {
  const draft = draftOf(config, []);
  for (const member of members) applyTo(draft, member);
  return finished(draft, { autoLeave: false });
}

function enter(config: Config, { transition, members }: Extract<ConfChange, { kind: 'change' }>): NextConfig {
  const draft = draftOf(config, config.voters);
  for (const member of members) applyTo(draft, member);
  return finished(draft, { autoLeave: transition !== 'explicit' });
}

function leave(config: Config): NextConfig {
  if (!isJoint(config)) return { rejected: 'there is no joint configuration to leave' };
  const draft = draftOf(config, []);
  for (const id of draft.learnersNext) draft.learners.add(id);
  draft.learnersNext.clear();
  return finished(draft, { autoLeave: false });
}

function applyTo(draft: Draft, { type, id }: MemberChange): void {
  if (type === 'update') return;
  draft.voters.delete(id);
  draft.learners.delete(id);
  draft.learnersNext.delete(id);
  if (type === 'voter') draft.voters.add(id);
  // A demoted voter keeps its vote among the old (outgoing) voters of a joint configuration, so it becomes a learner
  // only when that configuration is left.
  if (type === 'learner') (draft.votersOutgoing.has(id) ? draft.learnersNext : draft.learners).add(id);
}

function draftOf(config: Config, votersOutgoing: readonly NodeId[]): Draft {
  return {
    voters: new Set(config.voters),
    votersOutgoing: new Set(votersOutgoing),
    learners: new Set(config.learners),
    learnersNext: new Set(config.learnersNext),
  };
}

function finished(draft: Draft, { autoLeave }: { autoLeave: boolean }): NextConfig {
  if (draft.voters.size === 0) return { rejected: 'cannot remove the last voter' };
  if (draft.voters.size + draft.learners.size > maxMembers)
    return { rejected: `at most ${maxMembers} members are allowed` };
  const config: Config = {
    voters: rising(draft.voters),
    votersOutgoing: rising(draft.votersOutgoing),
    learners: rising(draft.learners),
    ...(draft.learnersNext.size > 0 ? { learnersNext: rising(draft.learnersNext) } : {}),
    ...(autoLeave ? { autoLeave } : {}),
  };
  return { config };
}

function rising(ids: ReadonlySet<NodeId>): NodeId[] {
  return [...ids].sort((a, b) => (a < b ? -1 : 1));
}
