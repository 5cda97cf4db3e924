import type { Member } from '@flotilla/etcd-client';
import t from 'tap';
import { faultTolerance, promotionsDue, removalProblem } from '../dist/membership/voters.js';

/** A letter a member: upper case for voters, lower case for learners. */
const membersOf = (letters: string): readonly Member[] =>
  letters.split('').map((name, i) => ({ id: BigInt(i), name, peerUrls: [], clientUrls: [], isLearner: name >= 'a' }));

void t.test('learners are promoted only to reach three or five voters', (t) => {
  const expected = {
    Ab: '',
    Abc: 'bc',
    Abcd: 'bc',
    Abcde: 'bcde',
    ABc: 'c',
    ABCd: '',
    ABCde: 'de',
    ABCDe: 'e',
    ABCDEfg: '',
  };
  for (const [letters, promoted] of Object.entries(expected)) {
    const members = membersOf(letters);
    const due = promotionsDue(
      members,
      members.filter(({ isLearner }) => isLearner),
    );
    t.equal(due.map(({ name }) => name).join(''), promoted, letters);
  }
  t.end();
});

void t.test('a removal never makes the store depend on a silent member', (t) => {
  const isAllowed = (letters: string, removed: string, silent: string): boolean => {
    const members = membersOf(letters);
    const answering = members.filter(({ name }) => !silent.includes(name));
    return members.some(
      (member) => member.name === removed && removalProblem(member, { members, answering }) === undefined,
    );
  };
  t.ok(isAllowed('ABC', 'C', ''));
  t.ok(isAllowed('ABC', 'C', 'C'));
  t.notOk(isAllowed('ABC', 'B', 'C'));
  t.ok(isAllowed('ABCDE', 'E', 'DE'), 'two dead ones go one after the other');
  t.notOk(isAllowed('ABCDE', 'A', 'E'));
  t.ok(isAllowed('ABCd', 'd', 'C'));
  t.notOk(isAllowed('A', 'A', ''));
  t.end();
});

void t.test('two servers tolerate no failure', (t) => {
  for (const letters of ['A', 'Ab', 'AB']) t.match(faultTolerance(membersOf(letters)), 'tolerates no failure');
  t.equal(
    faultTolerance(membersOf('ABCDEf')),
    'the store has 5 voters and 1 learner, and tolerates the failure of 2 servers',
  );
  t.end();
});
