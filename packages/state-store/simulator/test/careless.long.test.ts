/** Runs simulator seeds in which the operator is careless. */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { runSeeds, seedsFrom } from '@flotilla/simulator';
import t from 'tap';

const { count, threads } = sized({ small: { count: 8, threads: 1 }, full: { count: 300, threads: 2 } });

t.test(
  'with a careless operator, the store keeps acknowledged writes and serves again after the remedies',
  async (t) => {
    await runSeeds({
      seeds: seedsFrom(seed, count),
      operator: 'careless',
      threads,
      onReport: (report) =>
        t.equal(report.violation, undefined, `make sim OPERATOR=careless SEEDS=1 FROM=${report.seed}`),
    });
  },
);
