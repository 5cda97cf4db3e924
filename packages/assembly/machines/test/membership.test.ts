/** Tests the rules for promoting and removing store members, and the description of the store's fault tolerance. */
import type { Member } from '@flotilla/store-client';
import t from 'tap';
import { faultTolerance, promotionsDue, removalProblem } from '../dist/membership/voters.js';

/**
 * Builds store members from a string with one letter per member: upper case for voters, and lower case for learners.
 */
const membersOf = (letters: string): readonly Member[] =>
  letters.split('').map((name, i) => ({ id: BigInt(i), name, peerUrls: [], clientUrls: [], isLearner: name >= 'a' }));

void t.test('promotionsDue promotes learners only if the store then has three or five voters', (t) => {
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

void t.test(
  'removalProblem rejects a member removal that would make the quorum depend on an unresponsive member',
  (t) => {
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
  },
);

void t.test('faultTolerance reports that a store with fewer than three voters tolerates no failure', (t) => {
  for (const letters of ['A', 'Ab', 'AB']) t.match(faultTolerance(membersOf(letters)), 'tolerates no failure');
  t.equal(
    faultTolerance(membersOf('ABCDEf')),
    'the store has 5 voters and 1 learner, and tolerates the failure of 2 servers',
  );
  t.end();
});
