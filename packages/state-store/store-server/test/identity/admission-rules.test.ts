/** Tests the decisions about founding a cluster and admitting a member. */
import { seededRandomness } from '@flotilla/base';
import t from 'tap';
import { planAdmission } from '../../dist/identity/admission-rules.js';
import type { Identity, Introduction } from '../../dist/identity/identity.js';
import { planMigratingAdmission } from '../../dist/migrations/0-to-1-admission.js';

const randomness = seededRandomness(1);
const listed = (id: string) => ({ id, name: `m${id}`, peerUrls: [`http://m${id}`], isLearner: false });
const history = { id: 'a', origin: '', founders: ['1/first', '2/first'] };

function member(id: string, identity: Partial<Identity> = {}, view: Partial<Introduction> = {}): Introduction {
  const { voters = ['1', '2', '3'] } = view;
  const blank = { incarnation: `${id}/first`, origin: '', isInitial: true, mayFound: true, ballot: 0, recorded: [] };
  const rest = { clusterId: 'c', appliedIndex: 0, revision: 1, started: [], votersOutgoing: [] };
  return { ...rest, ...view, id, voters, identity: { ...blank, firstMembers: voters.map(listed), ...identity } };
}

/** Returns the kind of the next step, or for a write, the fields that it changes. */
function decide(own: Introduction, peers: readonly Introduction[], { isComplete } = { isComplete: true }): string {
  const step = planMigratingAdmission(own, { peers, isComplete }, randomness);
  if (step.kind !== 'write') return step.kind;
  const differs = ([name, value]: [string, unknown]): boolean => Reflect.get(own.identity, name) !== value;
  return Object.entries(step.identity)
    .filter(differs)
    .map(([name]) => name)
    .join();
}

const late = member('3', { mayFound: false });
const emptied = member('2', { incarnation: '2/second', mayFound: false });
const host = member('1', { history });
const recorder = (id: string, view = {}) => member(id, { history, recorded: ['3/first'] }, view);
const restored = (id: string, origin = 'x') => member(id, { origin });
const origin = 'inherited';
const heir = (id: string, view = {}, identity = {}) => member(id, { origin, ...identity }, view);
const heirHost = (id: string, identity = {}) =>
  heir(id, { started: [listed('3')] }, { history: { ...history, origin }, ...identity });
const alone = { voters: ['1'] };
const five = { voters: ['1', '2', '3', '4', '5'], appliedIndex: 9 };

const cases: readonly (readonly [string, Introduction, readonly Introduction[], string])[] = [
  ['an empty majority founds', member('1'), [member('2')], 'proposal'],
  ['a minority waits', member('1'), [], 'wait'],
  ['a joining member does not count for a founding', member('1'), [late], 'wait'],
  [
    'a running cluster with another id prevents a founding',
    member('1'),
    [member('2'), member('3', { history }, { clusterId: 'd' })],
    'wait',
  ],
  ['a restored member prevents an empty founding', member('1'), [member('2'), restored('3')], 'wait'],
  ['members from one snapshot found', restored('1'), [restored('2')], 'proposal'],
  ['members from two snapshots do not', restored('1'), [restored('2', 'y')], 'wait'],
  ['a restored member stays out of an older history', restored('3'), [recorder('1'), recorder('2')], 'wait'],
  ['a founder resumes', member('2'), [host], 'history'],
  ['an empty member that sees a history gives up founding', member('3'), [host], 'mayFound'],
  ['an emptied founder stops', emptied, [host], 'lost'],
  ['a member whose name is published has run before', late, [recorder('1', { started: [listed('3')] })], 'lost'],
  ['a removed member leaves', late, [recorder('1', { dismisses: '3' })], 'removed'],
  ['the successor of a removed member stays', late, [recorder('1', { dismisses: '9' })], 'wait'],
  ['a first incarnation is recorded', host, [late], 'recorded'],
  ['a second incarnation is not', host, [emptied], 'wait'],
  ['records are passed on', host, [recorder('2')], 'recorded'],
  ['one of two other voters is too few', late, [recorder('1')], 'wait'],
  ['both other voters admit', late, [recorder('1'), recorder('2')], 'recorded,history'],
  ['the newest voter list counts', late, [recorder('1'), recorder('2', five)], 'wait'],
  ['a sole voter with inherited data founds', heir('1', alone), [], 'proposal,history'],
  ['its learner does not', heir('2', alone), [heir('1', alone)], 'wait'],
  ['one of three with inherited data waits', heir('1'), [], 'wait'],
  ['an empty member does not confirm inherited data', heir('1'), [member('2')], 'wait'],
  ['a majority with inherited data founds', heir('1'), [heir('2')], 'proposal'],
  ['the newest voter list says what that majority is', heir('1'), [heir('2', five)], 'wait'],
  ['beside another history, it gives up founding', heir('1'), [heir('2'), recorder('3')], 'mayFound'],
  ['and then stops', heir('1', {}, { mayFound: false }), [recorder('3')], 'unidentified'],
  ['a late member with inherited data is recorded', heirHost('1'), [heir('3')], 'recorded'],
  ['an emptied one is not', heirHost('1'), [late], 'wait'],
  [
    'a late member with inherited data is admitted',
    heir('3'),
    ['1', '2'].map((id) => heirHost(id, { recorded: ['3/first'] })),
    'recorded,history',
  ],
  ['a copy from before the migration stops', heir('2', {}, { incarnation: '2/second' }), [heirHost('1')], 'lost'],
];

void t.test('a member founds, joins, waits or stops according to what its peers know', (t) => {
  for (const [name, own, peers, expected] of cases) t.equal(decide(own, peers), expected, name);
  t.equal(decide(member('1'), [member('2')], { isComplete: false }), 'wait', 'a peer may still answer');
  t.end();
});

void t.test('founders choose exactly one history, however stale and partial their views are', (t) => {
  const pick = <T>(list: readonly T[]): T => list[Math.floor(randomness.next() * list.length)] as T;
  const counts = new Set<number>();
  for (let run = 0; run < 200; run++) {
    const voters = five.voters.slice(0, pick([2, 3, 4, 5]));
    // Each member's introductions, from the newest to the oldest.
    const lives = voters.map((id): [Introduction, ...Introduction[]] => [member(id, {}, { voters })]);
    for (let turn = 0; turn < 150; turn++) {
      const life = pick(lives);
      const peers = lives
        .filter((other) => other !== life)
        .flatMap((other) => (turn < 60 ? pick([[], [other[0]], [pick(other)]]) : [other[0]]));
      const step = planAdmission(life[0], { peers, isComplete: true }, randomness);
      if (step.kind === 'write') life.unshift({ ...life[0], identity: step.identity });
    }
    counts.add(new Set(lives.flatMap(([{ identity }]) => identity.history?.id ?? [])).size);
  }
  t.strictSame([...counts], [1]);
  t.end();
});
