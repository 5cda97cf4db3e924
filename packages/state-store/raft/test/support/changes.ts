/** Generates random membership changes for the seeded Raft tests. The changes range from sensible to invalid. */
import type { Randomness } from '@flotilla/base';
import {
  type Config,
  type ConfChange,
  isJoint,
  type MemberChange,
  allMemberIds,
  type Transition,
} from '@flotilla/raft';

const encoder = new TextEncoder();

export interface Scene {
  readonly random: Randomness;
  /** The current configuration, as seen by the member that receives the proposal. */
  readonly config: Config;
  /** The ID of the member that receives the proposal. */
  readonly self: bigint;
  /** The IDs of all nodes in the test, whether or not they are in the configuration. */
  readonly ids: readonly bigint[];
}

/** A randomly generated membership change, with a name for the coverage statistics. */
export interface DrawnChange {
  readonly name: string;
  readonly change: ConfChange;
}

export function drawChange(scene: Scene): DrawnChange {
  const { random, config } = scene;
  // The context 'refuse' makes the state machine reject the change when it is applied. About 5% of the changes get it.
  const context = encoder.encode(random.next() < 0.05 ? 'refuse' : '');
  if (random.next() < (isJoint(config) ? 0.7 : 0.02)) {
    return { name: 'leave', change: { kind: 'leave', context: encoder.encode('') } };
  }
  const [name, list] = drawMembers(scene);
  const transition = pick(random, ['auto', 'auto', 'implicit', 'explicit'] satisfies Transition[]) ?? 'auto';
  return { name, change: { kind: 'change', transition, members: list, context } };
}

function drawMembers(scene: Scene): [name: string, list: readonly MemberChange[]] {
  const { random, config, self, ids } = scene;
  const others = ids.filter((id) => !allMemberIds(config).includes(id));
  const newcomer = pick(random, others);
  const drawn = random.next();
  if (drawn < 0.2 && newcomer !== undefined) return ['add', [{ type: 'voter', id: newcomer }]];
  if (drawn < 0.35 && newcomer !== undefined) return ['add as learner', [{ type: 'learner', id: newcomer }]];
  if (drawn < 0.5) {
    const learner = pick(random, config.learners);
    if (learner !== undefined) return ['promote', [{ type: 'voter', id: learner }]];
  }
  if (drawn < 0.65) return ['remove oneself', [{ type: 'remove', id: self }]];
  if (drawn < 0.75) return ['remove another', [{ type: 'remove', id: pick(random, ids) ?? self }]];
  if (drawn < 0.8) return ['demote', [{ type: 'learner', id: pick(random, ids) ?? self }]];
  if (drawn < 0.84) return ['update', [{ type: 'update', id: self }]];
  return ['swap several', drawSwap(scene)];
}

/** Generates a change of several members: each node is either left unchanged or gets a random type of change. */
function drawSwap({ random, ids, self }: Scene): readonly MemberChange[] {
  const types = ['voter', 'voter', 'learner', 'remove'] satisfies MemberChange['type'][];
  const list = ids
    .filter(() => random.next() < 0.5)
    .map((id): MemberChange => ({ type: pick(random, types) ?? 'voter', id }));
  return list.length > 0 ? list : [{ type: 'remove', id: self }];
}

function pick<T>(random: Randomness, list: readonly T[]): T | undefined {
  return list[Math.floor(random.next() * list.length)];
}
