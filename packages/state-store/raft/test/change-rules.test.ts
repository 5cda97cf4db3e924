/** Explores an abstract model of membership changes, to show which of the safety rules are necessary. */
import t from 'tap';
import { type ChangeRules, explore } from './support/change-rules.ts';

const all: ChangeRules = { oneAtATime: true, appliesBeforeCampaigns: true, twoProveOne: true, ownTermFirst: true };
const bounds = { terms: 2, entries: 5 };

t.test(
  'a model of Raft that follows all the safety rules for membership changes never commits two conflicting histories',
  (t) => {
    t.match(explore(all, bounds), { breaks: false });
    t.end();
  },
);

t.test(
  'the Raft model stays safe even if a new leader may change the membership before it has committed an entry of its own term',
  (t) => {
    for (const within of [bounds, { terms: 3, entries: 4 }]) {
      const { breaks, situations } = explore({ ...all, ownTermFirst: false }, within);
      t.notOk(breaks);
      t.ok(situations > 10_000, 'much was tried');
    }
    t.end();
  },
);

for (const rule of ['oneAtATime', 'appliesBeforeCampaigns', 'twoProveOne'] as const) {
  t.test(`without the rule "${rule}", the Raft model commits conflicting histories, even with all other rules`, (t) => {
    t.match(explore({ ...all, [rule]: false }, bounds), { breaks: true });
    t.end();
  });
}
