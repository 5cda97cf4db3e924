// Checks the fast quorum calculations against the definition: a quorum is a set that contains a majority of the voters
// and, in a joint configuration, a majority of the outgoing voters too.
import { type Config, type ConfChange, configProblem, nextConfig, quorumIndex, voteResult } from '@flotilla/raft';
import fc from 'fast-check';
import t from 'tap';
import { change, leave } from './support/solo.ts';

const idsOf = (sizes: { minLength: number; maxLength: number }): fc.Arbitrary<bigint[]> =>
  fc.uniqueArray(fc.bigInt({ min: 1n, max: 9n }), sizes);
const configs: fc.Arbitrary<Config> = fc.record({
  voters: idsOf({ minLength: 0, maxLength: 7 }),
  votersOutgoing: fc.oneof(fc.constant([]), idsOf({ minLength: 0, maxLength: 7 })),
  learners: fc.constant([10n]),
});
const perId = { minLength: 11, maxLength: 11 };

/** Returns every set of voters that is a quorum. If the configuration has no voters, the empty set is a quorum. */
function quorums({ voters, votersOutgoing }: Config): Set<bigint>[] {
  const all = [...new Set([...voters, ...votersOutgoing])];
  const sets = Array.from({ length: 2 ** all.length }, (_, bits) => new Set(all.filter((_, i) => (bits >> i) & 1)));
  const holds = (set: Set<bigint>, half: readonly bigint[]) =>
    half.length === 0 || half.filter((id) => set.has(id)).length * 2 > half.length;
  return sets.filter((set) => holds(set, voters) && holds(set, votersOutgoing));
}

t.test('quorumIndex returns the highest index that all members of some quorum have reached', (t) => {
  const indexes = fc.array(fc.nat(12), perId);
  fc.assert(
    fc.property(configs, indexes, (config, reached) => {
      const indexOf = (id: bigint): number => reached[Number(id)] ?? 0;
      const reachedBy = (set: Set<bigint>): number => Math.min(Number.MAX_SAFE_INTEGER, ...[...set].map(indexOf));
      const best = Math.max(...quorums(config).map(reachedBy));
      return quorumIndex(config, indexOf) === best;
    }),
    { numRuns: 2000 },
  );
  t.end();
});

t.test(
  'voteResult returns "won" if a quorum has voted yes, "lost" if that is no longer possible, and "pending" otherwise',
  (t) => {
    const votes = fc.array(fc.constantFrom(true, false, undefined), perId);
    fc.assert(
      fc.property(configs, votes, (config, given) => {
        const voteOf = (id: bigint): boolean | undefined => given[Number(id)];
        const all = quorums(config).map((set) => [...set].map(voteOf));
        const won = all.some((quorum) => quorum.every((vote) => vote === true));
        const open = all.some((quorum) => quorum.every((vote) => vote !== false));
        return voteResult(config, voteOf) === (won ? 'won' : open ? 'pending' : 'lost');
      }),
      { numRuns: 2000 },
    );
    t.end();
  },
);

t.test('quorumIndex returns the same result for lists of progress objects as for lists of member IDs', (t) => {
  const config: Config = { voters: [1n, 2n, 3n], votersOutgoing: [3n, 4n], learners: [] };
  const known = (ids: readonly bigint[]): { match: number }[] => ids.map((id) => ({ match: Number(id) * 10 }));
  const halves = { voters: known(config.voters), votersOutgoing: known(config.votersOutgoing) };
  t.equal(
    quorumIndex(halves, ({ match }) => match),
    quorumIndex(config, (id) => Number(id) * 10),
  );
  t.end();
});

const changes: fc.Arbitrary<ConfChange> = fc.oneof(
  { weight: 1, arbitrary: fc.constant(leave) },
  {
    weight: 3,
    arbitrary: fc
      .record({
        transition: fc.constantFrom('auto' as const, 'implicit' as const, 'explicit' as const),
        list: fc.uniqueArray(
          fc.record({
            type: fc.constantFrom('voter' as const, 'learner' as const, 'remove' as const, 'update' as const),
            id: fc.bigInt({ min: 1n, max: 7n }),
          }),
          { minLength: 1, maxLength: 4, selector: ({ id }) => id },
        ),
      })
      .map(({ transition, list }) => change(transition, ...list)),
  },
);

t.test('across any accepted configuration change, every old quorum shares a voter with every new quorum', (t) => {
  let taken = 0;
  fc.assert(
    fc.property(idsOf({ minLength: 1, maxLength: 5 }), fc.array(changes, { maxLength: 8 }), (voters, list) => {
      let config: Config = { voters, votersOutgoing: [], learners: [] };
      for (const one of list) {
        const next = nextConfig(config, one);
        if ('rejected' in next) continue;
        taken++;
        t.equal(configProblem(next.config), undefined);
        const after = quorums(next.config);
        const meet = quorums(config).every((set) => after.every((other) => [...set].some((id) => other.has(id))));
        if (!meet) return false;
        config = next.config;
      }
      return true;
    }),
    { numRuns: 300 },
  );
  t.ok(taken > 300);
  t.end();
});
